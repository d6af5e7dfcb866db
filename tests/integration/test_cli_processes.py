"""The command line against a platform in real time: commands that are killed, and those that look at the nodes."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from support.platforms.embedded import Embedded
from virtual import test_cli_tasks
from virtual.test_cli_tasks import Edgora, document

home, edgora = test_cli_tasks.home, test_cli_tasks.edgora


def command(platform: Embedded, *arguments: str) -> list[str]:
    nodes = [argument for url in platform.urls for argument in ("--node", url)]
    return [sys.executable, "-c", "from edgora.cli import main; main()", *arguments, *nodes]


def killed_after(platform: Embedded, home: Path, pattern: str, *arguments: str) -> str:
    """Run a verb in a process of its own, kill it for good when its stderr says something; what it had said."""
    process = subprocess.Popen(
        command(platform, *arguments),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "EDGORA_HOME": str(home), "PYTHONUNBUFFERED": "1"},
    )
    assert process.stderr is not None
    said = ""
    try:
        for line in process.stderr:
            said += line
            if re.search(pattern, line):
                return said
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()
        process.stderr.close()
    raise AssertionError(said)


def test_a_submission_that_was_killed_is_fetched(
    platform: Embedded, edgora: Edgora, home: Path, tmp_path: Path
) -> None:
    out = tmp_path / "value.json"
    with platform.runs_held():
        said = killed_after(
            platform,
            home,
            r"task  0x",
            "submit",
            "--kernel",
            "spin",
            "--arg",
            "rounds=5000000",
            "--out",
            str(out),
            "--json",
        )
    task = re.search(r"0x[0-9a-f]{64}", said.split("task  ")[-1])
    assert task is not None
    assert not out.exists()
    shown = document(edgora("tasks", "show", task[0][:16], "--json"))
    assert shown["task"]["id"] == task[0]
    assert shown["why"]["sentence"]
    told = document(edgora("tasks", "fetch", task[0][:16], "--proof", "p.json", "--json"))
    assert (told["task"], told["code"]) == (task[0], "OK")
    assert (told["out"], out.exists()) == (str(out), True), "where the first run wanted it"
    assert document(edgora("verify", "p.json", "--json", node=False))["ok"]
    listed = {row["task"]: row for row in document(edgora("tasks", "list", "--json"))["tasks"]}
    assert listed[task[0]]["label"] == "spin"
    assert task[0][:14] in edgora("tasks", "list").stdout


def test_an_open_task_is_cancelled_from_the_shell(platform: Embedded, edgora: Edgora, home: Path) -> None:
    said = killed_after(
        platform, home, r"task  0x", "submit", "--kernel", "spin", "--max-price", "0.012", "--deadline", "120", "--json"
    )
    task = re.findall(r"0x[0-9a-f]{64}", said)[-1]
    why = document(edgora("tasks", "show", task, "--json"))
    assert why["task"]["state"] == "OPEN"
    cancelled = document(edgora("tasks", "cancel", task, "--json"))
    assert (cancelled["state"], cancelled["amount"]) == ("REFUNDED", "0")
    again = document(edgora("tasks", "cancel", task, "--json"), 1)
    assert again["error"]["rule"] == "NOT_OPEN"
    fetched = document(edgora("tasks", "fetch", task, "--json"), 2)
    assert "ended without a result" in fetched["error"]["detail"]


def test_quote(edgora: Edgora) -> None:
    told = document(edgora("quote", "--kernel", "spin", "--max-price", "0.02", "--json"))
    price = told["price_gwei_per_mfuel"]
    assert (price <= 0.02 == told["max_price_gwei_per_mfuel"], told["servers"]) == (True, 2)
    assert int(told["maximum_wei"]) == told["runs"] * -(-told["fuel_limit"] // 1000) * 1000 * round(1000 * price)
    assert len(told["refusals"]) == 2
    people = edgora("quote", "--kernel", "spin")
    assert people.exit_code == 0
    assert "expected time" in people.stdout


def test_a_node_that_is_away_exits_1(edgora: Edgora, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.client.network.nodes._ROUNDS", 1)
    away = ("--node", "http://127.0.0.1:9")
    error = document(edgora("quote", "--kernel", "spin", "--json", *away, node=False), 1)["error"]
    assert (error["code"], error["field"]) == ("unavailable", "node")
    assert document(edgora("status", "--json", *away, node=False), 1)["nodes"][0]["status"] is None
    assert (
        document(edgora("quote", "--kernel", "spin", "--json", "--node", "ftp://x", node=False), 2)["error"]["field"]
        == "node"
    )


def test_status_says_why_each_nodes_consensus_waits(edgora: Edgora, platform: Embedded) -> None:
    told = document(edgora("status", "--timeout", "120", "--json", "--node", platform.urls[2], node=False))
    assert sorted(node["url"] for node in told["nodes"]) == sorted(platform.urls), "one node knows the others"
    assert all(node["sentence"] and node["status"]["quorum"] == 3 for node in told["nodes"])
    assert "consensus" in edgora("status", "--timeout", "120").stdout


def test_pins_bind_strangers_and_can_be_forgotten(
    edgora: Edgora, platform: Embedded, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other, first = "0x" + "ab" * 32, platform.urls[0]
    (home / "consortia.json").write_bytes(msgspec.json.encode({first: other}))
    quote = ("quote", "--kernel", "spin", "--json")
    with monkeypatch.context() as far:
        far.setattr("edgora.client.keys.home.is_loopback_url", lambda _: False)
        refused = document(edgora(*quote), 2)["error"]
        assert (refused["field"], refused["fix"].endswith(f"`edgora pins forget {first}`")) == ("genesis_id", True)
    assert edgora(*quote).exit_code == 0, "a platform of this machine may be made anew"
    listed = document(edgora("pins", "list", "--json", node=False))["pins"]
    assert {"node": first, "genesis_id": platform.genesis_id, "binding": False} in listed
    assert document(edgora("pins", "forget", first, "--json", node=False))["forgotten"] == [first]
    assert document(edgora("pins", "forget", first, "--json", node=False), 2)["error"]["field"] == "node"


def test_doctor_looks_at_running_nodes(edgora: Edgora, platform: Embedded) -> None:
    found = document(edgora("doctor", "--slots", "0", "--port", "0", "--json"))
    assert found["ok"]
    names = {finding["name"] for finding in found["findings"]}
    assert {f"{what} {url}" for what in ("clock", "consensus") for url in platform.urls} <= names
