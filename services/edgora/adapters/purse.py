"""A person's transactions to the contract: priced before they are signed, in a file before they are sent, paid once.

Whoever was interrupted asks for the same again, and goes on with the transaction in the file. If that one never reached
the chain, the next one has its nonce, so only one of them can come into a block. A transaction that is stuck is
replaced by a dearer one, as a validator's are, but never for more than the person has agreed to.
"""

import fcntl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple, cast

import msgspec

from edgora.adapters.contract_abi import Log, interface
from edgora.adapters.contract_chain import signed_fields
from edgora.adapters.durable import write_file
from edgora.adapters.json_rpc import NonceTaken, Underpriced
from edgora.adapters.rpc_chain import RpcChain
from edgora.adapters.sending import LAG_S, Fields, Sending, call_of
from edgora.crypto.sign import SigningKey
from edgora.wire.coins import ether
from edgora.wire.errors import Conflict, EdgoraError, Refused, Unavailable
from edgora.wire.hashing import keccak

__all__ = ["Bill", "Paid", "Purse"]

_PAYMENTS = frozenset(("EarningsWithdrawn", "Exited", "OfferRefunded", "StakeReturned"))
"""Events of the contract that end with an address and the wei that it got."""


class _Sent(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A signed transaction, as its file has it."""

    contract: bytes
    data: bytes
    wei: str
    fee: str
    before: str
    nonce: int
    raw: bytes
    earlier: tuple[bytes, ...] = ()
    """Hashes of those that it replaced."""

    @property
    def hash(self) -> bytes:
        return keccak(self.raw)


class Bill(NamedTuple):
    """What a transaction will cost. If `sent` is there, an interrupted run has signed it already."""

    data: bytes
    wei: int
    fee: int
    """At most, also if it has to be replaced by a dearer one."""
    before: int
    """The payer's coins."""
    fields: Fields
    sent: _Sent | None = None

    @property
    def dearer(self) -> bool:
        """Whether a transaction that was sent needs more than its payer has agreed to."""
        return self.sent is not None and self.fee > int(self.sent.fee)


class Paid(NamedTuple):
    """A transaction in a block, and the payer's coins before and after it."""

    tx_hash: bytes
    block: int
    wei: int
    fee: int
    gained: int
    """What the contract paid to this address in it."""
    before: int
    after: int


class Purse:
    """One key's coins on a chain."""

    def __init__(
        self, chain: RpcChain, key: SigningKey, folder: Path, tell: Callable[[str], None] = lambda _: None
    ) -> None:
        """folder: where a transaction is kept until it is in a block. tell: hears when one is replaced."""
        self.chain, self.address = chain, key.address
        self._key, self._folder, self._tell = key, folder, tell

    async def bill(self, function: str, *arguments: object, wei: int = 0) -> Bill:
        """What a call of the contract costs.

        Raises Refused if the key has too few coins, RuleRefused if the call would revert.
        """
        data = interface().call(function, *arguments)
        path = await self._path()
        sent = _read(path)
        if sent is not None:
            found = await self._found(sent)
            same = (sent.contract, sent.data, int(sent.wei)) == (self.chain.market, data, wei)
            if same and found is None:
                found = await self._found_late(sent)
            if same and (found is not None or await self._nonce() == sent.nonce):
                return await self._bill_again(sent, found)
            if found is not None and found["blockNumber"] is None:
                raise Conflict(
                    f"transaction 0x{sent.hash.hex()} of this key is in no block yet",
                    field="key",
                    fix="wait for it, or run the command again that began it",
                )
            path.unlink(missing_ok=True)  # it is in a block, or the next one gets its nonce: only one of them counts
        before = await self.chain.balance(self.address)
        self._afford(before, wei, 0)
        fields = await self.chain.fields(self.address, self.chain.market, data, wei)
        self._afford(before, wei, fields["gas"] * fields["maxFeePerGas"])
        return Bill(data, wei, self._most(fields, fields, before - wei), before, fields)

    async def _bill_again(self, sent: _Sent, found: Mapping[str, Any] | None) -> Bill:
        fields, fee = signed_fields(sent.raw), int(sent.fee)
        if found is None or found["blockNumber"] is None:
            with suppress(Unavailable):  # above our limit: it waits at its old price
                fees = await self.chain.fees()
                if fields["gas"] * fees["maxFeePerGas"] > fee:
                    fee = max(fee, self._most(fields, fees, await self.chain.balance(self.address) - int(sent.wei)))
        return Bill(sent.data, int(sent.wei), fee, int(sent.before), fields, sent)

    def _most(self, fields: Fields, fees: Mapping[str, int], coins: int) -> int:
        """What gas may cost in all. A stuck transaction is replaced at up to twice the price of now."""
        return min(int(fields["gas"]) * min(2 * fees["maxFeePerGas"], self.chain.most_fee_wei), coins)

    async def pay(self, bill: Bill, *, keep: bool = False) -> Paid:
        """Sign, send, and wait for the block. Raises Unknown if that takes long: then ask for the same again.

        keep: the payer waits for something after the payment. Until `forget`, asking for the same again gives this one.
        """
        path = await self._path()
        with self._alone(path):
            if bill.sent is None and path.exists():
                raise Conflict("another command has just sent a transaction of this key", field="key")
            try:
                receipt = await self._mined(bill, path)
                call = call_of(self.address, self.chain.market, bill.data, bill.wei)
                mined = await self.chain.outcome(receipt, call)
            except Unavailable as error:
                error.fix = error.fix or "run the same command again: it goes on with this transaction"
                raise
            except EdgoraError:
                path.unlink(missing_ok=True)
                raise
            fee = mined.gas_used * int(receipt["effectiveGasPrice"], 16)
            after = await self.chain.balance(self.address)
            if not keep:
                path.unlink(missing_ok=True)
        return Paid(mined.tx_hash, mined.block_number, bill.wei, fee, self._gained(receipt), bill.before, after)

    async def forget(self, paid: Paid) -> None:
        """The payer has what it waited for. Asking for the same again is another payment."""
        path = await self._path()
        sent = _read(path)
        if sent is not None and paid.tx_hash in {sent.hash, *sent.earlier}:
            path.unlink(missing_ok=True)

    async def _mined(self, bill: Bill, path: Path, tries: int = 4) -> Mapping[str, Any]:
        """The receipt of the transaction, or of one that replaced it."""
        sent, most = bill.sent, bill.fee // bill.fields["gas"]

        def keep(raw: bytes, fields: Fields) -> None:
            sums, earlier = (str(bill.wei), str(bill.fee), str(bill.before)), tuple(sending.hashes)
            signed = _Sent(self.chain.market, bill.data, *sums, fields["nonce"], raw, earlier)
            write_file(path, msgspec.json.encode(signed))
            if earlier:
                price = f"up to {fields['maxFeePerGas'] / 1e9:.3g} gwei for a unit of gas"
                self._tell(f"no block took the transaction: 0x{keccak(raw).hex()} replaces it, and offers {price}")

        hashes = () if sent is None else (*sent.earlier, sent.hash)
        sending = Sending(self.chain, self._key, bill.fields, most_fee_wei=most, hashes=hashes, keep=keep)
        if sent is not None:
            cheap = bill.dearer
            if await self._found(sent) is None:
                try:
                    await self.chain.broadcast(sent.raw)
                except Underpriced:
                    cheap = True
            return await sending.land(stuck=cheap)
        try:
            await sending.send()
        except NonceTaken:  # by a node that runs with this key
            if tries == 0:
                raise
            again = bill._replace(fields={**bill.fields, "nonce": await self._nonce()})
            return await self._mined(again, path, tries - 1)
        return await sending.land()

    def _gained(self, receipt: Mapping[str, Any]) -> int:
        """Wei that the contract paid to this address in a transaction."""
        gained, market = 0, int.from_bytes(self.chain.market, "big")
        for log in receipt["logs"]:
            topics = tuple(bytes.fromhex(topic[2:]) for topic in log["topics"])
            name, values = interface().event(Log(0, b"", 0, 0, topics, bytes.fromhex(log["data"][2:]))) or ("", ())
            if name in _PAYMENTS and values[-2] == self.address:
                gained += values[-1]
            elif name == "Deposited" and values[0] == self.address and int(log["address"], 16) != market:
                gained -= values[1]  # an exit into another region
        return gained

    def _afford(self, coins: int, wei: int, fee: int) -> None:
        """Raises Refused if the coins do not cover a payment and its fee."""
        if coins < wei + fee:
            who, missing = f"0x{self.address.hex()}", wei + fee - coins
            raise Refused(
                f"{who} has {ether(coins)}; {ether(wei)} and at most {ether(fee)} for gas are needed",
                field="balance",
                fix=f"send it {ether(missing)} or more from another wallet",
            )

    async def _path(self) -> Path:
        return self._folder / f"0x{self.address.hex()}.{await self.chain.chain_id()}.json"

    @contextmanager
    def _alone(self, path: Path) -> Iterator[None]:
        """One command at a time waits for this key's transaction: two would each replace the other's."""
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

    async def _found(self, sent: _Sent) -> Mapping[str, Any] | None:
        """The transaction, or one that it replaced, as the chain knows it: in a block, or else waiting for one."""
        waiting = None
        for tx_hash in (sent.hash, *sent.earlier):
            found = await self.chain.rpc("eth_getTransactionByHash", "0x" + tx_hash.hex())
            if found is not None and found["blockNumber"] is not None:
                return cast("Mapping[str, Any]", found)
            waiting = waiting or found
        return waiting

    async def _found_late(self, sent: _Sent) -> Mapping[str, Any] | None:
        """Whether it was this transaction that took its nonce. Paying again too soon would be paying twice."""
        for _ in range(LAG_S):
            if await self._nonce() == sent.nonce:
                return None
            await self.chain.sleep(1)
            if found := await self._found(sent):
                return found
        return None

    async def _nonce(self) -> int:
        return await self.chain.nonce(self.address, "pending")


def _read(path: Path) -> _Sent | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=_Sent)
    except FileNotFoundError:
        return None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Refused(f"{path}: {error}", field="key", fix="remove the file") from None
