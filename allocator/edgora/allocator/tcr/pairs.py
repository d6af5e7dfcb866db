"""Proven upper bounds on the Lagrangian subproblem of one user on one server (tcr.md F3, F7).

The subproblem maximises V - y w_e E - prices * shares. V is the user's trust, w_e E its weighted energy, y a given
trust-cost ratio, and `prices` are the multipliers of the server's budgets. The variables are the offloaded share phi,
the bandwidth b, the server's power ps, the user's power and the CPU frequencies. The user-side and the server-side
delay must both be at most a given T. There are several local optima in ps, so the bound comes from branch and bound:

1. The two delay constraints are dualised with the multipliers zu and zs. V is concave in the sum of the shares, and is
   replaced by its tangent of slope s. Any zu, zs >= 0 and s > 0 give a bound, and the right ones give the exact value
   at a point. The CPU frequencies and the upload rate then separate into concave problems of one variable each.
2. The rest depends on phi, log b and log ps. It is affine in phi, so only the ends of phi's interval matter. In log b
   and log ps, the costs are convex and lie above their tangents, and the trust from b and ps lies below a chord. The
   error of a box's bound therefore shrinks with the square of the box's size.
3. Boxes are split until their bounds are within the tolerance, for all users and servers at once.

The server's CPU budget is imposed on the data and the block separately, not on their sum. This relaxation keeps the
bound valid.

A box's bound is affine in T, with slope zu + zs, so boxes computed for one T also give bounds for other T. In array
shapes, L is the number of boxes or points. In `Links.air`, `snr` and `power`, row 0 is the upload and row 1 the
download.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
from scipy.special import lambertw

from edgora.allocator.tcr.instance import Instance
from edgora.allocator.tcr.terms import Floats, Ints, Links, delay_weight, joined, picked

__all__ = ["Leaves", "Pairs", "Places"]

_INITIAL_SPLITS = (2, 3)
"""The number of initial intervals of log b and of log ps."""
_FIT_ITERATIONS = (8, 4)
"""Iterations that fit zu, zs and s: for an initial box, and for a child box, which starts from its parent's values."""
_DELAY_TOLERANCE = 1.0 + 3e-4
"""A box's centre counts as feasible if its delays are at most this multiple of T."""
_MAX_BOXES = 250
"""Branching stops once more than this many boxes per pair have been evaluated."""


class Leaves(NamedTuple):
    """The leaves of the branch and bound. A user's optimum is at most the largest bound among the user's leaves."""

    user: Ints
    bound: Floats
    """The bound at the T that was passed to `Pairs.bounds`."""
    slope: Floats
    """The derivative of the bound in T, per second."""

    def most(self, users: int) -> Floats:
        """Return the largest bound of each user (N,)."""
        greatest = np.full(users, -np.inf)
        np.maximum.at(greatest, self.user, self.bound)
        return greatest


class Places(NamedTuple):
    """Feasible points of the subproblems. Their values are lower bounds on the optimum."""

    user: Ints
    server: Ints
    value: Floats
    shares: Floats
    """Shares of the server's bandwidth, power and CPU (3, L)."""


class _Boxes(NamedTuple):
    pair: Ints
    low: Floats
    """The lower corner in (phi, log b, log ps) (3, L)."""
    high: Floats
    z: Floats
    """zu and zs per second, and s (3, L)."""

    def halves(self, at: Ints, side: Ints) -> "_Boxes":
        """Split the boxes `at` along the axes `side`. phi is split near its lower end, where the optimum usually is."""
        parents = picked(self, at)
        columns = np.arange(len(at))
        low, high = parents.low[side, columns], parents.high[side, columns]
        cut = low + np.where(side == 0, 0.25, 0.5) * (high - low)
        upper_low = parents.low.copy()
        lower_high = parents.high.copy()
        upper_low[side, columns] = lower_high[side, columns] = cut
        return joined((parents._replace(high=lower_high), parents._replace(low=upper_low, z=parents.z.copy())))


class _BoxBounds(NamedTuple):
    bound: Floats
    value: Floats
    """The objective at the centre; -inf if the centre exceeds T at the CPU frequencies that zu, zs and s give."""
    shares: Floats
    cut: Ints
    """The axis along which to split the box: the one that causes the largest error."""


class _Choice(NamedTuple):
    """The optimal CPU frequencies and upload rate for given phi, zu, zs and s."""

    nats: Floats
    """Spectral efficiency of the upload, nat/s/Hz."""
    fu: Floats
    g: Floats
    """Shares of the server's CPU for the data and for the block (2, L)."""


class Pairs:
    """A batch of user-server pairs that are bounded together."""

    def __init__(self, instance: Instance, users: Ints, servers: Ints) -> None:
        self.instance, self.users, self.servers = instance, users, servers
        self.links = Links.of(instance, users, servers)

    def bounds(
        self, T: float, y: float, prices: Floats, *, tolerance: float, upto: float, over: Callable[[], bool] = bool
    ) -> tuple[Leaves, Places]:
        """Branch until each user's bound is within about `tolerance`, in units of trust, of its best feasible point.

        `prices` has shape (3, M). The leaves' bounds are valid for all delays up to `upto`, which must be at least T.
        Points that cannot meet `upto` are pruned. If `over` returns True, branching stops and the bounds are valid but
        looser. phi_min, omega_r, w_t and w_e must be positive.
        """
        rent = prices[:, self.servers]
        boxes = self._initial_boxes(upto, y)
        iterations = _FIT_ITERATIONS[0]
        leaves, points = [], []
        best = np.full(self.instance.N, -np.inf)
        evaluated = 0
        while len(boxes.pair):
            result = self._bound_boxes(boxes, T, y, rent, iterations, upto)
            evaluated += len(boxes.pair)
            iterations = _FIT_ITERATIONS[1]
            user = self.users[boxes.pair]
            np.maximum.at(best, user, result.value)
            open_ = result.bound > best[user] + tolerance  # branch only on boxes that may beat the user's best point
            if evaluated > _MAX_BOXES * len(self.users) or over():
                open_[:] = False
            leaves.append(Leaves(user[~open_], result.bound[~open_], boxes.z[:2, ~open_].sum(axis=0)))
            feasible = np.isfinite(result.value)
            server = self.servers[boxes.pair[feasible]]
            points.append(Places(user[feasible], server, result.value[feasible], result.shares[:, feasible]))
            to_split = np.flatnonzero(open_)
            boxes = boxes.halves(to_split, result.cut[to_split])
        return joined(leaves), joined(points)

    def _initial_boxes(self, upto: float, y: float) -> _Boxes:
        """Return initial boxes that cover all points at which download and block propagation end before `upto`."""
        p = self.instance.params
        k = self.links
        left_s = upto - k.chain
        with np.errstate(all="ignore"):
            min_nats = p.phi_min * k.air[1] / left_s  # the required nat/s/Hz over the whole band
            min_power = np.expm1(min_nats) / k.snr[1]
        viable = np.flatnonzero((left_s > 0.0) & (min_power < 1.0))
        low, high = np.full(len(viable), -80.0), np.zeros(len(viable))  # log b, by bisection
        for _ in range(60):
            middle = 0.5 * (low + high)
            enough = np.exp(middle) * np.log1p(k.snr[1, viable] * np.exp(-middle)) >= min_nats[viable]
            low, high = np.where(enough, low, middle), np.where(enough, middle, high)
        corner = np.array((low, np.log(min_power[viable])))
        ones = np.ones(len(viable))
        price = 0.1 * y * delay_weight(self.instance) * ones
        z = np.array((price, price, p.v1 * p.v2 / (k.credit[viable] + 0.5 * p.v2)))
        parts = []
        for cell in np.ndindex(_INITIAL_SPLITS):
            start, end = (corner * (1.0 - (np.array(cell) + side) / _INITIAL_SPLITS)[:, None] for side in (0, 1))
            lower, upper = np.vstack((p.phi_min * ones, start)), np.vstack((p.phi_max * ones, end))
            parts.append(_Boxes(viable, lower, upper, z.copy()))
        return joined(parts)

    def _bound_boxes(self, boxes: _Boxes, T: float, y: float, rent: Floats, iterations: int, upto: float) -> _BoxBounds:
        """Bound each box. Updates the boxes' zu, zs and s in place.

        `rent` (3, pairs) holds the multipliers of the budgets of b, ps and fs on each pair's server.
        """
        p = self.instance.params
        z = boxes.z
        k = picked(self.links, boxes.pair)
        r = rent[:, boxes.pair]
        on_user, on_server = p.ut_on_user, p.fin_on_server

        # Compute the download at the centre of each box, and the terms that do not depend on phi.
        middle = 0.5 * (boxes.low + boxes.high)
        b, ps = np.exp(middle[1:])
        snr = k.snr[1] * ps / b
        nats = np.log1p(snr)
        elasticity = snr / ((1.0 + snr) * nats)  # elasticity of the download's rate in the power
        down = k.air[1] / (b * nats)  # seconds per phi
        left = T - k.chain
        max_nats = np.log1p(k.snr[0] * np.exp(-boxes.low[1]))  # full power at the box's least bandwidth
        upload_energy = y * k.power[0] / k.snr[0]

        def optimum(phi: Floats, b: Floats) -> _Choice:
            """Return the optimal choice at the current zu, zs and s."""
            zu, zs, s = z
            z_upload = on_user * zu + (1 - on_user) * zs
            unclipped = 1.0 + np.asarray(lambertw((z_upload / (upload_energy * b) - 1.0) / np.e)).real
            local = 1.0 - k.saved * phi
            delay_cost = zu * k.local * local + zs * on_server * phi * k.result
            fu = np.cbrt(delay_cost / (2.0 * y * k.local_energy * local + 1e-300))
            g = _best_cpu_shares(s - r[2], zs * phi * k.work, y * phi * k.work_energy)
            return _Choice(np.clip(unclipped, 1e-9, max_nats), np.clip(fu, 1e-12, 1.0), g)

        # Fit zu, zs and s at the centre, or at the fastest corner if the centre cannot meet T.
        phi_low = boxes.low[0]
        min_work = k.work.sum(axis=0)
        b_max, ps_max = np.exp(boxes.high[1:])
        min_down = k.air[1] / (b_max * np.log1p(k.snr[1] * ps_max / b_max))
        late = phi_low * (min_work + down) > 0.98 * left
        fit_b = np.where(late, b_max, b)
        fit_ps = np.where(late, ps_max, ps)
        fit_down = np.where(late, min_down, down)
        max_z = 1.5 * y * delay_weight(self.instance)  # at the best T, zu + zs of all users add up to y w_t
        for _ in range(iterations):
            nats, fu, g = optimum(phi_low, fit_b)
            up = k.air[0] / (fit_b * nats)
            t_user = k.local * (1.0 - k.saved * phi_low) / fu + on_user * phi_low * up
            t_server = phi_low * ((k.work / g).sum(axis=0) + fit_down + (1 - on_user) * up + on_server * k.result / fu)
            z[0] = np.minimum(z[0] * np.clip(t_user / T, 0.2, 5.0) ** 2.5, max_z)
            z[1] = np.minimum(z[1] * np.clip(t_server / np.maximum(left, 1e-3 * T), 0.2, 5.0) ** 2.0, max_z)
            z[2] = p.v1 * p.v2 / (k.credit + p.v2 * (fit_b + fit_ps + g.sum(axis=0)))
        in_time = ~late & (t_user <= T * _DELAY_TOLERANCE) & (t_server <= left * _DELAY_TOLERANCE)
        infeasible = phi_low * (min_work + min_down) > upto - k.chain

        # With the delays dualised and V linearised, the bound of a box is attained at one end of phi's interval.
        zu, zs, s = z
        z_upload = on_user * zu + (1 - on_user) * zs
        constant = p.v1 * np.log(p.v1 * p.v2 / s) - p.v1 + s * k.credit / p.v2 + zu * T + zs * left
        margin = s - r[:2]  # net marginal value of b and of ps
        lines = [_upper_line(w, boxes.low[i], boxes.high[i]) for i, w in enumerate(margin, 1)]
        width = boxes.high - boxes.low

        def evaluate(phi: Floats) -> tuple[Floats, Floats, Floats, Floats]:
            """Return the bound over b and ps, the value at the centre, the CPU share, and the transfer costs."""
            nats, fu, g = optimum(phi, b)
            local = 1.0 - k.saved * phi
            clocks = (zu * k.local * local + zs * on_server * phi * k.result) / fu + y * k.local_energy * local * fu**2
            data = ((s - r[2]) * g - zs * phi * k.work / g - y * phi * k.work_energy * g * g).sum(axis=0)
            upload = phi * k.air[0] * (upload_energy * np.expm1(nats) / nats + z_upload / (b * nats))
            energy = y * phi * k.power[1] * ps * down
            time = zs * phi * down
            base = constant - clocks + data - upload - energy - time
            slope_b = phi * k.air[0] * z_upload / (b * nats) + (1.0 - elasticity) * (energy + time)
            slope_ps = elasticity * time - (1.0 - elasticity) * energy
            # Each of `lines` is (value at the centre, slope).
            rise = 0.5 * (np.abs(slope_b + lines[0][1]) * width[1] + np.abs(slope_ps + lines[1][1]) * width[2])
            bound = base + lines[0][0] + lines[1][0] + rise
            return bound, base + margin[0] * b + margin[1] * ps, g.sum(axis=0), upload + energy + time

        low_bound, value, g_sum, costs = evaluate(phi_low)
        high_bound = evaluate(boxes.high[0])[0]
        errors = (  # the error of the bound that each axis causes
            np.where(width[0] > 1e-9, np.maximum(high_bound - low_bound, 0.0), 0.0),
            (np.abs(margin[0]) * b + costs) * width[1] ** 2 / 8.0,
            (np.abs(margin[1]) * ps + costs) * width[2] ** 2 / 8.0,
        )
        value -= zu * (T - t_user) + zs * (left - t_server)  # remove the multiplier terms to get the primal value
        bound = np.where(infeasible, -np.inf, np.maximum(low_bound, high_bound))
        shares = np.array((b, ps, g_sum))
        return _BoxBounds(bound, np.where(in_time, value, -np.inf), shares, np.argmax(errors, axis=0))


def _upper_line(k: Floats, low: Floats, high: Floats) -> tuple[Floats, Floats]:
    """Return the midpoint value and the slope of a line above k e^t on [low, high].

    The line is the chord if k > 0, and the tangent at the midpoint otherwise.
    """
    exp_low = np.exp(low)
    exp_high = np.exp(high)
    tangent = k * np.exp(0.5 * (low + high))
    value = np.where(k > 0.0, k * 0.5 * (exp_high + exp_low), tangent)
    return value, np.where(k > 0.0, k * (exp_high - exp_low) / (high - low), tangent)


def _best_cpu_shares(k: Floats, time: Floats, energy: Floats) -> Floats:
    """Maximise k g - time / g - energy g^2 over the CPU share g in (0, 1], for data and block (2, L).

    The stationary point is the only positive root of 2 energy g^3 - k g^2 - time. Newton's method converges to it
    monotonically from above.
    """
    energy = np.maximum(energy, 1e-12 * (np.abs(k) + time) + 1e-300)
    g = np.maximum(np.maximum(k, 0.0) / energy, np.cbrt(time / energy))
    g = np.where(k < 0.0, np.minimum(np.cbrt(0.5 * time / energy), np.sqrt(time / np.maximum(-k, 1e-300))), g)
    g = np.maximum(g, 1e-150)
    for _ in range(7):
        g = g - (2.0 * energy * g**3 - k * g * g - time) / np.maximum(6.0 * energy * g * g - 2.0 * k * g, 1e-300)
    return np.minimum(g, 1.0)
