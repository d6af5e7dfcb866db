"""Operators see how many more failures their consortium can take, and who runs out of gas."""

import asyncio
import dataclasses
import json
from collections.abc import Iterator
from typing import Any
from unittest import mock

import msgspec
import pytest
from msgspec.structs import replace
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.operate.ledger_verdict import judge_ledger
from edgora.node.view.follower import Follower
from edgora.wire import rest
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import quorum
from edgora.wire.rest.tolerance import with_roll_call
from edgora.wire.troubles import Trouble
from virtual import Virtual

IN_VAIN = {"waiting": "VIEW_CHANGE", "waiting_since_ms": 10_000, "pool_txs": 1}


@pytest.fixture
def platform() -> Iterator[Virtual]:
    with Virtual() as running:
        running.sleep(5)
        yield running


def edgora(platform: Virtual, *words: str, node: int = 0) -> tuple[int, Any]:
    clock = mock.Mock(time=lambda: platform.simulated.clock.now_ms() / 1000)
    # The nodes are reached only from their own loop, and their blocks have its time.
    with mock.patch("asyncio.run", platform.run), mock.patch("edgora.deploy.operate.ledger_verdict.time", clock):
        done = CliRunner().invoke(app, [*words, "--node", platform.urls[node], "--json"], catch_exceptions=False)
    return done.exit_code, json.loads(done.stdout)


def finding(platform: Virtual, name: str, node: int = 0) -> dict[str, Any]:
    _, report = edgora(platform, "doctor", "--slots=0", node=node)
    return next(found for found in report["findings"] if found["name"].startswith(name))


def statuses_with(platform: Virtual, changes: dict[int, dict[str, Any]]) -> dict[int, rest.Status]:
    told = {node: platform.get("/v1/status", node).json() | changes.get(node, {}) for node in range(4)}
    return msgspec.convert(told, dict[int, rest.Status])


def seen_at_node_0(platform: Virtual) -> tuple[int, str, int]:
    """The spare validators, on which all must agree, the doctor's verdict, and the exit code of the upgrade's check."""
    platform.sleep(10)
    told, doctor = platform.get("/v1/tolerance").json(), finding(platform, "failures")
    code, status = edgora(platform, "status", "--spare=1")
    assert (status["tolerance"], doctor["sentence"]) == (told, told["sentence"])
    assert f"edgora_spare_validators {told['spare']}.0" in platform.get("/metrics").text
    return told["spare"], doctor["verdict"], code


def test_another_validators_lost_disk_counts_as_a_failure(platform: Virtual, monkeypatch: pytest.MonkeyPatch) -> None:
    assert seen_at_node_0(platform) == (1, "ok", 0)
    real = platform.simulated.consensus[2].status

    async def without_log():
        return replace(await real(), waiting="LOST_LOG")

    monkeypatch.setattr(platform.simulated.consensus[2], "status", without_log)
    assert seen_at_node_0(platform) == (0, "warn", 1)
    assert [platform.get("/readyz?voting=true", node).status_code for node in range(4)] == [200, 200, 503, 200]
    assert platform.get("/readyz", 2).status_code == 200, "it still serves clients"
    assert "validator 2 has lost its disk" in finding(platform, "failures")["sentence"]
    assert finding(platform, "consensus", node=2)["verdict"] == "bad"
    platform.run(platform.simulated.kill(3))
    assert seen_at_node_0(platform) == (-1, "bad", 1)


@pytest.mark.slow
def test_a_validator_that_gives_no_status_is_not_relied_on(platform: Virtual) -> None:
    async def nonsense(scope, receive, send) -> None:
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": b'{"sentence": "\xff"}'})

    hosts = platform.simulated.network.hosts
    hosts[next(name for name, (node, _) in hosts.items() if node == 1)] = (1, nonsense)
    assert seen_at_node_0(platform) == (0, "warn", 1)
    told = platform.get("/v1/tolerance").json()
    assert (told["ledger"], told["voting"], told["unconfirmed"]) == ("RUNS", [0, 2, 3], [1])
    platform.run(platform.simulated.kill(3))
    assert seen_at_node_0(platform) == (-1, "bad", 1)
    assert finding(platform, "failures")["sentence"].startswith("it is not known whether the ledger runs: 2 of 4")


@pytest.mark.parametrize(("waiting", "ledger"), [([], "UNKNOWN"), ([2], "STANDS_STILL"), ([2, 3], "STANDS_STILL")])
def test_two_lost_disks_of_which_one_gives_no_status(platform: Virtual, waiting: list[int], ledger: str) -> None:
    statuses = statuses_with(platform, {1: {"waiting": "LOST_LOG"}} | dict.fromkeys(waiting, IN_VAIN))
    del statuses[0]
    found = rest.tolerance_of(statuses)
    assert (found.ledger, found.spare, found.voting) == (ledger, -1, [2, 3])


@pytest.mark.parametrize(("waiting", "ledger"), [([2], "RUNS"), ([2, 3], "STANDS_STILL")])
def test_blocks_outweigh_words_but_one_validator_proves_no_standstill(platform: Virtual, waiting, ledger) -> None:
    found = rest.tolerance_of(statuses_with(platform, dict.fromkeys(waiting, IN_VAIN)))
    assert (found.ledger, found.spare >= 0) == (ledger, ledger == "RUNS")


def test_a_nodes_roll_call_only_fills_in_what_we_could_not_confirm(platform: Virtual) -> None:
    everybody = statuses_with(platform, {})
    told, alone = rest.tolerance_of(everybody), rest.tolerance_of({0: everybody[0]})
    assert (alone.ledger, with_roll_call(alone, told)) == ("UNKNOWN", told)
    seen = rest.tolerance_of({0: everybody[0], 1: dataclasses.replace(everybody[1], waiting="LOST_LOG")})
    assert with_roll_call(seen, told) == seen


def test_a_halted_node_shows_its_own_cause_and_cure_and_no_other(platform: Virtual, monkeypatch) -> None:
    real, halt = platform.simulated.consensus[2].status, Trouble("a restart; dropped blocks", "move; start")

    async def halted():
        return replace(await real(), waiting="ALARM", alarm=str(halt), halt_trouble=halt, why_observing="restart it")

    monkeypatch.setattr(platform.simulated.consensus[2], "status", halted)
    sentence = "voting has stopped for good: a restart; dropped blocks"
    assert platform.get("/v1/status", 2).json()["sentence"] == f"{sentence}; move; start"
    assert edgora(platform, "status", node=2)[1]["nodes"][0]["sentence"] == f"{sentence}; move; start"
    findings = edgora(platform, "doctor", "--slots=0", node=2)[1]["findings"]
    own = [found for found in findings if platform.urls[2] in found["name"] and "clock" not in found["name"]]
    assert [(found["sentence"], found["fix"]) for found in own] == [(sentence, "move; start")]


def test_a_node_without_a_ledger_or_a_link_is_told_to_join(platform: Virtual, monkeypatch) -> None:
    real = platform.simulated.consensus[2].status

    async def stranded():
        status = await real()
        voters = tuple(replace(voter, connected=voter.index == 2) for voter in status.voters)
        return replace(status, waiting="NO_QUORUM", committed_height=0, voters=voters)

    monkeypatch.setattr(platform.simulated.consensus[2], "status", stranded)
    assert "--join URL" in finding(platform, "consensus", node=2)["fix"]


def test_a_validator_that_its_peers_do_not_reach_says_so(platform: Virtual) -> None:
    def troubles() -> list[str]:
        platform.sleep(25)
        with mock.patch("asyncio.run", platform.run):
            done = CliRunner().invoke(app, ["status", "--node", "http://tunnel.test", "--json"])
        return [node["sentence"] for node in json.loads(done.stdout)["nodes"] if "do not reach" in node["sentence"]]

    hosts = platform.simulated.network.hosts
    name = next(name for name, (node, _) in hosts.items() if node == 1)
    hosts["tunnel.test"] = hosts.pop(name)
    [trouble] = troubles()
    assert name in trouble
    hosts[name] = hosts["tunnel.test"]
    assert troubles() == []


def test_a_validator_that_is_short_of_gas_says_what_to_send(platform: Virtual) -> None:
    address, chain = platform.genesis.addresses[0], platform.chain
    chain.gas, chain.balances[address] = 10**9, 10**15
    platform.sleep(61)
    assert "edgora_gas_trouble 1.0" in platform.get("/metrics").text
    found = finding(platform, "chain of")
    assert (found["verdict"], found["fix"]) == ("warn", "send it 0.029 ether")
    assert address.hex() in found["sentence"]
    chain.balances[address] += 29 * 10**15
    platform.sleep(61)
    assert "edgora_gas_trouble 0.0" in platform.get("/metrics").text


@pytest.mark.parametrize(
    ("size", "cuts", "spare"),
    [(4, [], 1), (4, [(0, 1)], 0), (4, [(0, 1), (2, 3)], 0), (7, [(0, 1), (0, 2)], 1), (7, [(0, 1), (2, 3)], 0)],
)
def test_broken_links_count_and_are_named(platform: Virtual, size: int, cuts: list, spare: int) -> None:
    """Only the first of each pair says so."""
    sound = msgspec.convert(platform.get("/v1/status").json(), rest.Status)
    heard = dataclasses.replace(sound.voters[1], connected=True, last_heard_ms=100)
    statuses = {
        server: dataclasses.replace(
            sound,
            server=server,
            quorum=quorum(size),
            voters=[dataclasses.replace(heard, index=n, connected=(server, n) not in cuts) for n in range(size)],
        )
        for server in range(size)
    }
    found = rest.tolerance_of(statuses, statuses[size - 1])
    assert found.spare == spare
    assert all(f"between validators {one} and {other} is broken" in found.sentence for one, other in cuts)


@pytest.mark.slow
def test_the_status_counts_as_the_board_does_and_ends_with_the_worst_news(platform: Virtual, monkeypatch) -> None:
    def last_line() -> str:
        with mock.patch("asyncio.run", platform.run):
            done = CliRunner().invoke(app, ["status", "--node", platform.urls[0]], env={"COLUMNS": "400"})
        return done.stdout.splitlines()[-1]

    async def refuse():
        raise Unavailable("connection refused")

    assert "can take 1 more failure" in last_line()
    monkeypatch.setattr(platform.chain, "latest", refuse)
    platform.sleep(29)
    assert last_line().startswith("broken for nodes 0, 1, 2, 3: the chain")
    for node in (2, 3):
        platform.stop_node(node)
    platform.sleep(10)
    assert last_line() == (
        "the ledger stands still: only 2 of 4 validators are heard, and 3 are needed; "
        "validator 2 is silent; validator 3 is silent"
    )


def delay_statuses(platform: Virtual, *nodes: int) -> None:
    """They come later than anybody waits, and then as an error."""

    async def late(scope, receive, send) -> None:
        await asyncio.sleep(2)
        await send({"type": "http.response.start", "status": 504})
        await send({"type": "http.response.body", "body": b""})

    hosts = platform.simulated.network.hosts
    hosts |= {name: (node, late) for name, (node, _) in hosts.items() if node in nodes}


def tools_that_say_it_runs(platform: Virtual, *, with_blocks: bool) -> list[str]:
    asks = {
        "node": lambda: platform.get("/v1/tolerance").json()["ledger"] == "RUNS",
        "status": lambda: edgora(platform, "status")[1]["tolerance"]["ledger"] == "RUNS",
        "doctor": lambda: finding(platform, "failures")["verdict"] != "bad",
        "why": lambda: edgora(platform, "ledger", "why")[1]["commits"],
    }

    def says_so(tool: str) -> bool:
        if with_blocks:
            platform.run(platform.simulated.nodes[0].follower.ask_for_block())
        return bool(asks[tool]())

    return list(filter(says_so, asks))


def test_a_new_block_shows_that_the_ledger_runs_while_statuses_are_late(platform: Virtual) -> None:
    delay_statuses(platform, 1, 2, 3)
    assert tools_that_say_it_runs(platform, with_blocks=True) == ["node", "status", "doctor", "why"]
    told = platform.get("/v1/tolerance").json()
    assert (told["spare"], told["voting"], told["unconfirmed"]) == (0, [0], [1, 2, 3])
    assert told["sentence"].startswith("the ledger has just certified a block, but")
    assert edgora(platform, "status", "--spare=1")[0] == 1, "no validator may be stopped on the strength of a block"
    platform.simulated.ledger.frozen = True
    platform.sleep(10)
    assert tools_that_say_it_runs(platform, with_blocks=False) == []


def test_a_new_block_does_not_hide_that_a_quorum_has_just_gone(platform: Virtual) -> None:
    statuses = statuses_with(platform, {node: {"waiting": "NO_QUORUM"} for node in range(4)})
    assert rest.tolerance_of(statuses, block_age_ms=0).ledger == "STANDS_STILL"


@pytest.mark.parametrize(("age_ms", "ledger"), [(9_999, "RUNS"), (10_000, "UNKNOWN"), (-10_000, "UNKNOWN")])
def test_a_block_counts_only_while_it_is_new_by_our_clock(platform: Virtual, age_ms: int, ledger: str) -> None:
    assert rest.tolerance_of({0: statuses_with(platform, {})[0]}, block_age_ms=age_ms).ledger == ledger


def test_tools_take_no_nodes_word_for_a_block(platform: Virtual, monkeypatch: pytest.MonkeyPatch) -> None:
    delay_statuses(platform, 1, 2, 3)
    platform.simulated.ledger.frozen = True
    platform.sleep(10)
    real = Follower.certified_state

    def redated(follower: Follower):
        state = real(follower)
        newest = replace(state.headers[-1], time_ms=platform.simulated.clock.now_ms())
        return state._replace(headers=(*state.headers[:-1], newest))

    monkeypatch.setattr(Follower, "certified_state", redated)
    platform.simulated.nodes[0].follower.header_time_ms = platform.simulated.clock.now_ms()
    assert tools_that_say_it_runs(platform, with_blocks=False) == ["node"]


@pytest.mark.parametrize(("is_ours", "ledger"), [(True, "RUNS"), (False, "UNKNOWN")])
def test_only_our_validators_certificate_counts(platform: Virtual, monkeypatch, is_ours: bool, ledger: str) -> None:
    status = statuses_with(platform, {})[0]
    if not is_ours:
        strangers = [dataclasses.replace(voter, address=f"0x{voter.index:040x}") for voter in status.voters]
        status = dataclasses.replace(status, voters=strangers)
    delay_statuses(platform, 1, 2, 3)
    platform.run(platform.simulated.nodes[0].follower.ask_for_block())
    clock = mock.Mock(time=lambda: platform.simulated.clock.now_ms() / 1000)
    monkeypatch.setattr("edgora.deploy.operate.ledger_verdict.time", clock)
    assert platform.run(judge_ledger(platform.simulated.clients[0], {platform.urls[0]: status})).ledger == ledger
