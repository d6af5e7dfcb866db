"""Our learner `afterstate`: learns only the value of the buffer that a slot leaves behind (privacy.md 4).

In each time slot, a miner offloads each of its data streams to the server or processes it on its own device.

The reward r of a slot is known exactly before acting; only the next state is random. So the learner needs only the
afterstate values W(D0', g, level). D0' is the data left in a stream's buffer, g is the channel state, and level is the
server's background load. W includes the discount factor and has 186 entries with the default sizes for one stream: 31
buffer fills, 2 channel states and 3 levels. All streams share W. The policy maximises r + W.

Two things make learning fast. First, new data, channel and level do not depend on actions. So one observed slot gives
the result for every possible buffer fill, and updates W(., g, level) for all of them. Second, each stream j is valued
separately, with the other streams' actions fixed and including the waiting that j causes them. In the next slot, with
channel g' and load level', the value of buffer fill d0 is

    v_j(d0) = max( stay_j(d0) - device_price (V + b_j l) / 2 + W(left(d0), g', level'),
                   stay_j(d0) + gain_j(d0) - wait_price (Wk + w_j n) / 2 + W(0, g', level') )

The first line keeps the stream on the device, where left(d0) remains buffered. The second line offloads it. Stream j
has b_j bits and needs w_j cycles. The same device has l other streams with V bits in total, and the server has n other
streams with Wk cycles in total. stay is the stream's reward if it is kept, and gain what offloading adds, both ignoring
the other streams. The two prices are the reward lost per bit and per cycle waited for.

W moves towards the discounted mean of v, with the step size 1 / visits^decay, where visits are counted per (g, level).
The joint action is searched with these values of W. `copies` systems are simulated in parallel.
"""

from typing import Annotated

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import Count, Discount, Floats
from edgora.allocator.learn.network import Arrays
from edgora.allocator.privacy.policies import reward_terms
from edgora.allocator.privacy.slot import Bits, State, sum_of_others
from edgora.allocator.privacy.trained import AfterstatePolicy
from edgora.allocator.privacy.training import Agent, Learner


class _Agent(Agent):
    def start(self) -> None:
        # The axes (2, 3) are the channel states and the load levels.
        self._policy = AfterstatePolicy(self.instance, np.zeros((self.instance.constants.fill_count, 2, 3)))
        self._visits = np.zeros((2, 3))
        self._next_action = self._policy.act(self.simulation.state)
        """The action for the next step. It is chosen before W is updated from the preceding slot."""
        self.tables |= {"W": self._policy.W, "visits": self._visits, "x": self._next_action}  # for checkpoints

    def step(self, _slot: int) -> None:
        before = self.simulation.state
        W = self._policy.W
        self.play(self._next_action)
        self._next_action[...] = self._policy.act(self.simulation.state)
        values = self._values_by_fill(self.simulation.state, self._next_action)
        for g, level in np.ndindex(self._visits.shape):
            visited = (before.g == g) & (before.level == level)[:, None]  # (systems, miners)
            if visited.any():
                self._visits[g, level] += 1
                target = self.options.discount * values[:, visited].mean(axis=(1, 2))
                W[:, g, level] += self._visits[g, level] ** -self.options.decay * (target - W[:, g, level])
        self.updates += 1

    def policy_arrays(self) -> Arrays:
        return {"W": self._policy.W}

    def _values_by_fill(self, state: State, x: Bits) -> Floats:
        """Return v_j for every possible buffer fill, with shape (buffer fills, systems, miners, streams).

        The actions `x` of the other streams stay fixed.
        """
        c = self.instance.constants
        model = self.instance.model
        W = self._policy.W
        kb = state.D0 + state.D1  # buffered and new data
        other_work = sum_of_others(model.work(kb) * x, 1, 2)
        other_bits = sum_of_others(1000.0 * kb * ~x, 2)
        # Repeat each system once per buffer fill, and give that fill to all of its streams.
        systems = len(state.level)
        rows = np.tile(np.arange(systems), c.fill_count)
        D0 = np.broadcast_to(
            c.grid * np.repeat(np.arange(c.fill_count), systems)[:, None, None], (len(rows), *x.shape[1:])
        )
        terms = reward_terms(model, State(state.D1[rows], D0, state.g[rows], state.level[rows], state.backlog[rows]))
        shape = (c.fill_count, *x.shape)
        next_fill = c.grid_steps(model.buffer_after(D0 + state.D1[rows])).reshape(shape)
        g, level = state.g[:, :, None], state.level[:, None, None]
        device_wait = 0.5 * terms.device_price * (other_bits + terms.bits.reshape(shape) * sum_of_others(~x, 2))
        server_wait = 0.5 * terms.wait_price * (other_work + terms.work.reshape(shape) * sum_of_others(x, 1, 2))
        stay, gain = terms.stay.reshape(shape), terms.gain.reshape(shape)
        # The two lines of v_j in the module's docstring: keep the stream, or offload it.
        values: Floats = np.maximum(
            stay - device_wait + W[next_fill, g, level], stay + gain - server_wait + W[0, g, level]
        )
        return values


class Afterstate(Learner, frozen=True):
    """Options of afterstate."""

    agent = _Agent
    kind = "afterstate"
    algo = "afterstate"

    discount: Discount = 0.95
    """Discount factor. The paper's 0.85 loses 1.7 % of the best average reward (privacy.md 5), so this is higher."""
    decay: Annotated[float, msgspec.Meta(ge=0.5, le=1)] = 0.6
    """Exponent of the step size, which is 1 / visits^decay."""
    copies: Count = 4
    """Number of systems simulated in parallel."""
