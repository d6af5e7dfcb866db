"""A stand-in for Besu: an anvil behind the answers that Besu's source gives.

Each comment names the class of Besu that it follows.
"""

import rlp

from chain.provider import Ordinary, error, result
from edgora.wire.encoding.hashing import keccak

KEPT_STATES = 512  # Bonsai's default


class Besu(Ordinary):
    """An `answer` for `provider`, of a quiet chain whose validators want at least `floor` wei for a unit of gas."""

    def __init__(self, anvil, floor, *, refuses, old_tip=0):
        """Unless it `refuses`, it takes a cheaper transaction as a local one. `old_tip` is what recent blocks show."""
        super().__init__(anvil, kept_states=KEPT_STATES)
        self.floor, self.refuses, self.old_tip = floor, refuses, old_tip
        self.max_fee, self.max_gas = 10**18, 2**24
        self.offers = []

    def __call__(self, method, params):
        if not method.startswith("eth_"):
            return error(-32601, "Method not found")
        if method == "eth_gasPrice":  # BlockchainQueries.gasPriceLowerBound
            return result(hex(max(self.floor, self._base_fee())))
        if method == "eth_feeHistory":  # EthFeeHistory
            history = self.anvil(method, *params)
            return result(history | {"reward": [[hex(self.old_tip)] for _ in history["gasUsedRatio"]]})
        if method == "eth_sendRawTransaction" and (refusal := self._check(bytes.fromhex(params[0][2:]))):
            return refusal
        return super().__call__(method, params)

    def without_state(self, method):
        results = {"eth_getCode": None, "eth_getBalance": None, "eth_getTransactionCount": "0x0"}
        return result(results[method]) if method in results else error(-32000, "World state unavailable")

    def _base_fee(self):
        return int(self.anvil("eth_feeHistory", "0x1", "latest", [])["baseFeePerGas"][-1], 16)

    def _check(self, raw):
        """TransactionPool, and the other validators' PriceTransactionSelector."""
        tip, most, gas = map(int.from_bytes, rlp.decode(raw[1:])[2:5])
        self.offers.append(min(most, self._base_fee() + tip))
        if most > self.max_fee:
            return error(-32000, "Transaction fee cap exceeded")
        if gas > self.max_gas:
            return error(-32005, "Transaction gas limit cap exceeded")
        if self.offers[-1] >= self.floor:
            return None
        if self.refuses and most < self.floor:
            return error(-32009, "Gas price below configured minimum gas price")
        return result(f"0x{keccak(raw).hex()}")
