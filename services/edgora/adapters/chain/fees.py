"""What a transaction costs: gas, with or without a base fee, and on a rollup a fee for its data."""

import operator
import os
from collections.abc import Mapping
from contextlib import suppress
from statistics import median_low
from typing import TYPE_CHECKING, Any, NamedTuple

from edgora.adapters.chain.json_rpc import Unclassified
from edgora.adapters.chain.transactions import max_gas_price
from edgora.ports.chain import FeeAboveCap
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.adapters.chain.provider import Provider


_CAP_VARIABLE = "EDGORA_CHAIN_MOST_FEE_GWEI"
_MIN_TIP_WEI = 10**6
"""The smallest tip that is offered. By default, geth's block producers accept no less."""
_TIP_BLOCKS = 20
"""The usual tip is the median of the median tips of this many blocks."""
_HISTORY_BLOCKS = 1_024
"""The most blocks whose fees geth tells at once."""
_ORACLES = (
    bytes.fromhex("420000000000000000000000000000000000000F"),  # the OP Stack's GasPriceOracle
    bytes.fromhex("5300000000000000000000000000000000000002"),  # Scroll's L1GasPriceOracle
)
_ORACLE_ABI = [
    {
        "type": "function",
        "name": name,
        "inputs": [{"name": "", "type": kind}],
        "outputs": [{"name": "", "type": "uint256"}],
    }
    for name, kind in (("getL1Fee", "bytes"), ("getOperatorFee", "uint256"))
]


def configured_cap_gwei() -> int | None:
    """Return the cap on the gas price that the environment sets. Raises Refused."""
    text = os.environ.get(_CAP_VARIABLE, "").strip()
    if text and not (text.isdecimal() and int(text) > 0):
        raise Refused(f"{_CAP_VARIABLE} is {text!r}", field=_CAP_VARIABLE, fix="give whole gwei, such as 300")
    return int(text) if text else None


class GasTerms(NamedTuple):
    """What gas costs in the next block, in wei. Without a base fee, `tip` is the whole price."""

    base_fee: int | None
    tip: int
    block_gas_limit: int

    @property
    def price(self) -> int:
        return (self.base_fee or 0) + self.tip

    def fee_fields(self, cap_wei: int) -> dict[str, int]:
        """Return a transaction's fee fields, with room for the base fee to double. Raises FeeAboveCap above the cap."""
        if self.price > cap_wei:
            raise FeeAboveCap(
                f"gas costs {self.price / 1e9:.1f} gwei now, and we pay {cap_wei // 10**9} at most",
                field=_CAP_VARIABLE,
                fix=f"wait until gas is cheaper, or raise {_CAP_VARIABLE} where the transaction is sent",
            )
        if self.base_fee is None:
            return {"gasPrice": self.tip}
        return {"maxFeePerGas": min(2 * self.base_fee + self.tip, cap_wei), "maxPriorityFeePerGas": self.tip}


async def current_terms(provider: "Provider", *, is_local: bool = False, was_too_low: bool = False) -> GasTerms:
    """Return the terms by the tips of recent blocks.

    If they show none, or an offer `was_too_low`, the price is at least `eth_gasPrice`, which includes the node's minimum.
    A development chain, which `is_local`, has no minimum: the tip that it names there is only a habit.
    """
    eth = provider.w3.eth

    async def read() -> GasTerms:
        block = await provider.call("eth_getBlockByNumber", "latest", False, tries=1)
        gas_limit, base_fee = int(block["gasLimit"], 16), block.get("baseFeePerGas")
        if base_fee is None or int(base_fee, 16) == 0:
            price = 0 if is_local and base_fee is not None else operator.index(await eth.gas_price)
            if base_fee is None or price == 0:  # Besu's free gas: senders own no coins, so no least tip
                return GasTerms(None, price, gas_limit)
        try:
            history = await eth.fee_history(_TIP_BLOCKS, "latest", [50])
        except Refused:  # a provider without that method
            return GasTerms(int(base_fee, 16), max(await eth.gas_price - int(base_fee, 16), _MIN_TIP_WEI), gas_limit)
        tips = [reward[0] for reward in history.get("reward") or () if reward and reward[0]]
        next_base_fee = operator.index(history["baseFeePerGas"][-1])
        tip = max(median_low(tips) if tips else 0, _MIN_TIP_WEI)
        if (was_too_low or not tips) and not is_local:
            demanded = operator.index(await eth.gas_price) - next_base_fee
            # Each empty block lowers the base fee by an eighth, and the sum must stay above the minimum meanwhile.
            tip = max(tip, demanded + min(demanded, next_base_fee // 8 * 2))
        return GasTerms(next_base_fee, tip, gas_limit)

    return await provider.ask(read)


async def usual_price(provider: "Provider", terms: GasTerms) -> int:
    """Return the price of gas now, or at the median base fee of the recent past if that is higher."""

    async def read() -> int:
        history = await provider.w3.eth.fee_history(_HISTORY_BLOCKS, "latest", [])
        return operator.index(median_low(history["baseFeePerGas"]))

    if terms.base_fee:
        with suppress(Refused, Unclassified):  # a provider without that method, or with a shorter history
            return max(terms.price, await provider.ask(read) + terms.tip)
    return terms.price


async def max_rollup_fee(provider: "Provider", raw: bytes, gas: int) -> int:
    """Return what a rollup may charge for a signed transaction beside its gas; 0 on other chains.

    The fee for data follows the parent chain's prices, and a transaction cannot cap it. So today's is doubled.
    """
    eth: Any = provider.w3.eth

    async def read() -> int:
        for address in _ORACLES:
            if len(await eth.get_code(address, "latest")):
                data_fee: int = await eth.contract(address, abi=_ORACLE_ABI).functions.getL1Fee(raw).call()
                return 2 * data_fee + await _operator_fee(provider, address, gas)
        return 0

    return await provider.ask(read)


async def _operator_fee(provider: "Provider", oracle: bytes, gas: int) -> int:
    """Return the OP Stack's third fee. Its formula differs between releases, so the oracle is asked."""
    eth: Any = provider.w3.eth
    with suppress(Refused):  # the oracle is older than that fee
        return int(await eth.contract(oracle, abi=_ORACLE_ABI).functions.getOperatorFee(gas).call())
    return 0


async def paid_fee(provider: "Provider", receipt: Mapping[str, Any], fields: Mapping[str, Any]) -> int:
    """Return all that a mined transaction has cost its sender beside its value, in wei."""

    async def read() -> int:
        gas = int(receipt["gasUsed"], 16)
        price = receipt.get("effectiveGasPrice")  # clients without a base fee may leave it out
        fee = gas * (max_gas_price(fields) if price is None else int(price, 16)) + int(receipt.get("l1Fee") or "0", 16)
        has_operator_fee = "operatorFeeScalar" in receipt or "operatorFeeConstant" in receipt
        return fee + (await _operator_fee(provider, _ORACLES[0], gas) if has_operator_fee else 0)

    return await provider.ask(read)
