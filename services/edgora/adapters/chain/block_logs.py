"""Reads the logs of one block so that a provider cannot leave them out unnoticed.

A backend that lags answers a range of blocks with the logs that it has. Asked by hash (EIP-234) for a block that it
lacks, it gives an error. And the block's header has a Bloom filter of its logs, against which an empty answer is checked.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from edgora.adapters.chain.contract_abi import Log
from edgora.adapters.chain.json_rpc import Unclassified
from edgora.ports.chain import LogsMissing
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.adapters.chain.provider import Provider


def bloom_of(item: bytes) -> int:
    """Return the three bits that a log's address or topic sets in a header's filter."""
    digest = keccak(item)
    return sum({1 << int.from_bytes(digest[at : at + 2]) % 2048 for at in (0, 2, 4)})


def _parse(log: Mapping[str, Any]) -> Log:
    number, tx_index, log_index = (int(log[name], 16) for name in ("blockNumber", "transactionIndex", "logIndex"))
    block_hash, data, *topics = (bytes.fromhex(text[2:]) for text in (log["blockHash"], log["data"], *log["topics"]))
    return Log(number, block_hash, tx_index, log_index, tuple(topics), data)


async def matching_logs(provider: "Provider", address: bytes, blocks: Mapping[str, str]) -> list[Log]:
    """Return what one eth_getLogs lists for a contract, in chain order. `blocks` is the rest of the filter."""

    async def read() -> list[Log]:
        logs = await provider.call("eth_getLogs", {"address": [f"0x{address.hex()}"], **blocks}, tries=1)
        return sorted(map(_parse, logs))

    return await provider.ask(read)


async def logs_in_block(provider: "Provider", address: bytes, number: int) -> list[Log] | None:
    """Return a contract's logs in a block; None if the provider lacks the block. Raises LogsMissing."""

    async def read_header() -> tuple[str, int, bool] | None:
        block = await provider.call("eth_getBlockByNumber", hex(number), False, tries=1)
        if block is None:
            return None
        bloom = int.from_bytes(bytes.fromhex((block.get("logsBloom") or "0x")[2:]))
        return block["hash"], bloom, bool(block.get("transactions"))

    if (header := await provider.ask(read_header)) is None:
        return None
    block_hash, bloom, has_transactions = header
    # Some chains leave all filters empty, so an empty one proves nothing.
    if not has_transactions or (bloom and bloom_of(address) & ~bloom):
        return []
    try:
        logs = await matching_logs(provider, address, {"blockHash": block_hash})
    except Refused, Unclassified:  # it may not know such filters. An answer by number counts unless it is empty.
        if not (logs := await matching_logs(provider, address, {"fromBlock": hex(number), "toBlock": hex(number)})):
            raise
    if bloom and not logs:
        await _require_only_other_logs(provider, address, number, block_hash)
    return logs


async def _require_only_other_logs(provider: "Provider", address: bytes, number: int, block_hash: str) -> None:
    """A filter can match by chance. Then the block has logs, and all are those of other contracts."""

    async def read() -> set[bytes]:
        logs = await provider.call("eth_getLogs", {"blockHash": block_hash}, tries=1)
        return {bytes.fromhex(log["address"][2:]) for log in logs}

    with suppress(Refused, Unclassified):  # some providers list logs only by address
        sources = await provider.ask(read)
        if not sources or address in sources:
            raise LogsMissing(f"the header of block {number} announces logs that the provider does not list")
