"""Sends a person's transactions to the contract, so that an interrupted payment is never made twice.

Each transaction is priced before it is signed, and saved to a file before it is sent. Repeating an interrupted request
resumes the saved transaction. If that transaction never reached the chain, the next one reuses its nonce, so only one
of the two can be mined. A stuck transaction is replaced by one with a higher fee (see `tx_sender`), but never above
the fee that the person agreed to.
"""

import fcntl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple, cast

import msgspec

from edgora.adapters.chain.contract_abi import Log, interface
from edgora.adapters.chain.contract_chain import decode_transaction
from edgora.adapters.chain.json_rpc import NonceTaken, Underpriced
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.chain.tx_sender import MAX_NODE_LAG_S, TxFields, TxSender, eth_call_params
from edgora.adapters.disk.durable import write_file
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.coins import format_ether
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict, EdgoraError, Refused, Unavailable

__all__ = ["Bill", "MinedPayment", "Payer"]

_PAYMENT_EVENTS = frozenset(("EarningsWithdrawn", "Exited", "OfferRefunded", "StakeReturned"))
"""The contract's events whose last two arguments are a recipient and the wei paid to it."""


class _SavedTx(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A signed transaction as it is saved in the JSON file. Amounts are in wei, as decimal strings."""

    contract: bytes
    data: bytes
    wei: str
    fee: str
    """The maximum gas fee that the payer agreed to."""
    before: str
    """The payer's balance before the transaction."""
    nonce: int
    raw: bytes
    earlier: tuple[bytes, ...] = ()
    """The hashes of the transactions that this one replaced."""

    @property
    def hash(self) -> bytes:
        return keccak(self.raw)


class Bill(NamedTuple):
    """A transaction that is ready to be sent, and its cost in wei."""

    calldata: bytes
    wei: int
    """The amount that the call sends to the contract."""
    max_fee: int
    """The maximum gas fee, which also covers a replacement at a higher gas price."""
    balance_before: int
    tx_fields: TxFields
    saved_tx: _SavedTx | None = None
    """Set if an interrupted run has already signed the transaction."""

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
        path = await self._saved_tx_path()
        saved = _read_saved(path)
        if saved is not None:
            tx = await self._find_tx(saved)
            same_call = (saved.contract, saved.data, int(saved.wei)) == (self.chain.market, data, wei)
            if same_call and tx is None:
                tx = await self._poll_for_tx(saved)
            # Resume if the chain knows the transaction, or if its nonce is still unused.
            if same_call and (tx is not None or await self._next_nonce() == saved.nonce):
                return await self._resume_bill(saved, tx)
            if tx is not None and tx["blockNumber"] is None:
                raise Conflict(
                    f"transaction 0x{saved.hash.hex()} of this key is not mined yet",
                    field="key",
                    fix="wait for it, or rerun the command that sent it",
                )
            # The saved transaction is mined, or the next one reuses its nonce, so only one of the two can be mined.
            path.unlink(missing_ok=True)
        balance = await self.chain.balance(self.address)
        self._check_balance(balance, wei, fee=0)  # before the gas estimate, which needs the money to be there
        fields = await self.chain.build_tx(self.address, self.chain.market, data, wei)
        gas, gas_price = fields["gas"], fields["maxFeePerGas"]
        self._check_balance(balance, wei, fee=gas * gas_price)
        return Bill(data, wei, self._max_fee(gas, gas_price, balance - wei), balance, fields)

    async def _resume_bill(self, saved: _SavedTx, tx: Mapping[str, Any] | None) -> Bill:
        """Return the bill of a saved transaction. Its fee is raised if it is unmined and no longer covers the gas."""
        fields = decode_transaction(saved.raw)
        fee = int(saved.fee)
        if tx is None or tx["blockNumber"] is None:
            with suppress(Unavailable):  # the gas price is above `max_gas_price_wei`: keep waiting at the old fee
                gas_price = (await self.chain.fee_fields())["maxFeePerGas"]
                if fields["gas"] * gas_price > fee:
                    spendable = await self.chain.balance(self.address) - int(saved.wei)
                    fee = max(fee, self._max_fee(fields["gas"], gas_price, spendable))
        return Bill(saved.data, int(saved.wei), fee, int(saved.before), fields, saved)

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
            except Unavailable as error:
                error.fix = error.fix or "run the same command again: it goes on with this transaction"
                raise
            except EdgoraError:
                path.unlink(missing_ok=True)
                raise
            fee = mined.gas_used * int(receipt["effectiveGasPrice"], 16)
            after = await self.chain.balance(self.address)
            if not keep_saved:
                path.unlink(missing_ok=True)
        return MinedPayment(
            mined.tx_hash, mined.block_number, bill.wei, fee, self._wei_received(receipt), bill.balance_before, after
        )

    async def delete_saved(self, paid: MinedPayment) -> None:
        """Delete the transaction that `pay(keep_saved=True)` kept. Repeating the request then makes a new payment."""
        path = await self._saved_tx_path()
        saved = _read_saved(path)
        if saved is not None and paid.tx_hash in {saved.hash, *saved.earlier}:
            path.unlink(missing_ok=True)

    async def _send_and_wait(self, bill: Bill, path: Path, retries: int = 4) -> Mapping[str, Any]:
        """Send or resume the bill's transaction. Return its receipt, or the receipt of its replacement.

        If another program has taken the nonce, try the next one, up to `retries` times.
        """
        saved = bill.saved_tx
        max_price_wei = bill.max_fee // bill.tx_fields["gas"]

        def save(raw: bytes, fields: TxFields) -> None:
            amounts = (str(bill.wei), str(bill.max_fee), str(bill.balance_before))
            earlier = tuple(sender.hashes)  # `sender`, made below, calls `save` before each send
            signed = _SavedTx(self.chain.market, bill.calldata, *amounts, fields["nonce"], raw, earlier)
            write_file(path, msgspec.json.encode(signed))
            if earlier:
                price = f"up to {fields['maxFeePerGas'] / 1e9:.3g} gwei for a unit of gas"
                self._notify(f"the transaction was not mined: 0x{keccak(raw).hex()} replaces it, and offers {price}")

        hashes = () if saved is None else (*saved.earlier, saved.hash)
        sender = TxSender(
            self.chain, self._key, bill.tx_fields, max_gas_price_wei=max_price_wei, hashes=hashes, save_tx=save
        )
        if saved is not None:
            underpriced = bill.needs_higher_fee
            if await self._find_tx(saved) is None:
                try:
                    await self.chain.broadcast(saved.raw)
                except Underpriced:
                    underpriced = True
            return await sender.wait_until_mined(is_stuck=underpriced)
        try:
            await sender.send()
        except NonceTaken:  # a running node may use the same key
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
                f"{address} has {format_ether(balance)}; {format_ether(wei)} and at most {format_ether(fee)} for gas are needed",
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
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Conflict(
                    "another command waits for a transaction of this key",
                    field="key",
                    fix="try again when it has ended",
                ) from None
            yield

    async def _find_tx(self, saved: _SavedTx) -> Mapping[str, Any] | None:
        """Look up the saved transaction and those it replaced. Return a mined one, else a pending one, else None."""
        pending = None
        for tx_hash in (saved.hash, *saved.earlier):
            tx = await self.chain.rpc("eth_getTransactionByHash", "0x" + tx_hash.hex())
            if tx is not None and tx["blockNumber"] is not None:
                return cast("Mapping[str, Any]", tx)
            pending = pending or tx
        return pending

    async def _poll_for_tx(self, saved: _SavedTx) -> Mapping[str, Any] | None:
        """If the saved transaction's nonce is used, poll for the transaction for a while. Return it, or None.

        A lagging Ethereum node may not know the transaction yet, and paying again too early would pay twice.
        """
        for _ in range(MAX_NODE_LAG_S):  # one poll per second
            if await self._next_nonce() == saved.nonce:
                return None
            await self.chain.sleep(1)
            if tx := await self._find_tx(saved):
                return tx
        return None

    async def _next_nonce(self) -> int:
        return await self.chain.next_nonce(self.address, "pending")


def _read_saved(path: Path) -> _SavedTx | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=_SavedTx)
    except FileNotFoundError:
        return None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Refused(f"{path}: {error}", field="key", fix="remove the file") from None
