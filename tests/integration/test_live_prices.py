"""Pricing policies and bids on a live platform."""

import asyncio

import pytest
from rich.console import Console

from edgora.allocator.registry import PolicyError
from edgora.deploy.scenario import parse
from edgora.lab.demo import run_scenario
from edgora.lab.policy_sim import run_virtual
from support.samples.traders import three_asks


def live(tables):
    return asyncio.run(
        run_scenario(parse(tables | {"market": {"batch_ms": 1_000, "audit_bps": 0}}), None, Console(quiet=True))
    )


def test_live_servers_advertise_their_policys_asks_and_are_paid_the_bids():
    """Two tasks wait for a first one's result. By then the ledger has the new asks, however slow the machine is."""
    tables = three_asks(1)
    tables["city"]["seconds"], work = 1, {"fuel": 2e6, "price": 4, "after": ["to2"]}
    tables["servers"][0]["ask"] = 3
    tables["servers"][1] |= {"ask": 1, "pricing": {"model": "support.samples.traders:Steps", "asks": [9]}}
    tables["servers"][2]["ask"] = 1
    tables["workloads"][0]["name"] = "to2"
    tables["workloads"] += [work | {"name": "to0"}, work | {"name": "to1"}]
    report = live(tables)
    for outcome in (report.outcome, run_virtual(parse(tables)), run_virtual(parse(tables | {"platform": "ideal"}))):
        trades = [(task.reason, task.paid_gwei) for task in outcome.tasks]
        assert trades == [("IN_TIME", 2), ("IN_TIME", 5), ("PRICE_TOO_LOW", 0)]
        assert outcome.figures()["welfare"] == 8
    assert report.problems == []


def test_a_failing_pricing_policy_stops_a_live_run():
    tables = three_asks(1_000)
    tables["servers"][0]["pricing"]["asks"] = [0]
    with pytest.raises(PolicyError, match=r"servers.0.pricing failed"):
        live(tables)
