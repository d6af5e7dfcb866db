"""Sends a transaction and waits until it is mined.

A transaction that stays pending too long is replaced by one with a higher fee. Both have the same nonce, so at most one
of them is mined. Fees follow EIP-1559: `maxFeePerGas` caps the gas price, and `maxPriorityFeePerGas` is the tip in it.
"""

import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Protocol, cast

from edgora.adapters.chain.contract_chain import signed_transaction
from edgora.adapters.chain.json_rpc import NonceTaken, Underpriced
from edgora.crypto.sign import SigningKey
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, Unavailable, Unknown

__all__ = ["MAX_NODE_LAG_S", "MINING_TIMEOUT_S", "TxFields", "TxSender", "eth_call_params"]

_EXTRA_TIP_WEI = 10**9
"""Added to the tip when the Ethereum node rejects the first attempt as underpriced."""
_TRANSFER_GAS = 21_000
"""The gas of a transaction without data."""
_FIRST_POLL_S = 0.02
_MAX_POLL_S = 1.0
"""The interval between polls for a receipt doubles up to this limit."""
MINING_TIMEOUT_S = 120
"""How long to wait for a transaction to be mined: the default of `RpcChain.block_timeout_s`."""
_STUCK_AFTER_S = 40
"""A transaction that is pending for this long is replaced by one with a higher fee."""
MAX_NODE_LAG_S = 10
"""How far the Ethereum nodes behind one URL may lag in learning that a transaction is mined."""

TxFields = dict[str, Any]
"""An unsigned transaction, under the field names of JSON-RPC: chainId, nonce, to, value, data, gas and the two fees."""


def eth_call_params(sender: bytes, to: bytes | None, data: bytes, wei: int) -> dict[str, str]:
    """Return a transaction as the parameter object of the read-only `eth_call`."""
    call = {"from": "0x" + sender.hex(), "data": "0x" + data.hex(), "value": hex(wei)}
    return call if to is None else {**call, "to": "0x" + to.hex()}


class _Chain(Protocol):
    """The part of `RpcChain` that `TxSender` uses."""

    max_gas_price_wei: int
    block_timeout_s: float
    awaited_txs: set[tuple[bytes, int]]
    sleep: Callable[[float], Awaitable[None]]

    async def rpc(self, method: str, *params: object, tries: int = 6) -> Any: ...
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
        save_tx: Callable[[bytes, TxFields], None] | None = None,
    ) -> None:
        """Prepare a new transaction, or resume one that was signed earlier.

        `fields` describes the first transaction to sign, or the last one that was signed. `hashes` lists those already
        signed. `max_gas_price_wei` defaults to the chain's cap.

        `save_tx` is called with each signed transaction before it is sent. Only `payments.Payer` passes it, for a
        person's key. An older stuck transaction of such a key is never cancelled: it may come from the person's wallet.
        """
        self.fields = fields
        self.hashes = list(hashes)
        self._chain, self._key, self._save = chain, key, save_tx
        self._is_personal_key = save_tx is not None
        self._max_gas_price_wei = chain.max_gas_price_wei if max_gas_price_wei is None else max_gas_price_wei
        self._sender_and_nonce = key.address, fields["nonce"]

    async def send(self) -> None:
        """Sign and send the first transaction. Raises NonceTaken, or Unknown if its arrival is not confirmed."""
        try:
            await self._sign_and_send(self.fields)
        except Underpriced:  # we offered the chain's median tip, and this Ethereum node demands more
            names = ("maxPriorityFeePerGas", "maxFeePerGas")
            higher_fees = {name: self.fields[name] + _EXTRA_TIP_WEI for name in names}
            if higher_fees["maxFeePerGas"] > self._max_gas_price_wei:
                raise
            await self._sign_and_send({**self.fields, **higher_fees})

    async def _sign_and_send(self, fields: TxFields) -> None:
        raw = signed_transaction(self._key, fields)
        if self._save is not None:
            self._save(raw, fields)
        self.fields = fields
        self.hashes.append(keccak(raw))
        await self._chain.broadcast(raw)

    async def wait_until_mined(self, *, is_stuck: bool = False) -> Mapping[str, Any]:
        """Wait until the transaction is mined, replacing it whenever it is stuck. Return the receipt.

        With `is_stuck`, the first replacement is sent without waiting. Raises Unknown on timeout, and Unavailable if
        another transaction has used the nonce.
        """
        self._chain.awaited_txs.add(self._sender_and_nonce)
        nonce_taken = False  # a mined transaction has our nonce: ours, if its receipt is only late, or another
        blocked = False  # an older transaction that we may not cancel is stuck before ours
        limit_s = self._chain.block_timeout_s
        try:
            for attempt in range(math.ceil(limit_s / _STUCK_AFTER_S)):
                timeout_s = 0 if is_stuck and attempt == 0 else min(_STUCK_AFTER_S, limit_s - attempt * _STUCK_AFTER_S)
                if receipt := await self._poll_receipt(timeout_s):
                    return receipt
                with suppress(Unavailable, Refused):  # an earlier attempt may still be mined
                    first_unmined = await self._chain.next_nonce(self._key.address, "latest")
                    nonce_taken = first_unmined > self.fields["nonce"]
                    if nonce_taken:
                        break
                    # An older transaction that nobody in this process awaits would block ours for ever.
                    is_awaited = (self._key.address, first_unmined) in self._chain.awaited_txs
                    is_abandoned = first_unmined < self.fields["nonce"] and not is_awaited
                    blocked = is_abandoned and self._is_personal_key
                    if blocked:
                        continue
                    if is_abandoned:
                        await self._cancel_older(first_unmined)
                    await self._sign_and_send(await self._with_higher_fees(self.fields))
            if receipt := await self._poll_receipt(MAX_NODE_LAG_S):  # the receipt may only be late
                return receipt
        finally:
            self._chain.awaited_txs.discard(self._sender_and_nonce)
        address = f"0x{self._key.address.hex()}"
        if nonce_taken:
            fix = "try again, and give each program a key of its own"
            raise Unavailable(
                f"another program that sends with the key of {address} used the same nonce: nothing was paid", fix=fix
            )
        detail = f"transaction {self.hashes[-1].hex()} is not mined after {limit_s:g} s"
        if blocked:
            fix = "speed that one up in the wallet that sent it, and run the same command again"
            raise Unknown(f"{detail}: an older one of {address} is stuck before it", fix=fix)
        raise Unknown(detail)

    async def _with_higher_fees(self, fields: TxFields) -> TxFields:
        """Return `fields` with both fees raised by an eighth or more: nodes require 10 % more of a replacement.

        Raises Unavailable if that exceeds the cap on the gas price.
        """
        fees = await self._chain.fee_fields()
        higher_fees = {name: max(min(fees[name], self._max_gas_price_wei), fields[name] * 9 // 8 + 1) for name in fees}
        if higher_fees["maxFeePerGas"] > self._max_gas_price_wei:
            raise Unavailable(
                f"a replacement would cost more than {self._max_gas_price_wei / 1e9:.1f} gwei for a unit of gas"
            )
        return {**fields, **higher_fees}

    async def _cancel_older(self, nonce: int) -> None:
        """Cancel an older transaction that was abandoned, as in a restart, by replacing it with an empty one."""
        empty = {**self.fields, "nonce": nonce, "to": self._key.address, "value": 0, "data": b"", "gas": _TRANSFER_GAS}
        with suppress(NonceTaken):
            await self._chain.broadcast(signed_transaction(self._key, await self._with_higher_fees(empty)))

    async def _poll_receipt(self, timeout_s: float) -> Mapping[str, Any] | None:
        """Poll for the receipt of any of `hashes`. Return None if none is mined within `timeout_s`."""
        interval_s, waited_s = _FIRST_POLL_S, 0.0
        while True:
            for tx_hash in self.hashes:
                try:
                    receipt = await self._chain.rpc("eth_getTransactionReceipt", "0x" + tx_hash.hex(), tries=1)
                except Unavailable:  # a brief outage of the node does not undo the send
                    continue
                if receipt is not None:
                    return cast("Mapping[str, Any]", receipt)
            if waited_s >= timeout_s:
                return None
            await self._chain.sleep(interval_s)
            waited_s += interval_s
            interval_s = min(2 * interval_s, _MAX_POLL_S)
