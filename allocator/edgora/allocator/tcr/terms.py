"""Delays, energies and trust of users on given servers, with the derivatives that the resource solvers need.

A user offloads part of a task to a server, which processes the data and builds a blockchain block. The user's trust is
v1 ln(1 + v2 (its shares of the server's budgets + the server's history score)), with constants v1 and v2.

Each user has seven variables x. They are the logarithms of these quantities, in this order:

    PHI   phi                       the offloaded share of the task
    FU    fu / fu_max               the user's CPU frequency, relative to its cap
    PU    pu / pu_max               the user's transmit power, relative to its cap
    G1    gamma fs / fs_max         the share of the server's CPU that processes the data
    G2    (1 - gamma) fs / fs_max   the share of the server's CPU that builds the block
    B     b / B                     the share of the server's bandwidth
    PS    ps / ps_max               the share of the server's transmit power

T_u is the user-side delay, T_s the server-side delay, E the energy and w_e its weight in the cost (tcr.md 1). Each is a
sum of monomials c exp(e x), as in a geometric program, and so are its derivatives. `_EXPONENTS` holds the row e of each
term. The last four terms belong to the upload and the download. They are also divided by ln(1 + SNR), so their
effective exponents vary a little with x.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.tcr.model import Instance

PHI, FU, PU, G1, G2, B, PS = range(7)
USER_ROWS = slice(FU, G1)
"""The variables of the user's own resources: FU and PU."""
SHARE_ROWS = slice(G1, None)
"""The variables of the shares of the server's budgets: G1, G2, B and PS."""

_EXPONENTS = np.array(
    [  # phi fu pu g1 g2 b ps
        [0, -1, 0, 0, 0, 0, 0],  # time to compute the whole task locally
        [1, -1, 0, 0, 0, 0, 0],  # local time that offloading saves
        [1, -1, 0, 0, 0, 0, 0],  # time to process the result, if it counts in the server-side delay
        [1, 0, 0, -1, 0, 0, 0],  # server time for the data
        [1, 0, 0, 0, -1, 0, 0],  # server time for the block
        [0, 0, 0, 0, 0, 0, 0],  # time until the other servers have the block
        [0, 2, 0, 0, 0, 0, 0],  # energy to compute the whole task locally
        [1, 2, 0, 0, 0, 0, 0],  # local energy that offloading saves
        [1, 0, 0, 2, 0, 0, 0],  # server energy for the data
        [1, 0, 0, 0, 2, 0, 0],  # server energy for the block
        [1, 0, 0, 0, 0, -1, 0],  # time of the upload
        [1, 0, 0, 0, 0, -1, 0],  # time of the download
        [1, 0, 1, 0, 0, -1, 0],  # energy of the upload
        [1, 0, 0, 0, 0, -1, 1],  # energy of the download
    ],
    dtype=np.float64,
)
_TIMES = slice(10, 12)
"""The rows of the upload and download times."""
_ENERGIES = slice(12, 14)
"""The rows of the upload and download energies."""


def concat_fields[T](parts: Sequence[T], axis: int = -1) -> T:
    """Concatenate named tuples of arrays, field by field, along `axis`."""
    kind: Any = type(parts[0])
    result: T = kind(*(np.concatenate(arrays, axis) for arrays in zip(*parts, strict=True)))
    return result


def index_fields[T](table: T, index: Any) -> T:
    """Index the last axis of every array in a named tuple with `index`."""
    kind: Any = type(table)
    result: T = kind(*(array[..., index] for array in table))  # type: ignore[attr-defined]
    return result


def delay_weight(instance: Instance) -> float:
    """Return the delay weight w_t, but at least 1e-9 w_e, so that the optimal delay stays finite."""
    return max(instance.params.w_t, 1e-9 * instance.params.w_e)


class LinkConstants(NamedTuple):
    """Constants of user-server pairs: times and energies for the whole task, with every resource at its maximum.

    Times are in seconds, and energies in joules times w_e. `airtime`, `snr` and `weighted_power` have one row for the
    upload and one for the download. `server_time` and `server_energy` have one row for the data and one for the block.
    """

    airtime: Floats
    """Transfer time at a spectral efficiency of 1 nat/s/Hz."""
    snr: Floats
    """Signal-to-noise ratio of the transfer."""
    weighted_power: Floats
    """w_e times the power of the transfer."""
    server_time: Floats
    """Computing time on the server."""
    server_energy: Floats
    local_time: Floats
    """Computing time on the user's CPU."""
    saved: Floats
    """The fraction of `local_time` that is saved by offloading everything."""
    local_energy: Floats
    result_time: Floats
    """Time for the user to process the result."""
    chain_time: Floats
    """Seconds until the other servers have verified the block."""
    trust_offset: Floats
    """The constant inside the logarithm of trust: 1 + v2 times the server's history score."""

    @classmethod
    def of(cls, inst: Instance, users: Ints, servers: Ints) -> "LinkConstants":
        """Return the constants of the pairs in `users` and `servers`, two index arrays of the same shape."""
        p = inst.params
        d = inst.d[users]
        fs_max = inst.fs_max[servers]
        bits = np.array((d, p.omega_r * d))
        powers = np.array((inst.pu_max[users], inst.ps_max[servers]))
        cycles = np.array((d * inst.eta_s[servers], d * p.omega_b * inst.eta_b[servers]))
        local_cycles = d * inst.eta_u[users]
        return cls(
            airtime=bits * np.log(2.0) / inst.B[servers],
            snr=inst.gain[users, servers] * powers / (p.N0 * inst.B[servers]),
            weighted_power=p.w_e * powers,
            server_time=cycles / fs_max,
            server_energy=p.w_e * inst.kappa_s[servers] * fs_max**2 * cycles,
            local_time=local_cycles / inst.fu_max[users],
            saved=1.0 - p.omega_r * inst.eta_r[users] / inst.eta_u[users],
            local_energy=p.w_e * inst.kappa_u[users] * inst.fu_max[users] ** 2 * local_cycles,
            result_time=p.omega_r * d * inst.eta_r[users] / inst.fu_max[users],
            chain_time=inst.model.t_chain[servers],
            trust_offset=1.0 + p.v2 * inst.score[servers],
        )


class Evaluation(NamedTuple):
    """The function values at one x. The trailing axes index the users."""

    terms: Floats
    """The value of each term, in the order of `_EXPONENTS`."""
    snr: Floats
    delay: Floats
    """T_u and T_s, s."""
    energy: Floats
    """Weighted energy, w_e E."""
    shares: Floats
    """Shares of the server's budgets, in the order G1, G2, B, PS."""
    trust: Floats


@dataclass(frozen=True, slots=True)
class SmoothModel:
    """Delays, energy and trust as functions of x, for given user-server pairs."""

    instance: Instance
    coefficients: Floats
    """The factor c of each term, in the order of `_EXPONENTS`."""
    snr: Floats
    trust_offset: Floats
    selector: Floats
    """A 0/1 matrix (3, 14) that selects the terms of T_u, T_s and w_e E."""

    @classmethod
    def of(cls, instance: Instance, users: Ints, servers: Ints) -> "SmoothModel":
        links = LinkConstants.of(instance, users, servers)
        p = instance.params
        times = (
            links.local_time,
            -links.saved * links.local_time,
            links.result_time,
            *links.server_time,
            links.chain_time,
        )
        energies = (links.local_energy, -links.saved * links.local_energy, *links.server_energy)
        parts = np.zeros((3, len(_EXPONENTS)))
        # The second index is a row of `_EXPONENTS`.
        parts[0, [0, 1]] = 1.0  # T_u
        parts[1, [3, 4, 5, 11]] = 1.0  # T_s
        parts[2, [6, 7, 8, 9, 12, 13]] = 1.0  # w_e E
        parts[0 if p.ut_on_user else 1, 10] = 1.0  # the upload counts in one of the two delays
        parts[1, 2] = p.fin_on_server  # 1 if the user's processing of the result counts in T_s too
        coefficients = np.array((*times, *energies, *links.airtime, *(links.airtime * links.weighted_power)))
        return cls(instance, coefficients, links.snr, links.trust_offset, parts)

    def evaluate(self, x: Floats) -> Evaluation:
        p = self.instance.params
        snr = self.snr * np.exp(x[[PU, PS]] - x[B])
        terms = self.coefficients * np.exp(np.einsum("ti,i...->t...", _EXPONENTS, x))
        nats = np.log1p(snr)  # spectral efficiency, nat/s/Hz
        terms[_TIMES] /= nats
        terms[_ENERGIES] /= nats
        user_delay, server_delay, energy = np.einsum("ft,t...->f...", self.selector, terms)
        shares = np.exp(x[SHARE_ROWS])
        trust = p.v1 * np.log(self.trust_offset + p.v2 * shares.sum(axis=0))
        return Evaluation(terms, snr, np.array((user_delay, server_delay)), energy, shares, trust)

    def derivatives(self, evaluation: Evaluation, weights: Floats) -> tuple[Floats, Floats]:
        """Gradients of T_u, T_s and w_e E (3, 7, ..), and the Hessian of their weighted sum (7, 7, ..)."""
        one_plus_snr = 1.0 + evaluation.snr
        elasticity = evaluation.snr / (one_plus_snr * np.log1p(evaluation.snr))  # elasticity of ln(1 + SNR) in the SNR
        exponents = np.empty((*_EXPONENTS.shape, *elasticity.shape[1:]))
        exponents[:] = _EXPONENTS.reshape(*_EXPONENTS.shape, *(1,) * (elasticity.ndim - 1))
        weighted = np.einsum("ft,f...->t...", self.selector, weights) * evaluation.terms
        curvature = elasticity * (1.0 / one_plus_snr - elasticity) * (weighted[_TIMES] + weighted[_ENERGIES])
        for direction, power in enumerate((PU, PS)):
            # Rows 10 and 12 are the upload's time and energy, rows 11 and 13 the download's.
            exponents[10 + direction :: 2, power] -= elasticity[direction]
            exponents[10 + direction :: 2, B] += elasticity[direction]
        gradients = np.einsum("ft,t...,ti...->fi...", self.selector, evaluation.terms, exponents)
        hessian = np.einsum("ti...,tj...->ij...", weighted[:, None] * exponents, exponents)
        for direction, power in enumerate((PU, PS)):
            hessian[[power, B], [power, B]] -= curvature[direction]
            hessian[[power, B], [B, power]] += curvature[direction]
        return gradients, hessian
