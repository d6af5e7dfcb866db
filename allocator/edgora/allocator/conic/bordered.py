"""Solves a penalised iteration of the full lift with one small matrix per user (dpe.md 3).

Symbols, as in `lift` and `rank`: there are N users and M servers. User n has the offloading ratio phi_n and the
association row x_n., and the full lift relaxes y y' to one matrix S, for y = (phi, x, 1). f is the objective, tau the
weight of the rank penalty, and u the leading eigenvector of the previous S.

An iteration of `rank.alternate` maximises f(S) - tau (tr S - u'Su) over the matrix S of all users. f and the
constraints use only each user's own block, but u'Su uses every entry, so S does not decompose into blocks. It does
after one more row and column, the border (z, e). Every positive semidefinite (PSD) matrix [[S, z], [z', e]] satisfies

    u'Su >= 2 u'z - e,    with equality at z = Su and e = u'Su.

So maximising f(S) - tau (tr S - 2 u'z + e) gives the same value and the same S. This objective uses only entries within
the sets (phi_n, x_n., 1, border). The sets share nothing but the constant and the border, so N PSD blocks of order
M + 3 can always be completed to one PSD matrix. `read` chooses the completion with the largest determinant, to which an
interior-point method on the large matrix also converges.
"""

from collections.abc import Mapping

import numpy as np
from numpy.typing import ArrayLike

from edgora.allocator.conic.lift import Lift, LiftSolution, Tight
from edgora.allocator.formats.arrays import Floats, Ints

__all__ = ["BorderedLift"]


class BorderedLift(Lift):
    """The users' blocks, each with a border. `coefficients` and `read` use the matrices of the full lift."""

    def __init__(self, users: int, servers: int, low: ArrayLike, high: ArrayLike, tight: Tight = 1) -> None:
        pairs = np.arange(users * servers).reshape(users, servers)
        self._block_rows = np.column_stack((np.arange(users), users + pairs, np.full(users, users + pairs.size)))
        """For each user, the rows of the full matrix that make up its block: phi_n, x_n. and the constant."""
        self._full_order = users + pairs.size + 1
        super().__init__(users, servers, low, high, "blocks", tight)

    def _layout(self) -> tuple[Ints, int]:
        """Append z and then e to the variable, and give each block its part of them as a border."""
        blocks, size = super()._layout()
        e_index = size + self._full_order
        index = np.pad(blocks, ((0, 0), (0, 1), (0, 1)), constant_values=e_index)
        index[:, -1, :-1] = index[:, :-1, -1] = size + self._block_rows
        return index, e_index + 1

    def coefficients(self, x: ArrayLike, product: ArrayLike, matrices: Floats | None = None) -> Floats:
        """Return the objective's coefficients. `matrices` must be a rank penalty, -tau (I - u u') with tau > 0."""
        assert matrices is not None, "without a penalty nothing bounds the border"
        # Recover tau and u from the penalty: I - u u' has trace order - 1, and u is its null vector.
        tau = -np.trace(matrices[0]) / (self._full_order - 1)
        u = np.linalg.eigh(matrices[0])[1][:, -1]
        objective = super().coefficients(x, product)
        objective[self._index.diagonal(axis1=1, axis2=2)[:, :-2]] -= tau  # tr S, without constant and border
        objective[-len(u) - 1 :] = np.append(2.0 * tau * u, -tau)  # z and e, the last entries of the variable
        return objective

    def read(self, values: Mapping[str, Floats]) -> LiftSolution:
        """Extract the solution, and complete its blocks to the full matrix."""
        point = super().read(values)
        blocks = point.matrices[:, :-1, :-1]
        y = np.concatenate((point.phi, point.x.ravel(), [1.0]))
        z = values["lifted"][-len(y) - 1 : -1]
        e = values["lifted"][-1]
        diagonal = np.empty_like(y)
        diagonal[self._block_rows] = blocks.diagonal(axis1=1, axis2=2)
        # Between users, the completion is S = y y' + q q', where q is the border's part that y does not explain.
        # Near rank one the quotient for q is only solver noise, so q is clipped to what the diagonal allows.
        limit = np.sqrt(np.maximum(diagonal - y * y, 0.0))
        q = np.clip((z - z[-1] * y) / np.sqrt(max(e - z[-1] ** 2, 1e-300)), -limit, limit)
        matrix = np.outer(y, y) + np.outer(q, q)
        matrix[self._block_rows[:, :, None], self._block_rows[:, None, :]] = blocks
        return LiftSolution(point.phi, point.x, point.product, matrix[None])
