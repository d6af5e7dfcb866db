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

The server's CPU processes the offloaded data and generates a block for the chain. Its budget is imposed on these two
shares separately, not on their sum. This relaxation keeps the bound valid.

A box's bound is affine in T, with slope zu + zs, so boxes computed for one T also give bounds for other T. In array
shapes, L is the number of boxes or points. In `LinkConstants.airtime`, `snr` and `weighted_power`, row 0 is the upload
and row 1 the download. b and ps are shares of the server's budgets, fu is the user's CPU frequency relative to its cap,
and g holds the shares of the server's CPU. V = v1 ln(`trust_offset` + v2 (b + ps + sum of g)). N is the number of
users, and M the number of servers.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
from scipy.special import lambertw

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.tcr.model import Instance
from edgora.allocator.tcr.terms import LinkConstants, concat_fields, delay_weight, index_fields

_INITIAL_SPLITS = (2, 3)
"""The number of initial intervals of log b and of log ps."""
_INITIAL_FIT_ITERATIONS = 8
"""The iterations that fit zu, zs and s for an initial box."""
_CHILD_FIT_ITERATIONS = 4  # fewer, because a child box starts from its parent's values
_DELAY_TOLERANCE = 1.0 + 3e-4
"""A box's centre counts as feasible if its delays are at most this multiple of T."""
_MAX_BOXES = 250
"""Branching stops once more than this many boxes per pair have been evaluated."""


class Leaves(NamedTuple):
    """The leaves of the branch and bound. A user's optimum is at most the largest bound among the user's leaves."""

    user: Ints
    bound: Floats
    """The bound at the T that was passed to `Subproblems.bounds`."""
    slope: Floats
    """The derivative of the bound in T, per second."""

    def user_bounds(self, users: int) -> Floats:
        """Return the largest bound of each user (N,)."""
        greatest = np.full(users, -np.inf)
        np.maximum.at(greatest, self.user, self.bound)
        return greatest


class FeasiblePoints(NamedTuple):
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

    def split(self, at: Ints, axis: Ints) -> "_Boxes":
        """Split the boxes `at` along the axes `axis`. phi is split near its lower end, where the optimum usually is."""
        parents = index_fields(self, at)
        columns = np.arange(len(at))
        low, high = parents.low[axis, columns], parents.high[axis, columns]
        cut = low + np.where(axis == 0, 0.25, 0.5) * (high - low)
        upper_low = parents.low.copy()
        lower_high = parents.high.copy()
        upper_low[axis, columns] = lower_high[axis, columns] = cut
        return concat_fields((parents._replace(high=lower_high), parents._replace(low=upper_low, z=parents.z.copy())))


class _BoxBounds(NamedTuple):
    bound: Floats
    value: Floats
    """The objective at the centre; -inf if the centre exceeds T at the CPU frequencies that zu, zs and s give."""
    shares: Floats
    split_axis: Ints
    """The axis along which to split the box: the one that causes the largest error."""


class _Choice(NamedTuple):
    """The optimal CPU frequencies and upload rate for given phi, zu, zs and s."""

    nats: Floats
    """Spectral efficiency of the upload, nat/s/Hz."""
    fu: Floats
    g: Floats
    """Shares of the server's CPU for the data and for the block (2, L)."""
    local_delay_cost: Floats
    """The user's computing times at full frequency, weighted by zu and zs."""


class Subproblems:
    """The subproblems of a batch of user-server pairs, which are bounded together."""

    def __init__(self, instance: Instance, users: Ints, servers: Ints) -> None:
        self.instance = instance
        self.users = users
        self.servers = servers
        self.links = LinkConstants.of(instance, users, servers)

    def bounds(
        self, T: float, y: float, prices: Floats, *, tolerance: float, upto: float, over: Callable[[], bool] = bool
    ) -> tuple[Leaves, FeasiblePoints]:
        """Branch until each user's bound is within about `tolerance`, in units of trust, of its best feasible point.

        `prices` has shape (3, M). The leaves' bounds are valid for all delays up to `upto`, which must be at least T.
        Points that cannot meet `upto` are pruned. If `over` returns True, branching stops and the bounds are valid but
        looser; the default, `bool`, returns False. The instance's phi_min, omega_r, w_t and w_e must be positive.
        """
        pair_prices = prices[:, self.servers]
        boxes = self._initial_boxes(upto, y)
        iterations = _INITIAL_FIT_ITERATIONS
        leaves, points = [], []
        best = np.full(self.instance.N, -np.inf)
        evaluated = 0
        while len(boxes.pair):
            result = self._bound_boxes(boxes, T, y, pair_prices, iterations, upto)
            evaluated += len(boxes.pair)
            iterations = _CHILD_FIT_ITERATIONS
            user = self.users[boxes.pair]
            np.maximum.at(best, user, result.value)
            open_ = result.bound > best[user] + tolerance  # branch only on boxes that may beat the user's best point
            if evaluated > _MAX_BOXES * len(self.users) or over():
                open_[:] = False
            leaves.append(Leaves(user[~open_], result.bound[~open_], boxes.z[:2, ~open_].sum(axis=0)))
            feasible = np.isfinite(result.value)
            server = self.servers[boxes.pair[feasible]]
            points.append(FeasiblePoints(user[feasible], server, result.value[feasible], result.shares[:, feasible]))
            to_split = np.flatnonzero(open_)
            boxes = boxes.split(to_split, result.split_axis[to_split])
        return concat_fields(leaves), concat_fields(points)

    def _initial_boxes(self, upto: float, y: float) -> _Boxes:
        """Return initial boxes that cover all points at which download and block propagation end before `upto`."""
        p = self.instance.params
        links = self.links
        left_s = upto - links.chain_time
        with np.errstate(all="ignore"):
            min_nats = p.phi_min * links.airtime[1] / left_s  # the required nat/s/Hz over the whole band
            min_power = np.expm1(min_nats) / links.snr[1]
        viable = np.flatnonzero((left_s > 0.0) & (min_power < 1.0))
        low, high = np.full(len(viable), -80.0), np.zeros(len(viable))  # the least log b, by bisection
        for _ in range(60):
            middle = 0.5 * (low + high)
            enough = np.exp(middle) * np.log1p(links.snr[1, viable] * np.exp(-middle)) >= min_nats[viable]
            low, high = np.where(enough, low, middle), np.where(enough, middle, high)
        corner = np.array((low, np.log(min_power[viable])))
        ones = np.ones(len(viable))
        z_guess = 0.1 * y * delay_weight(self.instance) * ones  # of zu and zs
        z = np.array((z_guess, z_guess, p.v1 * p.v2 / (links.trust_offset[viable] + 0.5 * p.v2)))
        parts = []
        for cell in np.ndindex(_INITIAL_SPLITS):  # a grid from `corner` to 0, which stands for the whole budget
            start, end = (corner * (1.0 - (np.array(cell) + side) / _INITIAL_SPLITS)[:, None] for side in (0, 1))
            lower, upper = np.vstack((p.phi_min * ones, start)), np.vstack((p.phi_max * ones, end))
            parts.append(_Boxes(viable, lower, upper, z.copy()))
        return concat_fields(parts)

    def _bound_boxes(
        self, boxes: _Boxes, T: float, y: float, pair_prices: Floats, iterations: int, upto: float
    ) -> _BoxBounds:
        """Bound each box. Updates the boxes' zu, zs and s in place.

        `pair_prices` (3, pairs) holds the multipliers of the budgets of b, ps and g on each pair's server.
        """
        p = self.instance.params
        z = boxes.z
        links = index_fields(self.links, boxes.pair)
        b_price, ps_price, cpu_price = pair_prices[:, boxes.pair]
        upload_on_user = p.ut_on_user  # 1 if the upload counts in the user's delay, 0 if in the server's
        result_on_server = p.fin_on_server  # 1 if processing the result also counts in the server's delay

        # Compute the download at the centre of each box, and the terms that do not depend on phi.
        middle = 0.5 * (boxes.low + boxes.high)
        b, ps = np.exp(middle[1:])
        snr = links.snr[1] * ps / b
        nats = np.log1p(snr)
        elasticity = snr / ((1.0 + snr) * nats)  # elasticity of the download's rate in the power
        download_s = links.airtime[1] / (b * nats)  # seconds per phi
        left_s = T - links.chain_time  # the server's time for everything but block propagation
        max_nats = np.log1p(links.snr[0] * np.exp(-boxes.low[1]))  # full power at the box's least bandwidth
        upload_energy = y * links.weighted_power[0] / links.snr[0]

        def optimum(phi: Floats, b: Floats) -> _Choice:
            """Return the optimal choice at the current zu, zs and s."""
            zu, zs, s = z
            z_upload = upload_on_user * zu + (1 - upload_on_user) * zs
            # The stationary spectral efficiency of the upload has a closed form in Lambert's W.
            unclipped = 1.0 + np.asarray(lambertw((z_upload / (upload_energy * b) - 1.0) / np.e)).real
            local = 1.0 - links.saved * phi
            local_delay_cost = zu * links.local_time * local + zs * result_on_server * phi * links.result_time
            fu = np.cbrt(local_delay_cost / (2.0 * y * links.local_energy * local + 1e-300))
            g = _best_cpu_shares(s - cpu_price, zs * phi * links.server_time, y * phi * links.server_energy)
            return _Choice(np.clip(unclipped, 1e-9, max_nats), np.clip(fu, 1e-12, 1.0), g, local_delay_cost)

        # Fit zu, zs and s at the centre, or at the fastest corner if the centre cannot meet T.
        phi_low = boxes.low[0]
        min_work = links.server_time.sum(axis=0)
        b_max, ps_max = np.exp(boxes.high[1:])
        min_download_s = links.airtime[1] / (b_max * np.log1p(links.snr[1] * ps_max / b_max))
        late = phi_low * (min_work + download_s) > 0.98 * left_s
        fit_b = np.where(late, b_max, b)
        fit_ps = np.where(late, ps_max, ps)
        fit_download_s = np.where(late, min_download_s, download_s)
        max_z = 1.5 * y * delay_weight(self.instance)  # at the best T, all users' zu + zs sum to y * delay_weight
        for _ in range(iterations):
            nats, fu, g, _ = optimum(phi_low, fit_b)
            upload_s = links.airtime[0] / (fit_b * nats)
            t_user = links.local_time * (1.0 - links.saved * phi_low) / fu + upload_on_user * phi_low * upload_s
            t_server = phi_low * (
                (links.server_time / g).sum(axis=0)
                + fit_download_s
                + (1 - upload_on_user) * upload_s
                + result_on_server * links.result_time / fu
            )
            # Scale zu and zs up if their delay is too long, and down if it is short. s is the slope of V at this point.
            z[0] = np.minimum(z[0] * np.clip(t_user / T, 0.2, 5.0) ** 2.5, max_z)
            z[1] = np.minimum(z[1] * np.clip(t_server / np.maximum(left_s, 1e-3 * T), 0.2, 5.0) ** 2.0, max_z)
            z[2] = p.v1 * p.v2 / (links.trust_offset + p.v2 * (fit_b + fit_ps + g.sum(axis=0)))
        in_time = ~late & (t_user <= T * _DELAY_TOLERANCE) & (t_server <= left_s * _DELAY_TOLERANCE)
        infeasible = phi_low * (min_work + min_download_s) > upto - links.chain_time

        # With the delays dualised and V linearised, the bound of a box is attained at one end of phi's interval.
        zu, zs, s = z
        z_upload = upload_on_user * zu + (1 - upload_on_user) * zs
        constant = p.v1 * np.log(p.v1 * p.v2 / s) - p.v1 + s * links.trust_offset / p.v2 + zu * T + zs * left_s
        b_margin, ps_margin = s - b_price, s - ps_price  # the net marginal values
        b_line, b_line_slope = _upper_line(b_margin, boxes.low[1], boxes.high[1])
        ps_line, ps_line_slope = _upper_line(ps_margin, boxes.low[2], boxes.high[2])
        phi_width, b_width, ps_width = boxes.high - boxes.low

        def evaluate(phi: Floats) -> tuple[Floats, Floats, Floats, Floats]:
            """Return the bound over b and ps, the value at the centre, the CPU share, and the transfer costs."""
            nats, fu, g, local_delay_cost = optimum(phi, b)
            user_cpu_cost = local_delay_cost / fu + y * links.local_energy * (1.0 - links.saved * phi) * fu**2
            cpu_values = (s - cpu_price) * g - zs * phi * links.server_time / g - y * phi * links.server_energy * g * g
            upload = phi * links.airtime[0] * (upload_energy * np.expm1(nats) / nats + z_upload / (b * nats))
            # `upload`, `down_energy` and `down_delay` are the transfers' costs in the Lagrangian.
            down_energy = y * phi * links.weighted_power[1] * ps * download_s
            down_delay = zs * phi * download_s
            base = constant - user_cpu_cost + cpu_values.sum(axis=0) - upload - down_energy - down_delay
            slope_b = phi * links.airtime[0] * z_upload / (b * nats) + (1.0 - elasticity) * (down_energy + down_delay)
            slope_ps = elasticity * down_delay - (1.0 - elasticity) * down_energy
            rise = 0.5 * (np.abs(slope_b + b_line_slope) * b_width + np.abs(slope_ps + ps_line_slope) * ps_width)
            bound = base + b_line + ps_line + rise
            return bound, base + b_margin * b + ps_margin * ps, g.sum(axis=0), upload + down_energy + down_delay

        low_bound, value, g_sum, costs = evaluate(phi_low)
        high_bound = evaluate(boxes.high[0])[0]
        errors = (  # the error of the bound that each axis causes
            np.where(phi_width > 1e-9, np.maximum(high_bound - low_bound, 0.0), 0.0),
            (np.abs(b_margin) * b + costs) * b_width**2 / 8.0,
            (np.abs(ps_margin) * ps + costs) * ps_width**2 / 8.0,
        )
        value -= zu * (T - t_user) + zs * (left_s - t_server)  # remove the multiplier terms to get the primal value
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
    g = np.where(k < 0.0, np.minimum(np.cbrt(0.5 * time / energy), np.sqrt(time / np.where(k < 0.0, -k, 1.0))), g)
    g = np.maximum(g, 1e-150)
    for _ in range(7):
        g = g - (2.0 * energy * g**3 - k * g * g - time) / np.maximum(6.0 * energy * g * g - 2.0 * k * g, 1e-300)
    return np.minimum(g, 1.0)
