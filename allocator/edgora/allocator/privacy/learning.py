"""Training and evaluation, as called by `edgora train privacy` and `edgora evaluate privacy` (privacy.md 6).

The instance is a system of N miners, each with M streams of data. Its settings and the options of the algorithm share
one namespace. A slot is a step of time. In training, `slots` is the length of the run. In evaluation, it is the number
of slots per simulated system after the warm-up.

One miner with one stream is evaluated exactly, so seeds make no difference and confidence intervals are null. Otherwise
each seed simulates `copies` systems, and the reference policies (random and lookahead) get the same random numbers.
The score scales a policy's reward so that random gets 0 and lookahead gets 1.

If the policy is the name of a learner rather than a file, evaluation uses the weights that ship with the package. If
there are none for this N and M, the learner is first trained for the instance's `slots`.
"""

import time
from contextlib import suppress
from pathlib import Path
from timeit import timeit

import numpy as np

from edgora.allocator.formats.arrays import Count, CountOrZero, Settings, StrictStruct
from edgora.allocator.formats.files import read_settings
from edgora.allocator.learn.intervals import mean, ratio
from edgora.allocator.learn.libraries import choose_library
from edgora.allocator.learn.problem import Evaluation, Note, Progress, Proposer, Stopped, Trained, Trial
from edgora.allocator.learn.training import Run
from edgora.allocator.privacy import evaluation
from edgora.allocator.privacy.evaluation import Simulation, evaluate_policy, is_exact, reference_rewards
from edgora.allocator.privacy.model import Instance, draw
from edgora.allocator.privacy.policies import Policy
from edgora.allocator.privacy.problem import LEARNERS, PRIVACY, SOLVERS, policy_of, solve_policy
from edgora.allocator.privacy.solution import copies_of
from edgora.allocator.privacy.trained import SHIPPED, load, load_shipped
from edgora.allocator.privacy.training import describe_instance, read_training, settings_to_resume, split_settings
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import NotFound, Refused

BUDGET_S = 60.0
"""Time budget for a user's policy to prepare itself, seconds."""


class _EvaluationSettings(StrictStruct, frozen=True):
    """The settings of an evaluation, in addition to those of the instance."""

    copies: Count | None = None
    """Systems simulated in parallel for each seed. Null means 128, or fewer if there are more than ten miners."""
    settling: CountOrZero = evaluation.SETTLING
    """Number of warm-up slots, which are not counted."""


class PrivacyLearning:
    """Implements `learn.problem.Learning`."""

    algorithms = tuple(sorted(LEARNERS))
    torch_algorithms = ("DRLO", "ddqn-vec")
    """The algorithms that `drlo_torch` and `ddqn_vec_torch` train."""
    weights = SHIPPED

    def settings_to_resume(self, algo: str, out: Path, settings: Settings) -> Settings:
        """Add the defaults with which an earlier release began the run in `out`."""
        return settings_to_resume(out, settings) if algo == "DRLO" else settings

    @takes_numpy
    def train(self, algo: str, out: Path, seed: int, settings: Settings, note: Note, stopped: Stopped) -> Trained:
        if algo not in LEARNERS:
            raise NotFound(f"privacy has no algorithm {algo!r}: use one of {', '.join(self.algorithms)}", field="algo")
        library, settings = choose_library(algo, settings, has_torch_program=algo in self.torch_algorithms, out=out)
        settings = self.settings_to_resume(algo, out, settings)
        if library.name == "torch":
            from edgora.allocator.learn.torch_training import Request
            from edgora.allocator.privacy import ddqn_vec_torch, drlo_torch

            program = drlo_torch.train if algo == "DRLO" else ddqn_vec_torch.train
            return program(Request(algo, out, seed, settings, note, stopped, library.device))
        instance, learner, total, all_settings, tensorboard = read_training(algo, LEARNERS[algo], settings)
        run = Run(out, "privacy", algo, seed, all_settings, total, note, stopped, tensorboard=tensorboard)
        if not run.finished:
            learner.learn(instance, seed, run)
        return run.trained()

    @takes_numpy
    def evaluate(
        self, policy: str | Proposer, seeds: range, settings: Settings, trace: Path | None, note: Note
    ) -> Evaluation:
        began = time.process_time()
        instance, options, requested_slots = _prepare_evaluation(seeds, settings)
        name, player = _resolve_policy(policy, instance)
        copies = options.copies or copies_of(instance)
        slots = requested_slots or evaluation.SLOTS
        size = {"copies": copies, "slots": slots, "settling": options.settling}
        rows = []
        references = []  # per seed, the rewards of random and lookahead; empty if lookahead cannot be computed
        exact = is_exact(instance)
        for seed in seeds[:1] if exact else seeds:
            averages, simulated = evaluate_policy(player, instance, seed, **size)
            if simulated is None:
                rows.append(averages.metrics() | evaluation.exact_guesses(player, instance))
            else:
                rows.append(averages.metrics() | {"guessed": simulated.guessed} | simulated.metrics())
            with suppress(Refused):
                references.append(reference_rewards(instance, seed, **size))
            note(Progress(len(rows), len(seeds), {"reward": averages.reward}))
        metrics = {key: [row[key] for row in rows] for key in rows[0]}
        initial_state = Simulation(instance, 1, seeds[0]).state
        low, high = np.array(references).reshape(-1, 2).T
        high_name = "best" if exact else "lookahead"  # lookahead is optimal for a single miner
        if trace is not None:
            evaluation.trace(player, instance, seeds[0], requested_slots or 1000, trace)
        return Evaluation(
            problem="privacy",
            policy=name,
            seeds=(seeds[0], seeds[-1]),
            slots=0 if exact else slots * copies,
            settings={**describe_instance(instance), "copies": copies, "settling": options.settling},
            metrics={key: mean(values) for key, values in metrics.items()},
            score=ratio(np.array(metrics["reward"]) - low, high - low) if references else None,
            scale={"random": float(low.mean()), high_name: float(high.mean())} if references else {},
            decision_ms=1e3 * timeit(lambda: player.act(initial_state), timer=time.process_time, number=50) / 50,
            cpu_s=round(time.process_time() - began, 3),
            trace=None if trace is None else str(trace),
        )

    def check_evaluation(self, policy: str | Proposer, seeds: range, settings: Settings) -> None:
        instance, _, _ = _prepare_evaluation(seeds, settings)
        if not isinstance(policy, str) or policy not in SOLVERS:  # solvers are not run just for this check
            _resolve_policy(policy, instance)

    def trial(self, settings: Settings) -> Trial:
        """Describe a short evaluation of a trained policy against the baseline `myopic`."""
        instance_settings, _ = split_settings(settings)
        instance_settings.pop("slots", None)  # the length of the training does not apply to the trial
        instance = draw(0, instance_settings)
        data = f"{instance.N} x {instance.M} drawn streams, beta {instance.beta:g}"
        if is_exact(instance):
            return Trial(data, "myopic", range(1), instance_settings)
        return Trial(data, "myopic", range(2000, 2004), {**instance_settings, "settling": 30, "slots": 50})


def _prepare_evaluation(seeds: range, settings: Settings) -> tuple[Instance, _EvaluationSettings, int | None]:
    """Validate an evaluation request. Return the instance, the evaluation's settings, and `slots` if it was set."""
    if len(seeds) == 0:
        raise Refused("seeds: at least one is needed", field="seeds")
    instance_settings, other_settings = split_settings(settings)
    options = read_settings(other_settings, _EvaluationSettings, "privacy evaluation")
    instance = draw(seeds[0], instance_settings)
    return instance, options, instance.slots if "slots" in settings else None


def _resolve_policy(policy: str | Proposer, instance: Instance) -> tuple[str, Policy]:
    """Resolve a solver name, a policy file or a user's object. Return its display name and its policy."""
    if not isinstance(policy, str):
        name = f"{type(policy).__module__}:{type(policy).__qualname__}"
        try:
            return name, policy_of(PRIVACY.foreign(policy.propose(instance, BUDGET_S), instance))
        except Exception as error:
            reason = error.detail if isinstance(error, Refused) else f"raised {type(error).__name__}: {error}"
            raise Refused(f"policy {name} {reason}", field="--policy") from error
    if policy in SOLVERS:
        return policy, load_shipped(policy, instance) or solve_policy(policy, instance, seed=instance.seed or 0)
    path = Path(policy)
    if not path.is_file():
        detail = f"no policy {policy!r}: use a policy.npz, module:object, or one of {', '.join(PRIVACY.solvers)}"
        raise NotFound(detail, field="policy")
    return policy, load(path, instance)[0]


LEARNING = PrivacyLearning()
