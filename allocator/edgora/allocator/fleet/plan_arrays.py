"""A plan request as arrays, in the notation of the papers that model users, servers, radio links and clock rates.

    user n    a UE
    d_n       `data_bits`, the UE's data in bits: the mean fuel of its next tasks / eta
    eta       total fuel / total bits of the UEs' next tasks; 1 fuel is 1 cycle
    F_m       `server_clock` of server m: the speed x slots (parallel tasks) that it advertises
    kappa     the energy coefficient of a processor: power at full clock / clock^3
    gain      path loss over the distance, times the link's fading

The models assume the same work per bit for all users, but real kernels differ in this by a factor of a thousand. With
d_n defined as above, each UE's work is exact, and so is the fleet's total number of bits.
"""

from collections.abc import Sequence

import numpy as np

from edgora.allocator.fleet.plan_messages import PlanRequest
from edgora.allocator.formats.arrays import Floats
from edgora.allocator.radio import LogDistance, distances


class PlanArrays:
    """The request's numbers as arrays over n users and m servers, in the request's order.

    `server_*` and `bandwidth` belong to the servers (m,); `data_bits` and `user_*` belong to the users (n,).
    `*_power` is the transmit power in watts.
    """

    def __init__(self, request: PlanRequest) -> None:
        users, servers, radio = request.users, request.servers, request.radio
        self.distance: Floats = distances([u.position_m for u in users], [s.position_m for s in servers])
        """The distance from each user to each server in metres (n,m)."""
        self.gain: Floats = LogDistance(radio.pl0_db, radio.pl1_db, radio.nearest_m).gain(self.distance)
        self.gain *= [user.fading or (1.0,) * len(servers) for user in users]
        self.eta = sum(u.fuel for u in users) / sum(u.bits for u in users)
        """The fleet's mean fuel per bit."""
        self.data_bits = _column(users, "fuel") / self.eta
        self.user_clock = _column(users, "clock")
        self.user_power = _column(users, "power_w")
        self.user_kappa = _column(users, "compute_w") / self.user_clock**3
        self.server_clock = _column(servers, "clock")
        self.server_power = _column(servers, "power_w")
        self.server_kappa = _column(servers, "compute_w") / self.server_clock**3
        self.bandwidth = _column(servers, "bandwidth_hz")
        uplink_bits = 8.0 * _column(servers, "uplink")  # the request gives bytes/s
        self.link_rates: Floats = np.minimum(uplink_bits[:, None], uplink_bits[None, :])
        """The rate between two servers in bit/s, which is the slower of their uplinks (m,m). The diagonal is 0."""
        np.fill_diagonal(self.link_rates, 0.0)
        self.chain_s = chain_s(
            self.link_rates, 8.0 * request.costs.block_octets, request.costs.verify_fuel / self.server_clock
        )


def chain_s(wire: Floats, block_bits: float, verify_s: Floats) -> Floats:
    """Return the seconds needed to propagate and verify each server's block (m,), or 0 if there is only one server.

    This is the transfer time over the server's slowest link, plus the longest verification time of any other server.
    `wire` holds the rates between servers in bit/s (m,m).
    """
    if len(verify_s) == 1:
        return np.zeros(1)
    diagonal = np.eye(len(verify_s), dtype=bool)
    slowest_link: Floats = np.where(diagonal, np.inf, wire).min(axis=1)
    slowest_verify_s: Floats = np.where(diagonal, -np.inf, verify_s).max(axis=1)
    return block_bits / slowest_link + slowest_verify_s


def _column(rows: Sequence[object], name: str) -> Floats:
    return np.array([getattr(row, name) for row in rows], dtype=np.float64)
