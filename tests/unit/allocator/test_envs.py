"""The papers' problems as environments for any learner: same draws, same objective, and a policy for instances and rounds."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import gymnasium
import numpy as np
import pytest
from gymnasium.utils.env_checker import check_env

from edgora.allocator import registry
from edgora.allocator.allocd.engine import WARM_UP_ROUND
from edgora.allocator.envs import ENV_CLASSES
from edgora.allocator.live import propose
from edgora.allocator.policies import live_policy
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import Allocation

FLAT = [
    ("edgora/MTA-v0", "mta", {"n": 3, "m": 12}),
    ("edgora/TCR-v0", "tcr", {"N": 5, "M": 2}),
    ("edgora/DPE-v0", "dpe", {"N": 5, "M": 2}),
    ("edgora/BaaSFlat-v0", "baas", {"U": 6, "M": 3, "slots": 4}),
]
flat = pytest.mark.parametrize(("name", "problem", "settings"), FLAT, ids=[problem for _, problem, _ in FLAT])


@pytest.mark.slow
def test_a_fresh_process_needs_no_import_but_the_names() -> None:
    program = f"import gymnasium\nfor name in {list(ENV_CLASSES)}: gymnasium.make('edgora.allocator.envs:' + name).reset(seed=1)"
    done = subprocess.run([sys.executable, "-W", "error", "-c", program], check=False, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


@flat
def test_gymnasiums_checker_is_content(name: str, problem: str, settings: dict[str, Any]) -> None:
    check_env(gymnasium.make(name, **settings).unwrapped, skip_render_check=True)


@flat
def test_rewards_add_up_to_the_objective(name: str, problem: str, settings: dict[str, Any]) -> None:
    """Of the instance that `edgora draw` draws, as the audit of solutions counts it."""
    env, instance = gymnasium.make(name, **settings).unwrapped, registry.problem(problem).draw(4, settings)

    def agent() -> Any:
        rng = np.random.default_rng(1)
        return lambda _, mask: rng.choice(np.flatnonzero(mask))

    _, info = env.reset(seed=4)
    env.plan(registry.problem(problem).draw(5, settings), agent())  # changes nothing here
    total, over, act = 0.0, False, agent()
    while not over:
        assert (info["action_mask"] == env.action_masks()).all()
        seen, reward, over, _, info = env.step(act(None, info["action_mask"]))
        assert env.observation_space.contains(seen)
        total += reward

    class Agent:
        act = staticmethod(agent())

        def propose(self, given: Any, budget_s: float) -> Any:
            return env.plan(given, self.act)

    solution = registry.solve(problem, Agent(), instance)
    assert solution.objective == pytest.approx(total, rel=1e-9)
    assert registry.problem(problem).score(instance, solution).holds


def test_a_forbidden_action_leaves_the_task_out() -> None:
    env = gymnasium.make("edgora/MTA-v0", n=2, m=30).unwrapped
    _, info = env.reset(seed=1)
    refused = 0
    for _ in range(30):
        forbidden = np.flatnonzero(~info["action_mask"])
        _, reward, over, _, info = env.step(forbidden[0] if len(forbidden) else 0)
        assert (reward == 0.0) == bool(len(forbidden))
        refused += len(forbidden) > 0
    assert over
    assert 0 < refused < 30
    with pytest.raises(gymnasium.error.ResetNeeded):
        env.step(0)
    env.reset()
    with pytest.raises(Refused, match=r"must be within 0\.\.2"):
        env.step(3)


def test_an_instance_may_have_fewer_servers_and_not_more() -> None:
    env = gymnasium.make("edgora/DPE-v0", M=3).unwrapped
    two, four = (registry.problem("dpe").draw(1, {"M": servers}) for servers in (2, 4))
    _, info = env.reset(options={"instance": two})
    assert info["action_mask"].tolist() == [True, True, False]
    assert env.plan(two, lambda _, mask: 2).assoc.tolist() == [1] * 10  # as the last allowed one
    with pytest.raises(Refused, match="4 servers: this environment was made for 3"):
        env.reset(options={"instance": four})


def test_an_agent_plays_live_rounds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "first_allowed.py").write_text(
        "import gymnasium, edgora.allocator.envs\n"
        "class Agent:\n"
        "    def propose(self, instance, budget_s):\n"
        "        env = gymnasium.make('edgora/MTA-v0', n=4).unwrapped\n"
        "        return env.plan(instance, lambda seen, mask: mask.argmax())\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    proposal = propose(WARM_UP_ROUND, live_policy("first_allowed:Agent"), 30.0, floor_bps=0)
    assert isinstance(proposal, Allocation)
    assert sorted(server for _, server in proposal.pairs) == [0, 1]


def test_an_agent_is_a_policy_for_miners() -> None:
    """One that sends everything is EO, evaluated exactly."""
    env = gymnasium.make("edgora/Privacy-v0").unwrapped
    sends = type("Sends", (), {"propose": lambda _self, instance, _budget_s: env.plan(instance, lambda seen, mask: 1)})
    ours, theirs = (registry.solve("privacy", policy, env.instance) for policy in (sends(), "EO"))
    assert ours.objective == theirs.objective
    _, info = env.reset(seed=1)
    assert info["action_mask"].all()
    with pytest.raises(Refused, match="N=2 M=1: this environment was made for N=1 M=1"):
        env.plan(registry.problem("privacy").draw(1, {"N": 2}), lambda seen, mask: 1)
