"""The two kinds of experiment on a paper's problem: solving an instance, and training a learner.

Each kind is a `pieces.Work`. An experiment runs in pieces: a piece is one combination of settings with one seed.
"""

import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path

import msgspec

from edgora.allocator import papers, registry
from edgora.allocator.experiment.pieces import Cell, Columns, Detailed, Settings, input_digest, is_known
from edgora.allocator.formats.files import read_named_instance
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.neighbourhoods import TracePositions
from edgora.wire.errors import Refused

_SOLVER_PREFIX = "solver."
_INPUT_FIELDS = {"problem", "version", "solver", "seed", "trace"}
"""The fields of a solution that are left out of the results, because they only repeat the piece's inputs."""


class ProblemWork:
    """Work that draws an instance, solves it, and audits the solution.

    The setting `solver` is a solver's name or `module:object`, `solver.NAME` is an option of that solver, and
    `time_limit_s` limits its wall time. All other settings describe the instance, as for `edgora draw --set`. The
    piece's seed is used for both the instance and the solver. With `instance`, that file is solved instead, and
    `instance.NAME` says how to read it.
    """

    default_figures: tuple[str, ...] = ("objective", "cpu_s")

    def __init__(self, problem: str, places: TracePositions | None = None) -> None:
        """`places` supplies real positions of stations and users instead of random ones. Raises NotFound or Refused."""
        self.name, self._places = problem, places
        registry.problem(problem)

    @property
    def _problem(self) -> registry.Problem:
        """The problem. Each process looks it up again, because it may not be picklable."""
        return registry.problem(self.name)

    def _instance(self, seed: int, settings: dict[str, object]) -> registry.Instance:
        if "instance" not in settings:
            return registry.draw(self._problem, seed, settings, self._places)
        options, rest = registry.split_instance_options(settings)
        path = str(rest.pop("instance"))
        return registry.read_instance(self._problem, read_named_instance(path, rest), options)

    def checked_inputs(self, settings: Settings) -> object:
        """Validate the settings before any long work, by building the solver and drawing one instance.

        Return the inputs that a stored piece is keyed by. `own` holds the solver's options.
        """
        solver, options, limit_s, draw_settings = _split_solver_settings(self._problem, settings)
        registry.policy(self.name, solver, settings=options)
        self._instance(0, draw_settings)
        inputs: dict[str, object] = {
            "problem": self.name,
            "solver": solver,
            "own": options,
            "time_limit_s": limit_s,
            "draw": draw_settings,
        }
        if code := papers.outside_code(self.name):  # a stored result is not reused after an edit
            inputs["code"] = code
        return inputs if self._places is None else {**inputs, "data": [file.sha256 for file in self._places.sources]}

    def run(self, settings: Settings, seed: int) -> Mapping[str, Cell]:
        solver, options, limit_s, draw_settings = _split_solver_settings(self._problem, settings)
        instance = self._instance(seed, draw_settings)
        solution = registry.solve(self.name, solver, instance, seed=seed, time_limit_s=limit_s, settings=options)
        document = msgspec.to_builtins(solution)
        info = document.pop("info", None) or {}
        fields = {"status": None, **info, **document}  # `info` holds the solver's own figures
        return {name: value for name, value in fields.items() if name not in _INPUT_FIELDS and _is_cell(name, value)}


def _is_cell(name: str, value: object) -> bool:
    """Whether a solution's field goes into the results. Only numbers, nulls and `status` do."""
    return value is None or isinstance(value, int | float) or name == "status"


def _split_solver_settings(
    problem: registry.Problem, settings: Settings
) -> tuple[str, dict[str, object], float | None, dict[str, object]]:
    """Split the settings into the solver's name, its options, its time limit, and the instance's settings."""
    draw_settings = dict(settings)
    solver = draw_settings.pop("solver", None)
    limit_s = draw_settings.pop("time_limit_s", None)
    if not isinstance(solver, str):
        fix = f"--set solver=NAME or --sweep solver=A,B; there are {', '.join(problem.solvers)}, and module:object"
        raise Refused("no solver is named" if solver is None else f"solver is {solver!r}", field="solver", fix=fix)
    if limit_s is not None and (isinstance(limit_s, bool) or not isinstance(limit_s, int | float) or limit_s <= 0):
        raise Refused(f"time_limit_s is {limit_s!r}", field="time_limit_s", fix="give seconds above 0")
    options = {
        key.removeprefix(_SOLVER_PREFIX): draw_settings.pop(key) for key in settings if key.startswith(_SOLVER_PREFIX)
    }
    return solver, options, limit_s, draw_settings


EVALUATION_SEEDS = range(2000, 2016)
"""The environment seeds on which every trained policy is evaluated."""
_ALGO_PREFIX = "algo."
_EVALUATION_PREFIX = "play."


class TrainingWork:
    """Work that trains a learner with the piece's seed, and evaluates its policy on layouts not seen in training.

    A layout is what stays fixed in an episode, such as positions.

    The setting `algo` names the learner, `algo.NAME` is an option of that learner, and `play.NAME` is an option of the
    evaluation. All other settings configure the environment, for both training and evaluation. An interrupted training
    resumes from its checkpoint, under the rule for stored pieces.
    """

    default_figures: tuple[str, ...] = ("score", "reward")
    resume = False
    """Whether a checkpoint is reused although not all of its inputs are known."""

    def __init__(self, problem: str, out: Path) -> None:
        """Each policy and its training log are stored under `out`. Raises NotFound or Refused."""
        self.name, self._out = problem, out
        registry.learning(problem)

    def checked_inputs(self, settings: Settings) -> object:
        """Validate the settings before any long work, by starting a training and stopping it at once."""
        algo, train_settings, evaluation_settings = _split_training_settings(settings)
        learning = registry.learning(self.name)
        with tempfile.TemporaryDirectory() as folder:
            learning.train(algo, Path(folder), 0, train_settings, ignore_progress, lambda: True)
        learning.check_evaluation("random", EVALUATION_SEEDS, evaluation_settings)
        return [*self._training_inputs(algo, train_settings), evaluation_settings]

    def _training_inputs(self, algo: str, train_settings: Settings) -> list[object]:
        code = papers.outside_code(self.name)
        return [self.name, algo, train_settings, *code, *([papers.paper(self.name).learners] if code else [])]

    def run(self, settings: Settings, seed: int) -> Detailed:
        algo, train_settings, evaluation_settings = _split_training_settings(settings)
        inputs = self._training_inputs(algo, train_settings)
        if not (known := is_known(inputs)):
            inputs.append(evaluation_settings)  # a folder that may be deleted is not shared with another piece
        folder = self._out / "policies" / f"{input_digest(inputs)}-{seed}"
        if not (known or self.resume) and folder.exists():
            shutil.rmtree(folder)
        learning = registry.learning(self.name)
        trained = learning.train(algo, folder, seed, train_settings, ignore_progress, never_stop)
        evaluation = learning.evaluate(
            str(trained.policy), EVALUATION_SEEDS, evaluation_settings, None, ignore_progress
        )
        means = {name: value.mean for name, value in evaluation.metrics.items()}
        figures: dict[str, Cell] = {
            **means,
            "score": None if evaluation.score is None else evaluation.score.mean,
            "train_cpu_s": trained.cpu_s,
            "decision_ms": evaluation.decision_ms,
            "policy": str(trained.policy),
        }
        return Detailed(figures, {}, _convergence(folder / "log.jsonl"))


def _convergence(log: Path) -> dict[str, Columns]:
    """Return the table of the logged rewards. A user's own learner may log none."""
    entries = map(msgspec.json.decode, log.read_bytes().splitlines() if log.exists() else ())
    rows = [entry for entry in entries if None not in (entry.get("slot"), entry.get("reward"))]
    return {"convergence": {name: [row[name] for row in rows] for name in ("slot", "reward")}} if rows else {}


def _split_training_settings(settings: Settings) -> tuple[str, dict[str, object], dict[str, object]]:
    """Split the settings into the learner's name, the training settings, and the evaluation settings."""
    env_settings = {
        name: value for name, value in settings.items() if not name.startswith((_ALGO_PREFIX, _EVALUATION_PREFIX))
    }
    algo = env_settings.pop("algo")
    if not isinstance(algo, str):
        raise Refused(f"algo is {msgspec.json.encode(algo).decode()}", field="algo", fix="name a learner")
    algo_options, evaluation_options = (
        {name.removeprefix(prefix): value for name, value in settings.items() if name.startswith(prefix)}
        for prefix in (_ALGO_PREFIX, _EVALUATION_PREFIX)
    )
    return algo, {**env_settings, **algo_options}, {**env_settings, **evaluation_options}
