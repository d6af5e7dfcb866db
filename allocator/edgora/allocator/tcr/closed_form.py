"""The closed-form optimum when nothing is offloaded (phi = 0) and servers only contribute trust (tcr.md F6).

Each server shares its three budgets (bandwidth, power, CPU) equally. With k users, a server of history score q then
yields the trust

    k v1 ln(1 + v2 (3/k + q))      v1 and v2 are constants

This is concave in k, so the best loads for N users follow from the N largest increments over all servers.

A user with W cycles of work runs its CPU at W / T, where T is the system delay. The best T is the stationary point of
the cost, or the lower bound on T if that is larger. The block propagation time (`t_chain`) of every server in use is
such a lower bound, so each distinct propagation time is tried as the largest allowed.
"""

from dataclasses import replace

import numpy as np

from edgora.allocator.formats.arrays import Ints
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.terms import delay_weight


def local_only(instance: Instance) -> Decision | None:
    """Return the best decision with phi = 0 for all users, or None if phi_min forbids that."""
    if instance.params.phi_min > 0.0:
        return None
    decisions = []
    for chain_s in np.unique(instance.model.t_chain).tolist():
        servers = np.flatnonzero(instance.model.t_chain <= chain_s)
        decisions.append(_local_decision(instance, np.repeat(servers, _best_loads(instance, servers)), chain_s))
    return max(decisions, key=lambda decision: instance.model.terms(decision).tcr)


def _best_loads(inst: Instance, servers: Ints) -> Ints:
    """Return the number of users on each of `servers` that maximises total trust."""
    p = inst.params
    k = np.arange(1, inst.N + 1)
    trust = np.zeros((len(servers), inst.N + 1))
    trust[:, 1:] = k * p.v1 * np.log1p(p.v2 * (3.0 / k + inst.score[servers, None]))
    increments = np.diff(trust, axis=1).ravel()
    largest = np.argsort(-increments, kind="stable")[: inst.N]
    return np.bincount(largest // inst.N, minlength=len(servers))  # count the chosen increments in each row


def _local_decision(inst: Instance, assoc: Ints, chain_s: float) -> Decision:
    """Return the decision with phi = 0 and the cheapest delay that is at least `chain_s` seconds.

    `assoc` holds each user's server.
    """
    work = inst.d * inst.eta_u  # each user's W, in cycles
    w_t = delay_weight(inst)
    # The cost is w_t T + w_e sum(kappa_u work^3) / T^2: weighted delay plus weighted CPU energy.
    stationary = np.cbrt(2.0 * inst.params.w_e * float((inst.kappa_u * work**3).sum()) / w_t)
    T = max(chain_s, float((work / inst.fu_max).max()), float(stationary))
    return replace(inst.model.even(assoc, np.zeros(inst.N)), fu=work / T)
