"""Runs one replica, and performs the effects of its steps in the order that the replica relies on (ledger.md 1).

Rule 1: only one asyncio task steps the replica. Frames (encoded messages from peers), timers, verified signatures and
        client transactions queue in the inbox. The exception is a follower's frame, which gets a turn of its own
        between two others, as far as `follower_time` allows. So does an operator's ticket.
Rule 2: the driver works in turns. A turn feeds the queued inputs to the replica, one step each. The replica records
        them, and advances the protocol in the last step. The driver then fsyncs the log once, if any step requires it.
        Only after that does it send messages, store blocks and answer clients, in step order. The fsync blocks the
        event loop: a thread would cost more than the fsync itself, and all output has to wait for the fsync anyway.
Rule 3: a snapshot is stored after the blocks up to its height, and before the messages of its own step are sent. The
        log records that the snapshot replaces are deleted afterwards.
Rule 4: after a failed write or fsync, the driver produces no more output. The process exits, and the next process
        recovers from disk (ledger.md 12).
"""

import asyncio
import logging
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from edgora.foundation.stopping import cancel_and_wait
from edgora.foundation.timeouts import shielded
from edgora.ledger.effects import (
    ALL,
    Answer,
    Boot,
    ClientTx,
    ContractSeen,
    DurableState,
    Effects,
    Fault,
    Input,
    Recv,
    Restart,
    Send,
    TimerFired,
    ViewLeft,
)
from edgora.ledger.progress.status import ReplicaStatus
from edgora.node.consensus.driver_threads import SignatureChecks, StoreJob, StoreWriter
from edgora.node.consensus.follower_time import FollowerTime
from edgora.node.consensus.inbox import Frame, Inbox
from edgora.node.consensus.phase_log import PhaseLog
from edgora.ports.clock import Alarm, Clock
from edgora.ports.consensus import Admission, CheckpointView, PeerHandler, ViewStep
from edgora.ports.log import Log
from edgora.ports.store import BlockStore, PastBlock
from edgora.ports.transport import Registration, Transport
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.errors import EdgoraError, Unavailable, WireError
from edgora.wire.ledger.blocks import Kind, SignedTx
from edgora.wire.ledger.members import EpochRecord, Handover
from edgora.wire.ledger.pbft import (
    GetBlocks,
    GetChunk,
    Status,
    TrafficClass,
    TxGossip,
    decode_message,
    encode_message,
    traffic_class,
)
from edgora.wire.ledger.restarts import Ticket, split_checkpoint_epoch

_log = logging.getLogger(__name__)

_TURN_INPUTS = 64
"""The maximum number of inputs per turn. The limit bounds latency, because output waits for the end of the turn."""
_BYTES_PER_INPUT = 1024
"""A frame counts as one extra input for each multiple of this many bytes."""
_KEPT_VIEW_STEPS = 64
"""The number of recent view transitions kept for status queries."""
_KEPT_CHECKPOINTS = 16
"""The number of recent stable checkpoints kept for status queries."""
_FAULT_BURST = 10.0
"""The number of protocol violations that a peer may commit in a burst before its links are cut."""
_FROM_FOLLOWERS = (GetBlocks, GetChunk, Status, TxGossip)
"""All that a follower needs to say. Its other messages do not reach the replica."""


class StateMachine(Protocol):
    """The interface of `ledger.replica.Replica` that the driver uses. Tests substitute their own."""

    def step(self, now_ms: int, event: Input, *, more: bool = False) -> Effects: ...

    def status(self, now_ms: int) -> ReplicaStatus: ...

    def handover(self, epoch: int) -> Handover | None: ...


class _HeldEffects(NamedTuple):
    """A step's effects, held back until the end of the turn, and the log index of the step's first record."""

    effects: Effects
    first_record: int


class Driver:
    """Runs one replica over its ports. It is the transport's `Receiver`."""

    def __init__(
        self,
        core: StateMachine,
        *,
        clock: Clock,
        transport: Transport,
        log: Log,
        store: BlockStore,
        on_alarm: Callable[[str], None],
        check_threads: int = 2,
        registration_of: Callable[[int], Registration | None] = lambda _: None,
        on_decision: Callable[[Effects], None] = lambda _: None,
        on_term: Callable[[EpochRecord], None] = lambda _: None,
    ) -> None:
        """`on_alarm` is called with the reason when the replica stops voting permanently. It should dump the state.

        `on_decision` is called with a step's effects when the replica begins or ceases to vote, and must persist that before
        it returns. `registration_of` says which servers may follow the ledger.
        `on_term` gets each epoch's validators once they are decided.
        """
        self._core, self._clock, self._transport, self._log = core, clock, transport, log
        self._on_alarm, self._on_decision = on_alarm, on_decision
        self._on_term = on_term
        self.failed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """A future that raises the error that stopped the driver. `stop` cancels it."""
        self.handler: PeerHandler | None = None
        """Answers other nodes. The API process, the part of this node that serves clients, provides it."""
        self.fetch_documents: Callable[[], Awaitable[Sequence[ServerMetadata]]] | None = None
        """Gets this node's key documents from its API process."""
        self.later_members: set[int] = set()
        """The server ids of the validators of all known epochs but the first."""
        self._registration_of, self._follower_time = registration_of, FollowerTime()
        self.alarm: str | None = None
        """Why the replica has stopped voting for good, or None."""
        self.view_changes = 0
        self.sent_messages = Counter[str]()
        """By the name of their class, once for each receiver."""
        self.steps: deque[ViewStep] = deque(maxlen=_KEPT_VIEW_STEPS)
        """The last views that the replica left and entered."""
        self.checkpoints: deque[CheckpointView] = deque(maxlen=_KEPT_CHECKPOINTS)
        """The last checkpoints that became stable here."""
        self.stored_height = store.height()
        self.phases = PhaseLog(self.stored_height)
        self._last_stored_ms: int = clock.now_ms()
        self._inbox = Inbox()
        self._timers: dict[str, Alarm] = {}
        self._held: list[_HeldEffects] = []
        self._appended_end = self._synced_end = log.end
        """The end of the log as appended, and the end of its part that is fsynced."""
        self._want_sync = False
        self._writer = StoreWriter(store, log, self._on_stored)
        self._signature_checks = SignatureChecks(check_threads, self._inbox.put_own, self._fail)
        self._height_changed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._admission_waiters: dict[bytes, list[asyncio.Future[Admission]]] = {}
        """The `submit` calls that wait for an admission, by transaction hash."""
        self._fault_credit: dict[int, tuple[float, int]] = {}
        """By peer: (violations that it may still commit, time of the last update in ms)."""
        self._tasks: list[asyncio.Task[None]] = []

    # ---- lifecycle ---------------------------------------------------------------------------------------------------

    async def start(self, state: DurableState) -> None:
        """Boot the replica from its durable state and start running it. Return when the transport is up."""
        self._step(Boot(state))
        self._release()
        self._tasks = [asyncio.ensure_future(self._run_guarded(work)) for work in (self._run(), self._writer.run())]
        await self._transport.start(self, state.boot_nonce)

    def run_beside(self, work: Awaitable[None]) -> None:
        """Run `work` until the driver stops."""
        self._tasks.append(asyncio.ensure_future(self._run_guarded(work)))

    async def stop(self) -> None:
        """Stop immediately, as a crash would. Return when all threads and tasks have ended."""
        self.failed.cancel()
        for timer in self._timers.values():
            timer.cancel()
        await cancel_and_wait(*self._tasks)
        await self._transport.stop()
        self._fail_waiters(Unavailable("the consensus process is stopping"))
        for end_threads in (self._writer.close, self._signature_checks.close):
            await asyncio.to_thread(end_threads)
        self._log.close()

    def _fail(self, error: BaseException) -> None:
        """Stop all output after a fatal error. The owner of the driver then ends the process."""
        if not self.failed.done():
            _log.critical("the replica stops: %s", error)
            self.failed.set_exception(error)
            self.failed.exception()  # marks the exception as retrieved, so awaiting `failed` is optional
        self._held.clear()
        self._fail_waiters(Unavailable(f"consensus has failed here: {error}"))
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()

    def _fail_waiters(self, error: EdgoraError) -> None:
        for futures in self._admission_waiters.values():
            for future in futures:
                if not future.done():
                    future.set_exception(error)
        self._admission_waiters.clear()
        if not self._height_changed.done():
            self._height_changed.set_exception(error)
            self._height_changed.exception()  # marks the exception as retrieved, in case nobody waits

    async def _run_guarded(self, work: Awaitable[None]) -> None:
        try:
            await work
        except Exception as error:  # any error stops the driver, and `failed` raises it
            self._fail(error)

    # ---- inputs ------------------------------------------------------------------------------------------------------

    async def received(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        await self._inbox.put_frame(peer, traffic, data)

    async def received_from_follower(self, peer: int, data: bytes) -> None:
        await self._follower_time.run(peer, partial(self._take_followers_turn, peer, data))

    def _take_followers_turn(self, peer: int, data: bytes) -> None:
        if self.failed.done() or (event := self._decode(peer, data)) is None:
            return
        if not isinstance(event.message, _FROM_FOLLOWERS):
            return
        try:
            self._step(event)
            self._release()
        except Exception as error:  # any error stops the driver, and `failed` raises it
            self._fail(error)

    def tell(self, contract: ContractSeen) -> None:
        self._inbox.put_own(contract)

    def restart(self, ticket: Ticket) -> str:
        """Give the replica its operator's consent to a restart. Return why it refuses, or ""."""
        if self.failed.done():
            raise Unavailable("consensus has stopped here")
        try:
            effects = self._step(Restart(ticket))
            self._release()
        except Exception as error:  # any error stops the driver, and `failed` raises it
            self._fail(error)
            raise Unavailable(f"consensus has failed here: {error}") from error
        return effects.refusal

    def registration(self, server: int) -> Registration | None:
        return self._registration_of(server)

    async def own_documents(self) -> Sequence[ServerMetadata]:
        if self.fetch_documents is None:
            raise Unavailable("the API process of this node is not up")
        return await self.fetch_documents()

    async def asked(self, peer: int, request: bytes) -> bytes:
        """Pass a peer's request to this node's API process, and return the answer."""
        if self.handler is None:
            raise Unavailable("the API process of this node is not up")
        return await self.handler(peer, request)

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        """Pass a transaction to the replica and wait for its admission. The caller must have verified the signature."""
        if self.failed.done():
            raise Unavailable("consensus has stopped here")
        if self.alarm is not None:
            return Admission(admitted=False, reason="ALARM")
        admission: asyncio.Future[Admission] = asyncio.get_running_loop().create_future()
        if not self._inbox.put_client(ClientTx(tx, tx_hash)):
            return Admission(admitted=False, reason="POOL_FULL")
        self._admission_waiters.setdefault(tx_hash, []).append(admission)
        return await admission

    async def heights(self) -> AsyncIterator[int]:
        """Yield the stored height now and whenever it grows. A slow reader skips to the newest height."""
        seen = -1
        while True:
            if self.stored_height > seen:
                seen = self.stored_height
                yield seen
            else:
                await shielded(self._height_changed)  # a cancelled reader must not cancel the shared future

    async def store_history(self, blocks: Sequence[PastBlock]) -> None:
        """Queue skipped blocks for the store, as one job, so that they do not count as a backlog of the replica."""
        await self._writer.wait_for_space()
        self._writer.put(
            [StoreJob(history=[past for past in blocks if past.stored.block.header.height <= self.stored_height])]
        )

    def ms_since_block(self) -> int:
        """Return the time since this node last stored a block."""
        return max(0, self._clock.now_ms() - self._last_stored_ms)

    def status(self) -> ReplicaStatus:
        return self._core.status(self._clock.now_ms())

    def handover(self, epoch: int) -> Handover | None:
        return self._core.handover(epoch)

    # ---- stepping ----------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        while True:
            await self._inbox.ready()
            await self._writer.wait_for_space()
            events, budget = self._take_inputs(_TURN_INPUTS)
            while events:
                for position, event in enumerate(events, 1):
                    self._step(event, more=position < len(events))
                events, budget = self._take_inputs(budget)  # new inputs, such as signatures that were verified inline
            self._release()
            await asyncio.sleep(0)  # let other tasks run, even if the inbox never empties

    def _take_inputs(self, budget: int) -> tuple[Sequence[Input], int]:
        """Take inputs from the inbox until `budget` is used up. Return them and the remaining budget."""
        events: list[Input] = []
        while budget > 0 and (item := self._inbox.take()) is not None:
            budget -= 1
            if isinstance(item, Frame):
                budget -= len(item.data) // _BYTES_PER_INPUT
                if (event := self._decode(item.peer, item.data)) is not None:
                    events.append(event)
            else:
                events.append(item)
        return events, budget

    def _decode(self, peer: int, data: bytes) -> Recv | None:
        try:
            return Recv(peer, decode_message(data))
        except WireError as error:
            self._count_fault(Fault(peer, error.detail))
            return None

    def _step(self, event: Input, *, more: bool = False) -> Effects:
        """Step the replica and hold its output for `_release`. `more` tells it that another input follows at once."""
        now_ms = self._clock.now_ms()
        effects = self._core.step(now_ms, event, more=more)
        first_record = self._appended_end
        if effects.persist:
            self._appended_end = self._log.append(effects.persist, compacted=effects.compacted)
        self._want_sync |= effects.sync
        if effects.voting_status is not None:
            self._on_decision(effects)
        for member in effects.members:
            self.later_members.add(member.server)
            if member.link_key:  # a founder keeps its link, even if the application does not know the key
                self._transport.add_peer(member)
        if effects.newest_term is not None:
            self._on_term(effects.newest_term)
        self._record_history(effects)
        self._record_phases(event, effects, now_ms)
        if effects.send or effects.executed or effects.answers or effects.snapshot or effects.compacted:
            self._held.append(_HeldEffects(effects, first_record))
        for timer in effects.timers:
            self._set_timer(timer.name, timer.deadline_ms)
        for verify in effects.verify:
            self._signature_checks.check(verify)
        for fault in effects.faults:
            self._count_fault(fault)
        for evidence in effects.evidence:
            _log.error("evidence of offence %d against validator %d", evidence.offence, evidence.accused)
        if effects.alarm is not None and self.alarm is None:
            self.alarm = effects.alarm
            _log.critical("voting has stopped for good: %s", effects.alarm)
            self._on_alarm(effects.alarm)
        return effects

    def _record_phases(self, event: Input, effects: Effects, now_ms: int) -> None:
        if isinstance(event, Recv):
            self.phases.note(event.peer, event.message, now_ms)
        for send in effects.send:
            if send.dest == ALL:  # what goes to one peer repeats or forwards a message
                self.phases.note(None, send.message, now_ms)
        for executed in effects.executed:
            has_task = any(signed.tx.kind == Kind.TASK for signed in executed.block.txs)
            self.phases.note_executed(executed.block.header.height, now_ms, has_task=has_task)

    def _record_history(self, effects: Effects) -> None:
        """Record view transitions and stable checkpoints for later status queries."""
        if not effects.views and effects.stable is None:
            return
        now = self._clock.now_ms()
        for transition in effects.views:
            if isinstance(transition, ViewLeft):
                self.view_changes += 1
                step = ViewStep(
                    now,
                    entered=False,
                    view=transition.wanted,
                    primary=transition.primary,
                    left=transition.view,
                    why=transition.why,
                    asked=(),
                    height=self.phases.height + 1,
                )
            else:
                step = ViewStep(
                    now,
                    entered=True,
                    view=transition.view,
                    primary=transition.primary,
                    left=None,
                    why="",
                    asked=transition.asked,
                    height=self.phases.height + 1,
                )
            self.steps.append(step)
        if effects.stable is not None:
            body = effects.stable.body
            status = self.status()
            epoch, _ = split_checkpoint_epoch(body.epoch)
            signers = tuple(status.server_id(epoch, index) for index in effects.stable.signers())
            self.checkpoints.append(CheckpointView(now, body.height, body.block_hash, body.state_root, signers))

    def _set_timer(self, name: str, deadline_ms: int | None) -> None:
        previous = self._timers.pop(name, None)
        if previous is not None:
            previous.cancel()
        if deadline_ms is not None:
            self._timers[name] = self._clock.call_at(deadline_ms, partial(self._ring, name, deadline_ms))

    def _ring(self, name: str, deadline_ms: int) -> None:
        # A clock that runs slow, as after it was set back, rings early. The replica ignores that, and still waits.
        if self._clock.now_ms() < deadline_ms:
            self._set_timer(name, deadline_ms)
        self._inbox.put_own(TimerFired(name))

    def _count_fault(self, fault: Fault) -> None:
        """Count a protocol violation by a peer (ledger.md 16).

        A token bucket allows a burst of _FAULT_BURST violations and one more per second. Beyond that, the peer's
        links are cut for a while.
        """
        now = self._clock.now_ms()
        credit, updated_ms = self._fault_credit.get(fault.peer, (_FAULT_BURST, now))
        credit = min(_FAULT_BURST, credit + (now - updated_ms) / 1000) - 1
        _log.warning("server %d: %s", fault.peer, fault.reason)
        if credit < 0:
            self._transport.cut(fault.peer, fault.reason)
            credit = _FAULT_BURST
        self._fault_credit[fault.peer] = (credit, now)

    # ---- outputs -----------------------------------------------------------------------------------------------------

    def _release(self) -> None:
        """End a turn: write the log, fsync it if a step requires that, and then perform the held effects."""
        held, self._held = self._held, []
        if self._want_sync and self._synced_end < self._appended_end:
            self._synced_end = self._log.flush()
        else:
            self._log.write()
        self._want_sync = False
        for item in held:
            self._perform_effects(item)

    def _perform_effects(self, held: _HeldEffects) -> None:
        effects = held.effects
        for answer in effects.answers:
            for future in self._admission_waiters.pop(answer.hash, ()):
                if not future.done():
                    future.set_result(Admission(admitted=answer.admitted, reason=_admission_reason(answer)))
        jobs = [StoreJob(executed=executed) for executed in effects.executed]
        if effects.snapshot is not None:
            jobs.append(StoreJob(snapshot=effects.snapshot, send=effects.send))
        else:
            self._send(effects.send)
        if effects.compacted:
            jobs.append(StoreJob(drop_before=held.first_record))
        self._writer.put(jobs)

    def _send(self, sends: Sequence[Send]) -> None:
        for send in sends:
            data = encode_message(send.message)
            traffic = traffic_class(send.message)
            peers = self._transport.peers if send.dest == ALL else (send.dest,)
            self.sent_messages[type(send.message).__name__] += len(peers)
            for peer in peers:
                self._transport.send(peer, traffic, data)

    def _on_stored(self, jobs: Sequence[StoreJob]) -> None:
        """Send the messages that waited for these jobs (rule 3), and wake the readers of `heights`."""
        height = self.stored_height
        for job in jobs:
            if job.executed is not None:
                height = max(height, job.executed.block.header.height)
            if job.snapshot is not None:
                height = max(height, job.snapshot.height)  # a snapshot from peers may have no block after it yet
            self._send(job.send)
        if height > self.stored_height:
            self.stored_height = height
            self._last_stored_ms = self._clock.now_ms()
            changed, self._height_changed = self._height_changed, asyncio.get_running_loop().create_future()
            changed.set_result(None)


def _admission_reason(answer: Answer) -> str:
    """Translate the pool's answer into a reason of `ports.consensus.Admission`."""
    if answer.admitted:
        return ""
    code = answer.reason.upper()
    return "LANE_GAP" if code == "GAP" else code
