"""Delivers results to UEs: either the sealed result alone, or the task with its proofs and result in one response."""

import asyncio
import contextlib

from cachetools import FIFOCache
from msgspec.structs import replace

from edgora.node.data.attestations import Attestations
from edgora.node.data.bulk import Bulk
from edgora.node.limits.threads import MAX_INLINE_OCTETS
from edgora.node.view import resources
from edgora.node.view.archive import TaskRecord
from edgora.node.view.follower import BLOCK_WAIT_S, AppliedBlock, Follower
from edgora.node.view.member import wait_at_most
from edgora.node.view.proofs import Proofs
from edgora.node.view.queries import Queries
from edgora.wire import rest
from edgora.wire.errors import Conflict, NotFound, Unavailable
from edgora.wire.market.events import ResultFiled, TaskEnded
from edgora.wire.market.transactions import ResultCode, TaskState, filed_code

WITHHELD_STATES = frozenset((TaskState.LATE, TaskState.DISPUTED))
"""The states in which the UE pays nothing for a result, and so does not get it."""
MAX_AWAITED = 16_384
"""The maximum number of tasks with a wake-up event. A request whose event is evicted wakes after POLL_S."""
POLL_S = 5.0
"""The interval at which a waiting request checks its task even without a ledger event."""
_RELAY_S = 4.0
"""How long other servers are asked for a log. A client waits a little longer."""
_LOG_WITH_RESULT_S = 0.3
"""How long a result waits for its log. Without it, the client asks for the log in a request of its own."""
_UNFILED = frozenset((TaskState.OPEN, TaskState.ASSIGNED))
"""The states before the executor has filed a result on the ledger."""
_ATTESTATION_WAIT_S = 0.5
"""A quorum's signatures come far sooner, unless a validator is away and another one has missed the block."""


class Deliveries:
    """Gets results through `bulk`, from this node's own copy or from the servers that hold one."""

    def __init__(
        self, follower: Follower, queries: Queries, proofs: Proofs, bulk: Bulk, attestations: Attestations | None = None
    ) -> None:
        self._attestations = attestations
        self._follower, self._queries, self._proofs, self._bulk = follower, queries, proofs, bulk
        self._wakeups = FIFOCache[bytes, asyncio.Event](MAX_AWAITED)
        follower.listen(self._on_block)

    async def sealed_result(self, record: TaskRecord, apart: list[bytes] | None = None) -> rest.SealedResult:
        """Return the sealed result of a task. A large ciphertext is put into `apart`, if that is given, and left out.

        Raises Conflict if the result is withheld (WITHHELD_STATES), NotFound if there is no result, and Unavailable if
        no holder can be reached.
        """
        filed = record.result
        state = record.cause or self._queries.state(record)  # for a refunded task, the state that ended it
        if state in WITHHELD_STATES:
            raise Conflict(
                f"the task is {state.name}: its result is not served",
                field="id",
                fix="nothing was charged; offer the task anew",
            )
        if filed is None or filed.cipher_digest is None:
            why = self._queries.task(record).why
            raise NotFound(f"there is no result: {why}", field="id", fix="wait for the ResultFiled event of the task")
        if self._queries.awaits_confirmation(record):
            raise NotFound(
                "the offer asks for a verified result, and too few servers have confirmed this one yet",
                field="id",
                fix="wait for the task's delivery",
            )
        servers = [*filed.holders, filed.executor]
        envelope, server = await self._bulk.sealed_result(record.offer_id, filed.code, filed.cipher_digest, servers)
        if apart is not None and len(envelope.ciphertext) > MAX_INLINE_OCTETS:
            apart.append(envelope.ciphertext)
            envelope = replace(envelope, ciphertext=b"")
        return resources.build(
            rest.SealedResult,
            filed,
            task=record.offer_id,
            code=filed_code(record.offer, ResultCode(filed.code)),
            envelope=envelope.to_jwe(),
            server=server,
            log=await self._log_with_result(record, server),
        )

    async def _log_with_result(self, record: TaskRecord, supplier: int) -> rest.JweEnvelope | None:
        """Return our copy of a run's log, or else that of the server that has just supplied the result."""
        if (log := await self._bulk.read_log(record.offer_id)) is not None:
            return log.to_jwe()
        # A classic run rarely leaves a log, and a channel's come with its answers.
        is_wanted = record.offer.runtime and not record.offer.is_channel
        if (filed := record.result) is not None and supplier not in (keepers := (*filed.holders, filed.executor)):
            supplier = keepers[0]  # our copy of the result is from an earlier relay, which keeps no log
        if is_wanted and supplier != self._bulk.own_server:
            with contextlib.suppress(TimeoutError, Unavailable):
                async with asyncio.timeout(_LOG_WITH_RESULT_S):
                    return await self._bulk.files.downloads.log(supplier, record.offer_id, _RELAY_S / 3)
        return None

    async def relayed_log(self, record: TaskRecord) -> rest.JweEnvelope | None:
        """Fetch a result's sealed log for a user who may not reach its servers. None if its executor says there is none.

        Raises NotFound if no server gives it in time.
        """
        if (filed := record.result) is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RELAY_S):
                    for server in (*filed.holders, filed.executor):
                        with contextlib.suppress(Unavailable):
                            log = await self._bulk.files.downloads.log(server, record.offer_id, _RELAY_S / 3)
                            if log is not None or server == filed.executor:
                                return log
        raise NotFound("neither its executor nor a holder gives this task's log", field="id", fix="ask them yourself")

    async def wait_for_delivery(
        self, offer_id: bytes, timeout_ms: int, *, attested: bool = False, apart: list[bytes] | None = None
    ) -> rest.TaskDelivery:
        """Return a task with its proofs and, if available, its result.

        Waits until the result is certified, with its confirmations if the offer asks for them, or until the task ends
        without a result, its executor needs the input from the UE, or the timeout expires. With `attested`, one
        round of signatures may certify the result.
        """
        attestations = self._attestations if attested else None
        archive = self._follower.archive
        record = archive.task(offer_id)
        assigned_ms = record.assigned_ms
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_ms / 1000):
                while not self._is_certified(record, attestations) and not self._ended_without_result(record):
                    lacks_input = record.reason is not None and record.reason.code == "UNAVAILABLE"
                    if lacks_input and record.state == TaskState.ASSIGNED and record.assigned_ms != assigned_ms:
                        break
                    if record.result:
                        await self._wait_for_certificate(record, attestations)
                    else:
                        await self._wait_for_change(offer_id)
                    record = archive.task(offer_id)
        prover = Proofs(self._follower, attestations.certified) if attestations else self._proofs
        proofs = prover.of_task(resources.hex_of(offer_id))
        result = None
        is_confirmed = not (record.confirming_txs and self._uncertified(record, attestations))
        if is_confirmed and any(proof.name == "RESULT_HASH" for proof in proofs.items):
            with contextlib.suppress(Conflict, NotFound, Unavailable):  # the client asks another node
                result = await self.sealed_result(record, apart)
        return rest.TaskDelivery(task=self._queries.task(record), proofs=proofs, result=result)

    async def _wait_for_certificate(self, record: TaskRecord, attestations: Attestations | None) -> None:
        """Wait for a signature or a block. Ask for a block if nothing else is going to certify the filed result."""
        follower = self._follower
        change = follower.wait_for_block if attestations is None else attestations.wait_for_change
        if self._queries.awaits_confirmation(record) or not (missing := self._uncertified(record, attestations)):
            await change()
            return
        is_attested = (
            attestations is not None
            and attestations.come_here(record.offer.source)
            # Signatures for earlier blocks are sent first, so those that are still missing then will not come.
            and max(follower.proven_heights(record)) in missing
        )
        try:
            async with asyncio.timeout(_ATTESTATION_WAIT_S if is_attested else BLOCK_WAIT_S):
                await change()
        except TimeoutError:
            await follower.ask_for_block()

    async def _wait_for_change(self, offer_id: bytes) -> None:
        """Wait until the task gets a result or ends, but at most POLL_S.

        The timeout is needed because a state transfer can change the task without an event.
        """
        await wait_at_most(POLL_S, self._wakeups.setdefault(offer_id, asyncio.Event()).wait())

    def _on_block(self, applied: AppliedBlock) -> None:
        if self._wakeups:
            for item in applied.events:
                if isinstance(item.event, (ResultFiled, TaskEnded)) and item.event.offer_id in self._wakeups:
                    self._wakeups.pop(item.event.offer_id).set()

    def _ended_without_result(self, record: TaskRecord) -> bool:
        """Return whether the task ended without a result to deliver."""
        if record.cause is not None:  # it ended unpaid
            return True
        filed = record.result
        return self._queries.state(record) not in _UNFILED and (filed is None or filed.cipher_digest is None)

    def _is_certified(self, record: TaskRecord, attestations: Attestations | None) -> bool:
        """Return whether a quorum has certified the blocks in which the task's result was filed and confirmed."""
        is_filed = record.result_tx is not None and self._queries.state(record) not in _UNFILED
        return is_filed and not (self._queries.awaits_confirmation(record) or self._uncertified(record, attestations))

    def _uncertified(self, record: TaskRecord, attestations: Attestations | None) -> set[int]:
        """Return the blocks of a task's proof that neither a later header nor a round of signatures certifies yet."""
        follower = self._follower
        recent = (height for height in follower.proven_heights(record) if height > follower.certified_height)
        return {height for height in recent if attestations is None or attestations.certified(height) is None}
