"""Finds the gas that a transaction needs by trying limits with `eth_call`. This replaces `eth_estimateGas` on ganache.

Ganache runs each step of its own search on its newest state. If another transaction meanwhile makes the call revert, as
when two validators send one batch, it raises the limit for ever and hardly answers anything else.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from edgora.wire.chain.settlement import TX_GAS_CAP
from edgora.wire.errors import RuleRefused

if TYPE_CHECKING:
    from edgora.adapters.chain.provider import Provider


_TRANSFER_GAS = 21_000


async def search_gas(provider: "Provider", call: Mapping[str, Any], block: int, *, is_exact: bool) -> int:
    """Return a limit with which the call succeeds after `block`. Raises RuleRefused if there is none.

    With `is_exact` it is within 2 % of the least. Otherwise it is generous, and usually takes one request.
    """
    fields = {name: hex(value) if isinstance(value, int) else "0x" + value.hex() for name, value in call.items()}
    cap: int = call.get("gas", TX_GAS_CAP)

    async def is_enough(gas: int) -> bool:
        try:
            await provider.call("eth_call", fields | {"gas": hex(gas)}, hex(block))
        except RuleRefused:  # a nested call that runs out of gas shows as any revert
            if gas == cap:
                raise
            return False
        return True

    low, high = _TRANSFER_GAS, min(cap, 150_000 + 250 * len(call["data"]))  # a byte of new code costs 216
    if not await is_enough(high):
        await is_enough(cap)
        low, high = high, cap
        is_exact = True
    while is_exact and 100 * high > 102 * low:
        middle = math.isqrt(low * high)
        low, high = (low, middle) if await is_enough(middle) else (middle, high)
    return high
