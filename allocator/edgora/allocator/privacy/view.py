"""What DRLO's network observes and decides: one stream at a time, or all streams of a miner at once.

    stream   The paper's state, which is also RLO's: a stream's new data, its buffered data and the channel. The network
             has two outputs, keep and offload, and learns from the miner's reward / M.
    miner    All M streams of a miner, the server's load and, among several miners, their means. With up to four streams
             the network has one head with a value for each of the 2^M actions. With more, each stream has a head with
             two values, which learns from the miner's reward / M.

A system has N miners with M streams each, and B counts the systems of a batch. A row is one input of the network.
"""

from typing import Literal

from edgora.allocator.formats.arrays import Floats, Floats32, Ints
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.policies import MAX_JOINT
from edgora.allocator.privacy.slot import Bits, State, actions_to_bits
from edgora.allocator.privacy.trained import STREAM_FEATURES, feature_count, features, stream_features

ViewName = Literal["stream", "miner"]


class StreamView:
    """One row for each stream."""

    kind = "stream-network"  # the kind of policy file; see `trained`
    inputs, heads, choices = STREAM_FEATURES, 1, 2

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self.rows = instance.N * instance.M

    def observe(self, state: State) -> Floats32:
        """Return the network's inputs (B, rows, inputs)."""
        return stream_features(state, self._instance).reshape(-1, self.rows, self.inputs)

    def offloaded(self, actions: Ints) -> Bits:
        """Convert each head's choice (B, rows, heads) to whether each stream is offloaded (B,N,M)."""
        x: Bits = actions.reshape(-1, self._instance.N, self._instance.M) == 1
        return x

    def rewards(self, by_miner: Floats) -> Floats:
        """Convert the miners' rewards (N,) to the reward that each row learns from (rows,)."""
        return by_miner.repeat(self._instance.M) / self._instance.M


class MinerView:
    """One row for each miner. The methods are those of `StreamView`."""

    kind = "network"

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self.rows, self.inputs = instance.N, feature_count(instance)
        self.heads, self.choices = (1, 1 << instance.M) if instance.M <= MAX_JOINT else (instance.M, 2)

    def observe(self, state: State) -> Floats32:
        return features(state, self._instance)

    def offloaded(self, actions: Ints) -> Bits:
        return offloaded(actions, self._instance.M)

    def rewards(self, by_miner: Floats) -> Floats:
        return by_miner / self.heads


View = StreamView | MinerView


def view_of(name: ViewName, instance: Instance) -> View:
    return StreamView(instance) if name == "stream" else MinerView(instance)


def offloaded(actions: Ints, M: int) -> Bits:
    """Convert the choices of a miner's heads (..., heads) to whether each stream is offloaded (..., M)."""
    return actions_to_bits(actions[..., 0], M) if M <= MAX_JOINT else actions == 1
