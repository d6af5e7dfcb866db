"""Finds the block in which something happened, by bisecting the chain's past states.

Most Ethereum nodes keep the state of the last 128 blocks only, so the search starts at the newest block.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from edgora.adapters.chain.json_rpc import NodeBehind, Unclassified
from edgora.ports.chain import Creation, HistoryExpired
from edgora.wire.chain.settlement import created_address
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.adapters.chain.provider import Provider


_MAX_SCANNED_BLOCKS = 64
"""How many whole blocks are read in search of a transaction, where past states cannot be."""
_MAX_BLOCKS_BEFORE_EVENT = 256
"""How many whole blocks are read in search of a contract's creation, back from its first event."""
_MAX_BLOCKS_IF_PATIENT = 16_384
"""The same where nobody waits, or nothing else helps. That is over two days on Ethereum."""
NOT_KEPT = (NodeBehind, HistoryExpired, Refused, Unclassified)
"""The errors for a state or block that is gone. Each client says it in its own words."""


async def _first_block(provider: "Provider", head: int, holds: Callable[[int], Awaitable[bool]]) -> int | None:
    """Return the first block from which `holds` is true, given that it is at `head`. None if that state is gone."""
    before, at, step = -1, head, 1  # it holds at `at`, and not at `before`
    while at - before > 1:
        probe = max(0, at - step) if before < 0 else (before + at) // 2
        try:
            is_true = await provider.ask(lambda: holds(probe), tries=1)  # noqa: B023 - it is called at once
        except NOT_KEPT:
            return None
        before, at = (before, probe) if is_true else (probe, at)
        step *= 2
    return at


async def creation_block(provider: "Provider", address: bytes, head: int) -> int | None:
    """Return the block that created a contract which exists at `head`. None if the state of that time is gone."""

    async def exists(block: int) -> bool:
        code = await provider.call("eth_getCode", f"0x{address.hex()}", hex(block), tries=1)
        if code is None:  # Besu's answer
            raise HistoryExpired(f"the state of block {block} is pruned")
        return len(bytes.fromhex(code[2:])) > 0

    return await provider.ask(lambda: _first_block(provider, head, exists))


async def oldest_block(provider: "Provider", head: int) -> int:
    """Return the block from which on the provider has all. Many have dropped those before the Merge."""

    async def is_kept(number: int) -> bool:
        with suppress(*NOT_KEPT):
            return await provider.call("eth_getBlockByNumber", hex(number), False, tries=1) is not None
        return False

    async def search() -> int:
        if await is_kept(min(1, head)):  # block 0 outlives pruning, so it says nothing
            return 0
        return await _first_block(provider, head, is_kept) or 0

    return await provider.ask(search)


async def creation(provider: "Provider", address: bytes, newest: int, *, is_patient: bool = False) -> Creation | None:
    """Return the transaction that created the contract at `address`, if it is in block `newest` or shortly before."""

    async def read(number: int) -> Creation | None:
        block = await provider.call("eth_getBlockByNumber", hex(number), True, tries=1)
        if block is None:
            raise HistoryExpired(f"the chain's provider has no block {number}")
        for tx in block["transactions"]:
            if not tx.get("to") and created_address(bytes.fromhex(tx["from"][2:]), int(tx["nonce"], 16)) == address:
                return Creation(number, bytes.fromhex(tx["input"][2:]))
        return None

    reach = _MAX_BLOCKS_IF_PATIENT if is_patient else _MAX_BLOCKS_BEFORE_EVENT
    with suppress(*NOT_KEPT):
        for number in range(newest, max(-1, newest - reach), -1):
            if (found := await provider.ask(partial(read, number))) is not None:
                return found
    return None


async def mined_with_nonce(provider: "Provider", sender: bytes, nonce: int) -> bytes | None:
    """Return the hash of the sender's transaction with this nonce, as a block shows it. None if none is found."""
    eth: Any = provider.w3.eth

    async def is_used(block: int | str) -> bool:
        return bool(await eth.get_transaction_count(sender, block) > nonce)

    async def search() -> bytes | None:
        if not await is_used("latest"):
            return None
        head = await eth.block_number
        found = await _first_block(provider, head, is_used)
        for number in range(head, max(-1, head - _MAX_SCANNED_BLOCKS), -1) if found is None else (found,):
            # Not `get_block`: it would convert every field of hundreds of strangers' transactions.
            block = await provider.call("eth_getBlockByNumber", hex(number), True, tries=1)
            for tx in block["transactions"] if block else ():
                if int(tx["from"], 16) == int.from_bytes(sender) and int(tx["nonce"], 16) == nonce:
                    return bytes.fromhex(tx["hash"][2:])
        return None

    return await provider.ask(search)
