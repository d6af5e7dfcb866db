"""Asks that change, bids, and the money of a run (reference/markets.md)."""

import runpy
from pathlib import Path

import numpy as np
import pytest

from edgora.allocator.registry import PolicyError
from edgora.deploy.scenario import load, parse
from edgora.lab.policy_sim import run_virtual
from edgora.wire.errors import Refused
from support.plugins.sizes import sized
from support.samples.traders import Steps, three_asks

EXAMPLE = Path(__file__).parents[4] / "examples/pricing"
on_both_platforms = pytest.mark.parametrize("platform", ["ideal", "market"])


@on_both_platforms
def test_phones_pay_the_ask_of_the_moment_while_their_task_is_worth_it(platform):
    outcome = run_virtual(parse(three_asks(10) | {"platform": platform}))
    assert [(task.reason, task.paid_gwei) for task in outcome.tasks] == [
        ("IN_TIME", 5),
        ("PRICE_TOO_LOW", 0),
        ("IN_TIME", 0.5),
    ]
    money = {"revenue": 5.5, "spending": 5.5, "profit": 1.5, "welfare": 12, "server0.revenue": 5.5}
    assert {name: outcome.figures()[name] for name in money} == money
    assert [(view.now_ms, view.ask, view.asks[0], view.tasks, view.revenue, view.load) for view in Steps.seen] == [
        (0, 1, 1, 0, 0, 0),
        (10_000, 2.5, 2.5, 1, 5, 0.01),
        (20_000, 9, 9, 0, 0, 0),
    ]


@on_both_platforms
def test_the_platform_sends_tasks_to_whoever_is_cheapest_now(platform):
    tables = three_asks(10) | {"platform": platform, "device": {}}
    tables["servers"][1]["ask"] = 3
    assert [task.executor for task in run_virtual(parse(tables)).tasks] == [0, 1, 0]


@pytest.mark.parametrize(("cost", "top"), [(1.5, 12), *sized([], [(0.5, 9.5)])])
@pytest.mark.slow
def test_the_leader_finds_the_price_of_the_closed_form(cost, top, monkeypatch):
    monkeypatch.syspath_prepend(EXAMPLE)
    settings = [f"servers.0.ask={cost}", f"workloads.0.price=[{cost}, {top}]"]
    figures = run_virtual(load(EXAMPLE / "leader.toml", settings)).figures()
    mfuel = 10 * figures["tasks"]
    assert figures["server0.last_ask"] == pytest.approx((cost + top) / 2, rel=0.05)
    assert figures["profit"] / mfuel == pytest.approx((top - cost) / 4, rel=0.05)
    assert figures["welfare"] / mfuel == pytest.approx(3 * (top - cost) / 8, rel=0.05)


@pytest.mark.slow
def test_the_example_prints_what_the_manual_shows(monkeypatch, capsys):
    monkeypatch.syspath_prepend(EXAMPLE)
    runpy.run_path(str(EXAMPLE / "leader.py"), run_name="__main__")
    assert f"```text\n{capsys.readouterr().out}```" in (EXAMPLE.parents[1] / "docs/reference/markets.md").read_text()


def test_pricing_by_load_settles_where_demand_meets_the_target():
    """Demand is 160 % of the server at the price 0, and falls to nothing at 8. So it is 40 % at 6."""
    server = {"speed": 1e8, "slots": 10, "ask": 1, "pricing": {"model": "load", "target": 0.4, "step": 0.05}}
    work = {"arrivals": {"rate_per_s": 80}, "fuel": 2e7, "input_bytes": 10, "deadline_ms": 500, "price": [0.001, 8]}
    scenario = parse({"platform": "ideal", "servers": [server], "workloads": [work], "city": {"seconds": 50}})
    assert run_virtual(scenario).figures()["server0.last_ask"] == pytest.approx(6, rel=0.1)


@on_both_platforms
@pytest.mark.parametrize(("ask", "price"), [(0.2, [0.1, 0.3]), (2, {"model": "normal", "mean": 2, "sd": 0.2})])
def test_drawn_bids_keep_their_decimals(platform, ask, price):
    tables = {"servers": 4 * [{"speed": 1e8, "ask": ask, "forward": 0}], "workloads": [{"fuel": 1e6, "price": price}]}
    scenario = parse(tables | {"platform": platform, "city": {"seconds": 10}})
    bids = np.array([job.price for job in scenario.build_city().jobs])
    assert bids.min() < ask < bids.max() < 1.5 * ask
    assert [task.paid_gwei for task in run_virtual(scenario).tasks] == pytest.approx(bids * (bids >= ask))


def test_prices_below_the_markets_least_are_refused():
    with pytest.raises(Refused, match=r"workloads.0.price .* the least is 0.001"):
        run_virtual(parse({"workloads": [{"price": {"model": "exponential", "mean": 1e-5}}]}))


@pytest.mark.parametrize("ask", [0, -1, 1e9, "3", True, [1]])
def test_an_ask_that_is_no_price_stops_the_run_by_name(ask):
    tables = three_asks(10) | {"platform": "ideal"}
    tables["servers"][0]["pricing"]["asks"] = [2, ask]
    with pytest.raises(PolicyError, match=r"servers.0.pricing failed after 10,000 ms: its ask is"):
        run_virtual(parse(tables))


def test_a_call_in_a_channel_cannot_bid():
    tables = three_asks(10)
    tables["workloads"][0]["channel"] = True
    with pytest.raises(PolicyError, match="channel, which has one price"):
        run_virtual(parse(tables))


@on_both_platforms
def test_a_lone_seller_sets_the_price_whatever_the_other_validators_ask(platform):
    tables = three_asks(10) | {"platform": platform, "device": {}}
    del tables["servers"][1:]
    assert [task.reason for task in run_virtual(parse(tables)).tasks] == ["IN_TIME", "PRICE_TOO_LOW", "IN_TIME"]
    tables["servers"][0]["pricing"]["asks"] = [9, 9, 9]
    assert "servers.N.pricing" in run_virtual(parse(tables)).why
