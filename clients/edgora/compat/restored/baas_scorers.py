"""`PairScorer` and `BlockScorer` of the released module `edgora.allocator.baas.learned`."""

from edgora.allocator.baas.model import Slots
from edgora.allocator.baas.policies import block_features, from_first_format, pair_features
from edgora.allocator.formats.arrays import Floats, Floats32
from edgora.allocator.learn.network import Arrays, Perceptron
from edgora.wire.errors import Refused

__all__ = ["BlockScorer", "PairScorer"]


def _network(arrays: Arrays, name: str, outputs: int) -> Perceptron:
    try:
        network = Perceptron.of(from_first_format(arrays, name) if f"{name}.out" in arrays else arrays, name)
    except (KeyError, IndexError, ValueError) as error:
        raise Refused(f"policy: the arrays {name}.* do not fit each other: {error}", field="policy") from None
    if network.outputs != outputs:
        raise Refused(f"policy: {name} has {network.outputs} outputs, must have {outputs}", field="policy")
    return network


class PairScorer:
    def __init__(self, arrays: Arrays, outputs: int) -> None:
        self._network = _network(arrays, "pair", outputs)

    def __call__(self, slots: Slots) -> list[Floats32]:
        """Return one array (B,U,M) for each output."""
        scores = self._network(pair_features(slots)).astype("float32")
        return [scores[..., k] for k in range(self._network.outputs)]


class BlockScorer:
    def __init__(self, arrays: Arrays) -> None:
        self._network = _network(arrays, "block", 1)

    def __call__(self, slots: Slots) -> Floats:
        """Return the value of each server's block (B,M)."""
        return self._network(block_features(slots))[..., 0].astype("float64")
