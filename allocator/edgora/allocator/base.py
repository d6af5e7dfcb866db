"""The base class of a user's paper. From a model and its solvers, it makes a complete `registry.Problem`."""

import math
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Self

import msgspec
import numpy as np

from edgora.allocator import claims
from edgora.allocator.claims import Score
from edgora.allocator.formats.arrays import Settings, StrictStruct
from edgora.allocator.formats.files import read_instance, read_json, read_settings, write_json
from edgora.allocator.live import LiveRound
from edgora.allocator.registry import PolicyError
from edgora.allocator.solvers import Found, Search, SolverOptions, plan_and_bound, read_table_answer, solver_of
from edgora.foundation.decoding import prepared
from edgora.foundation.numpy_values import from_numpy
from edgora.wire.errors import EdgoraError, Refused

__all__ = ["BaseProblem", "Found", "LiveRound", "Score", "Search", "Solution", "SolverOptions", "StrictStruct"]


_TOLERANCE = 1e-9
"""What rounding may explain: a slack so far below 0, or a claim that is wrong by this share."""


class Solution(claims.Solution[str], frozen=True, kw_only=True):
    """The document that `edgora solve` writes."""

    plan: Any
    """The decisions, as the problem's `plan_type`."""


class BaseProblem[SettingsT: msgspec.Struct, InstanceT: msgspec.Struct, PlanT](ABC):
    """The base class of a paper's problem. Its type arguments are its `settings_type`, `instance_type` and `plan_type`.

    A subclass sets all fields, and defines `generate`, `slack`, `objective` and `trivial_plan`. It inherits all
    methods of `Problem`. If it lacks something, making an object of it raises a TypeError that names all of that.
    """

    name: str
    """The name of the paper's entry point."""
    settings_type: type[SettingsT]
    """A `StrictStruct` with the keys of `edgora draw --set`. Each needs a default."""
    instance_type: type[InstanceT]
    """A `StrictStruct` with the content of an instance's file. Its `__post_init__` may raise ValueError to refuse one."""
    plan_type: type[PlanT]
    """Any type that msgspec reads from JSON, such as `list[int]`."""
    solver_classes: Mapping[str, type[SolverOptions]]
    """The solvers by name. Each has a method `solve(instance, search)` that returns a `Found`. Its fields are the keys of
    `edgora solve --set`.
    """

    def __new__(cls, *_args: object, **_keywords: object) -> Self:
        missing = [name for name in BaseProblem.__annotations__ if not getattr(cls, name, None)]
        missing += [f"{name}()" for name in sorted(cls.__abstractmethods__)]
        for name, solver in getattr(cls, "solver_classes", {}).items():
            if not (isinstance(solver, type) and issubclass(solver, SolverOptions) and hasattr(solver, "solve")):
                missing.append(f"a subclass of SolverOptions with solve() for the solver {name}")
        for name in ("settings_type", "instance_type"):
            if not hasattr(getattr(cls, name, StrictStruct), "__struct_fields__"):
                missing.append(f"a subclass of StrictStruct as {name}")
        if missing:
            raise TypeError(
                f"{cls.__name__} lacks {', '.join(missing)}; add that as docs/reference/papers/common.md describes"
            )
        return super().__new__(cls)

    @abstractmethod
    def generate(self, seed: int, settings: SettingsT) -> InstanceT:
        """Return a random instance. The same seed and settings must give the same one."""

    @abstractmethod
    def slack(self, instance: InstanceT, plan: PlanT) -> Mapping[str, Sequence[float]]:
        """Return how far each named constraint is from its limits: negative if broken. Raise ValueError if malformed."""

    @abstractmethod
    def objective(self, instance: InstanceT, plan: PlanT) -> float:
        """Return the value of a plan that breaks no constraint. More is better, so negate a cost."""

    @abstractmethod
    def trivial_plan(self, instance: InstanceT) -> PlanT:
        """Return a plan that is always feasible. It stands in if a search is interrupted before it has found any."""

    def from_round(self, live: LiveRound) -> InstanceT:
        """Convert a live round to an instance, for `Paper.rounds`. A plan is then each task's server index, or -1."""
        raise NotImplementedError

    def lacks_for(self, part: str) -> list[str]:
        # `papers.load_part` asks this, since it cannot tell an inherited method from a missing one.
        return ["from_round()"] if part == "rounds" and type(self).from_round is BaseProblem.from_round else []

    # The rest implements `registry.Problem`, which describes it.

    @property
    def solvers(self) -> tuple[str, ...]:
        return tuple(sorted(self.solver_classes))

    def draw(self, seed: int, settings: Settings) -> InstanceT:
        instance = self.generate(seed, read_settings(settings, self.settings_type, f"{self.name} settings"))
        try:  # so that `solve` can read what `draw` writes
            return msgspec.convert(
                msgspec.to_builtins(instance, enc_hook=_plain), prepared(self.instance_type), str_keys=True
            )
        except (msgspec.ValidationError, TypeError) as error:
            fix = f"return a {self.instance_type.__name__} whose fields are numbers, texts and lists"
            raise PolicyError(f"{self.name}'s generate() gave no instance: {error}", fix=fix) from None

    def load_instance(self, data: bytes) -> InstanceT:
        return read_instance(data, self.instance_type, f"{self.name} instance")

    def dump_instance(self, instance: InstanceT) -> bytes:
        return write_json(msgspec.to_builtins(instance, enc_hook=_plain))

    def load_solution(self, data: bytes, instance: InstanceT) -> Solution:  # noqa: ARG002 - `score` checks the plan against it
        solution = read_json(data, Solution, f"{self.name} solution")
        if solution.problem != self.name:
            detail = f"this is a solution of {solution.problem!r:.60}, not of {self.name}"
            raise Refused(detail, field="problem", fix="is it the right file?")
        return msgspec.structs.replace(solution, plan=self._typed(solution.plan))

    def dump_solution(self, solution: Solution) -> bytes:
        return write_json(solution)

    def solver(self, name: str, settings: Settings) -> Any:
        return solver_of(self.name, self.solver_classes, name, settings)

    def search(self, solver: Any, instance: InstanceT | LiveRound, search: Search) -> Found:
        who = f"{self.name}'s solver {type(solver).__name__}"
        try:
            found = solver.solve(self.from_round(instance) if isinstance(instance, LiveRound) else instance, search)
        except EdgoraError:
            raise
        except Exception as error:  # a user's code may raise anything
            raise PolicyError(f"{who} raised {type(error).__name__}: {error}") from error
        if not isinstance(found, Found):
            raise PolicyError(f"{who} returned {type(found).__name__}", fix="return Found(plan)")
        return self.foreign(found, instance)

    def foreign(self, answer: object, instance: InstanceT | LiveRound) -> Found:
        plan, bound = plan_and_bound(answer)
        found = answer if isinstance(answer, Found) else Found(plan)
        if isinstance(instance, LiveRound):  # a bound on the paper's objective is none on the market's utility
            return replace(found, plan=read_table_answer(plan, instance.table).plan, bound=None)
        return replace(found, plan=self._typed(plan), bound=bound)

    def nothing(self, instance: InstanceT) -> Found:
        return Found(self.trivial_plan(instance), status="interrupted")

    def solution(
        self, instance: InstanceT, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float
    ) -> Solution:
        plan = self._typed(found.plan)
        objective, _, _ = self._audit(instance, plan)
        bound, info = claims.checked_bound(found, objective, _TOLERANCE)
        return Solution(
            problem=self.name,
            version=1,
            solver=solver,
            seed=seed,
            wall_s=wall_s,
            cpu_s=cpu_s,
            objective=objective,
            bound=from_numpy(bound),
            info=from_numpy(info),
            plan=plan,
        )

    def score(self, instance: InstanceT, solution: Solution) -> Score:
        objective, slack, problems = self._audit(instance, solution.plan)
        problems += claims.check_claim("objective", solution.objective, objective, _TOLERANCE)
        bound = solution.bound
        if objective is not None and bound is not None:
            problems += claims.check_bound(bound, objective, _TOLERANCE * abs(objective))
        return Score(
            problem=self.name,
            solver=solution.solver,
            feasible=objective is not None,
            holds=not problems,
            objective=objective,
            bound=solution.bound,
            slack={name: [claims.finite_or_none(x) for x in values] for name, values in slack.items()},
            problems=problems,
        )

    def _typed(self, plan: object) -> PlanT:
        try:
            return msgspec.convert(msgspec.to_builtins(plan, enc_hook=_plain), prepared(self.plan_type), str_keys=True)
        except (msgspec.ValidationError, TypeError) as error:
            raise Refused(f"this is no plan of {self.name}: {error}", field="plan") from None

    def _audit(self, instance: InstanceT, plan: PlanT) -> tuple[float | None, dict[str, list[float]], list[str]]:
        """Return the objective, the slack, and a sentence for each broken limit. If there is one, the objective is None."""
        try:
            told = self.slack(instance, plan)
        except (ValueError, LookupError) as error:
            raise Refused(f"the plan does not fit this instance: {error}", field="plan") from error
        slack = self._read_slack(told)
        broken = [
            f"{name} is broken: entry {index} is beyond its limit by {-x:.6g}"
            for name, values in slack.items()
            for index, x in enumerate(values)
            if math.isnan(x) or x < -_TOLERANCE
        ]
        if broken:
            return None, slack, broken
        value = np.asarray(self.objective(instance, plan))
        if value.ndim or value.dtype.kind not in "iuf":
            raise PolicyError(f"{self.name}'s objective() returned {value.tolist()!r:.60}", fix="return one number")
        if not math.isfinite(objective := float(value)):
            raise Refused(f"the plan's objective is {objective}, and must be finite", field="objective")
        return objective, slack, []

    def _read_slack(self, told: object) -> dict[str, list[float]]:
        """Truth values are refused, because False would count as 0, which meets its limit."""
        if isinstance(told, Mapping):
            slack = {name: from_numpy(np.asarray(values, object).ravel().tolist()) for name, values in told.items()}
            if all(type(x) in {int, float} for values in slack.values() for x in values):
                return {name: list(map(float, values)) for name, values in slack.items()}
        fix = 'return each limit minus its use, as in {"room": [2, -1]}'
        raise PolicyError(f"{self.name}'s slack() returned {told!r:.60}", fix=fix)


def _plain(value: Any) -> Any:
    """Convert numpy's arrays and numbers, which msgspec does not know."""
    if not hasattr(value, "tolist"):
        raise TypeError(f"JSON cannot hold a {type(value).__name__}")
    return value.tolist()
