"""`edgora doctor` and the alerts' gauges fail whenever a node does not sell or is not paid, and name the cause."""

import asyncio
from collections.abc import Iterator
from contextlib import AbstractContextManager
from unittest import mock

import pytest
from msgspec.structs import replace

from api.test_tolerance import edgora
from edgora.crypto.sign import SigningKey
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.market.model.records import Absence, Conviction
from edgora.node.duties.adverts import Adverts
from edgora.node.host.settings import AdvertSettings
from edgora.node.host.supply import Supply
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import MarketParams
from edgora.wire.troubles import Trouble
from support.platforms.embedded import spin
from virtual import Virtual

SELLER = 4
"""It has no vote."""


@pytest.fixture
def platform() -> Iterator[Virtual]:
    with Virtual(
        strangers=1, runner=lambda _: EchoRunner(), params=MarketParams(margin_ms=160_000, batch_ms=5_000)
    ) as running:
        running.sleep(5)
        yield running


def failure(platform: Virtual, what: str, node: int = 0) -> str:
    """The doctor's words if the node's "sales" or "pay" fail, and otherwise "". The gauge must agree."""
    code, report = edgora(platform, "doctor", "--slots=0", node=node)
    found = next(found for found in report["findings"] if found["name"].startswith(f"{what} of"))
    fails = found["verdict"] == "bad"
    assert f"edgora_{what}_trouble {float(fails)}" in platform.get("/metrics", node).text
    assert not fails or (code == 1 and found["fix"])
    return f"{found['sentence']}; {found['fix']}" if fails else ""


def refused_by_its_peers(platform: Virtual, node: int) -> AbstractContextManager[object]:
    """Let the node's consensus process report what that of a second instance does."""
    consensus = platform.simulated.nodes[node]._ports.consensus
    status = platform.run(consensus.status())
    voters = tuple(
        voter if voter.index == node else replace(voter, connected=False, problem="it refuses us: a second instance")
        for voter in status.voters
    )
    return mock.patch.object(consensus, "status", mock.AsyncMock(return_value=replace(status, voters=voters)))


def restart(platform: Virtual, node: int, **advert: object) -> None:
    adverts = list(platform.simulated.adverts)
    adverts[node] = AdvertSettings.model_validate(advert)
    platform.simulated.adverts = adverts
    platform.run(platform.simulated.reboot(node, 1))
    platform.sleep(5)


@pytest.mark.slow
def test_healthy_nodes_pass_when_busy_when_idle_and_when_set_to_sell_nothing(platform: Virtual) -> None:
    restart(platform, 1, capacity=0)
    with platform.client() as edge:
        for idle_s in (0, 90):
            edge.compute(spin())
            platform.sleep(idle_s)
            assert not any(failure(platform, what, node) for what in ("sales", "pay") for node in (1, SELLER))
    assert [platform.get("/v1/status", node).json()["selling"] for node in (0, 1, SELLER)] == [True, False, True]


@pytest.mark.slow
def test_an_open_consortium_is_warned_of_only_on_a_real_chain(platform: Virtual) -> None:
    def verdicts() -> list[str]:
        _, report = edgora(platform, "doctor", "--slots=0", node=0)
        return [found["verdict"] for found in report["findings"] if "anybody with a stake" in found["sentence"]]

    assert verdicts() == []
    with mock.patch("edgora.deploy.operate.doctor.is_for_development", return_value=False):
        assert verdicts() == ["warn"]


def test_a_withheld_advert_is_withdrawn_until_the_reason_ends(platform: Virtual) -> None:
    adverts = next(duty for duty in platform.simulated.nodes[SELLER].duties if isinstance(duty, Adverts))
    for reason in (Trouble("others cannot reach it", "open its port"), None):
        adverts.withheld = mock.Mock(return_value=reason)
        platform.sleep(3)
        assert platform.get(f"/v1/servers/{SELLER}").json()["live"] == (reason is None)
        assert failure(platform, "sales", SELLER) == (f"it has withdrawn its advert: {reason}" if reason else "")
        _, report = edgora(platform, "status", node=SELLER)
        assert any("open its port" in node["sentence"] for node in report["nodes"]) == bool(reason)


@pytest.mark.slow
def test_a_refused_advert_and_a_cause_that_nobody_foresaw(platform: Virtual) -> None:
    restart(platform, SELLER, valid_ms=10_000)
    with mock.patch("edgora.node.host.supply.default_capacity", return_value=2**50):
        platform.sleep(15)
        assert "the ledger refuses its advert" in failure(platform, "sales", SELLER)
    platform.sleep(30)
    assert not failure(platform, "sales", SELLER)
    with mock.patch.object(Supply, "advert", side_effect=ZeroDivisionError):
        platform.sleep(15)
        assert "ZeroDivisionError" in failure(platform, "sales", SELLER)


@pytest.mark.slow
def test_a_server_without_ether_is_not_registered(platform: Virtual) -> None:
    platform.chain.register = mock.AsyncMock(side_effect=Refused("it has no ether", fix="send it 0.2 ether"))
    node = platform.simulated.add_server(SigningKey.derived("poor"))
    platform.run(platform.simulated.add_node(node))
    platform.sleep(5)
    assert failure(platform, "sales", node).endswith("it has no ether; send it 0.2 ether")


def test_a_server_that_states_more_than_it_has_or_runs_another_engine(platform: Virtual) -> None:
    restart(platform, SELLER, cores=600)
    assert "states 600 cores and has 512" in failure(platform, "sales", SELLER)
    restart(platform, SELLER, memory="5TiB")
    assert "advert.memory" in failure(platform, "sales", SELLER)
    platform.simulated.engines[SELLER] = dict.fromkeys(platform.simulated.engines[0], "another")
    restart(platform, SELLER)
    assert "this node runs another" in failure(platform, "sales", SELLER)


def test_a_ledger_that_orders_nothing(platform: Virtual) -> None:
    restart(platform, SELLER, valid_ms=10_000)
    platform.simulated.ledger.frozen = True
    platform.sleep(40)
    assert "has not ordered its advert" in failure(platform, "sales", SELLER)


@pytest.mark.slow
def test_an_unpaid_batch_fails_everybody_and_then_stops_the_sales(platform: Virtual) -> None:
    chain = platform.chain
    chain.gas, chain.balances[platform.genesis.addresses[0]] = 10**9, 0
    with platform.client() as edge, mock.patch.object(chain, "settle", side_effect=ZeroDivisionError):
        edge.compute(spin())
        platform.sleep(100)
        assert not failure(platform, "pay")
        edge.compute(spin())
        platform.sleep(40)
        assert "send it 0.03 ether" in failure(platform, "pay")
        assert "batch 1 has been unpaid" in failure(platform, "pay", SELLER)
        assert not failure(platform, "sales")
        platform.sleep(50)
        assert "the ledger refuses tasks" in failure(platform, "sales", SELLER)
        with refused_by_its_peers(platform, 1):
            said = failure(platform, "pay", 1)
        assert "0: it refuses us: a second instance" in said
        assert "chain" not in said
    platform.sleep(30)
    assert not failure(platform, "pay") + failure(platform, "sales")


@pytest.mark.slow
def test_too_few_validators_report_the_chain(platform: Virtual) -> None:
    facts = [duty for node in platform.simulated.nodes for duty in node.duties if duty.name == "chain_facts"]
    for node in (2, 3):
        facts[node].poll_once = asyncio.Event().wait
    platform.sleep(85)
    platform.run(facts[0].look())  # as a new task does
    platform.sleep(40)
    assert "too few validators see the chain" in failure(platform, "sales", SELLER)


def test_finality_that_takes_longer_than_the_margin(platform: Virtual) -> None:
    platform.chain.block_ms, platform.chain.number = 12_000, 100
    platform.simulated.settings["confirmations"] = 65
    restart(platform, 0)
    assert "780 s to make a block final, too long for market.margin_ms = 160000" in failure(platform, "pay")


@pytest.mark.slow
def test_a_live_server_whose_runs_never_end() -> None:
    params = MarketParams(margin_ms=160_000, batch_ms=5_000)
    with Virtual(strangers=1, runner=lambda _: EchoRunner(), params=params) as platform:
        platform.sleep(5)
        restart(platform, SELLER, ask="0.001", cores=2)
        platform.runners[SELLER].run = lambda *_, **__: asyncio.Event().wait()
        for failures in range(3):
            platform.sleep(70 * failures)  # until it no longer comes last
            assert not failure(platform, "sales", SELLER)
            with platform.client() as edge:  # another user, because the last one's tasks avoid it
                edge.compute(spin(verify=False, servers="any"))
        assert "it has failed 3 times in a row" in failure(platform, "sales", SELLER)


@pytest.mark.slow
def test_a_late_server_is_said_to_come_last_until_it_has_recovered(platform: Virtual) -> None:
    restart(platform, SELLER, ask="0.001", cores=2)
    platform.runners[SELLER].run = lambda *_, **__: asyncio.Event().wait()
    with platform.client() as edge:
        edge.compute(spin(verify=False, servers="any"))
    for idle_s, verdicts in (2, ["warn"]), (70, []):
        platform.sleep(idle_s)
        assert platform.get(f"/v1/servers/{SELLER}").json()["last"] == bool(verdicts)
        for node in 0, SELLER:
            _, report = edgora(platform, "doctor", "--slots=0", node=node)
            assert [found["verdict"] for found in report["findings"] if "it was late" in found["sentence"]] == verdicts


def test_what_the_ledger_holds_against_a_server() -> None:
    with Virtual(runner=lambda _: EchoRunner()) as platform:
        platform.sleep(5)
        state, now = platform.simulated.nodes[0].follower.market.execution.state, platform.simulated.clock.now_ms()
        assert not failure(platform, "sales")
        state.unreached.put(0, Absence(((1, now), (2, now))))
        assert "no answer at http://node0.test" in failure(platform, "sales")
        with mock.patch("edgora.market.tasks.debts.owes", return_value=True):
            assert "owes its auditors" in failure(platform, "sales")
        state.put_server(replace(state.servers[0], leaving=True))
        assert not failure(platform, "sales"), "its owner has chosen to leave"
        state.convictions.put(state.servers[0].signer, Conviction(0, 1))
        assert "convicted" in failure(platform, "sales")
