"""Rounds fractional associations to one server per user.

There are N users and M servers. A rounding takes X (N,M), whose row n holds the fractions of user n, and returns each
user's server as integers (N,).

All roundings except `random` and `largest` put at most L = ceil(N/M) users on a server.
"""

import numpy as np
import scipy.sparse as sp
from scipy.optimize import Bounds, LinearConstraint, linear_sum_assignment, milp

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.table import associate_greedily

Servers = Ints

_MOST_SQUARE_USERS = 1_000
"""The Hungarian method needs a matrix of users by users. With more users, `nearest` finds the same optimum without it."""


def users_per_server(users: int, servers: int) -> int:
    """Return L = ceil(users / servers), the number of users per server in an even split."""
    return -(-users // servers)


def hungarian(fractions: Floats) -> Servers:
    """Return the maximum-weight assignment with at most L users per server (tcr.md 3, 5).

    Each server gets L columns, and rows of zeros pad the matrix to a square ("augmented zeros"), so that the Hungarian
    method places every user. Rows whose sum exceeds 1 are normalised first. Ties are broken as in SciPy.
    """
    users, servers = fractions.shape
    per_server = users_per_server(users, servers)
    total = fractions.sum(axis=1, keepdims=True)
    weight = fractions / np.maximum(total, 1.0)
    if users > _MOST_SQUARE_USERS:
        return nearest(weight)
    square = np.zeros((servers * per_server, servers * per_server))
    square[:users] = np.repeat(weight, per_server, axis=1)
    _, columns = linear_sum_assignment(square, maximize=True)  # the rows come in order
    return columns[:users] // per_server


def random(fractions: Floats, rng: np.random.Generator) -> Servers:
    """Give user n the server m with probability proportional to max(X_nm, 0), using one random number per user."""
    weight = np.maximum(fractions, 0.0)
    total = weight.sum(axis=1, keepdims=True)
    cumulative = np.cumsum(
        np.divide(weight, total, out=np.full_like(weight, 1.0 / weight.shape[1]), where=total > 0), axis=1
    )
    server_of: Servers = (rng.random(len(weight))[:, None] >= cumulative[:, :-1]).sum(axis=1)
    return server_of


def nearest(fractions: Floats) -> Servers:
    """Solve a MILP for the 0/1 matrix x closest to X, with one server per user and at most L users per server.

    Because x^2 = x, the objective ||x - X||^2 is linear, with weights 1 - 2 X (the rounding "secondary" in dpe.md 3).
    """
    users, servers = fractions.shape
    ones_n, ones_m = np.ones((1, users)), np.ones((1, servers))
    constraints = [
        LinearConstraint(sp.kron(sp.eye_array(users), ones_m).tocsr(), 1.0, 1.0),
        LinearConstraint(sp.kron(ones_n, sp.eye_array(servers)).tocsr(), 0.0, float(users_per_server(users, servers))),
    ]
    integrality = np.ones(users * servers, dtype=np.int64)
    result = milp(
        (1.0 - 2.0 * fractions).ravel(), integrality=integrality, bounds=Bounds(0, 1), constraints=constraints
    )
    assert result.x is not None, result.message  # always feasible with L users per server
    server_of: Servers = result.x.reshape(users, servers).argmax(axis=1)
    return server_of


def greedy(fractions: Floats) -> Servers:
    """Assign pairs by decreasing X_nm, skipping assigned users and full servers. Ties go by user, then by server."""
    return associate_greedily(fractions, users_per_server(*fractions.shape))


def largest(fractions: Floats) -> Servers:
    """Give each user the server with its largest fraction. Ties go to the lower server index."""
    server_of: Servers = fractions.argmax(axis=1)
    return server_of


def rank_one(matrices: Floats, users: int, servers: int) -> Floats:
    """Return fractions from the leading eigenvectors of a lift's matrices (dpe.md 3, `rank1`).

    The lift, a semidefinite relaxation, has one matrix per user or one in all. Each stands for y y^T, where y is
    (offloading ratios, fractions, 1). So each eigenvector is scaled to end in 1. If its last entry is nearly 0, it
    cannot be scaled, and its fractions are all zero.
    """
    _, vectors = np.linalg.eigh(matrices)
    leading = vectors[..., -1]
    last = leading[:, -1:]
    scaled = np.divide(leading, last, out=np.zeros_like(leading), where=np.abs(last) > 1e-12)
    # Drop the offloading ratios phi (one in a user's matrix, N in the full matrix) and the constant.
    phi_count = users // len(matrices)
    fractions: Floats = scaled[:, phi_count:-1].reshape(users, servers)
    return fractions
