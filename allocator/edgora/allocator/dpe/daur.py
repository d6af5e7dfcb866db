"""DAUR, the paper's algorithm, and AAUCO, its first step (dpe.md 3).

The objective, data processing efficiency (DPE), is a sum of ratios A/B. A is processed bits times a preference, and B
is weighted delay plus weighted energy. The paper transforms the problem twice, using the multipliers alpha and beta:

    P1   maximise the sum of ratios A/B of all users and servers                                 (14)
    P2   the same in epigraph form (Lemma 1)
    P3   maximise sum alpha (A - beta B); at a KKT point alpha = 1/B, beta = A/B (Lemma 2)       (17)-(20)

P3 is solved by alternating optimisation, by default for at most three iterations. The association step (`association`)
chooses each user's server and offloaded share. The resource step (`fractional`) holds those fixed, and chooses
bandwidth, power and CPU. The terms for local processing are left out of P3: their A - beta B is 0 whatever share is
offloaded, and alpha would be 1/0 for a user who offloads everything. The epigraph variables of the delays are replaced
by the delays themselves.

The resource step never lowers DPE. The association step can, because it assumes equally loaded servers and rounds its
result. The best iterate is therefore returned.

Symbols: phi is a user's offloaded share, p its transmit power and fu its own CPU frequency. M counts the servers.
`fp`, for fractional programming, is the resource step.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, Literal

import numpy as np

from edgora.allocator.conic.lift import check_lift_size
from edgora.allocator.conic.program import ProgramError
from edgora.allocator.dpe import association, fractional
from edgora.allocator.dpe.association import AssociationResult, StepOptions
from edgora.allocator.dpe.model import Decision, Gamma, Model, cpu_split
from edgora.allocator.formats.arrays import Count, Floats
from edgora.allocator.solvers import Found, Search, Status

__all__ = ["Aauco", "Daur", "cpu_split"]

_MIN_IMPROVEMENT = 1e-4
"""The outer loop stops when DPE improves by at most this fraction."""


class _Options(StepOptions, frozen=True):
    """The options and helpers that DAUR and AAUCO share."""

    gamma: Gamma = "half"
    """The fraction of a server's CPU for data, not blocks: `half`, `gamma0` (minimises delay), or a number."""

    default_limit_s: ClassVar[float | None] = None

    @property
    def libraries(self) -> tuple[str, ...]:
        return ("numpy", "scipy", "cvxpy", self.solver)

    def associate(
        self, model: Model, at: Decision, p: Floats, search: Search, rng: np.random.Generator
    ) -> AssociationResult:
        """Run the association step from `at`, with the resource shares of an even load and the transmit powers `p`."""
        shares = association.nominal_shares(model, p, cpu_split(model, self.gamma))
        return association.associate(model, at.assoc, at.phi, shares, self, rng=rng, search=search)

    def start(self, model: Model) -> Decision:
        """Return the start: the greedy association, with equal resource shares and the users at full speed.

        The offloaded share is 1/2, clipped to its range. Raises Refused if the programs would be too large.
        """
        inst = model.instance
        check_lift_size(inst.N, inst.M, self.lift, self.solver)
        half = float(np.clip(0.5, inst.phi_min, inst.phi_max))
        return model.equal_shares(model.gucaa(), half, cpu_split(model, self.gamma))

    def placed(self, model: Model, step: AssociationResult, p: Floats) -> Decision:
        """Convert the result of an association step into a decision with equal resource shares."""
        decision = model.equal_shares(step.assoc, 0.0, cpu_split(model, self.gamma))  # phi is replaced next
        return replace(decision, phi=step.phi, p=p)


@dataclass(slots=True)
class _Log:
    """The best iterate so far, and a record of every step. Recording a step that a failure cut short raises it."""

    model: Model
    search: Search
    best: Decision
    best_dpe: float
    steps: list[dict[str, Any]] = field(default_factory=list)
    began_s: float = field(default_factory=time.process_time)

    def record(self, kind: str, outer: int, decision: Decision, **details: object) -> float:
        """Record a step, keep its decision if it is the best so far, and return its DPE."""
        dpe = self.model.dpe(decision)
        cpu_s = time.process_time() - self.began_s
        self.steps.append({"step": kind, "outer": outer, "dpe": dpe, "cpu_s": cpu_s, **details})
        if dpe > self.best_dpe:
            self.best, self.best_dpe = decision, dpe
            self.search.keep(Found(decision), dpe)
        return dpe

    def record_association(self, step: AssociationResult, outer: int, decision: Decision) -> None:
        rounds = step.rounds
        self.record(
            "association",
            outer,
            decision,
            relaxed=rounds.objectives,
            rank_gaps=rounds.gaps,
            ended=rounds.ended,
            solves=[solve.record() for solve in rounds.solves],
        )
        if rounds.failure:
            raise rounds.failure

    def record_resources(self, step: fractional.ResourceResult, outer: int) -> None:
        self.record(
            "resources",
            outer,
            step.decision,
            server_parts=step.server_parts,
            surrogates=step.surrogates,
            solves=[solve.record() for solve in step.solves],
        )
        if step.failure:
            raise step.failure

    def run(self, take_steps: Callable[[], Status]) -> Found:
        """Call `take_steps` and return the best iterate, also if a solve fails or runs out of time."""
        try:
            status = take_steps()
        except ProgramError as error:
            return Found(
                self.best, None, self.search.status("numerical"), {"steps": self.steps, "failure": error.detail}
            )
        return Found(self.best, status=status, info={"steps": self.steps})


class Aauco(_Options, frozen=True):
    """Run only the first association step of DAUR, with equal resource shares, full power and full speed (dpe.md 3)."""

    def solve(self, model: Model, search: Search) -> Found:
        start = self.start(model)
        log = _Log(model, search, start, -np.inf)

        def associate() -> Status:
            step = self.associate(model, start, start.p, search, np.random.default_rng(search.seed))
            log.record_association(step, 1, self.placed(model, step, start.p))
            return search.status()

        return log.run(associate)


class Daur(_Options, frozen=True):
    """Alternate association steps and resource steps."""

    order: Literal["association_first", "fp_first"] = "association_first"
    """Which step is first. The paper's Algorithm 1 starts with the resources, its experiments with the association."""
    outer: Count = 3
    """The maximum number of outer iterations."""
    fp_iters: Count = 12
    """The maximum number of solves in one resource step."""

    def solve(self, model: Model, search: Search) -> Found:
        start = self.start(model)
        log = _Log(model, search, start, model.dpe(start))
        return log.run(lambda: self._alternate(model, log, start))

    def _alternate(self, model: Model, log: _Log, current: Decision) -> Status:
        search = log.search
        rng = np.random.default_rng(search.seed)
        previous_dpe = -np.inf
        kinds = ("association", "resources") if self.order == "association_first" else ("resources", "association")
        for outer in range(1, self.outer + 1):
            for kind in kinds:
                if kind == "association":
                    step = self.associate(model, current, current.p, search, rng)
                    current = replace(self.placed(model, step, current.p), fu=current.fu)
                    log.record_association(step, outer, current)
                else:
                    result = fractional.allocate(
                        model,
                        replace(current, fu=model.best_fu),
                        solver=self.solver,
                        tolerance=self.accuracy,
                        rounds=self.fp_iters,
                        search=search,
                    )
                    current = result.decision
                    log.record_resources(result, outer)
                if search.should_stop():
                    return search.status()
            if log.best_dpe - previous_dpe <= _MIN_IMPROVEMENT * abs(log.best_dpe):
                break
            previous_dpe = log.best_dpe
        return "done"
