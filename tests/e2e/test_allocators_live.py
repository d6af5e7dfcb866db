"""The allocators of one `edgora up`, which has no Redis and is given its chain by a URL with a secret."""

import json
import os
import re
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from typer.testing import CliRunner

from e2e.local_platform import EDGORA, platform
from e2e.test_processes import children
from edgora import Client
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.cli import app
from edgora.client import Wallet
from support.platforms import web
from support.platforms.embedded import spin
from support.platforms.waiting import catch_up, until

pytestmark = [pytest.mark.timeout(600), pytest.mark.linux("/proc")]

SMALL = "fleet.tasks=6", "fleet.ues=3", "fleet.planning.tasks=3", "plan.cancelled=0", "plan.expired=0"
SMALL += ("fleet.planning.budget_s=20",)  # so that no fallback plans on a busy machine
SCENARIO = (
    "--scenario",
    str(Path(__file__).parents[2] / "deploy/scenarios/papers.toml"),
    *(f"--set={key}" for key in SMALL),
)
POLICY = """
import os, pathlib

class Mine:
    def propose(self, instance, budget_s):
        if b"--node=0" in pathlib.Path(f"/proc/{os.getppid()}/cmdline").read_bytes():
            return [-1] * instance.table.m
        return instance.table.feasible.argmax(axis=0)
"""


def follow(urls: list[str], log: Path, *arguments: str) -> None:
    """Let a fleet of phones follow the plans of the allocator that the log names."""
    found = re.search(r"allocator: (http://[0-9.:]+)", log.read_text())
    assert found, log.read_text()
    nodes = [word for url in urls for word in ("--node", url)]
    done = subprocess.run(
        [*EDGORA, "fleet", *arguments, *nodes, "--allocator", found[1], "--json"], capture_output=True, check=False
    )
    assert done.returncode == 0, done.stderr.decode()
    run = json.loads(done.stdout)
    plans = [wave["plan"] for wave in run["waves"]]
    turns = ["tcr:priced", "dpe:priced"] * len(plans)
    assert len(plans) >= 2
    assert [(p["policy"], p["fallback"], p["untold"]) for p in plans] == [(p, "", "") for p in turns[: len(plans)]]
    assert all(r["verified"] and r["state"] == "SETTLED" for r in run["records"])
    assert all(r["source"] == r["followed"]["server"] for r in run["records"])
    assert any(r["followed"]["phi_met"] < 1 and r["followed"]["local_fuel"] for r in run["records"])
    told = {p["server"] for p in plans[-1]["ues"]}
    for server, url in enumerate(urls):
        says = web.get(f"{url}/v1/status").json()["duties"]["pacing"]
        assert says.startswith("0 devices") == (server not in told)
        assert "share this server" in says


def listens(path: str) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(path) == 0


def without_redis(tools: Path) -> str:
    """Return a PATH with every program but redis-server."""
    found = {tool.name: tool for folder in reversed(os.get_exec_path()) for tool in Path(folder).absolute().glob("*")}
    for name in found.keys() - {"redis-server"}:
        (tools / name).symlink_to(found[name])
    return str(tools)


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    folder = tmp_path_factory.mktemp("allocators")
    (folder / "mine.py").write_text(POLICY)
    with pytest.MonkeyPatch.context() as patch, start_anvil(block_time_s=2) as chain:
        patch.setenv("PATH", without_redis(tmp_path_factory.mktemp("bin")))
        patch.setenv("PYTHONPATH", str(folder), prepend=":")
        patch.setenv("EDGORA_RUNTIMES", "none")
        secret_url = chain.url.replace("//", "//me:hunter2@") + "/?key=hunter2"
        keys = "chain.kind=rpc", f"chain.rpc_url={secret_url}", "policy=mine:Mine"
        with platform(folder / "run", folder / "log", *SCENARIO, *(f"--set={key}" for key in keys)) as (process, urls):
            assert not any("anvil" in command for command in children(process).values())
            yield folder, process, urls
        assert chain.exit_status() is None, "a chain that was running already is left running"
    assert not [path for path in folder.rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]


def test_others_stand_in_for_server_0_and_follow_a_vote(up):
    folder, _, urls = up
    with Client(urls, Wallet.generate()) as edge:
        edge.fund(10**17)

        def has_won(policy):
            edge.compute(spin())
            rounds = web.get(f"{urls[1]}/v1/allocations").json()["items"]
            return any(each["winner"] == policy and each["winner_validator"] and each["pairs"] for each in rounds)

        until(lambda: has_won("mine:Mine"))
        for validator in 1, 2, 3:
            home = str(folder / f"run/node{validator}")
            voted = CliRunner().invoke(app, ["consortium", "prefer", "deadline", "--home", home])
            assert voted.exit_code == 0, voted.output
        catch_up(urls)
        assert web.get(f"{urls[3]}/v1/info").json()["params"]["prefer"] == "deadline"
        until(lambda: has_won("deadline"))


def test_a_fleet_follows_their_plans_after_the_bus_was_killed(up):
    folder, process, urls = up
    [(bus, command)] = [child for child in children(process).items() if "socket_bus" in child[1]]
    os.kill(bus, signal.SIGKILL)  # nodes and allocators must find the next one
    until(lambda: "starting the bus again" in (folder / "log").read_text() and listens(command.split()[-1]))
    follow(urls, folder / "log", *SCENARIO)
