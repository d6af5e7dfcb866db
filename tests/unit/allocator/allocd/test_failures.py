"""An algorithm's exception is told apart from an answer that is late or that nobody expects."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from edgora.allocator.allocd.engine import WARM_UP_ROUND, ThreadEngine
from edgora.allocator.conic.program import ProgramFailed
from edgora.allocator.fleet.radio_plan import has_failed, solve_plan
from edgora.allocator.policies import live_policy
from edgora.wire.market.work import PPM, GrantsInstance, WorkParams
from unit.allocator.plan_world import request

RACE = GrantsInstance(2, WorkParams(), tuple((server, PPM) for server in range(4)))


def raises(error):
    def fail(*_, **__):
        raise error

    return fail


@pytest.mark.parametrize(
    ("policy", "instance", "told"),
    [
        ("baas:exact", WARM_UP_ROUND, "KeyError('broken') (in round 0)"),
        ("baas:exact", RACE, "KeyError('broken') (in work round 2)"),
        ("exact", RACE, None),  # it has no grants, and is asked all the same
        ("mta:exact", RACE, None),
    ],
)
async def test_a_competing_policys_exception_is_reported(monkeypatch, policy, instance, told) -> None:
    monkeypatch.setattr("edgora.allocator.baas.rounds.BaasRounds.search", raises(KeyError("broken")))
    failures = []
    engine = ThreadEngine(live_policy(policy), on_failure=failures.append)
    with pytest.warns(UserWarning, match="broken") if told else nullcontext():
        assert (await engine.solve(instance, 1_000)).code == "FAILED"
    assert failures == ([f"{policy}: {told}"] if told else [])


@pytest.mark.parametrize(
    ("error", "budget_s", "is_failure"),
    [
        (KeyError("broken"), 1e-9, True),
        (ProgramFailed("numerical error", solver="clarabel", solver_status=""), 60, True),
        (ProgramFailed("time limit", solver="clarabel", solver_status=""), 1e-9, False),
    ],
)
def test_a_planner_that_runs_out_of_time_has_not_failed(monkeypatch, error, budget_s, is_failure) -> None:
    monkeypatch.setattr("edgora.allocator.tcr.dashf.Dashf.solve", raises(error))
    plan = solve_plan(request("tcr:dashf", budget_s=budget_s))
    assert (plan.status, has_failed(plan)) == ("fallback", is_failure)


def test_a_planner_that_breaks_a_constraint_has_failed(monkeypatch) -> None:
    score = SimpleNamespace(holds=False, problems=["too much bandwidth"])
    monkeypatch.setattr("edgora.allocator.tcr.problem.TCR.score", lambda *_: score)
    plan = solve_plan(request("tcr:gucaa"))
    assert (has_failed(plan), "too much bandwidth" in plan.fallback) == (True, True)
