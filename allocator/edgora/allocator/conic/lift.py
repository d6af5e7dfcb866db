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

The solver's memory grows with the fourth power of the order of a matrix that it must keep PSD (a cone). So with many
servers, each block is split by the same argument, into one cone per pair over (phi_n, x_nm, 1). `Lift.read` fills in
the entries outside the cones. It chooses the completion with the largest determinant, to which an interior-point method
on the whole matrix also converges.

A penalty on the rank (`rank`) adds tau (u'Su - tr S) to the objective, and u'Su uses every entry of S. The matrix can
still be split after it gets one more row and column, the border (z, e). Every PSD matrix [[S, z], [z', e]] satisfies

    u'Su >= 2 u'z - e,    with equality at z = Su and e = u'Su.

So maximising with 2 u'z - e in place of u'Su gives the same value and the same S, and every cone needs only its part of
the border. For this penalty, `full` is split too, into one cone per user.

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

from edgora.allocator.conic.program import check_memory
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.wire.errors import Refused

cp: Any = cvxpy  # partly typed

Kind = Literal["blocks", "full"]
Tight = Literal[0, 1, 2]

MAX_FULL_ORDER = 110
"""The largest order of a full lift for Clarabel. Larger ones take gigabytes and minutes (tcr.md 3, dpe.md 3)."""

_MOST_UNSPLIT_SERVERS = 5
"""With more servers, blocks are split. That saves time from 4 servers on, and with a border from 9."""
_LEAST_PIVOT = 1e-7
"""A smaller pivot is the solver's noise, and dividing by it would fill a matrix with that noise."""

_CONSTANT = -1
"""The index that stands for the constant 1 among the indices of the variable."""
_MISSING = -2
"""The index of an entry that lies in no cone."""


def needs_border(servers: int, kind: Kind) -> bool:
    """Whether a penalty on the rank needs its own `Lift`, with `bordered` set."""
    return kind == "full" or servers > _MOST_UNSPLIT_SERVERS


def check_lift_size(users: int, servers: int, kind: Kind, solver: str) -> None:
    """Raise Refused, suggesting alternatives, if the lift is too large for the solver or for memory."""
    order = users * (servers + 1) + 1
    if kind == "full" and solver == "clarabel" and order > MAX_FULL_ORDER:
        detail = f"lift=full has order {order} at N={users}, M={servers}: the limit for Clarabel is {MAX_FULL_ORDER}"
        raise Refused(detail, field="lift", fix="lift=blocks is the same relaxation; or take solver=scs")
    # Measured with DAUR, which holds two lifts. An entry costs far more inside a cone than one that is only filled in.
    matrix_bytes = 500 * order**2 if kind == "full" else 64 * users * servers**2
    check_memory(users, servers, 32_000 * users * servers + matrix_bytes)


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
    """The matrix S, or one block of S per user, with shape (blocks, k, k)."""


class Lift:
    """The cvxpy expressions and constraints of the relaxation, from which a program is built.

    `phi` (N,), `x` (N,M), `product` (N,M) and `cones` (count,k,k) are affine expressions of a single variable,
    `entries`, whose cvxpy name is "lifted". It holds phi (N), the squares of phi (N), x (N M), the products (N M), and
    then all other entries of the cones. `constraints` require PSD cones, one server per user, ratios within
    low..high, and the inequalities that `tight` selects.
    """

    def __init__(
        self,
        users: int,
        servers: int,
        low: ArrayLike,
        high: ArrayLike,
        kind: Kind = "blocks",
        tight: Tight = 1,
        *,
        bordered: bool = False,
    ) -> None:
        self.users = users
        self.servers = servers
        self._bordered = bordered
        pairs = users * servers
        self._x_slice = slice(2 * users, 2 * users + pairs)
        self._product_slice = slice(2 * users + pairs, 2 * users + 2 * pairs)
        self._index, cones = self._layout(kind)
        size = int(cones.max()) + 1
        self.entries = entries = cp.Variable(size, name="lifted")
        self.phi = entries[:users]
        square = entries[users : 2 * users]
        self.x = cp.reshape(entries[self._x_slice], (users, servers), order="C")
        self.product = cp.reshape(entries[self._product_slice], (users, servers), order="C")
        flat = cones.ravel()
        positions = np.flatnonzero(flat != _CONSTANT)
        selection = sp.csr_array((np.ones(len(positions)), (positions, flat[positions])), shape=(len(flat), size))
        self.cones = cp.reshape(selection @ entries + (flat == _CONSTANT).astype(np.float64), cones.shape, order="C")
        phi_min, phi_max = (np.broadcast_to(np.asarray(bound, dtype=np.float64), users) for bound in (low, high))
        self.constraints: list[Any] = [
            cp.PSD(self.cones),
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

    def coefficients(self, x: ArrayLike, product: ArrayLike, matrices: Floats | None = None) -> Floats:
        """Return c such that c @ entries = <x, self.x> + <product, self.product> + <matrices, S>.

        The constant entry's contribution to the last term is left out. A bordered lift needs `matrices`, and they must
        be a rank penalty, -tau (I - u u') with tau > 0.
        """
        assert matrices is not None or not self._bordered, "without a penalty nothing bounds the border"
        objective = np.zeros(self.entries.size)
        if matrices is not None:
            weights = _with_border(matrices) if self._bordered else matrices
            assert not weights[self._index == _MISSING].any(), "a penalty on a split matrix needs the border"
            is_variable = self._index >= 0
            np.add.at(objective, self._index[is_variable], weights[is_variable])
        objective[self._x_slice] += np.ravel(x)
        objective[self._product_slice] += np.ravel(product)
        return objective

    def read(self, values: Mapping[str, Floats]) -> LiftSolution:
        """Extract the relaxation's solution from `SolveResult.values`."""
        entries = values["lifted"]
        shape = (self.users, self.servers)
        extended = np.append(entries, (np.nan, 1.0))  # at the indices _MISSING and _CONSTANT
        matrices = _completed(extended[self._index])
        return LiftSolution(
            phi=entries[: self.users].copy(),
            x=entries[self._x_slice].reshape(shape),
            product=entries[self._product_slice].reshape(shape),
            matrices=matrices[:, 1:, 1:] if self._bordered else matrices,
        )

    def _layout(self, kind: Kind) -> tuple[Ints, Ints]:
        """Return the index into the variable for each entry of the matrices, and for each entry of the cones."""
        # Rows are named by their position in y. The border of a matrix is its first row, and has a name beyond y.
        phi = np.arange(self.users)
        x = self.users + np.arange(self.users * self.servers)
        owner = np.repeat(phi, self.servers)
        one = len(phi) + len(x)
        blocks = np.column_stack((phi, x.reshape(self.users, -1), np.full_like(phi, one)))
        matrices = blocks if kind == "blocks" else np.arange(one + 1)[None]
        if kind == "blocks" and self.servers > _MOST_UNSPLIT_SERVERS:
            cones = np.column_stack((owner, x, np.full_like(x, one)))
        else:
            cones = blocks if self._bordered else matrices
        if self._bordered:
            borders = one + 1 + np.arange(len(matrices))
            cones = np.column_stack((np.repeat(borders, len(cones) // len(borders)), cones))
            matrices = np.column_stack((borders, matrices))

        def key(row: Ints | int, column: Ints | int) -> Ints:
            """Name an entry and its mirror image by one number. x^2 is named as x, so that they share a variable."""
            first, second = np.minimum(row, column), np.maximum(row, column)
            is_x_squared = (first == second) & (first >= self.users) & (first < one)
            keys: Ints = first * (one + 1 + self.users) + np.where(is_x_squared, one, second)
            return keys

        in_matrices, in_cones = (key(rows[:, :, None], rows[:, None, :]) for rows in (matrices, cones))
        named = np.concatenate((key(phi, one), key(phi, phi), key(x, one), key(owner, x)))
        keys = np.concatenate((named, np.setdiff1d(in_cones, np.append(named, key(one, one)))))
        order = np.argsort(keys)

        def index(wanted: Ints) -> Ints:
            nearest = order[np.searchsorted(keys, wanted, sorter=order) % len(keys)]
            return np.select((keys[nearest] == wanted, wanted == key(one, one)), (nearest, _CONSTANT), _MISSING)

        return index(in_matrices), index(in_cones)


def _with_border(penalties: Floats) -> Floats:
    """Rewrite each penalty -tau (I - u u') as the weights of tau (2 u'z - e - tr S), with the border first."""
    order = penalties.shape[-1]
    # I - u u' has the trace order - 1, and u is its null vector.
    tau = -np.trace(penalties, axis1=1, axis2=2) / (order - 1)
    weights = np.tile(-np.eye(order + 1), (len(penalties), 1, 1))
    weights[:, 0, 1:] = weights[:, 1:, 0] = np.linalg.eigh(penalties)[1][:, :, -1]
    scaled: Floats = tau[:, None, None] * weights
    return scaled


def _completed(matrices: Floats) -> Floats:
    """Replace each NaN by the part that the complete rows explain, which are the rows that all cones share.

    These are the first steps of a Cholesky factorisation, beginning with the constant.
    """
    is_missing = np.isnan(matrices)
    if not is_missing.any():
        return matrices
    explained = np.zeros_like(matrices)
    for pivot in np.flatnonzero(~is_missing[0].any(axis=1))[::-1]:
        rest = matrices - explained
        diagonal = np.maximum(rest.diagonal(axis1=1, axis2=2), 0.0)
        column = rest[:, pivot] / np.sqrt(np.maximum(diagonal[:, pivot, None], _LEAST_PIVOT))
        column = np.clip(column, -np.sqrt(diagonal), np.sqrt(diagonal))  # the solver's cones are only nearly PSD
        explained += column[:, :, None] * column[:, None, :]
    return np.where(is_missing, explained, matrices)
