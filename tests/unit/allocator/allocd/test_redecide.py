"""Other solvers decide the very instance of a live decision, and a request names nothing else to run."""

import time

import msgspec
import pytest

from edgora.allocator.allocd.jobs.redecide import EXAMPLE, redecide
from edgora.allocator.comparisons import describe_plan
from edgora.allocator.fleet.radio_plan import solve_plan
from edgora.allocator.privacy.paper import PAPER as PRIVACY
from edgora.wire.errors import Refused
from unit.allocator.plan_world import request


def solved(decision, solver):
    return msgspec.json.decode(redecide(msgspec.json.encode({"decision": decision, "solver": solver})))


@pytest.mark.slow
@pytest.mark.parametrize("paper", ["tcr", "dpe"])
def test_every_offered_planner_answers_and_the_two_known_values_return(paper):
    asked = request(f"{paper}:rucaa", users=2, servers=2)
    decision = describe_plan(asked, solve_plan(asked), 1, 0)
    values = {name: solved(decision, name)["value"] for name in decision.instance.solvers}
    assert (values["rucaa"], values["gucaa"]) == (decision.value, decision.baseline_value)


@pytest.mark.slow
def test_a_slot_is_sent_or_kept_and_myopic_takes_the_better():
    answers = {name: solved(EXAMPLE["decision"], name) for name in PRIVACY.live_solvers}
    by_share = {1: answers["EO"]["value"], 0: answers["NO"]["value"]}
    assert all(answer["value"] == by_share[answer["placements"][0]["share"]] for answer in answers.values())
    assert answers["myopic"]["value"] == max(by_share.values()) > min(by_share.values())


@pytest.mark.slow
def test_a_solvers_time_leaves_out_its_waits_for_the_processor(monkeypatch):
    asked = request("tcr:rucaa", users=2, servers=2)
    decision = describe_plan(asked, solve_plan(asked), 1, 0)
    monkeypatch.setattr(time, "process_time", lambda: 7.0)
    assert solved(decision, "gucaa")["solver_ms"] == solved(EXAMPLE["decision"], "EO")["solver_ms"] == 0


@pytest.mark.parametrize(
    ("changes", "solver", "field"),
    [
        ({}, "afterstate", "solver"),
        ({}, "mine:Policy", "solver"),
        ({"instance": None}, "EO", "decision.instance"),
        ({"instance": {"data": "ä", "solvers": []}}, "EO", "decision.instance"),
        *(({"kind": kind}, "EO", "decision.instance") for kind in ("round", "plan", "grants")),
    ],
)
def test_a_wrong_request_is_refused_by_name(changes, solver, field):
    with pytest.raises(Refused) as refusal:
        solved(EXAMPLE["decision"] | changes, solver)
    assert refusal.value.field == field
