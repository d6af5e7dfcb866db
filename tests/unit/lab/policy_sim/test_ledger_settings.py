"""What the ledger's settings do to a whole run in virtual time."""

import copy
from typing import Any

import pytest

from edgora.city.notes import forget_warnings
from edgora.deploy.scenario import Scenario, parse
from edgora.deploy.scenario.effects import unused_keys
from edgora.lab.policy_sim import VirtualRun, run_virtual
from edgora.lab.policy_sim.chain import Chain
from edgora.lab.policy_sim.ledger import Ledger, address_of
from edgora.lab.policy_sim.timeline import Timeline
from edgora.wire.errors import Refused


def city(servers: int = 4, rate_per_s: float = 5, uplink: str = "1 Gbit/s", **tables: Any) -> Scenario:
    """The last server is the cheapest."""
    server = {"speed": "5 GHz", "slots": 8, "delay_ms": 5, "uplink": uplink, "policy": "greedy-global"}
    task = {"fuel": "100 Mcycles", "input_bytes": 1_000, "deadline_ms": "60 s", "arrivals": {"rate_per_s": rate_per_s}}
    sellers = [server] * (servers - 1) + [{**server, "ask": 5}]
    return parse({"enforce": True, "servers": sellers, "city": {"seconds": 2}, "workloads": [task], **tables})


def figures(*arguments: Any, **tables: Any) -> dict[str, Any]:
    return run_virtual(city(*arguments, **tables)).figures()


@pytest.mark.parametrize("window", [1, 2])
@pytest.mark.parametrize("limit", [{"block_txs": 1}, {"block_octets": 16 * 1024}])
def test_full_blocks_wait_for_the_window(window: int, limit: dict[str, int]) -> None:
    run = VirtualRun(city(rate_per_s=30, consensus={"window": window, **limit}, virtual={"commit_ms": 40}))
    txs = run.finish().figures()["ledger_txs"]
    assert txs / run.now_ms == pytest.approx(window / (3 * 10 + 40), rel=0.15)


def test_votes_grow_with_the_square_of_the_validators_and_fill_slow_links() -> None:
    few, many, fast = figures(4, uplink="1 Mbit/s"), figures(16, uplink="1 Mbit/s"), figures(16)
    assert many["ledger_bytes"] / many["ledger_blocks"] > 2 * 15 * 15 * 106
    assert many["finality_mean_ms"] > 2 * max(few["finality_mean_ms"], fast["finality_mean_ms"])
    assert many["latency_mean_ms"] > 2 * fast["latency_mean_ms"]


def test_a_seller_that_does_not_validate_runs_tasks_and_adds_no_votes() -> None:
    run = VirtualRun(city(16, virtual={"validators": 4}, market={"audit_bps": 10_000}))
    outcome = run.finish()
    assert {(task.executor, task.missed) for task in outcome.tasks} == {(15, False)}
    auditors = {auditor.server for task in run.market.tasks() if task.audit for auditor in task.audit.auditors}
    assert max(auditors) < 4
    assert outcome.figures()["ledger_bytes"] < figures(16, market={"audit_bps": 10_000})["ledger_bytes"] / 2


def test_validators_that_a_run_cannot_have_are_refused_or_named() -> None:
    with pytest.raises(Refused, match=r"virtual\.validators is 5"):
        figures(virtual={"validators": 5})
    [line] = unused_keys(city(5, virtual={"validators": 4}), "live")
    assert line.startswith("virtual.validators has no effect")


def test_a_commit_that_outlasts_the_timeout_is_named(caplog: pytest.LogCaptureFixture) -> None:
    forget_warnings()
    figures(virtual={"commit_ms": 900})
    assert "consensus.timeout_ms" not in caplog.text
    figures(virtual={"commit_ms": 1_000})
    assert "consensus.timeout_ms is 1000" in caplog.text


def test_a_copy_with_blocks_in_flight_goes_on_alone() -> None:
    timeline = Timeline(-20)
    ledger = Ledger(city(consensus={"block_txs": 1}), timeline)
    timeline.at(0, Chain(ledger, timeline).open, [address_of("phone")], 1)
    for at_ms in (100, 2_000):
        timeline.at(at_ms, timeline.pause)
    timeline.run()
    before = ledger.figures()
    other_timeline, other = copy.deepcopy((timeline, ledger))
    other_timeline.run()
    assert ledger.figures() == before != other.figures()
    timeline.run()
    assert ledger.figures() == other.figures()
