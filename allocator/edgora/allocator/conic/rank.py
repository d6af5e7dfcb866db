"""Drives a relaxation towards rank one by difference-of-convex iterations (dpe.md 3, `rank=keep`).

The relaxation maximises f(S) over positive semidefinite matrices S. Such a matrix has rank one exactly when its trace
equals its largest eigenvalue. So the rank constraint that the relaxation drops can be restored as a penalty on the rank
gap, with the weight tau. S may be given as several blocks, one matrix per user (see `lift`):

    gap(S) = sum over blocks of tr S - lambda_max(S) >= 0,        maximise  f(S) - tau gap(S)

lambda_max is convex, so the penalised objective is a difference of convex functions. Let u be the unit leading
eigenvector of the previous S. Then lambda_max(S') >= <u u^T, S'> for every S', with equality at the previous S. Each
iteration (`rounds` in the code) maximises

    f(S) - tau (tr S - <u u^T, S>) = f(S) - <tau (I - u u^T), S>

This is a lower bound of the penalised objective that is tight at the previous point, so the penalised objective never
decreases. The iterations can end at a critical point of higher rank, which shows in `RankIterations.gaps`.

The penalty is a parameter of the program, with one weight matrix per block, so iterations need no recompilation.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

import numpy as np

from edgora.allocator.conic.lift import LiftSolution
from edgora.allocator.conic.program import ProgramError, SolveResult
from edgora.allocator.formats.arrays import Floats

Ended = Literal["rank one", "still", "rounds", "cut off"]
"""Why the iterations ended: the gap closed, the gap stopped changing, the limit was reached, or they were stopped."""


@dataclass(frozen=True, slots=True)
class RankIterations:
    """The final point and the history of the iterations. Entry 0 of each list is the relaxation without penalty."""

    lifted: LiftSolution
    solves: list[SolveResult]
    objectives: list[float]
    """f(S), without the penalty."""
    gaps: list[float]
    ended: Ended
    failure: ProgramError | None = None
    """The error of the solve that cut the iterations off."""

    def penalised(self, tau: float) -> list[float]:
        """Return f(S) - tau gap(S) for each iteration. The sequence never decreases."""
        return [f - tau * gap for f, gap in zip(self.objectives, self.gaps, strict=True)]


def leading(matrices: Floats) -> tuple[Floats, Floats]:
    """The largest eigenvalue (blocks,) and its unit eigenvector (blocks,k) of symmetric matrices (blocks,k,k)."""
    values, vectors = np.linalg.eigh(matrices)
    return values[:, -1], vectors[:, :, -1]


def rank_gap(matrices: Floats) -> float:
    """Sum over blocks of trace minus largest eigenvalue; 0 exactly where every block has rank one."""
    values, _ = leading(matrices)
    return float(np.trace(matrices, axis1=1, axis2=2).sum() - values.sum())


def rank_penalty(matrices: Floats) -> Floats:
    """Return I - u u^T for each block, where u is the block's leading eigenvector.

    The inner product of the result with S is the rank gap, linearised at `matrices`.
    """
    _, u = leading(matrices)
    return np.eye(matrices.shape[-1]) - u[:, :, None] * u[:, None, :]


def alternate(
    relax: Callable[[Floats | None], tuple[SolveResult, LiftSolution, float]],
    tau: float,
    *,
    rounds: int = 10,
    closed: float = 1e-4,
    still: float = 1e-6,
    over: Callable[[], bool] = bool,  # bool() is False: never stop
) -> RankIterations:
    """Solve the relaxation, then up to `rounds` penalised versions of it.

    `relax(weights)` maximises f(S) - <weights, S>, or just f(S) if `weights` is None. It returns the solve, the point
    found, and f at that point. The iterations end early when the gap is below `closed`, when it changes by less than
    `still`, or when `over()` returns True. Raises ProgramError only if the first solve fails.
    """
    solved, lifted, objective = relax(None)
    solves = [solved]
    objectives = [objective]
    gaps = [rank_gap(lifted.matrices)]
    ended: Ended = "rounds"
    for _ in range(rounds):
        if gaps[-1] < closed:
            break
        if len(gaps) > 2 and abs(gaps[-1] - gaps[-2]) < still:  # compare only gaps of penalised solves
            ended = "still"
            break
        if over():
            ended = "cut off"
            break
        try:
            solved, lifted, objective = relax(tau * rank_penalty(lifted.matrices))
        except ProgramError as error:
            return RankIterations(lifted, solves, objectives, gaps, "cut off", error)
        solves.append(solved)
        objectives.append(objective)
        gaps.append(rank_gap(lifted.matrices))
    return RankIterations(lifted, solves, objectives, gaps, "rank one" if gaps[-1] < closed else ended)
