"""Takes a client's transaction through signature check, admission, receipt and certificate (ledger.md 8).

Rule 1: a transaction enters the pool only if it is well formed and signed by its sender.
Rule 2: resending an executed transaction returns its receipt.
Rule 3: a timeout raises Unknown. The transaction has not failed, and the client may resend the same bytes.
"""

import asyncio
from typing import Literal, NamedTuple

from edgora.crypto.sign import HALF_ORDER, recover
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.view.follower import Follower
from edgora.ports.consensus import Admission, Consensus
from edgora.wire.codes import code_name, refusal_numbers, refusal_trouble
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import (
    BadSignature,
    Conflict,
    EdgoraError,
    Refused,
    RuleRefused,
    TooLarge,
    TooMany,
    Unavailable,
    Unknown,
)
from edgora.wire.ledger.blocks import Kind, LedgerCode, Receipt, SignedTx
from edgora.wire.versions import check_working

TX_OCTETS = 16 * 1024
"""The maximum size of an encoded transaction."""
CATCH_UP_MS = 1_000
"""How long to wait for a receipt while the follower, the API's copy of the ledger, catches up with consensus."""
Level = Literal["admitted", "committed", "certified"]
"""How far a client waits: until its transaction is in the pool, has a receipt, or a quorum has signed that receipt."""


class TxProgress(NamedTuple):
    """The progress of a transaction. `receipt` is None if the transaction has only been admitted."""

    tx_hash: bytes
    receipt: Receipt | None
    certified: bool


def rule_refused(receipt: Receipt, *, field: str | None = None) -> RuleRefused:
    """Build the error for a receipt with a nonzero code, using the ledger's sentence for that code."""
    numbers = refusal_numbers(receipt.output[2:])  # the output starts with the 2-byte kind
    trouble = refusal_trouble(receipt.code, numbers)
    rule = code_name(receipt.code)
    return RuleRefused(trouble.cause, rule=rule, field=field or _FIELD_BY_RULE.get(rule), fix=trouble.fix)


_RULES_BY_FIELD = {
    "offer.fuel_limit": "FUEL_LIMIT FUEL_TOO_LARGE",
    "offer.desired_ms": "DESIRED_TIME",
    "offer.input_octets": "INPUT_SIZE",
    "offer.output_octets": "OUTPUT_SIZE",
    "offer.memory_pages": "MEMORY",
    "offer.deadline_ms": "DEADLINE_TOO_SOON DEADLINE_TOO_FAR LOCK_DEADLINE",
    "offer.flags": "FLAGS NOT_AUDITABLE LOCK_UNPRICED",
    "offer.source": "SOURCE_UNKNOWN SOURCE_BARRED",
    "stored": "STORED_INVALID",
    "offer.nonce": "OFFER_SEEN",
    "offer.price": "PRICE_TOO_LOW TASK_TOO_SMALL",
    "offer.ue": "WRONG_UE",
    "seq": "DUPLICATE SEQ_GAP",
    "sender": "UNKNOWN_SENDER",
    "lane": "TOO_MANY_LANES",
    "payload": "BAD_PAYLOAD",
    "voucher": "DEPOSIT_SHORT VOUCHER_MISSING VOUCHER_UNEXPECTED",
    "voucher.signature": "VOUCHER_SIGNATURE",
    "voucher.cap": "VOUCHER_SHORT",
    "voucher.valid_until_s": "VOUCHER_TOO_EARLY VOUCHER_TOO_LATE",
    "offer": "LOCK_UNKNOWN LOCK_SHORT",
}
"""For each request field, the names of the ledger rules that concern it."""
_FIELD_BY_RULE = {rule: field for field, rules in _RULES_BY_FIELD.items() for rule in rules.split()}


def _fix_of_form(signature: bytes) -> str:
    """Return how to mend a signature that is valid for no digest, or nothing."""
    if len(signature) != 65:
        return f"it has {len(signature)} bytes; send the 65 bytes r || s || v, not DER"
    if signature[64] not in {27, 28}:
        return f"its v is {signature[64]}; send 27 plus the recovery id"
    if int.from_bytes(signature[32:64]) > HALF_ORDER:
        return "its s is high; send the curve's order minus s, and exchange v 27 and 28"
    return ""


class Gateway:
    """Orders transactions and waits for their receipts."""

    def __init__(self, genesis: Genesis, follower: Follower, consensus: Consensus, sender_limit: TokenBuckets) -> None:
        """`sender_limit` is the rate limit on transactions per sender.

        A transaction that was already executed does not count, because anyone can read it on the ledger and replay it.
        """
        self._sender_limit = sender_limit
        self._domain: Domain = genesis.ledger_domain()
        self._valid_blocks = genesis.consensus.valid_blocks
        self._follower, self.consensus = follower, consensus

    def hash_of(self, signed: SignedTx) -> bytes:
        """Return a transaction's hash. Raises Refused if a field is out of range for its type."""
        try:
            return signed.tx.digest(self._domain)
        except ValueError as error:
            raise Refused(f"the transaction does not hash: {error}", field="tx") from None

    def check(self, signed: SignedTx, *, is_rebuilt: bool = False) -> bytes:
        """Run the stateless checks and return the transaction's hash. Raises Refused, naming the invalid field.

        `is_rebuilt` says that this node has encoded the payload from a request's fields. A refusal then shows it.
        """
        tx = signed.tx
        if tx.kind not in Kind.__members__.values():
            raise Refused(f"kind {tx.kind} is unknown", field="kind", fix=f"use one of 1..{max(Kind)}, see ledger.md 3")
        if len(encode(signed)) > TX_OCTETS:
            raise TooLarge(f"the transaction has more than {TX_OCTETS} bytes", field="payload", fix="send less")
        digest = self.hash_of(signed)
        if recover(digest, signed.signature) != tx.sender:
            detail = (
                f"the signature is not by 0x{tx.sender.hex()} over this transaction, whose digest is 0x{digest.hex()}"
            )
            fix = "sign the EIP-712 digest of Tx in this consortium's ledger domain, low s, v 27 or 28"
            if is_rebuilt:
                fix += f"; its kind is {tx.kind}, and its payload, in shortest MessagePack, is 0x{tx.payload.hex()}"
            raise BadSignature(detail, field="signature", fix=_fix_of_form(signed.signature) or fix)
        return digest

    def check_new(self, signed: SignedTx) -> None:
        """Raise if a transaction cannot be ordered now: it is outside its window, or a task under old rules."""
        if signed.tx.kind == Kind.TASK:
            check_working(self._follower.rules_version)
        height = self._follower.height
        if not height < signed.tx.valid_until <= height + self._valid_blocks:
            raise self._out_of_window(signed)

    def _out_of_window(self, signed: SignedTx) -> Refused:
        height = self._follower.height
        return Refused(
            f"validUntil {signed.tx.valid_until} is not within the {self._valid_blocks} blocks after height {height}",
            field="valid_until_height",
            fix=f"sign again with a height of {height + 1} to {height + self._valid_blocks}; GET /v1/info has the present one",
        )

    async def order(self, signed: SignedTx, tx_hash: bytes, level: Level, timeout_ms: int) -> TxProgress:
        """Submit a checked transaction and wait until it reaches `level`.

        Raises the matching error if the pool refuses the transaction, and Unknown on timeout.
        """
        receipt = self._follower.receipt(tx_hash)
        deadline = asyncio.get_running_loop().time() + timeout_ms / 1000
        if receipt is None:
            self.check_new(signed)
            self._sender_limit.take(signed.tx.sender)
            admission = await self.consensus.submit(signed, tx_hash)
            if admission.reason == "DUPLICATE":
                receipt = await self._duplicate_receipt(signed, tx_hash, timeout_ms)
            elif not admission.admitted and admission.reason != "KNOWN":  # KNOWN: it is in the pool already
                raise self._refusal(admission, signed)
            elif level == "admitted":
                return TxProgress(tx_hash, receipt=None, certified=False)
            else:
                receipt = await self._follower.wait_receipt(tx_hash, timeout_ms)
        if level == "certified":
            await self._wait_certified(receipt, deadline)
        return TxProgress(tx_hash, receipt, certified=level == "certified")

    async def _duplicate_receipt(self, signed: SignedTx, tx_hash: bytes, timeout_ms: int) -> Receipt:
        """Handle a transaction whose number in its lane, one of the sender's numbered sequences, is already used.

        If the same transaction used the number, its receipt arrives shortly and is returned. Otherwise raise
        RuleRefused.
        """
        try:
            return await self._follower.wait_receipt(tx_hash, min(timeout_ms, CATCH_UP_MS))
        except Unknown:
            tx = signed.tx
            raise RuleRefused(
                f"seq {tx.seq} of lane {tx.lane} was used by another transaction",
                rule="DUPLICATE",
                field="seq",
                fix=f"sign again with seq {self._follower.next_seq(tx.sender, tx.lane)}",
            ) from None

    async def _wait_certified(self, receipt: Receipt, deadline: float) -> None:
        try:
            async with asyncio.timeout_at(deadline):
                await self._follower.wait_certified(receipt.height)
        except TimeoutError:
            raise Unknown(
                f"executed at height {receipt.height}, but not certified in time",
                fix="ask GET /v1/receipt/{hash}/proof later",
            ) from None

    def _refusal(self, admission: Admission, signed: SignedTx) -> EdgoraError:
        tx = signed.tx
        next_seq = self._follower.next_seq(tx.sender, tx.lane)
        match admission.reason:
            case "CONFLICT":
                return Conflict(
                    f"another transaction with lane {tx.lane}, seq {tx.seq} of this sender is waiting",
                    field="seq",
                    fix="wait for its receipt, or use another lane",
                )
            case "POOL_FULL" | "SENDER_FULL":
                pool = "this node's pool" if admission.reason == "POOL_FULL" else "this sender's share of the pool"
                return TooMany(f"{pool} is full", retry_after_s=1, fix="send the identical bytes again in a second")
            case "LANE_GAP":
                return Refused(
                    f"seq {tx.seq} is too far above {next_seq}, the next one of lane {tx.lane}",
                    field="seq",
                    fix=f"send seq {next_seq} first",
                )
            case "EXPIRED" | "TOO_FAR":
                return self._out_of_window(signed)
            case "TOO_LARGE":
                return TooLarge(f"the transaction has more than {TX_OCTETS} bytes", field="payload", fix="send less")
            case "UNKNOWN_SENDER" | "TOO_MANY_LANES" as rule:  # of the receipt, only the code matters
                return rule_refused(Receipt(tx_hash=bytes(32), height=0, index=0, code=LedgerCode[rule], output=b""))
            case reason:
                return Unavailable(f"consensus takes no transactions here: {reason}", fix="use another node")
