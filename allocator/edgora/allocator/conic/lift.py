"""The semidefinite relaxation of choosing a server and an offloading ratio for each user (tcr.md 3, dpe.md 3).

There are N users and M servers. x_nm is 1 if user n uses server m, and x_n. is that user's whole row. phi_n is the
share of its data that user n offloads, between `low` and `high`. With

    y = (phi_1..phi_N, x_1., .., x_N., 1)   and   S = y y^T,

the constraint "S = y y^T" is relaxed to "S is positive semidefinite (PSD)". The products phi_n x_nm and the squares are
entries of S. The linear terms are entries of its last column, whose last entry is 1. Because x_nm^2 = x_nm, the
diagonal entries for x equal those in the last column. (phi - low)(phi - high) <= 0 becomes a linear constraint on S.

Entries of S that must be equal, such as x on the diagonal and in the last column, share one variable. So the only large
constraint is "S is PSD". There are two kinds of lift:

- `full` lifts all users into one matrix of order N + N M + 1, as in the papers TCR and DPE.
- `blocks` uses one matrix of order M + 2 per user, over (phi_n, x_n., 1). The objectives and constraints of both papers
  use no other entries. Such blocks can always be completed to one PSD matrix, because they share only the constant (the
  pattern is chordal). So this is the same relaxation with the same value, at a fraction of the cost.

`tight` adds valid inequalities, which every point of the original problem satisfies:

    0   none
    1   phi x >= 0 and x >= 0
    2   also sum_m phi_n x_nm = phi_n and low x <= phi x <= high x
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

import cvxpy
import numpy as np
import scipy.sparse as sp
from numpy.typing import ArrayLike

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.wire.errors import Refused

__all__ = ["CONSTANT", "MAX_FULL_ORDER", "Kind", "Lift", "LiftSolution", "Tight", "check_lift_size"]

cp: Any = cvxpy  # partly typed

Kind = Literal["blocks", "full"]
Tight = Literal[0, 1, 2]

MAX_FULL_ORDER = 110
"""The largest order of a full lift for Clarabel. Larger ones take gigabytes and minutes (tcr.md 3, dpe.md 3)."""

CONSTANT = -1
"""In the index matrices of `Lift._layout`, marks the entry that is the constant 1."""
_UNNUMBERED = -2
"""In the index matrices of `Lift._layout`, marks an entry that has no variable index yet."""


def check_lift_size(users: int, servers: int, kind: Kind, solver: str) -> None:
    """Raise Refused, suggesting alternatives, if a full lift is too large for Clarabel."""
    order = users * (servers + 1) + 1
    if kind == "full" and solver == "clarabel" and order > MAX_FULL_ORDER:
        detail = f"lift=full has order {order} at N={users}, M={servers}: the limit for Clarabel is {MAX_FULL_ORDER}"
        raise Refused(detail, field="lift", fix="lift=blocks is the same relaxation; or take solver=scs")


@dataclass(frozen=True, slots=True)
class LiftSolution:
    """The numerical solution of a relaxation."""

    phi: Floats
    """The offloading ratio of each user (N,)."""
    x: Floats
    """The fractional association (N,M). Each row sums to 1."""
    product: Floats
    """The relaxed products phi_n x_nm (N,M)."""
    matrices: Floats
    """The matrix S, or one block of S per user, with shape (blocks, k, k), where k is `Lift.order`."""


class Lift:
    """The cvxpy expressions and constraints of the relaxation, from which a program is built.

    `phi` (N,), `x` (N,M), `product` (N,M) and `matrices` (blocks,k,k) are affine expressions of a single variable,
    `entries`, whose cvxpy name is "lifted". It holds phi (N), the squares of phi (N), x (N M), the products (N M), and
    then all other entries of the matrices. `constraints` require PSD matrices, one server per user, ratios within
    low..high, and the inequalities that `tight` selects.
    """

    def __init__(
        self, users: int, servers: int, low: ArrayLike, high: ArrayLike, kind: Kind = "blocks", tight: Tight = 1
    ) -> None:
        self.users = users
        self.servers = servers
        self.kind = kind
        self.tight = tight
        pairs = users * servers
        self._x_slice = slice(2 * users, 2 * users + pairs)
        self._product_slice = slice(2 * users + pairs, 2 * users + 2 * pairs)
        self._index, size = self._layout()
        self.entries = entries = cp.Variable(size, name="lifted")
        self.phi = entries[:users]
        square = entries[users : 2 * users]
        self.x = cp.reshape(entries[self._x_slice], (users, servers), order="C")
        self.product = cp.reshape(entries[self._product_slice], (users, servers), order="C")
        flat = self._index.ravel()
        positions = np.flatnonzero(flat != CONSTANT)
        selection = sp.csr_array((np.ones(len(positions)), (positions, flat[positions])), shape=(len(flat), size))
        self.matrices = cp.reshape(
            selection @ entries + (flat == CONSTANT).astype(np.float64), self._index.shape, order="C"
        )
        phi_min, phi_max = (np.broadcast_to(np.asarray(bound, dtype=np.float64), users) for bound in (low, high))
        self.constraints: list[Any] = [
            cp.PSD(self.matrices),
            cp.sum(self.x, axis=1) == 1,
            self.phi >= phi_min,
            self.phi <= phi_max,
            square <= cp.multiply(phi_min + phi_max, self.phi) - phi_min * phi_max,
        ]
        if tight >= 1:
            self.constraints += [self.x >= 0, self.product >= 0]
        if tight >= 2:
            self.constraints += [
                cp.sum(self.product, axis=1) == self.phi,
                self.product >= cp.multiply(np.outer(phi_min, np.ones(servers)), self.x),
                self.product <= cp.multiply(np.outer(phi_max, np.ones(servers)), self.x),
            ]

    @property
    def order(self) -> int:
        """The number of rows of each matrix: M + 2 for `blocks`, N + N M + 1 for `full`."""
        return int(self._index.shape[-1])

    def coefficients(self, x: ArrayLike, product: ArrayLike, matrices: Floats | None = None) -> Floats:
        """Return c such that c @ entries = <x, self.x> + <product, self.product> + <matrices, self.matrices>.

        The constant entry's contribution to the last term is left out. cvxpy compiles a single parameter c with a
        fraction of the time and memory that three separate parameters would need.
        """
        objective = np.zeros(self.entries.size)
        if matrices is not None:
            index = self._index.ravel()
            is_variable = index != CONSTANT
            objective += np.bincount(
                index[is_variable], weights=matrices.ravel()[is_variable], minlength=len(objective)
            )
        objective[self._x_slice] += np.ravel(x)
        objective[self._product_slice] += np.ravel(product)
        return objective

    def read(self, values: Mapping[str, Floats]) -> LiftSolution:
        """Extract the relaxation's solution from `SolveResult.values`."""
        entries = values["lifted"]
        shape = (self.users, self.servers)
        extended = np.append(entries, 1.0)  # CONSTANT is index -1
        return LiftSolution(
            phi=entries[: self.users].copy(),
            x=entries[self._x_slice].reshape(shape),
            product=entries[self._product_slice].reshape(shape),
            matrices=extended[self._index],
        )

    def _layout(self) -> tuple[Ints, int]:
        """Return the index into the variable for each matrix entry (blocks,k,k), and the length of the variable.

        With `blocks`, there is one matrix per user. With `full`, one matrix covers all users.
        """
        users, servers = self.users, self.servers
        all_users = np.arange(users)
        pairs = users * servers
        indices = []
        size = 2 * users + 2 * pairs
        groups = all_users[:, None] if self.kind == "blocks" else all_users[None]  # the users of each matrix
        for group in groups:
            pair_ids = (group[:, None] * servers + np.arange(servers)).ravel()
            phi_rows = np.arange(len(group))
            x_rows = len(group) + np.arange(len(pair_ids))
            owner = np.repeat(phi_rows, servers)
            index = np.full((len(group) + len(pair_ids) + 1,) * 2, _UNNUMBERED)
            # In this order: phi^2, phi, x (equal to x^2), phi x. See the class docstring for their offsets.
            index[phi_rows, phi_rows] = users + group
            index[phi_rows, -1] = index[-1, phi_rows] = group
            index[x_rows, x_rows] = index[x_rows, -1] = index[-1, x_rows] = 2 * users + pair_ids
            index[owner, x_rows] = index[x_rows, owner] = 2 * users + pairs + pair_ids
            index[-1, -1] = CONSTANT
            row, column = np.nonzero(np.triu(index == _UNNUMBERED))
            index[row, column] = index[column, row] = size + np.arange(len(row))
            indices.append(index)
            size += len(row)
        return np.array(indices), size
