"""`edgora up` and `edgora submit` as a person uses them: real processes, a photo, Ctrl-C, the same folder again."""

import json
import os
import re
import signal
import ssl
import subprocess
import urllib.request
from pathlib import Path

import psutil
import pytest

from e2e.core_dumps import may_dump
from e2e.local_platform import EDGORA, platform, submit
from edgora.adapters.chain.anvil_chain import find_anvil
from support.checks.first_curl import OWN_PAGE, assert_curl_returns_edges, assert_own_page_is_admitted, printed_urls

pytestmark = [
    pytest.mark.linux("/proc and 127.0.0.2"),
    pytest.mark.timeout(300),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]


def children(process: "subprocess.Popen[bytes]") -> dict[int, str]:
    """Its children and their forks: process id and command line. Not the shell that ends them if it cannot: that waits for 40 s."""
    pids = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
    found = {int(pid): Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ") for pid in pids}
    for server in [psutil.Process(pid) for pid, command in found.items() if "edgora.node.forks" in command]:
        found |= {fork.pid: " ".join(fork.cmdline()) for fork in server.children()}
    return {pid: command for pid, command in found.items() if not command.startswith("/bin/sh")}


def beyond_loopback(pid: int) -> set[str]:
    """Where it and its children listen, other than at 127.0.0.1."""
    return {
        f"https://{socket.laddr.ip}:{socket.laddr.port}"
        for child in (psutil.Process(pid), *psutil.Process(pid).children(recursive=True))
        for socket in child.net_connections("inet")
        if socket.status == psutil.CONN_LISTEN and socket.laddr.ip != "127.0.0.1"
        if not (child.name() == "anvil" and socket.laddr.ip.startswith("127."))  # behind its door
    }


def ended(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


@pytest.mark.usefixtures("dumps_allowed")
def test_up_submit_and_what_was_killed_comes_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_CORS_ORIGINS", OWN_PAGE)
    folder, home = tmp_path / "run", tmp_path / "home"
    home.mkdir()
    with platform(folder, tmp_path / "first.log") as (process, urls):
        first = submit(urls, home, tmp_path / "edges.png")
        assert first["state"] == "SETTLED"
        assert (tmp_path / "edges.png").read_bytes().startswith(b"\x89PNG")
        gateway = re.search(r"^gateway: (http://[\d.:]+)", (tmp_path / "first.log").read_text(), re.MULTILINE)
        assert gateway is not None
        (tmp_path / "curl").mkdir()
        assert_curl_returns_edges(gateway[1], tmp_path / "curl")
        board = re.search(r"^board: (http://\S+)", (tmp_path / "first.log").read_text(), re.MULTILINE)
        assert board is not None
        with urllib.request.urlopen(f"{board[1]}/board.json", timeout=60) as answer:
            assert [node["url"] for node in json.load(answer)["nodes"]] == urls
        asked = urllib.request.Request(f"{urls[0]}/v1/info", headers={"Origin": board[1]})
        with urllib.request.urlopen(asked, timeout=60) as answer:
            assert answer.headers["Access-Control-Allow-Origin"] == board[1]
        assert_own_page_is_admitted(**printed_urls((tmp_path / "first.log").read_text()))
        again = subprocess.run([*EDGORA, "up", "--folder", str(folder)], capture_output=True, check=False)
        assert (again.returncode, f"kill -INT {process.pid}" in again.stderr.decode()) == (2, True)
        left = children(process)
        assert len(left) >= 10  # two of each node, the chain, and the board
        assert [
            pid
            for pid in (process.pid, *left, *(c.pid for c in psutil.Process(process.pid).children()))
            if may_dump(pid)
        ] == []
        process.kill()
        process.wait()

    with platform(folder, tmp_path / "second.log", "--json", "--lan", "127.0.0.2") as (process, urls):
        assert all(map(ended, left)), "a start ends what an earlier one left"
        said = re.search(r"^\{\n.*?^\}", (tmp_path / "second.log").read_text(), re.MULTILINE | re.DOTALL)
        assert said is not None
        where = json.loads(said[0])
        assert where["nodes"] == urls
        env = {**os.environ, "EDGORA_HOME": str(home)}
        listed = subprocess.run(
            [*EDGORA, "tasks", "list", "--json", "--node", urls[3]], capture_output=True, env=env, check=True
        )
        tasks = {task["task"]: task["state"] for task in json.loads(listed.stdout)["tasks"]}
        assert tasks == {first["task"]: "SETTLED"}
        started = children(process)
        for words in ("chain.keeper", "node1/consensus.toml"):
            os.kill(next(pid for pid, command in started.items() if words in command), signal.SIGKILL)
        second = submit(urls, home, tmp_path / "again.png")
        assert second["state"] == "SETTLED"
        assert second["certified_height"] > first["certified_height"]
        assert (tmp_path / "again.png").read_bytes() == (tmp_path / "edges.png").read_bytes()
        log = (tmp_path / "second.log").read_text()
        assert "anvil was ended by SIGKILL; starting the chain again" in log
        assert "node1.consensus was ended by SIGKILL; starting node 1 again" in log
        accepted = ssl.create_default_context(cafile=folder / "phones" / "127.0.0.2.pem")
        with urllib.request.urlopen(f"{where['phones']}/nodes/3/v1/info", timeout=60, context=accepted) as answer:
            assert answer.status == 200
        assert beyond_loopback(process.pid) == {where["phones"]}
        started |= children(process)
        process.send_signal(signal.SIGINT)
        assert process.wait() == 0
        assert all(map(ended, started))
