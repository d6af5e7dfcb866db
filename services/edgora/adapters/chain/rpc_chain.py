"""An EVM chain behind JSON-RPC, such as anvil, geth, Besu or a hosted provider.

Transactions are signed locally, so the Ethereum node holds no key. `adapters.chain.tx_sender` gets them into a block.
"""

import asyncio
import math
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from statistics import median_low
from typing import Any

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.chain.contract_abi import Log, interface
from edgora.adapters.chain.contract_chain import ContractChain
from edgora.adapters.chain.json_rpc import JsonRpc, NodeBehind, NonceTaken
from edgora.adapters.chain.tx_sender import MINING_TIMEOUT_S, TxFields, TxSender, eth_call_params
from edgora.crypto.sign import SigningKey
from edgora.ports.chain import ChainBlock, Mined
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, Unavailable, Unknown
from edgora.wire.units import ZERO_ADDRESS

__all__ = ["MAX_GAS_PRICE_GWEI", "RpcChain"]

MAX_GAS_PRICE_GWEI = 200
"""The default cap on the gas price, in gwei."""
_MIN_TIP_WEI = 10**6
"""The smallest tip that is offered. By default, geth's block producers accept no less."""
_FIRST_NONCE_BACKOFF_S = 0.02
_MAX_NONCE_BACKOFF_S = 1.0
"""The longest backoff after another program has used the same nonce."""
_MAX_LOG_WINDOW = 10_000
"""The largest number of blocks in one eth_getLogs request."""
_MEMORY_PROBE = "0x600160005260206000f3"
"""EVM code that returns 1 and uses only memory."""
_TRANSIENT_PROBE = "0x600160005d60005c60005260206000f3"
"""EVM code that returns 1 by way of transient storage."""


def _hex(data: bytes) -> str:
    return "0x" + data.hex()


def _bytes(text: str) -> bytes:
    return bytes.fromhex(text.removeprefix("0x"))


def _int(text: str) -> int:
    return int(text, 16)


class RpcChain(ContractChain):
    """`ports.chain.Chain` over HTTP. `market` is the contract's address; `block_timeout_s` is the wait for mining."""

    def __init__(
        self,
        url: str,
        market: bytes,
        *,
        call_timeout_s: float = 10,
        block_timeout_s: float = MINING_TIMEOUT_S,
        max_gas_price_gwei: int = MAX_GAS_PRICE_GWEI,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        super().__init__(market)
        self._client = JsonRpc(url, timeout_s=call_timeout_s, sleep=sleep)
        self.rpc = self._client.call
        self.max_gas_price_wei = max_gas_price_gwei * 10**9
        self.sleep = sleep
        self.block_timeout_s = block_timeout_s
        self._chain_id: int | None = None
        self._log_window = _MAX_LOG_WINDOW
        """The number of blocks in the next eth_getLogs request."""
        self.awaited_txs: set[tuple[bytes, int]] = set()
        """The sender and nonce of each transaction being awaited. `TxSender` records them so as not to cancel them."""
        self._background = BackgroundTasks()

    async def close(self) -> None:
        await self._background.stop()
        await self._client.close()

    # ---- the chain itself

    async def chain_id(self) -> int:
        if self._chain_id is None:
            self._chain_id = _int(await self.rpc("eth_chainId"))
        return self._chain_id

    async def latest(self) -> ChainBlock:
        block = await self._block("latest")
        if block is None:
            raise Unavailable(f"the chain at {self._client.origin} has no block yet")
        return self._record_interval(block)

    async def block(self, number: int) -> ChainBlock | None:
        return await self._block(hex(number))

    async def finalised_block(self) -> int | None:
        try:
            block = await self._block("finalized", tries=1)
        except (NodeBehind, Refused):  # geth says "finalized block not found"; old clients lack the tag
            return None
        return block.number if block and block.number > 0 else None

    async def _block(self, tag: str, **options: int) -> ChainBlock | None:
        block = await self.rpc("eth_getBlockByNumber", tag, False, **options)  # False: without transaction bodies
        if block is None:
            return None
        number = _int(block["number"])
        time_s = _int(block["timestamp"])
        return ChainBlock(number, _bytes(block["hash"]), time_s, _bytes(block["parentHash"]))

    async def balance(self, address: bytes) -> int:
        return _int(await self.rpc("eth_getBalance", _hex(address), "latest"))

    async def has_transient_storage(self) -> bool:
        async def can_run(code: str) -> bool:
            try:
                return _int(await self.rpc("eth_call", {"data": code}, "latest")) == 1
            except Refused:
                return False

        # If neither probe runs, the Ethereum node refuses such calls altogether, and support is assumed.
        return await can_run(_TRANSIENT_PROBE) or not await can_run(_MEMORY_PROBE)

    async def next_nonce(self, address: bytes, tag: str) -> int:
        """Return the next nonce. `tag` is "latest" to count mined transactions, "pending" to count unmined too."""
        return _int(await self.rpc("eth_getTransactionCount", _hex(address), tag))

    # ---- primitives of ContractChain

    async def _code(self, address: bytes) -> bytes:
        return _bytes(await self.rpc("eth_getCode", _hex(address), "latest"))

    async def _call(self, data: bytes, sender: bytes = ZERO_ADDRESS, wei: int = 0) -> bytes:
        return _bytes(await self.rpc("eth_call", eth_call_params(sender, self.market, data, wei), "latest"))

    async def _logs(self, from_block: int, to_block: int) -> Sequence[Log]:
        """Fetch the logs, one window of blocks at a time.

        Providers differ in their limit on the window and in their error message for it. Any refusal therefore halves
        the window, and each success widens it again.
        """
        logs: list[Log] = []
        while from_block <= to_block:
            window_end = min(from_block + self._log_window - 1, to_block)
            window = {"address": _hex(self.market), "fromBlock": hex(from_block), "toBlock": hex(window_end)}
            try:
                entries = await self.rpc("eth_getLogs", window)
            except Refused:
                if window_end == from_block:
                    raise
                self._log_window = (window_end - from_block + 1) // 2
                continue
            logs += [
                Log(
                    _int(log["blockNumber"]),
                    _bytes(log["blockHash"]),
                    _int(log["transactionIndex"]),
                    _int(log["logIndex"]),
                    tuple(map(_bytes, log["topics"])),
                    _bytes(log["data"]),
                )
                for log in entries
            ]
            from_block = window_end + 1
            self._log_window = min(self._log_window + self._log_window // 8 + 1, _MAX_LOG_WINDOW)
        return sorted(logs, key=lambda log: (log.block_number, log.log_index))

    # ---- transactions

    async def wait_for_pending(self, sender: bytes) -> None:
        for _ in range(math.ceil(self.block_timeout_s)):
            if await self.next_nonce(sender, "pending") <= await self.next_nonce(sender, "latest"):
                return
            await self.sleep(1)
        raise Unknown(
            f"a transaction of {_hex(sender)} is not mined after {self.block_timeout_s:g} s", fix="run this again later"
        )

    async def build_tx(
        self, sender: bytes, to: bytes | None, data: bytes, wei: int, max_gas: int | None = None
    ) -> TxFields:
        """Build the fields of the sender's next transaction, for `signed_transaction`. Nothing is sent.

        The transaction's fee is at most gas x maxFeePerGas. Raises RuleRefused if it would revert, which includes
        needing more than `max_gas`.
        """
        call = eth_call_params(sender, to, data, wei) | ({} if max_gas is None else {"gas": hex(max_gas)})
        # Estimate on the pending block: this transaction may depend on one that is not mined yet.
        estimate, nonce, fees, chain_id = await asyncio.gather(
            self.rpc("eth_estimateGas", call, "pending"),
            self.next_nonce(sender, "pending"),
            self.fee_fields(),
            self.chain_id(),
        )
        # Add an eighth to the estimate: each nested call withholds 1/64 of the gas, and the state may change before the
        # block is made. Add a small random amount too: otherwise two programs that send the same call with one key
        # would sign identical bytes, and each would take the one mined transaction for its own.
        gas = _int(estimate) * 9 // 8 + secrets.randbelow(1_000)
        gas = gas if max_gas is None else min(gas, max_gas)
        return {"chainId": chain_id, "nonce": nonce, "to": to, "value": wei, "data": data, "gas": gas, **fees}

    async def gas_price(self) -> int:
        return sum(await self._base_fee_and_tip())

    async def _base_fee_and_tip(self) -> tuple[int, int]:
        """Return the next block's base fee and the median tip of the last 20 blocks, in wei."""
        history = await self.rpc("eth_feeHistory", hex(20), "latest", [50])  # 50: each block's median tip
        base = _int(history["baseFeePerGas"][-1])  # of the next block
        tips = [_int(reward[0]) for reward in history.get("reward") or () if _int(reward[0])]
        return base, max(median_low(tips) if tips else 0, _MIN_TIP_WEI)

    async def fee_fields(self) -> dict[str, int]:
        """Return fee fields with the median tip and headroom for the base fee to double.

        Raises Unavailable if the current gas price is above `max_gas_price_wei`.
        """
        base, tip = await self._base_fee_and_tip()
        if base + tip > self.max_gas_price_wei:
            price_gwei = (base + tip) / 1e9
            max_gwei = self.max_gas_price_wei // 10**9
            fix = "wait until gas is cheaper; a node's limit is EDGORA_CHAIN_MOST_FEE_GWEI"
            raise Unavailable(f"gas costs {price_gwei:.1f} gwei now, and we pay {max_gwei} at most", fix=fix)
        return {"maxFeePerGas": min(2 * base + tip, self.max_gas_price_wei), "maxPriorityFeePerGas": tip}

    async def broadcast(self, raw: bytes) -> bytes:
        """Send a signed transaction and return its hash. Raises Unknown if its arrival is not confirmed."""
        tx_hash = keccak(raw)
        try:
            await self.rpc("eth_sendRawTransaction", _hex(raw))
        except NonceTaken:  # a kind of Unavailable, but here the outcome is known
            raise
        except Unavailable as error:
            raise Unknown(f"transaction {tx_hash.hex()} was sent, but its arrival was not confirmed") from error
        return tx_hash

    async def _submit(
        self, key: SigningKey, to: bytes | None, data: bytes, wei: int, most_gas: int | None
    ) -> asyncio.Future[Mined]:
        backoff_s = _FIRST_NONCE_BACKOFF_S
        while True:
            tx_sender = TxSender(self, key, await self.build_tx(key.address, to, data, wei, most_gas))
            try:
                await tx_sender.send()
            except NonceTaken:  # another program used this key, and the node's nonce count lags behind
                if backoff_s > _MAX_NONCE_BACKOFF_S:
                    raise
                await self.sleep(backoff_s)
                backoff_s *= 4
                continue
            except Unknown:
                pass  # if the transaction did not arrive, `wait_until_mined` sends a replacement
            return self._background.start(
                self._wait_for_outcome(tx_sender, eth_call_params(key.address, to, data, wei))
            )

    async def _wait_for_outcome(self, tx_sender: TxSender, call: Mapping[str, str]) -> Mined:
        return await self.check_receipt(await tx_sender.wait_until_mined(), call)

    async def check_receipt(self, receipt: Mapping[str, Any], call: Mapping[str, str]) -> Mined:
        """Convert a receipt to `Mined`. Raises RuleRefused if the transaction reverted.

        `call` is the transaction in the form of `eth_call_params`. It is replayed to find the reason for a revert.
        """
        if _int(receipt["status"]) != 1:  # it reverted
            # A receipt has no revert reason. Replaying the call on that block's state raises an error with the reason.
            await self.rpc("eth_call", call, receipt["blockNumber"])
            raise interface().refusal(b"")  # the replay succeeded, so there is no revert data
        new_contract = receipt.get("contractAddress")
        return Mined(
            _bytes(receipt["transactionHash"]),
            _int(receipt["blockNumber"]),
            _bytes(receipt["blockHash"]),
            _int(receipt["transactionIndex"]),
            _int(receipt["gasUsed"]),
            _bytes(new_contract) if new_contract else None,
        )
