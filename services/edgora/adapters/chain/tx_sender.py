"""Sends a transaction and waits until it is mined.

Once it is broadcast, only proof ends the wait: its receipt, or another transaction that is mined with its nonce. No
error does, and neither does a count of nonces beside a missing receipt, for the two may come from different nodes.

A transaction that stays pending too long is replaced by one with a higher fee. Both have the same nonce, so at most one
of them is mined. One that was mined and reverted is sent again ever more seldom.
"""

import secrets
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Protocol, cast

from cachetools import FIFOCache

from edgora.adapters.chain.json_rpc import DEFAULT_TRIES, NonceLost, NonceTaken, Unclassified, Underpriced
from edgora.adapters.chain.transactions import FEE_FIELDS, TxFields, max_gas_price, signed_transaction
from edgora.crypto.sign import SigningKey
from edgora.ports.chain import NeverAccepted
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, RuleRefused, Unavailable, Unknown

__all__ = [
    "MAX_NODE_LAG_S",
    "MINING_TIMEOUT_S",
    "STUCK_AFTER_S",
    "PaidReverts",
    "TxFields",
    "TxSender",
    "eth_call_params",
]

_EXTRA_TIP_WEI = 10**9
"""The least that is added to the tip when the Ethereum node rejects the first attempt as underpriced."""
_FIRST_POLL_S = 0.02
_MAX_POLL_S = 1.0
"""The interval between polls for a receipt doubles up to this limit."""
_RESEND_S = 4
"""The interval at which the same bytes are sent again, in case they were lost or dropped from the pool."""
MINING_TIMEOUT_S = 120
"""How long to wait for a transaction to be mined: the default of `RpcChain.block_timeout_s`."""
STUCK_AFTER_S = 40
"""A transaction that is pending for this long is replaced by one with a higher fee."""
MAX_NODE_LAG_S = 10
"""How far the Ethereum nodes behind one URL usually lag in learning that a transaction is mined."""
_FIRST_PAUSE_S = 30
"""The pause after a call's second paid revert. The first may be a race that another sender has won."""
_REMEMBERED_REVERTS = 4_096
_RECEIPT_NUMBERS = ("status", "blockNumber", "blockHash", "transactionIndex", "gasUsed")


def eth_call_params(sender: bytes, to: bytes | None, data: bytes, wei: int) -> dict[str, str]:
    """Return a transaction as the parameter object of the read-only `eth_call`."""
    call = {"from": "0x" + sender.hex(), "data": "0x" + data.hex(), "value": hex(wei)}
    return call if to is None else {**call, "to": "0x" + to.hex()}


class PaidReverts:
    """The calls that passed their dry run, and then reverted in a block at their sender's cost.

    A provider's dry run may be wrong, and a payee's code can tell one from a transaction. A node repeats its calls
    until they take effect, so the pause before a call is paid for again doubles with each revert.
    """

    def __init__(self) -> None:
        self._calls = FIFOCache[bytes, tuple[float, int, str]](_REMEMBERED_REVERTS)
        """By the call's hash: when its pause ends, how often it has reverted, and with which error."""

    def check(self, call: Mapping[str, str]) -> None:
        """Raise RuleRefused while the call, in the form of `eth_call_params`, must pause."""
        until_s, count, rule = self._calls.get(_call_hash(call), (0.0, 0, ""))
        if count and (left_s := until_s - time.monotonic()) > 0:
            detail = f"this call has reverted in {count} blocks with {rule}, so it is not sent for {left_s:.0f} s"
            raise RuleRefused(detail, rule=rule)

    def add(self, call: Mapping[str, str], rule: str) -> None:
        name = _call_hash(call)
        _, count, _ = self._calls.pop(name, (0.0, 0, ""))
        self._calls[name] = time.monotonic() + _FIRST_PAUSE_S * (2**count - 1), count + 1, rule

    def forget(self, call: Mapping[str, str]) -> None:
        self._calls.pop(_call_hash(call), None)


def _call_hash(call: Mapping[str, str]) -> bytes:
    return keccak(" ".join(call.values()).encode())


class _Chain(Protocol):
    """The part of `RpcChain` that `TxSender` uses."""

    max_gas_price_wei: int
    block_timeout_s: float
    awaited_txs: set[tuple[bytes, int]]
    sleep: Callable[[float], Awaitable[None]]

    async def rpc(self, method: str, *params: object, tries: int = DEFAULT_TRIES) -> Any: ...
    async def mined_with_nonce(self, sender: bytes, nonce: int) -> bytes | None: ...
    async def next_nonce(self, address: bytes, tag: str) -> int: ...
    async def fee_fields(self) -> dict[str, int]: ...
    async def broadcast(self, raw: bytes) -> bytes: ...


class TxSender:
    """Sends one transaction, and its replacements with higher fees."""

    def __init__(
        self,
        chain: _Chain,
        key: SigningKey,
        fields: TxFields,
        *,
        max_gas_price_wei: int | None = None,
        hashes: Iterable[bytes] = (),
        raw: bytes | None = None,
        save_tx: Callable[[bytes, TxFields], None] | None = None,
    ) -> None:
        """Prepare a new transaction, or resume one that was signed earlier.

        `fields` describes the first transaction to sign, or the last one that was signed, which is `raw`. `hashes` lists
        those already signed. `max_gas_price_wei` defaults to the chain's cap.

        `save_tx` is called with each signed transaction before it is sent. Only `payments.Payer` passes it, for a
        person's key. An older stuck transaction of such a key is never cancelled: it may come from the person's wallet.
        """
        self.fields = fields
        self.hashes = list(hashes)
        self._raw = raw
        self._chain, self._key, self._save = chain, key, save_tx
        self._is_personal_key = save_tx is not None
        self._max_gas_price_wei = chain.max_gas_price_wei if max_gas_price_wei is None else max_gas_price_wei
        self._sender_and_nonce = key.address, fields["nonce"]
        self._has_arrived = False
        self._is_contested = False
        """Whether the Ethereum node has said that our nonce is taken, before it accepted any of `hashes`."""
        self._is_refused = False
        """Whether it has accepted none of them, and has answered the last with an error that we do not know."""

    async def send(self) -> None:
        """Sign and send the first transaction. After NonceTaken or Unknown, `wait_until_mined` tells its fate."""
        try:
            await self._sign_and_send(self.fields)
        except Underpriced:  # we offered the chain's usual tip, and this Ethereum node demands more
            demanded: dict[str, int] = {}
            with suppress(Unavailable, Refused):  # our caller must learn that nothing is under way
                demanded = await self._chain.fee_fields()
            dearer = self.fields | {
                name: max(self.fields[name] + _EXTRA_TIP_WEI, min(demanded.get(name, 0), self._max_gas_price_wei))
                for name in self._fee_names()
            }
            if max_gas_price(dearer) > self._max_gas_price_wei:
                raise
            await self._sign_and_send(dearer)

    def _fee_names(self) -> list[str]:
        return [name for name in FEE_FIELDS if name in self.fields]

    async def _sign_and_send(self, fields: TxFields) -> None:
        if self._raw is None or fields != self.fields:
            # Without entropy, two programs that send the same call with one key would sign identical bytes, and each
            # would take the one mined transaction for its own.
            raw = signed_transaction(self._key, fields, secrets.token_bytes(32))
            if self._save is not None:
                self._save(raw, fields)
            self.hashes.append(keccak(raw))
            self.fields, self._raw = fields, raw
        try:
            await self._chain.broadcast(self._raw)
        except NonceTaken:
            self._is_contested = not self._has_arrived
            raise
        except Unknown as error:
            self._is_refused = not self._has_arrived and isinstance(error.__cause__, Unclassified)
            raise
        self._has_arrived, self._is_contested, self._is_refused = True, False, False

    async def wait_until_mined(self, *, is_stuck: bool = False) -> Mapping[str, Any]:
        """Wait until the transaction is mined, replacing it whenever it is stuck. Return the receipt.

        With `is_stuck`, the first replacement is sent without waiting. Raises NonceLost if another transaction is mined
        in its place, and Unknown on timeout.
        """
        self._chain.awaited_txs.add(self._sender_and_nonce)
        address, nonce = self._sender_and_nonce
        waited_s, interval_s = 0.0, _FIRST_POLL_S
        resend_at_s = float(_RESEND_S if self._has_arrived and not is_stuck else 0)
        replace_at_s = float(0 if is_stuck else STUCK_AFTER_S)
        first_unmined, trouble = nonce, ""
        try:
            while (receipt := await self._receipt()) is None:
                if waited_s >= self._chain.block_timeout_s:
                    raise self._timeout(first_unmined, trouble)
                if waited_s >= resend_at_s:
                    resend_at_s = waited_s + _RESEND_S
                    try:
                        first_unmined = await self._chain.next_nonce(address, "latest")
                        if first_unmined > nonce:
                            await self.check_nonce()
                        elif waited_s >= replace_at_s:
                            replace_at_s = waited_s + STUCK_AFTER_S
                            await self._replace(first_unmined)
                        else:
                            await self._sign_and_send(self.fields)
                    except NonceLost:
                        raise
                    except (Unavailable, Refused) as error:  # an earlier attempt may still be mined
                        trouble = error.detail
                await self._chain.sleep(interval_s)
                waited_s += interval_s
                interval_s = min(2 * interval_s, _MAX_POLL_S)
        finally:
            self._chain.awaited_txs.discard(self._sender_and_nonce)
        return receipt

    async def check_nonce(self) -> None:
        """Raise NonceLost if a block shows another transaction with our nonce."""
        winner = await self._chain.mined_with_nonce(*self._sender_and_nonce)
        if winner is not None and winner not in self.hashes:
            raise NonceLost(
                f"transaction 0x{winner.hex()} of 0x{self._key.address.hex()} used the same nonce: nothing was paid",
                fix="try again, and give each program a key of its own",
            )

    def _timeout(self, first_unmined: int, trouble: str) -> Unknown:
        name, limit_s = f"transaction 0x{self.hashes[-1].hex()}", self._chain.block_timeout_s
        if first_unmined > self.fields["nonce"]:
            return Unknown(f"the nonce of {name} is used, but after {limit_s:g} s the chain has not shown by which")
        detail = f"{name} is not mined after {limit_s:g} s"
        if self._is_personal_key and first_unmined < self.fields["nonce"]:
            fix = "speed that one up in the wallet that sent it, and run the same command again"
            return Unknown(f"{detail}: an older one of 0x{self._key.address.hex()} is stuck before it", fix=fix)
        return (NeverAccepted if self._is_refused else Unknown)(f"{detail}; {trouble}" if trouble else detail)

    async def _replace(self, first_unmined: int) -> None:
        # An older transaction that nobody in this process awaits would block ours for ever.
        is_awaited = (self._key.address, first_unmined) in self._chain.awaited_txs
        is_abandoned = first_unmined < self.fields["nonce"] and not is_awaited
        if self._is_personal_key and (is_abandoned or self._is_contested):
            return  # what is in the way may come from the person's wallet
        if is_abandoned:
            await self._cancel_older(first_unmined)
        await self._sign_and_send(await self._with_higher_fees(self.fields))

    async def _with_higher_fees(self, fields: TxFields) -> TxFields:
        """Return `fields` with its fees raised by an eighth or more: nodes require 10 % more of a replacement.

        A fee of 0 stays while gas is free, for there a sender may own no coins. Raises Unavailable above the cap.
        """
        fees = await self._chain.fee_fields()
        dearer = dict(fields)
        for name in self._fee_names():
            usual = fees.get(name, max_gas_price(fees))  # the chain may have got a base fee, or lost it
            dearer[name] = max(min(usual, self._max_gas_price_wei), -(-fields[name] * 9 // 8))
        if max_gas_price(dearer) > self._max_gas_price_wei:
            raise Unavailable(
                f"a replacement would cost more than {self._max_gas_price_wei / 1e9:.1f} gwei for a unit of gas"
            )
        return dearer

    async def _cancel_older(self, nonce: int) -> None:
        """Cancel an older transaction that was abandoned, as in a restart, by replacing it with an empty one."""
        empty = {**self.fields, "nonce": nonce, "to": self._key.address, "value": 0, "data": b""}  # our gas suffices
        with suppress(NonceTaken):
            await self._chain.broadcast(signed_transaction(self._key, await self._with_higher_fees(empty)))

    async def _receipt(self) -> Mapping[str, Any] | None:
        """Return the receipt of any of `hashes`. An error, or an answer that is not that receipt, counts as none."""
        for tx_hash in self.hashes:
            with suppress(Unavailable, Refused, LookupError, TypeError, ValueError):
                receipt = await self._chain.rpc("eth_getTransactionReceipt", "0x" + tx_hash.hex(), tries=1)
                numbers = [int(receipt[name], 16) for name in _RECEIPT_NUMBERS]
                is_ours = bytes.fromhex(receipt["transactionHash"][2:]) == tx_hash
                if is_ours and numbers[0] in {0, 1} and isinstance(receipt["logs"], list):
                    return cast("Mapping[str, Any]", receipt)
        return None
