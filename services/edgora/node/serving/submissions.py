"""Handles a UE's requests to submit, cancel or dispute a task, and to explain why a task waits.

Rule 1: every request is checked before it is ordered. A refusal names the invalid field and says what to do.
Rule 2: a task is accepted once its TASK receipt has code 0. Resending the same bytes gives the same answer.
"""

import asyncio
from collections.abc import Callable
from typing import Protocol

from edgora.crypto.sign import recover
from edgora.market.reasons import reason_sentence
from edgora.node.data.uploads import parse_result_key
from edgora.node.limits.load_shedding import LoadShedder
from edgora.node.serving.gateway import Gateway, TxProgress, rule_refused
from edgora.node.serving.idempotency import IDEMPOTENCY_KEYS, IdempotencyKeys
from edgora.node.view import resources
from edgora.node.view.member import Member
from edgora.node.view.queries import Queries, consensus_sentence
from edgora.ports.journal import Journal
from edgora.ports.tracing import Stage
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import BadSignature, EdgoraError, RuleRefused, Unknown
from edgora.wire.ledger.blocks import Kind, LedgerCode, OrderedTx, Receipt, SignedTx, Tx
from edgora.wire.market.transactions import MAX_MODULE as MODULE_OCTETS
from edgora.wire.market.transactions import Cancel, Code, Dispute, Offer, OfferFlag, Reason, Refute, Stored, TaskPayload

__all__ = ["IDEMPOTENCY_KEYS", "MODULE_OCTETS", "ChainWatch", "Submissions"]


class ChainWatch(Protocol):
    """The duty that files Head facts for this node. A Head reports a block of the chain and its time to the ledger."""

    async def look(self) -> None:
        """File a Head fact now, because a task is waiting for a recent observation of the chain (contracts.md 9)."""
        ...


class Submissions:
    """Submits the transactions of UEs to the ledger."""

    def __init__(
        self,
        member: Member,
        gateway: Gateway,
        chain_watch: ChainWatch,
        queries: Queries,
        shedder: LoadShedder,
        journal: Journal | None = None,
    ) -> None:
        self._member, self._gateway, self._chain_watch = member, gateway, chain_watch
        self._queries, self._shedder = queries, shedder
        self._idempotency_keys = IdempotencyKeys("tasks", journal)
        self.start_ahead: Callable[[bytes, Offer], None] = lambda _offer_id, _offer: None
        """Hears of each task that has passed the checks, before it is ordered."""
        self._unordered: dict[bytes, int] = {}
        """The arrival time in ms of each task that is not ordered yet, by offer id."""

    async def why(self, task_id: str) -> rest.Why:
        """Explain why a task waits, even if it is not ordered yet."""
        follower = self._member.follower
        offer_id = resources.unhex(task_id, "id")
        arrived_ms = self._unordered.get(offer_id)
        if arrived_ms is None or offer_id in follower.archive.tasks:
            return self._queries.why(follower.archive.task(offer_id))
        status = await self._gateway.consensus.status()
        reason = Reason("NOT_ORDERED", offer_id.hex(), (status.votes, status.quorum))
        return rest.Why(
            task=task_id,
            state="UNORDERED",
            sentence=f"{reason_sentence(reason)}; {consensus_sentence(status)}",
            reasons=[resources.reason(reason)],
            choice=None,
            since_ms=arrived_ms,
            height=follower.height,
            time_ms=follower.header_time_ms,
        )

    # ---- opening a task

    async def open_task(
        self, body: rest.TaskSubmission, timeout_ms: int, idempotency_key: str | None = None
    ) -> rest.TaskAccepted:
        """Order a TASK and return once its receipt has code 0."""
        with self._shedder.track_request():
            return await self._open_task(body, timeout_ms, idempotency_key)

    async def _open_task(
        self, body: rest.TaskSubmission, timeout_ms: int, idempotency_key: str | None
    ) -> rest.TaskAccepted:
        member = self._member
        offer = resources.offer_of(body.offer)
        parse_result_key(resources.unhex(body.result_key, "result_key"), offer)  # only to validate it
        stored = resources.unhex(body.stored, "stored")
        voucher = None if body.voucher is None else resources.voucher_of(body.voucher)
        signed = _signed_tx(Kind.TASK, offer.ue, body, encode(TaskPayload(offer, stored, voucher)))
        tx_hash = self._gateway.check(signed, is_rebuilt=True)
        self._idempotency_keys.check(idempotency_key, tx_hash, offer.ue)
        offer_id = offer.digest(member.genesis.market_domain())
        start_ms = self._unordered[offer_id] = member.clock.now_ms()
        failure: str | None = "given up by the client"  # the span's error, unless it is replaced below
        try:
            if member.follower.receipt(tx_hash) is None:  # an executed transaction skips these checks (rule 2)
                self._check_stored(offer, stored)
                self._gateway.check_new(signed)
                timeout_ms = await self._precheck(offer, signed.tx, tx_hash, timeout_ms)
                self._idempotency_keys.bind(idempotency_key, tx_hash, offer.ue)
                self.start_ahead(offer_id, offer)
            ordered = await self._gateway.order(signed, tx_hash, "committed", timeout_ms)
            failure = None
        except EdgoraError as error:
            failure = error.detail
            raise
        finally:
            self._unordered.pop(offer_id, None)
            self._member.record_span(offer_id, Stage.ORDER, start_ms, member.index, error=failure, node=member.index)
        return resources.build(
            rest.TaskAccepted,
            height=_require_accepted(ordered).height,
            task=self._queries.task(member.follower.archive.task(offer_id)),
            tx_hash=tx_hash,
            location=f"/v1/tasks/{resources.hex_of(offer_id)}",
        )

    def _check_stored(self, offer: Offer, stored: bytes) -> None:
        """Check `stored`, the signature with which the source (the server that took the upload) confirms the input."""
        source, genesis = self._member.market.server(offer.source), self._member.genesis
        if source is None:
            raise RuleRefused(
                f"no registered server has id {offer.source}",
                rule="SOURCE_UNKNOWN",
                field="offer.source",
                fix="name the server that the input was uploaded to",
            )
        digest = Stored(offer.digest(genesis.market_domain())).digest(genesis.ledger_domain())
        if recover(digest, stored) != source.signer:
            raise BadSignature(
                f"stored is not server {offer.source}'s signature for this offer",
                field="stored",
                fix=f"PUT the sealed input to server {offer.source} and use its answer",
            )

    async def _precheck(self, offer: Offer, tx: Tx, tx_hash: bytes, timeout_ms: int) -> int:
        """Refuse early a task that the ledger would refuse. Return the remaining timeout in ms.

        If the task only lacks a recent observation of the chain, file a Head fact and wait for the Heads of the other
        validators.
        """
        by_voucher = not offer.flags & OfferFlag.BY_LOCK  # only payment by voucher needs that observation
        try:
            async with asyncio.timeout(timeout_ms / 1000) as timer:
                while self._check_prediction(tx, tx_hash, may_wait=by_voucher) != LedgerCode.OK:
                    height = self._member.follower.height
                    await self._chain_watch.look()
                    if self._member.follower.height == height:
                        await self._member.follower.wait_for_block()
        except TimeoutError:
            raise Unknown(
                "the validators have not seen the chain in time; the task was not ordered",
                fix="send the identical bytes again",
            ) from None
        remaining_s = (timer.when() or 0) - asyncio.get_running_loop().time()
        return max(1, int(1000 * remaining_s))

    def _check_prediction(self, tx: Tx, tx_hash: bytes, *, may_wait: bool = False) -> int:
        """Predict the ledger's code for `tx`. Return 0, or CHAIN_NOT_SEEN if `may_wait`; else raise RuleRefused."""
        outcome = self._member.follower.predict(OrderedTx(tx_hash, tx), self._member.clock.now_ms())
        if outcome.code != LedgerCode.OK and not (may_wait and outcome.code == Code.CHAIN_NOT_SEEN):
            # `rule_refused` reads only the code and the output, which in a receipt starts with the 2-byte kind.
            raise rule_refused(Receipt(tx_hash, height=0, index=0, code=outcome.code, output=bytes(2) + outcome.output))
        return outcome.code

    # ---- cancelling and disputing a task

    async def cancel(self, task_id: str, order: rest.CancelOrder, timeout_ms: int) -> rest.Task:
        """Order a CANCEL and return the task once the receipt has code 0."""
        return await self._act_on(Kind.CANCEL, Cancel, task_id, order, timeout_ms)

    async def dispute(self, task_id: str, order: rest.CancelOrder, timeout_ms: int) -> rest.Task:
        """Order a DISPUTE and return the task once the receipt has code 0."""
        return await self._act_on(Kind.DISPUTE, Dispute, task_id, order, timeout_ms)

    async def refute(self, task_id: str, order: rest.RefuteOrder, timeout_ms: int) -> rest.Task:
        proof = decode(resources.unhex(order.proof, "proof"), Refute)
        return await self._act_on(Kind.REFUTE, lambda _: proof, task_id, order, timeout_ms)

    async def _act_on(
        self,
        kind: Kind,
        payload_for: Callable[[bytes], Cancel | Dispute | Refute],
        task_id: str,
        order: rest.CancelOrder | rest.RefuteOrder,
        timeout_ms: int,
    ) -> rest.Task:
        task = self._member.follower.archive.task(resources.unhex(task_id, "id"))
        signed = _signed_tx(kind, task.offer.ue, order, encode(payload_for(task.offer_id)))
        tx_hash = self._gateway.check(signed, is_rebuilt=True)
        if self._member.follower.receipt(tx_hash) is None:
            self._check_prediction(signed.tx, tx_hash)
        _require_accepted(await self._gateway.order(signed, tx_hash, "committed", timeout_ms))
        return self._queries.task(self._member.follower.archive.task(task.offer_id))


def _signed_tx(
    kind: Kind, ue: bytes, order: rest.TaskSubmission | rest.CancelOrder | rest.RefuteOrder, payload: bytes
) -> SignedTx:
    """Rebuild the transaction that a UE signed."""
    tx = Tx(int(kind), ue, order.lane, order.seq, order.valid_until_height, payload)
    return SignedTx(tx, resources.unhex(order.signature, "signature"))


def _require_accepted(ordered: TxProgress) -> Receipt:
    """Return the receipt of an accepted transaction. Raises RuleRefused if its code is not 0."""
    assert ordered.receipt is not None
    if ordered.receipt.code != LedgerCode.OK:
        raise rule_refused(ordered.receipt)
    return ordered.receipt
