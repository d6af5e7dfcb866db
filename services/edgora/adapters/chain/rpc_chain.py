"""An EVM chain behind JSON-RPC, such as anvil, geth, Besu or a hosted provider, reached through web3.py.

Transactions are signed locally, so the Ethereum node holds no key. `adapters.chain.tx_sender` gets them into a block.
"""

import asyncio
import math
import operator
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.chain import fees, history
from edgora.adapters.chain.block_logs import logs_in_block, matching_logs
from edgora.adapters.chain.contract_abi import Log, describe_call, facts_from_logs, interface
from edgora.adapters.chain.contract_chain import ContractChain
from edgora.adapters.chain.gas_search import search_gas
from edgora.adapters.chain.json_rpc import DEFAULT_TRIES, NodeBehind, NonceLost, NonceTaken, RateLimited, Unclassified
from edgora.adapters.chain.transactions import TxFields
from edgora.adapters.chain.tx_sender import MINING_TIMEOUT_S, STUCK_AFTER_S, PaidReverts, TxSender, eth_call_params
from edgora.crypto.sign import SigningKey
from edgora.ports.chain import ChainBlock, Creation, FoundFact, HistoryExpired, Mined
from edgora.wire.chain.development import DEV_CHAINS, DEVELOPMENT_CHAIN_ID, GANACHE_CHAIN_ID
from edgora.wire.chain.region import shared_contract_of
from edgora.wire.chain.settlement import TX_GAS_CAP
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, Unavailable, Unknown
from edgora.wire.rest.explorer import ContractCall
from edgora.wire.units import ZERO_ADDRESS
from edgora.wire.urls import split_urls

MAX_GAS_PRICE_GWEI = 200
"""The default cap on the gas price, in gwei, where no person sees the cost first."""
_NO_FINALITY = re.compile(
    r"finali[sz]ed block not found|no finali[sz]ed|unknown block|invalid (argument|param|block)|tag\b.*not supported",
    re.IGNORECASE,
)
"""How clients say that they have no finalised block, or do not know the tag. Any other error may pass."""
_NO_PENDING_STATE = re.compile(r"pending.*(not |un)(yet )?(supported|available|implemented|found)", re.IGNORECASE)
"""How clients say that they run no call on the pending block."""
_RULES_OF_TIME = frozenset(("TaskMarketTooEarly", "ConsortiumTooEarly", "TaskMarketBadDeadline"))
"""The contract's errors that a later block may not give."""
_MAX_LOST_NONCES = 16
"""How often a transaction is signed anew because another program with the same key was faster."""
_MAX_LOG_WINDOW = 10_000
"""The largest number of blocks in one eth_getLogs request."""
_BFT_MIX_HASH = "0x" + b"ctical byzantine fault tolerance".hex()
"""The mark in each header of QBFT and IBFT, as in Besu. Their blocks are final at once."""
_EMPTY_ROOT = keccak(b"\x80")
"""The root of a storage without entries, which our contract never has."""
_MEMORY_PROBE = "0x600160005260206000f3"
"""EVM code that returns 1 and uses only memory."""
_PUSH0_PROBE = "0x60015f5260205ff3"
"""EVM code that returns 1 by way of PUSH0."""


def _hex(data: bytes) -> str:
    return "0x" + data.hex()


def _int(text: str) -> int:
    return int(text, 16)


class RpcChain(ContractChain):
    """`ports.chain.Chain` over HTTP. `market` is the contract's address; `block_timeout_s` is the wait for mining.

    `max_gas_price_gwei` defaults to EDGORA_CHAIN_MOST_FEE_GWEI, and without that to `MAX_GAS_PRICE_GWEI`.
    `url` may name several providers, with commas between them. Of these, only those with `chain_id` are used.
    """

    def __init__(
        self,
        url: str,
        market: bytes,
        *,
        call_timeout_s: float = 10,
        block_timeout_s: float = MINING_TIMEOUT_S,
        max_gas_price_gwei: int | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        chain_id: int | None = None,
    ) -> None:
        from edgora.adapters.chain.provider import Failover, Provider

        super().__init__(market)
        if max_gas_price_gwei is None:
            max_gas_price_gwei = fees.configured_cap_gwei() or MAX_GAS_PRICE_GWEI
        self.max_gas_price_wei = max_gas_price_gwei * 10**9
        self.provider = (
            Failover(urls, chain_id, timeout_s=call_timeout_s, sleep=sleep)
            if len(urls := split_urls(url)) > 1
            else Provider(url, timeout_s=call_timeout_s, sleep=sleep)
        )
        self.rpc = self.provider.call
        self._ask = self.provider.ask
        self._eth: Any = self.provider.w3.eth  # its annotations want checksummed text where it takes bytes too
        self.sleep = sleep
        self.block_timeout_s = block_timeout_s
        self._chain_id: int | None = None
        self._is_bft = False
        self._is_ganache: bool | None = None
        self._has_pending_state = True
        """False once the Ethereum node has said that it runs no calls on the pending block."""
        self._paid_reverts = PaidReverts()
        self._log_window = _MAX_LOG_WINDOW
        """The number of blocks in the next eth_getLogs request."""
        self.awaited_txs: set[tuple[bytes, int]] = set()
        """The sender and nonce of each transaction being awaited. `TxSender` records them so as not to cancel them."""
        self._background = BackgroundTasks()

    async def close(self) -> None:
        await self._background.stop()
        await self.provider.close()

    # ---- the chain itself

    async def _number(self, question: Callable[[], Awaitable[Any]]) -> int:
        """Ask for a quantity. web3 passes on what is no text, such as null, so that is checked here."""

        async def read() -> int:
            return operator.index(await question())

        return await self._ask(read)

    async def _data(self, question: Callable[[], Awaitable[Any]]) -> bytes:
        async def read() -> bytes:
            return bytes(memoryview(await question()))

        return await self._ask(read)

    async def chain_id(self) -> int:
        if self._chain_id is None:
            self._chain_id = await self._number(lambda: self._eth.chain_id)
        return self._chain_id

    async def is_ganache(self) -> bool:
        """Whether the chain says that it is ganache. A chain with the id of a public one is not asked."""
        if self._is_ganache is None:
            client = ""
            if await self.chain_id() in {GANACHE_CHAIN_ID, *DEV_CHAINS}:
                with suppress(Refused, Unclassified):  # a provider need not offer this method
                    client = str(await self.rpc("web3_clientVersion"))
            self._is_ganache = client.startswith("Ganache/")
        return self._is_ganache

    async def is_development(self) -> bool:
        return await super().is_development() or await self.is_ganache()

    async def set_balance(self, address: bytes, wei: int) -> None:
        """Set a balance, as only a development chain can. Others raise Refused."""
        method = "evm_setAccountBalance" if await self.is_ganache() else "hardhat_setBalance"  # anvil has that, too
        await self.rpc(method, _hex(address), hex(wei))

    async def latest(self) -> ChainBlock:
        block = await self._block("latest")
        if block is None:
            raise Unavailable(f"the chain at {self.provider.origin} has no block yet")
        return self._record_interval(block)

    async def time_s(self) -> int:
        async def read_pending() -> int | None:  # a pending block need not have a hash or a number
            block = await self.rpc("eth_getBlockByNumber", "pending", False, tries=1)
            return None if block is None else _int(block["timestamp"])

        if await self.is_ganache():  # its pending block is its latest, however old that is
            await self.rpc("evm_mine")
        pending_s = await self._ask(read_pending) if await self.is_development() else None
        return (await self.latest()).time_s if pending_s is None else pending_s

    async def block(self, number: int) -> ChainBlock | None:
        return await self._block(hex(number))

    async def finalised_block(self) -> int | None:
        if self._is_bft:
            return (await self.latest()).number
        try:
            block = await self._block("finalized", tries=1)
        except EdgoraError as error:
            if _NO_FINALITY.search(error.detail):
                return None
            fix = "if this lasts and the chain has no finality, set EDGORA_CONFIRMATIONS"
            raise Unavailable(f"no finalised block: {error.detail}", fix=error.fix or fix) from error
        return block.number if block and block.number > 0 else None

    async def _block(self, tag: str, tries: int = DEFAULT_TRIES) -> ChainBlock | None:
        async def read() -> ChainBlock | None:
            # A node polls this all day. `get_block` would convert every field, and each of hundreds of hashes.
            block = await self.rpc("eth_getBlockByNumber", tag, False, tries=1)
            if block is None:
                return None
            if (self._chain_id in DEV_CHAINS or self._is_ganache) and tag == "latest" and block["transactions"]:
                self._last_block = None  # it was mined on demand, so the gap before it is no block interval
            if tag == "latest":
                self._is_bft = block.get("mixHash") == _BFT_MIX_HASH
            block_hash, parent = (bytes.fromhex(block[name][2:]) for name in ("hash", "parentHash"))
            return ChainBlock(_int(block["number"]), block_hash, _int(block["timestamp"]), parent)

        return await self._ask(read, tries=tries)

    async def block_events(self, number: int) -> Sequence[FoundFact] | None:
        logs = await logs_in_block(self.provider, self.market, number)
        return None if logs is None else facts_from_logs(logs)

    async def mined_at(self, block_hash: bytes, tx_index: int) -> Mined | None:
        async def read() -> Mined | None:
            block = await self.rpc("eth_getBlockByHash", _hex(block_hash), False, tries=1)
            if block is None or tx_index >= len(block["transactions"]):
                return None
            receipt = await self.rpc("eth_getTransactionReceipt", block["transactions"][tx_index], tries=1)
            return None if receipt is None else _mined(receipt)

        return await self._ask(read, tries=1)

    async def call_of(self, mined: Mined) -> ContractCall | None:
        def raw(text: str | None) -> bytes:
            return bytes.fromhex((text or "0x")[2:])

        async def read() -> ContractCall | None:
            tx = await self.rpc("eth_getTransactionByHash", _hex(mined.tx_hash), tries=1)
            receipt = await self.rpc("eth_getTransactionReceipt", _hex(mined.tx_hash), tries=1)
            if tx is None or receipt is None:
                return None
            place = mined.block_number, mined.block_hash, mined.tx_index
            ours = [log for log in receipt["logs"] if raw(log["address"]) == self.market]
            logs = [
                Log(*place, _int(log["logIndex"]), tuple(map(raw, log["topics"])), raw(log["data"])) for log in ours
            ]
            data = raw(tx["input"]) if raw(tx.get("to")) == self.market else b""
            return describe_call(raw(tx["from"]), _int(tx["value"]), data, logs)

        return await self._ask(read, tries=1)

    async def storage_root(self, block: ChainBlock) -> bytes | None:
        async def read() -> bytes:
            proof = await self.rpc("eth_getProof", _hex(self.market), [], {"blockHash": _hex(block.hash)}, tries=1)
            return bytes.fromhex(proof["storageHash"][2:])

        try:
            root = await self._ask(read, tries=1)
        except EdgoraError:  # no such method, a pruned state or a backend that lags: each says it in its own words
            return None
        return root if any(root) and root != _EMPTY_ROOT else None  # chains without such a trie give a constant

    async def balance(self, address: bytes, block: int | None = None) -> int:
        return await self._number(lambda: self._eth.get_balance(address, "latest" if block is None else block))

    async def has_push0(self) -> bool:
        return await self._supports(_PUSH0_PROBE)

    async def _supports(self, probe: str) -> bool:
        async def can_run(code: str) -> bool:
            try:
                return (await self._data(lambda: self._eth.call({"data": code}, "latest"))).endswith(b"\1")
            except Refused:
                return False

        with suppress(Unclassified):  # some providers refuse a call without `to`, each in its own words
            # If neither probe runs, the Ethereum node refuses such calls altogether, and support is assumed.
            return await can_run(probe) or not await can_run(_MEMORY_PROBE)
        return True

    async def next_nonce(self, address: bytes, tag: str) -> int:
        """Return the next nonce. `tag` is "latest" to count mined transactions, "pending" to count unmined too."""
        return await self._number(lambda: self._eth.get_transaction_count(address, tag))

    async def mined_with_nonce(self, sender: bytes, nonce: int) -> bytes | None:
        """Return the hash of the sender's mined transaction with this nonce. None if it cannot be found."""
        return await history.mined_with_nonce(self.provider, sender, nonce)

    async def creation_block(self, address: bytes, block_hint: int = 0) -> int:
        head = (await self.latest()).number
        if (block := await history.creation_block(self.provider, address, head)) is not None:
            return block
        # The state of that time is gone. A region is never older than its shared contract.
        origin = shared_contract_of(await self._code(address)) or address
        if block_hint > 0 and (found := await history.creation(self.provider, origin, block_hint)):
            return found.block
        if await history.oldest_block(self.provider, head):  # only the creation shows that no event was dropped
            found = await self.creation(origin, is_patient=True)
            return found.block if found else 0
        with suppress(HistoryExpired):  # reading all logs once here saves every node from doing so
            return await self._first_event_block(address, 0, head)
        return 0

    async def creation(self, address: bytes, block_hint: int = 0, *, is_patient: bool = False) -> Creation | None:
        if block_hint > 0 and (found := await history.creation(self.provider, address, block_hint)):
            return found
        head = (await self.latest()).number
        with suppress(*history.NOT_KEPT):
            if (block := await history.creation_block(self.provider, address, head)) is not None:
                return await history.creation(self.provider, address, block)
            # The constructor emits no event, so it ran before the first one.
            block = await self._first_event_block(address, await history.oldest_block(self.provider, head), head)
            return await history.creation(self.provider, address, block, is_patient=is_patient)
        return None

    async def _first_event_block(self, address: bytes, oldest: int, head: int) -> int:
        """Return `head` if the contract has no event from block `oldest` on."""
        for first in range(oldest, head + 1, _MAX_LOG_WINDOW):
            if logs := await self._logs_of(address, first, min(first + _MAX_LOG_WINDOW - 1, head)):
                return logs[0].block_number
        return head

    # ---- primitives of ContractChain

    async def _code(self, address: bytes) -> bytes:
        return await self._data(lambda: self._eth.get_code(address, "latest"))

    async def _call(self, data: bytes, sender: bytes = ZERO_ADDRESS, wei: int = 0, block: int | None = None) -> bytes:
        call = {"from": sender, "to": self.market, "data": data, "value": wei}
        return await self._data(lambda: self._eth.call(call, "latest" if block is None else block))

    async def _logs(self, from_block: int, to_block: int) -> Sequence[Log]:
        return await self._logs_of(self.market, from_block, to_block)

    async def _logs_of(self, address: bytes, from_block: int, to_block: int) -> Sequence[Log]:
        """Fetch a contract's logs, one window of blocks at a time.

        Providers differ in their limit on the window, and in whether they refuse a wider one, fail or hang. So any
        trouble halves the window unless it names another cause, and each success widens it again.
        """
        logs: list[Log] = []
        usual_window = self._log_window
        while from_block <= to_block:
            window_end = min(from_block + self._log_window - 1, to_block)
            try:
                window = {"fromBlock": hex(from_block), "toBlock": hex(window_end)}
                logs += await matching_logs(self.provider, address, window)
            except EdgoraError as error:
                if window_end == from_block or isinstance(error, RateLimited | NodeBehind | HistoryExpired):
                    self._log_window = usual_window  # its size was not the cause
                    raise
                self._log_window = (window_end - from_block + 1) // 2
                continue
            from_block = window_end + 1
            usual_window = self._log_window = min(self._log_window + self._log_window // 8 + 1, _MAX_LOG_WINDOW)
        return logs

    # ---- transactions

    async def wait_for_pending(self, sender: bytes) -> int:
        for _ in range(math.ceil(self.block_timeout_s)):
            pending = await self.next_nonce(sender, "pending")
            if pending <= (mined := await self.next_nonce(sender, "latest")):
                return mined
            await self.sleep(1)
        raise Unknown(
            f"a transaction of {_hex(sender)} is not mined after {self.block_timeout_s:g} s", fix="run this again later"
        )

    async def build_tx(
        self, sender: bytes, to: bytes | None, data: bytes, wei: int, max_gas: int | None = None
    ) -> TxFields:
        """Build the fields of the sender's next transaction, for `signed_transaction`. Nothing is sent.

        The transaction's fee for gas is at most gas x `max_gas_price`. Raises RuleRefused if it would revert, which
        includes needing more than `max_gas`.
        """
        # The nonce comes first. If an earlier copy of this call is mined before, the estimate sees it and reverts. If
        # it is mined after, it has the same nonce. That holds only if one provider answers both.
        changes = self.provider.changes
        nonce = await self.next_nonce(sender, "pending")
        call = {"from": sender, "data": data, "value": wei} | ({} if to is None else {"to": to})
        call |= {} if max_gas is None else {"gas": max_gas}
        estimate = await self._estimate_next(call)
        if self.provider.changes != changes:
            raise Unavailable("the chain's provider changed during a dry run, so nothing was sent", fix="try again")
        terms = await self.gas_terms()
        # Add an eighth to the estimate: each nested call withholds 1/64 of the gas, and the state may change before the
        # block is made.
        # EthereumJS, which has no pending state, estimates what is left after refunds. These can be a fifth of the gas.
        gas = estimate + estimate // (8 if self._has_pending_state else 3)
        # What fits must not fail for its margin. From Amsterdam on, gas for new state does not count towards the cap.
        for cap in (TX_GAS_CAP, terms.block_gas_limit, max_gas):
            if cap is not None and estimate <= cap:
                gas = min(gas, cap)
        fields = {"chainId": await self.chain_id(), "nonce": nonce, "to": to, "value": wei, "data": data, "gas": gas}
        return fields | terms.fee_fields(self.max_gas_price_wei)

    async def _estimate_next(self, call: Mapping[str, Any]) -> int:
        """Estimate on the pending block: this transaction may depend on one that is not mined yet."""
        if not await self.is_ganache():
            if self._has_pending_state:
                try:
                    return await self._checked_estimate(call, "pending")
                except EdgoraError as error:
                    if isinstance(error, RuleRefused) or not _NO_PENDING_STATE.search(error.detail):
                        raise
                    self._has_pending_state = False
            return await self._checked_estimate(call, "latest")
        try:
            return await search_gas(self.provider, call, (await self.latest()).number, is_exact=False)
        except RuleRefused as error:
            if error.rule not in _RULES_OF_TIME:
                raise
        await self.rpc("evm_mine")  # calls see the time of the last block, however old that is
        return await search_gas(self.provider, call, (await self.latest()).number, is_exact=False)

    async def _estimate(self, call: Mapping[str, bytes | int], block: int | None = None) -> int:
        if await self.is_ganache():
            number = (await self.latest()).number if block is None else block
            return await search_gas(self.provider, call, number, is_exact=True)
        return await self._checked_estimate(call, "latest" if block is None else block)

    async def _checked_estimate(self, call: Mapping[str, Any], block: str | int) -> int:
        """Return the Ethereum node's estimate. Raises RuleRefused if the call would revert.

        Some clients answer with the gas that a call uses until it reverts. Only a dry run shows the revert there.
        """
        gas = await self._number(lambda: self._eth.estimate_gas(dict(call), block))
        if "to" in call and call["data"]:
            await self._data(lambda: self._eth.call(dict(call), block))
        return gas

    async def gas_cap(self) -> int:
        async def read() -> int:
            return _int((await self.rpc("eth_getBlockByNumber", "latest", False, tries=1))["gasLimit"])

        return min(await self._ask(read), TX_GAS_CAP)

    async def gas_price(self) -> int:
        return (await self.gas_terms()).price

    async def gas_terms(self, *, was_too_low: bool = False) -> fees.GasTerms:
        is_local = await self.chain_id() == DEVELOPMENT_CHAIN_ID
        return await fees.current_terms(self.provider, is_local=is_local, was_too_low=was_too_low)

    async def fee_fields(self) -> dict[str, int]:
        """Return the fee fields for another attempt. Raises Unavailable if gas costs more than `max_gas_price_wei`."""
        return (await self.gas_terms(was_too_low=True)).fee_fields(self.max_gas_price_wei)

    async def broadcast(self, raw: bytes) -> bytes:
        """Send a signed transaction and return its hash. Raises Unknown if its arrival is not confirmed."""
        tx_hash = keccak(raw)
        try:
            await self.rpc("eth_sendRawTransaction", _hex(raw))
        except NonceTaken:
            raise
        except Unavailable as error:
            raise Unknown(f"transaction 0x{tx_hash.hex()} was sent, but not confirmed: {error.detail}") from error
        return tx_hash

    async def _submit(
        self, key: SigningKey, to: bytes | None, data: bytes, wei: int, most_gas: int | None, nonce: int | None
    ) -> asyncio.Future[Mined]:
        call = eth_call_params(key.address, to, data, wei)
        for _ in range(_MAX_LOST_NONCES):
            await self._wait_for_strangers(key.address)
            fields = await self.build_tx(key.address, to, data, wei, most_gas)
            self._paid_reverts.check(call)
            if nonce not in {None, fields["nonce"]}:
                break
            sender = TxSender(self, key, fields)
            try:
                try:
                    await sender.send()
                except Refused as error:
                    if error.field != "sender" or (fee := await self._affordable_fee(key.address, fields)) is None:
                        raise
                    sender = TxSender(self, key, fields | {"maxFeePerGas": fee})
                    await sender.send()
            except NonceTaken:  # by another program, or by this very transaction. Later ones wait until that is clear.
                try:
                    await sender.wait_until_mined()
                except NonceLost:
                    continue
            except Unknown:
                pass  # `wait_until_mined` sends it again
            return self._await_in_background(sender, (key.address, fields["nonce"]), call)
        raise NonceTaken(f"another transaction of {_hex(key.address)} came first: nothing was paid", fix="try again")

    async def _affordable_fee(self, sender: bytes, fields: TxFields) -> int | None:
        """Return a lower fee cap that the sender's balance covers, if that is enough for the next block.

        By EIP-1559 a sender must own its gas limit times the cap, whatever it pays in the end.
        """
        fee: int = (await self.balance(sender) - fields["value"]) // fields["gas"]
        return (
            fee
            if max(await self.gas_price(), fields.get("maxPriorityFeePerGas", 0)) <= fee < fields.get("maxFeePerGas", 0)
            else None
        )

    def _await_in_background(
        self, sender: TxSender, sender_and_nonce: tuple[bytes, int], call: Mapping[str, str]
    ) -> asyncio.Future[Mined]:
        self.awaited_txs.add(sender_and_nonce)  # now, because the next send may come before the task starts
        outcome = self._background.start(self._wait_for_outcome(sender, call))
        outcome.add_done_callback(lambda _: self.awaited_txs.discard(sender_and_nonce))  # it may never start
        return outcome

    async def _wait_for_strangers(self, sender: bytes) -> None:
        """Wait a while for pending transactions that this process does not await.

        One may be this same call from before a restart. Not every provider's estimate sees it, and the copy would
        revert at the sender's cost.
        """
        for _ in range(STUCK_AFTER_S):
            awaited = set(self.awaited_txs)
            pending = await self.next_nonce(sender, "pending")
            unmined = range(await self.next_nonce(sender, "latest"), pending)
            if all((sender, nonce) in awaited for nonce in unmined):
                return
            await self.sleep(1)

    async def _wait_for_outcome(self, sender: TxSender, call: Mapping[str, str]) -> Mined:
        receipt = await sender.wait_until_mined()
        try:
            mined = await self.check_receipt(receipt, call)
        except RuleRefused as error:
            self._paid_reverts.add(call, error.rule)
            raise
        self._paid_reverts.forget(call)
        return mined

    async def check_receipt(self, receipt: Mapping[str, Any], call: Mapping[str, str]) -> Mined:
        """Convert a receipt to `Mined`. Raises RuleRefused if the transaction reverted.

        `call` is the transaction in the form of `eth_call_params`. It is replayed to find the reason for a revert.
        """
        if _int(receipt["status"]) != 1:  # it reverted
            try:  # a receipt has no revert reason, but replaying the call on that block's state raises it
                await self.rpc("eth_call", call, receipt["blockNumber"])
            except RuleRefused:
                raise
            except EdgoraError as error:
                detail = f"transaction {receipt['transactionHash']} reverted; the reason is unknown: {error.detail}"
                raise RuleRefused(detail, rule="Reverted") from None
            raise interface().refusal(b"")  # the replay succeeded, so there is no revert data
        return _mined(receipt)


def _mined(receipt: Mapping[str, Any]) -> Mined:
    tx_hash, block_hash, new_contract = (
        bytes.fromhex((receipt.get(name) or "0x")[2:]) for name in ("transactionHash", "blockHash", "contractAddress")
    )
    block, index, gas = (_int(receipt[name]) for name in ("blockNumber", "transactionIndex", "gasUsed"))
    price = receipt.get("effectiveGasPrice")
    return Mined(tx_hash, block, block_hash, index, gas, new_contract or None, _int(price) if price else None)
