"""The Q-network with `weights=shared`: one network that every server applies to itself, as with the Q-table.

A server's row of inputs has all UEs, the server itself, and how it differs from the servers' mean. Its row of outputs
has its part of V, its head q for each UE, and its head h for each level (`ddqn`). B counts copies, U UEs and M servers.
"""

import numpy as np

from edgora.allocator.baas.model import LEVELS, Params
from edgora.allocator.formats.arrays import Floats32


def row_size(params: Params) -> int:
    """Return the number of inputs for one server."""
    if params.obs == "paper":
        return params.U + 2
    return (4 if params.profile == "hetero" else 3) * params.U + 6


def server_rows(flat: Floats32, params: Params) -> Floats32:
    """Rearrange `policies.flat_features` into one row for each server (B, M, row_size)."""
    U, M = params.U, params.M
    xi, Y, d_and_tau, b_and_f, rate = np.split(flat, np.cumsum([U, M, 2 * U, 2 * M]), axis=1)  # the last may be empty
    users = np.concatenate((xi, d_and_tau), axis=1)[:, None].repeat(M, axis=1)
    own, links = (
        part.reshape(len(flat), -1, M).swapaxes(1, 2) for part in (np.concatenate((Y, b_and_f), axis=1), rate)
    )
    return np.concatenate((users, links, own, own - own.mean(axis=1, keepdims=True)), axis=2)


def join_heads(rows: Floats32) -> Floats32:
    """Arrange the servers' outputs (B, M, 1 + U + levels) like those of a flat network: V, q (U,M), h (M, levels)."""
    V, q, h = np.split(rows, [1, rows.shape[2] - len(LEVELS)], axis=2)
    return np.concatenate((V.mean(axis=1), q.swapaxes(1, 2).reshape(len(rows), -1), h.reshape(len(rows), -1)), axis=1)


def split_gradient(gradient: Floats32, M: int) -> Floats32:
    """Carry a gradient back through `join_heads`. The result has a row for each copy and server."""
    B = len(gradient)
    V, q, h = np.split(gradient, [1, gradient.shape[1] - M * len(LEVELS)], axis=1)
    parts = (V[:, None].repeat(M, axis=1) / M, q.reshape(B, -1, M).swapaxes(1, 2), h.reshape(B, M, -1))
    return np.concatenate(parts, axis=2, dtype=np.float32).reshape(B * M, -1)
