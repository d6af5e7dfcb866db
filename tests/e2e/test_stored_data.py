"""Consortia of all earlier releases go on with this one: ledgers, snapshots, keys, money, journals and proofs."""

import json
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from e2e.local_platform import platform
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.client import Client, Journal, Program, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.kernels.images import photo
from edgora.wire.errors import Refused
from edgora.wire.versions import NEWEST_VERSION, WORKING_VERSION
from released.consortia import EIGHTH, SECOND, SEVENTH, STORED, THIRD, Stored
from support.platforms.embedded import binary
from support.platforms.waiting import catch_up

pytestmark = [pytest.mark.timeout(240), pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")]

LIGHT = "--no-allocators"
"""Allocators store nothing."""


def get(url: str, path: str) -> dict[str, Any]:
    """`edgora up` names the nodes once enough of them vote. The last one may not listen yet."""
    while True:
        try:
            with urllib.request.urlopen(url + path, timeout=60) as answer:
                found: dict[str, Any] = json.load(answer)
                return found
        except urllib.error.HTTPError:
            raise
        except urllib.error.URLError:
            time.sleep(0.2)


def edgora(*arguments: str, status: int = 0, **env: str) -> dict[str, Any]:
    done = CliRunner().invoke(app, [*arguments, "--json"], env=env)
    assert done.exit_code == status, done.output
    found: dict[str, Any] = json.loads(done.stdout or done.stderr)
    return found


def submit_here(urls: list[str], home: Path) -> dict[str, Any]:
    """`submit` without the start of a process, for when no other command runs meanwhile."""
    (picture := home / "photo.png").write_bytes(photo())
    options = "--kernel=sobel", f"--out={home}/edges.png", "--yes", "--settled", *(f"--node={url}" for url in urls)
    return edgora("submit", str(picture), *options, EDGORA_HOME=str(home))


@pytest.mark.parametrize("stored", STORED, ids=lambda stored: stored.release)
def test_a_released_consortium_opens_and_pays_a_new_task(stored: Stored, tmp_path: Path) -> None:
    folder = stored.unpack(tmp_path)
    scenario = json.loads((folder / "scenario.json").read_bytes())
    scenario["ports"] |= {"api": 0, "board": 0, "chain": free_port()}
    (folder / "scenario.json").write_text(json.dumps(scenario))
    for proof in (tmp_path / "proof.json", *tmp_path.glob("*.proof.json")):
        assert edgora("verify", str(proof), "--genesis-id", stored.genesis_id)["ok"]
    if stored in STORED[4:]:  # a node rebuilds its databases, and knows its earnings
        for name in ("archive", "journal", "small"):
            with (folder / f"node1/api/{name}.sqlite").open("r+b") as file:
                file.seek(4096)
                file.write(b"x" * 4096)

    with platform(folder, tmp_path / "up.log", LIGHT, *stored.options) as (_, urls):
        check_opened(stored, urls)
        check_a_new_task_is_paid(stored, urls, tmp_path)
        if stored.version < 3:
            adverts = [get(urls[0], f"/v1/servers/{number}")["advert"] for number in range(4)]
            assert [(advert["ask"], advert["slots"]) for advert in adverts] == [(24, 2), (16, 2), (20, 2), (12, 2)]
            assert edgora("consortium", "raise", "--node", urls[0])["paced"] == [0, 1, 2, 3]
        elif stored is THIRD:
            check_programs_run_on_the_released_engines(urls, tmp_path)
        else:
            check_a_channel_answers(stored, urls, tmp_path)
    if stored is SECOND:
        sell_processors(tmp_path)


def check_opened(stored: Stored, urls: list[str]) -> None:
    info, account = get(urls[1], "/v1/info"), get(urls[2], f"/v1/accounts/{stored.ue}")
    assert (info["genesis_id"], info["height"] >= stored.height) == (stored.genesis_id, True)
    assert [int(account[name]) for name in ("balance", "spent", "reserved")] == [stored.balance, stored.spent, 0]
    assert account["lanes"] == [
        {"lane": n, "next_seq": seq} for n, seq in enumerate((stored.tasks, *stored.later_lanes))
    ]
    assert [int(get(url, f"/v1/servers/{number}")["earned"]) for number, url in enumerate(urls)] == stored.earned
    assert get(urls[3], f"/v1/blocks/{stored.height - 2}")["certified"]
    rules = edgora("consortium", "upgrade", "--node", urls[0])
    in_force = max(stored.version, WORKING_VERSION)
    assert (rules["version"], rules["newest"], rules["upcoming"]) == (in_force, NEWEST_VERSION, None)


def check_a_new_task_is_paid(stored: Stored, urls: list[str], home: Path) -> None:
    """From the stored account."""
    done = submit_here(urls, home)
    assert done["state"] == "SETTLED"
    catch_up(urls)
    assert int(get(urls[0], f"/v1/accounts/{stored.ue}")["spent"]) == stored.spent + int(done["cost_wei"])
    task = get(urls[1], f"/v1/tasks/{done['task']}")
    verdict = get(urls[1], f"/v1/allocations/{task['round']}")["verdict"]["code"]
    assert (verdict == "UNBEATABLE") == (stored not in (SEVENTH, EIGHTH)), "their validators have voted for a policy"


def check_a_channel_answers(stored: Stored, urls: list[str], home: Path) -> None:
    empty = Program(binary('(module (memory (export "memory") 1) (func (export "_start")))'))
    with Client(urls, Wallet.generate(), journal=Journal(home / "other.journal")) as edge, edge.channel(empty) as near:
        while not all(server.live for server in edge.servers() if server.id < 4):  # a stored seller is not started
            time.sleep(0.2)
        assert near(b"").ok
        assert edgora("verify", str(near.proof(home / "new.json")), "--genesis-id", stored.genesis_id)["ok"]


def check_programs_run_on_the_released_engines(urls: list[str], home: Path) -> None:
    """With the stored key and journal. The journal's tasks are all finished, so none is sent or paid again."""
    with Client(urls, Wallet.load(home / "ue.key"), journal=Journal(home / "ue.journal")) as edge:
        while not all(server.live for server in edge.servers()):
            time.sleep(0.2)
        spent = int(edge.account().spent)
        edge.resume()
        result = edge.run(
            Program(binary('(module (memory (export "memory") 1) (func (export "_start")))'), verify=True)
        )
        assert (result.ok, len(result.servers)) == (True, 2)
        while edge.task(result.task).state != "SETTLED":
            time.sleep(0.2)
        assert int(edge.account().spent) == spent + result.cost
    counting = {runtime["name"]: runtime["engine"] for runtime in get(urls[0], "/v1/info")["runtimes"]}
    assert [counting[name].split()[3:] for name in ("", "wasi")] == [["30a26ba3145810f7"], ["574352fd7980c259"]]


def sell_processors(home: Path) -> None:
    """The manual's way to long tasks: unpace, start again, and vote."""
    folder = home / "run"
    assert edgora("node", "unpace", "--folder", str(folder))["asks"] == [0.024, 0.016, 0.02, 0.012]
    large = order_for_kernel("spin", b"", {"rounds": 150_000_000})  # 3 billion fuel; the stored credit is 2 billion
    with platform(folder, home / "up.log", LIGHT) as (_, urls), Client(urls, Wallet.load(home / "ue.key")) as edge:
        while edgora("consortium", "raise", "--node", urls[0])["paced"] or not all(s.live for s in edge.servers()):
            time.sleep(0.2)
        with pytest.raises(Refused, match="fuel"):
            edge.quote(large)
        # A tenth of 0.0192 ether pays twice 2.4 * 10^12 fuel at the second highest ask, 20 wei, for one result in 20.
        covered = 2_400_000_000_000
        votes = [("consortium", "raise", "--home", str(folder / f"node{number}")) for number in range(4)]
        assert str(covered) in str(edgora(*votes[0], "--credit", str(covered + 1), status=1)).replace(",", "")
        assert [edgora(*vote)["credit"] for vote in votes[:3]] == [2 * 10**9, 2 * 10**9, covered]
        assert edgora(*votes[3])["votes"] == {}, "a member who comes late has nothing to do"
        while any(server.advert.terms.limits.fuel < large.fuel_limit for server in edge.servers()):
            time.sleep(0.2)
        assert edge.compute(large).fuel_used > 2 * 10**9
