"""Sends a person's transactions to the contract, so that an interrupted payment is never made twice.

Each transaction is priced before it is signed, and saved to a file before it is sent. Repeating an interrupted request
resumes the saved transaction. No error deletes the file, only proof: the transaction's receipt, or another transaction
that is mined with its nonce. A stuck transaction is replaced by one with a higher fee (see `tx_sender`), but never above
the fee that the person agreed to.

If another request comes between, a saved transaction that carries money is set aside under the name of its call.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.adapters.chain.contract_abi import Log, interface
from edgora.adapters.chain.fees import max_rollup_fee, paid_fee
from edgora.adapters.chain.json_rpc import NonceLost, NonceTaken, Underpriced
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.chain.transactions import TxFields, decode_transaction, max_gas_price, signed_transaction
from edgora.adapters.chain.tx_sender import MAX_NODE_LAG_S, TxSender, eth_call_params
from edgora.adapters.disk.durable import write_file
from edgora.crypto.sign import SigningKey
from edgora.foundation.decoding import prepared
from edgora.foundation.systems import lock_file
from edgora.ports.chain import FeeAboveCap
from edgora.wire.chain.coins import format_ether
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict, Refused, RuleRefused, Unavailable, Unknown

_PAYMENT_EVENTS = frozenset(("EarningsWithdrawn", "Exited", "OfferRefunded", "StakeReturned"))
"""The contract's events whose last two arguments are a recipient and the wei paid to it."""
_NOBODY = SigningKey(b"\1" * 32)
"""Signs a transaction that is only measured. One that the payer signed could be broadcast before the payer agrees."""


class _SavedTx(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A signed transaction as it is saved in the JSON file. Amounts are in wei, as decimal strings."""

    contract: bytes
    data: bytes
    wei: str
    fee: str
    """The maximum fee that the payer agreed to."""
    before: str
    """The payer's balance before the transaction."""
    nonce: int
    raw: bytes
    earlier: tuple[bytes, ...] = ()
    """The hashes of the transactions that this one replaced."""
    rollup_fee: str = "0"
    """The part of `fee` that is not for gas."""

    @property
    def hash(self) -> bytes:
        return keccak(self.raw)


class Bill(NamedTuple):
    """A transaction that is ready to be sent, and its cost in wei."""

    calldata: bytes
    wei: int
    """The amount that the call sends to the contract."""
    max_fee: int
    """The maximum fee, which also covers a replacement at a higher gas price."""
    balance_before: int
    tx_fields: TxFields
    saved_tx: _SavedTx | None = None
    """Set if an interrupted run has already signed the transaction."""
    rollup_fee: int = 0
    """The part of `max_fee` that a rollup charges beside gas, mostly for the transaction's data."""

    @property
    def needs_higher_fee(self) -> bool:
        """Whether a resumed transaction now needs a higher fee than the payer agreed to."""
        return self.saved_tx is not None and self.max_fee > int(self.saved_tx.fee)


class MinedPayment(NamedTuple):
    """A mined transaction, with the payer's balance before and after it. Amounts are in wei."""

    tx_hash: bytes
    block_number: int
    wei: int
    fee: int
    received: int
    """The amount that the contract paid to the payer in this transaction."""
    balance_before: int
    balance_after: int


class Payer:
    """Prices and sends the transactions of one key on one chain."""

    def __init__(
        self, chain: RpcChain, key: SigningKey, folder: Path, notify: Callable[[str], None] = lambda _: None
    ) -> None:
        """`folder` stores a transaction until it is mined. `notify` is called with a message when one is replaced."""
        self.chain = chain
        self.address = key.address
        self._key, self._folder, self._notify = key, folder, notify

    async def prepare_bill(self, function: str, *arguments: object, wei: int = 0) -> Bill:
        """Return the cost of a contract call. If the saved transaction is the same call, the bill resumes it.

        Raises Refused if the balance is too low, RuleRefused if the call would revert, and Conflict if the saved
        transaction is another call and still pending.
        """
        data = interface().call(function, *arguments)
        saved = await self._take_up(data, wei)
        if saved is not None:
            return await self._resume_bill(saved)
        balance = await self.chain.balance(self.address)
        self._check_balance(balance, wei, fee=0)  # before the gas estimate, which needs the money to be there
        fields = await self.chain.build_tx(self.address, self.chain.market, data, wei)
        gas, gas_price = fields["gas"], max_gas_price(fields)
        rollup_fee = await max_rollup_fee(self.chain.provider, signed_transaction(_NOBODY, fields), gas)
        self._check_balance(balance, wei, fee=gas * gas_price + rollup_fee)
        with suppress(FeeAboveCap):  # leave room for the chain's minimum, which may lie above all recent tips
            gas_price = max(gas_price, max_gas_price(await self.chain.fee_fields()))
        max_fee = self._max_fee(gas, gas_price, balance - wei - rollup_fee) + rollup_fee
        return Bill(data, wei, max_fee, balance, fields, rollup_fee=rollup_fee)

    async def _take_up(self, data: bytes, wei: int) -> _SavedTx | None:
        """Return the saved transaction of this call, unless it can never be mined. Move that of another call away."""
        path = await self._saved_tx_path()
        call = self.chain.market, data, wei
        saved = _read_saved(path)
        if saved is not None and (saved.contract, saved.data, int(saved.wei)) != call:
            tx = await self._find_tx(saved)
            if tx is not None and tx.get("blockNumber") is None:
                raise Conflict(
                    f"transaction 0x{saved.hash.hex()} of this key is not mined yet",
                    field="key",
                    fix="wait for it, or rerun the command that sent it",
                )
            with self._locked(path):
                if _read_saved(path) != saved:
                    raise Conflict("another command has just sent a transaction of this key", field="key")
                if int(saved.wei):
                    path.replace(_aside_path(path, saved.contract, saved.data, int(saved.wei)))
                else:  # the contract refuses a second one, or it does no harm
                    path.unlink()
            if tx is not None:
                self._notify(f"transaction {tx.get('hash')} of an earlier command is mined")
            saved = None
        if saved is None and (aside := _aside_path(path, *call)).exists():
            with self._locked(path):
                if not path.exists():
                    aside.replace(path)
            return await self._take_up(data, wei)
        if saved is not None and await self._is_void(saved):
            path.unlink(missing_ok=True)
            return None
        return saved

    async def _is_void(self, saved: _SavedTx) -> bool:
        """Return whether it is proven that the saved transaction is not mined and never will be."""
        if await self._find_tx(saved) is not None:
            return False
        winner = await self.chain.mined_with_nonce(self.address, saved.nonce)
        if winner is not None:
            return winner not in {saved.hash, *saved.earlier}
        if not await self.chain.is_development() or await self._next_nonce() >= saved.nonce:
            return False
        await self.chain.sleep(MAX_NODE_LAG_S)  # the nonce went back: the chain was started afresh, or a node lags
        return await self._next_nonce() < saved.nonce

    async def _resume_bill(self, saved: _SavedTx) -> Bill:
        """Return the bill of a saved transaction. Its fee is raised if it is unmined and no longer covers the gas."""
        fields = decode_transaction(saved.raw)
        fee, rollup_fee = int(saved.fee), int(saved.rollup_fee)
        tx = await self._find_tx(saved)
        if tx is None or tx.get("blockNumber") is None:
            with suppress(Unavailable):  # the gas price is above `max_gas_price_wei`: keep waiting at the old fee
                gas_price = max_gas_price(await self.chain.fee_fields())
                if fields["gas"] * gas_price > fee - rollup_fee:
                    spendable = await self.chain.balance(self.address) - int(saved.wei) - rollup_fee
                    fee = max(fee, self._max_fee(fields["gas"], gas_price, spendable) + rollup_fee)
        return Bill(saved.data, int(saved.wei), fee, int(saved.before), fields, saved, rollup_fee)

    def _max_fee(self, gas: int, gas_price: int, spendable: int) -> int:
        """Return the maximum gas fee: enough for twice `gas_price`, within `max_gas_price_wei` and `spendable`."""
        return min(gas * min(2 * gas_price, self.chain.max_gas_price_wei), spendable)

    async def pay(self, bill: Bill, *, keep_saved: bool = False) -> MinedPayment:
        """Sign and send a transaction, and wait until it is mined. Raises Unknown on timeout; repeat the request then.

        Set `keep_saved` if the payer still waits for something after the payment. The saved transaction then stays
        until `delete_saved`, and repeating the request returns this payment instead of making another.
        """
        path = await self._saved_tx_path()
        with self._locked(path):
            if bill.saved_tx is None and path.exists():
                raise Conflict("another command has just sent a transaction of this key", field="key")
            try:
                receipt = await self._send_and_wait(bill, path)
                call = eth_call_params(self.address, self.chain.market, bill.calldata, bill.wei)
                mined = await self.chain.check_receipt(receipt, call)
            except NonceLost, RuleRefused:  # proof: another is mined in its place, or its receipt says it reverted
                path.unlink(missing_ok=True)
                raise
            except Unavailable as error:
                error.fix = error.fix or (
                    "run the same command again: it goes on with this transaction. "
                    f"Delete {path} only if a block explorer shows another transaction with its nonce"
                )
                raise
            self._drop_beaten(path, mined.tx_hash)
            fee = await paid_fee(self.chain.provider, receipt, bill.tx_fields)
            received = self._wei_received(receipt)
            after = await self.chain.balance(self.address)
            if not keep_saved:
                path.unlink(missing_ok=True)
        return MinedPayment(mined.tx_hash, mined.block_number, bill.wei, fee, received, bill.balance_before, after)

    async def delete_saved(self, paid: MinedPayment) -> None:
        """Delete the transaction that `pay(keep_saved=True)` kept. Repeating the request then makes a new payment."""
        path = await self._saved_tx_path()
        for file in (path, *_aside_paths(path)):
            saved = _read_saved(file)
            if saved is not None and paid.tx_hash in {saved.hash, *saved.earlier}:
                file.unlink(missing_ok=True)

    def _drop_beaten(self, path: Path, tx_hash: bytes) -> None:
        """Delete what was set aside with the nonce that the saved transaction has now been mined with."""
        mined = _read_saved(path)
        for file in _aside_paths(path):
            saved = _read_saved(file)
            if mined and saved and saved.nonce == mined.nonce and tx_hash not in {saved.hash, *saved.earlier}:
                file.unlink()

    async def _send_and_wait(self, bill: Bill, path: Path, retries: int = 4) -> Mapping[str, Any]:
        """Send or resume the bill's transaction. Return its receipt, or the receipt of its replacement.

        If another program was first with the nonce, try the next one, up to `retries` times.
        """
        saved = bill.saved_tx
        max_price_wei = (bill.max_fee - bill.rollup_fee) // bill.tx_fields["gas"]

        def save(raw: bytes, fields: TxFields) -> None:
            amounts = (str(bill.wei), str(bill.max_fee), str(bill.balance_before))
            earlier = tuple(sender.hashes)  # `sender`, made below, calls `save` before each send
            signed = _SavedTx(
                self.chain.market, bill.calldata, *amounts, fields["nonce"], raw, earlier, str(bill.rollup_fee)
            )
            write_file(path, msgspec.json.encode(signed))
            if earlier:
                price = f"up to {max_gas_price(fields) / 1e9:.3g} gwei for a unit of gas"
                self._notify(f"the transaction was not mined: 0x{keccak(raw).hex()} replaces it, and offers {price}")

        hashes, raw = ((), None) if saved is None else ((*saved.earlier, saved.hash), saved.raw)
        sender = TxSender(
            self.chain, self._key, bill.tx_fields, max_gas_price_wei=max_price_wei, hashes=hashes, raw=raw, save_tx=save
        )
        if saved is not None:
            underpriced = bill.needs_higher_fee
            if await self._find_tx(saved) is None:
                try:
                    await self.chain.broadcast(saved.raw)
                except Underpriced:
                    underpriced = True
                except (Unavailable, Refused) as error:  # it may be mined all the same
                    self._notify(error.detail)
            return await sender.wait_until_mined(is_stuck=underpriced)
        try:
            await sender.send()
        except Unknown as error:
            self._notify(f"{error.detail}; waiting for it")
        except NonceTaken:  # a running node may use the same key
            try:
                return await sender.wait_until_mined()
            except NonceLost:
                if retries == 0:
                    raise
            retry_bill = bill._replace(tx_fields={**bill.tx_fields, "nonce": await self._next_nonce()})
            return await self._send_and_wait(retry_bill, path, retries - 1)
        return await sender.wait_until_mined()

    def _wei_received(self, receipt: Mapping[str, Any]) -> int:
        """Return the wei that the contract paid to this address in a transaction."""
        received = 0
        for log in receipt["logs"]:
            topics = tuple(bytes.fromhex(topic[2:]) for topic in log["topics"])
            data = bytes.fromhex(log["data"][2:])
            unplaced_log = Log(block_number=0, block_hash=b"", tx_index=0, log_index=0, topics=topics, data=data)
            name, values = interface().event(unplaced_log) or ("", ())
            if name in _PAYMENT_EVENTS:
                *_, recipient, wei = values
                if recipient == self.address:
                    received += wei
            elif name == "Deposited":
                ue, wei = values
                if ue == self.address and int(log["address"], 16) != int.from_bytes(self.chain.market, "big"):
                    received -= wei  # `Exited` counted this money, but it went into another region's contract
        return received

    def _check_balance(self, balance: int, wei: int, fee: int) -> None:
        """Raise Refused if `balance` does not cover a payment and its fee."""
        if balance < wei + fee:
            address = f"0x{self.address.hex()}"
            missing = wei + fee - balance
            raise Refused(
                f"{address} has {format_ether(balance)}; {format_ether(wei)} and at most {format_ether(fee)} in fees are needed",
                field="balance",
                fix=f"send it {format_ether(missing)} or more from another wallet",
            )

    async def _saved_tx_path(self) -> Path:
        return self._folder / f"0x{self.address.hex()}.{await self.chain.chain_id()}.json"

    @contextmanager
    def _locked(self, path: Path) -> Iterator[None]:
        """Lock the key's transaction file. Without the lock, two commands would replace each other's transactions."""
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        with path.with_suffix(".lock").open("w") as lock:
            if not lock_file(lock.fileno(), wait=False):
                raise Conflict(
                    "another command waits for a transaction of this key",
                    field="key",
                    fix="try again when it has ended",
                )
            yield

    async def _find_tx(self, saved: _SavedTx) -> Mapping[str, Any] | None:
        """Look up the saved transaction and those it replaced. Return a mined one, else a pending one, else None."""
        pending = None
        for tx_hash in (saved.hash, *saved.earlier):
            tx = await self.chain.rpc("eth_getTransactionByHash", "0x" + tx_hash.hex())
            if not isinstance(tx, Mapping):
                continue
            if tx.get("blockNumber") is not None:
                return tx
            pending = pending or tx
        return pending

    async def _next_nonce(self) -> int:
        return await self.chain.next_nonce(self.address, "pending")


def _aside_path(path: Path, contract: bytes, data: bytes, wei: int) -> Path:
    return path.with_suffix(f".{keccak(contract + wei.to_bytes(32) + data)[:8].hex()}.json")


def _aside_paths(path: Path) -> list[Path]:
    return list(path.parent.glob(f"{path.stem}.*.json"))


def _read_saved(path: Path) -> _SavedTx | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=prepared(_SavedTx))
    except FileNotFoundError:
        return None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Refused(
            f"{path}: {error}",
            field="key",
            fix="see in a block explorer whether the key's last payment was made, then remove the file",
        ) from None
