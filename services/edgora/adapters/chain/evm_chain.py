"""An in-process EVM (py-evm through eth-tester). The demo uses it when anvil is not installed.

Pending transactions are mined together, at most one block per second. Block timestamps follow the wall clock and are
never ahead of it. While no transaction is pending, `latest` mines an empty block once the newest block is
`idle_block_s` old, so that chain time advances. The EVM runs in a worker thread.
"""

import asyncio
import itertools
import time
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple

from eth.exceptions import Revert as EvmRevert
from eth.vm.spoof import SpoofTransaction
from eth_tester.backends.pyevm.main import PyEVMBackend
from eth_utils.exceptions import ValidationError as EvmRefused

from edgora.adapters.chain.contract_abi import Log, describe_call, interface
from edgora.adapters.chain.contract_chain import ContractChain
from edgora.adapters.chain.eth_keys_backend import use_libsecp256k1
from edgora.adapters.chain.json_rpc import NonceTaken
from edgora.adapters.chain.transactions import signed_transaction
from edgora.crypto.sign import SigningKey
from edgora.foundation.stopping import cancel_and_wait
from edgora.foundation.timeouts import shielded
from edgora.ports.chain import ChainBlock, Creation, Mined
from edgora.wire.chain.settlement import created_address
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, RuleRefused
from edgora.wire.rest.explorer import ContractCall
from edgora.wire.units import ZERO_ADDRESS

use_libsecp256k1()


_BLOCK_GAS = 2**40
"""The block gas limit. It is so high that all pending transactions fit into one block, each at its full limit."""
_TX_GAS = 2**24
"""The default gas limit of a transaction: the cap of EIP-7825. Unused gas costs nothing."""
_MAX_GAS_PRICE_WEI = 2 * 10**9


class _PendingTx(NamedTuple):
    sender: bytes
    raw: bytes
    mined: "asyncio.Future[Mined]"


class EvmChain(ContractChain):
    """`ports.chain.Chain` on py-evm.

    `market` is the contract's address. `funded` maps addresses to their balance at genesis, in wei.
    """

    def __init__(
        self,
        market: bytes,
        funded: Mapping[bytes, int],
        *,
        idle_block_s: int = 2,
        clock: Callable[[], float] = time.time,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        has_free_gas: bool = False,
    ) -> None:
        super().__init__(market)
        self._clock = clock
        self._sleep = sleep
        self._idle_block_s = idle_block_s
        genesis = PyEVMBackend.generate_genesis_params({"gas_limit": _BLOCK_GAS, "timestamp": int(clock()) - 1})
        if has_free_gas:
            genesis["base_fee_per_gas"] = 0
        state = {address: {"balance": wei, "nonce": 0, "code": b"", "storage": {}} for address, wei in funded.items()}
        self._backend = PyEVMBackend(genesis_parameters=genesis, genesis_state=state)
        self._chain_id: int = self._backend.chain.chain_id
        self._evm_lock = asyncio.Lock()
        """Guards the backend, which is not thread-safe."""
        self._pending: list[_PendingTx] = []
        self._next_nonces: dict[bytes, int] = {}
        self._miner: asyncio.Task[None] | None = None

    async def close(self) -> None:
        await cancel_and_wait(self._miner)
        for tx in self._pending:
            tx.mined.cancel()

    async def _in_evm_thread[**P, T](self, function: Callable[P, T], *arguments: P.args, **keywords: P.kwargs) -> T:
        async with self._evm_lock:
            return await asyncio.to_thread(function, *arguments, **keywords)

    # ---- the chain itself

    async def chain_id(self) -> int:
        return self._chain_id

    async def latest(self) -> ChainBlock:
        return self._record_interval(await self._in_evm_thread(self._mine_if_idle))

    async def block(self, number: int) -> ChainBlock | None:
        return await self._in_evm_thread(self._block_at, number)

    async def mined_at(self, block_hash: bytes, tx_index: int) -> Mined | None:
        return await self._in_evm_thread(self._mined_at, block_hash, tx_index)

    async def call_of(self, mined: Mined) -> ContractCall | None:
        def read() -> ContractCall:
            tx = self._backend.chain.get_block_by_hash(mined.block_hash).transactions[mined.tx_index]
            in_block = self._read_logs(mined.block_number, mined.block_number)
            logs = [log for log in in_block if log.tx_index == mined.tx_index]
            return describe_call(tx.sender, tx.value, tx.data if tx.to == self.market else b"", logs)

        return await self._in_evm_thread(read)

    async def balance(self, address: bytes, block: int | None = None) -> int:
        return int(await self._in_evm_thread(self._backend.get_balance, address, "latest" if block is None else block))

    async def _code(self, address: bytes) -> bytes:
        return bytes(await self._in_evm_thread(self._backend.get_code, address))

    async def creation_block(self, address: bytes, block_hint: int = 0) -> int:
        del block_hint  # every state is kept here

        def search() -> int:
            blocks = range(self._newest_block().number)
            return bisect_left(blocks, True, key=lambda number: bool(self._backend.get_code(address, number)))

        return await self._in_evm_thread(search)

    async def creation(self, address: bytes, block_hint: int = 0, *, is_patient: bool = False) -> Creation | None:
        del block_hint, is_patient

        def read(number: int) -> Creation | None:
            for tx in self._backend.chain.get_canonical_block_by_number(number).transactions:
                if not tx.to and created_address(tx.sender, tx.nonce) == address:
                    return Creation(number, tx.data)
            return None

        return await self._in_evm_thread(read, await self.creation_block(address))

    async def wait_for_pending(self, sender: bytes) -> int:
        while self._miner is not None and any(tx.sender == sender for tx in self._pending):
            await shielded(self._miner)
        return int(await self._in_evm_thread(self._backend.get_nonce, sender))

    # ---- primitives of ContractChain

    async def _call(self, data: bytes, sender: bytes = ZERO_ADDRESS, wei: int = 0, block: int | None = None) -> bytes:
        return await self._in_evm_thread(self._dry_run, data, sender, wei, block)

    async def _logs(self, from_block: int, to_block: int) -> Sequence[Log]:
        return await self._in_evm_thread(self._read_logs, from_block, to_block)

    async def _submit(
        self, key: SigningKey, to: bytes | None, data: bytes, wei: int, most_gas: int | None, nonce: int | None
    ) -> asyncio.Future[Mined]:
        next_nonce = self._next_nonces.get(key.address)
        if next_nonce is None:
            next_nonce = int(await self._in_evm_thread(self._backend.get_nonce, key.address))
        if nonce not in {None, next_nonce}:
            raise NonceTaken(f"another transaction of 0x{key.address.hex()} came first")
        nonce = next_nonce
        fields = {
            "chainId": self._chain_id,
            "nonce": nonce,
            "to": to,
            "value": wei,
            "data": data,
            "gas": most_gas or _TX_GAS,
            "maxFeePerGas": _MAX_GAS_PRICE_WEI,
            "maxPriorityFeePerGas": 0,
        }
        tx = _PendingTx(key.address, signed_transaction(key, fields), asyncio.get_running_loop().create_future())
        self._next_nonces[key.address] = nonce + 1
        self._pending.append(tx)
        if self._miner is None or self._miner.done():
            self._miner = asyncio.create_task(self._mine_pending())
        return tx.mined

    # ---- mining

    async def _mine_pending(self) -> None:
        while self._pending:
            newest = await self._in_evm_thread(self._newest_block)
            wait_s = newest.time_s + 1 - self._clock()  # until the next block may be stamped
            if wait_s > 0:
                await self._sleep(wait_s)
                continue
            batch = list(self._pending)
            outcomes = await self._in_evm_thread(self._mine_batch, batch)
            del self._pending[: len(batch)]  # only after mining, so that `close` can still cancel these futures
            for tx, outcome in zip(batch, outcomes, strict=True):
                if isinstance(outcome, Refused) and not isinstance(outcome, RuleRefused):
                    # The transaction is not in a block, so its nonce is unused and the sender's later transactions
                    # cannot be mined. Read the nonce from the chain next time.
                    self._next_nonces.pop(tx.sender, None)
                if tx.mined.done():
                    continue  # the caller cancelled its wait
                if isinstance(outcome, Mined):
                    tx.mined.set_result(outcome)
                else:
                    tx.mined.set_exception(outcome)

    def _mine_batch(self, batch: Sequence[_PendingTx]) -> list[Mined | Refused]:
        """Mine `batch` as one block. A reverted transaction yields RuleRefused; one left out yields Refused."""
        chain = self._backend.chain
        builder = chain.get_transaction_builder()
        applied: list[tuple[Any, int] | Refused] = []  # per transaction: (computation, gas used), or its refusal
        cumulative_gas = 0
        self._stamp_next_block()
        for tx in batch:
            try:
                _, receipt, computation = chain.apply_transaction(builder.decode(tx.raw))
            except EvmRefused as error:
                applied.append(Refused(f"the chain refused the transaction: {error}"))
            else:
                applied.append((computation, receipt.gas_used - cumulative_gas))
                cumulative_gas = receipt.gas_used
        self._backend.mine_blocks(1)
        block = self._newest_block()
        price = self._backend.chain.get_canonical_head().base_fee_per_gas
        tx_indexes = itertools.count()
        outcomes: list[Mined | Refused] = []
        for tx, result in zip(batch, applied, strict=True):
            if isinstance(result, Refused):
                outcomes.append(result)
                continue
            computation, gas_used = result
            tx_index = next(tx_indexes)
            if computation.is_error:
                outcomes.append(_refusal(computation))
            else:
                new_contract = computation.msg.storage_address if computation.msg.is_create else None
                outcomes.append(
                    Mined(keccak(tx.raw), block.number, block.hash, tx_index, gas_used, new_contract, price)
                )
        return outcomes

    def _mine_if_idle(self) -> ChainBlock:
        """Return the newest block. First mine an empty one if nothing is pending and the chain has been idle."""
        newest = self._newest_block()
        if self._pending or int(self._clock()) - newest.time_s < self._idle_block_s:
            return newest
        self._stamp_next_block()
        self._backend.mine_blocks(1)
        return self._newest_block()

    def _stamp_next_block(self) -> None:
        """Stamp the next block with the wall clock, but at least a second after the newest block."""
        self._backend.chain.set_header_timestamp(max(self._newest_block().time_s + 1, int(self._clock())))

    # ---- reads, in the EVM's thread

    def _newest_block(self) -> ChainBlock:
        header = self._backend.chain.get_canonical_head()
        return ChainBlock(header.block_number, header.hash, header.timestamp)

    def _block_at(self, number: int) -> ChainBlock | None:
        if not 0 <= number <= self._newest_block().number:
            return None
        header = self._backend.chain.get_canonical_block_header_by_number(number)
        return ChainBlock(header.block_number, header.hash, header.timestamp)

    def _mined_at(self, block_hash: bytes, tx_index: int) -> Mined | None:
        chain = self._backend.chain
        block = chain.get_block_by_hash(block_hash) if chain.chaindb.header_exists(block_hash) else None
        if block is None or tx_index >= len(block.transactions):
            return None
        sums = [0, *(receipt.gas_used for receipt in block.get_receipts(chain.chaindb))]
        gas_used = sums[tx_index + 1] - sums[tx_index]
        price = block.header.base_fee_per_gas  # nobody tips here
        return Mined(block.transactions[tx_index].hash, block.number, block_hash, tx_index, gas_used, None, price)

    def _dry_run(self, data: bytes, sender: bytes, wei: int, block: int | None) -> bytes:
        chain = self._backend.chain
        unsigned = chain.create_unsigned_transaction(
            nonce=0, gas_price=0, gas=_TX_GAS, to=self.market, value=wei, data=data
        )
        header = chain.get_canonical_head() if block is None else chain.get_canonical_block_header_by_number(block)
        with chain.get_vm(header).in_costless_state() as state:
            computation = state.costless_execute_transaction(SpoofTransaction(unsigned, from_=sender))
        if computation.is_error:
            raise _refusal(computation)
        return bytes(computation.output)

    def _read_logs(self, from_block: int, to_block: int) -> list[Log]:
        chain = self._backend.chain
        logs = []
        for number in range(from_block, min(to_block, self._newest_block().number) + 1):
            block = chain.get_canonical_block_by_number(number)
            log_index = 0
            for tx_index, receipt in enumerate(block.get_receipts(chain.chaindb)):
                for log in receipt.logs:
                    if log.address == self.market:
                        topics = tuple(topic.to_bytes(32, "big") for topic in log.topics)
                        logs.append(Log(number, block.hash, tx_index, log_index, topics, log.data))
                    log_index += 1
        return logs


def _refusal(computation: Any) -> RuleRefused:
    """Convert a failed computation to an exception. An EVM error, such as out of gas, has no revert data."""
    revert_data = computation.output if isinstance(computation.error, EvmRevert) else b""
    return interface().refusal(bytes(revert_data))
