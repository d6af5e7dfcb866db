"""Runs one replica: performs what its steps ask for, in the order that the replica relies on (ledger.md 1).

Rule 1: only one task steps the replica. Frames, timers, finished checks and client transactions wait in the inbox.
Rule 2: a turn takes what waits in the inbox, step by step, and the replica acts at the last step. Then it syncs the log
        once, if one of these steps demands it. Only then does anything leave that they send, store or answer, in the order
        of the steps. The event loop waits for the disk meanwhile: to hand the sync to a thread would cost more than it
        takes, and nothing could leave before its end anyway.
Rule 3: a snapshot is stored after the blocks up to its height, and before the messages of its own step leave. After that
        the log records that it replaces are deleted.
Rule 4: after a write or sync that failed, nothing leaves any more. The process ends, and the next one reads the disk
        (ledger.md 12).
"""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from typing import NamedTuple, Protocol

from edgora.ledger.effects import (
    ALL,
    Answer,
    Boot,
    ClientTx,
    DurableState,
    Effects,
    Fault,
    Input,
    Recv,
    Send,
    TimerFired,
    ViewLeft,
    VotingStatus,
)
from edgora.ledger.status import ReplicaStatus
from edgora.node.driver_threads import SignatureChecks, StoreJob, StoreWriter
from edgora.node.inbox import Frame, Inbox
from edgora.ports.clock import Alarm, Clock
from edgora.ports.consensus import Admission, CheckpointView, PeerHandler, ViewStep
from edgora.ports.log import Log
from edgora.ports.store import BlockStore
from edgora.ports.transport import Transport
from edgora.wire.errors import EdgoraError, Unavailable, WireError
from edgora.wire.ledger import SignedTx
from edgora.wire.pbft import TrafficClass, decode_message, encode_message, traffic_class

__all__ = ["Core", "Driver", "StateMachine"]

_log = logging.getLogger(__name__)

_TURN, _LARGE = 64, 1024
"""A turn takes at most _TURN inputs, because what they send waits for its end. A frame counts as one more for each _LARGE
octets."""
_STEPS, _CHECKPOINTS = 64, 16
_CREDIT = 10.0
"""Faults that a peer may have at once."""


class StateMachine(Protocol):
    """`ledger.replica.Replica`, or a test's stand-in."""

    def step(self, now_ms: int, event: Input, *, more: bool = False) -> Effects: ...

    def status(self, now_ms: int) -> ReplicaStatus: ...


class _Held(NamedTuple):
    """What a step wants to send, store or answer, and the log index of its first record."""

    effects: Effects
    first: int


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
        on_voting_status: Callable[[VotingStatus], None] = lambda _: None,
        check_threads: int = 2,
    ) -> None:
        """on_alarm is told the reason when the replica stops voting for good; it should dump the state.

        on_voting_status hears whether a replica without a log may vote, and must have noted it on the disk when it returns.
        """
        self._core, self._clock, self._transport, self._log = core, clock, transport, log
        self._on_alarm, self._on_voting_status = on_alarm, on_voting_status
        self.failed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Ends with the error that stopped the driver; `stop` cancels it."""
        self.handler: PeerHandler | None = None
        """Our API half's answers to other nodes."""
        self.alarm: str | None = None
        self.view_changes = 0
        self.steps: deque[ViewStep] = deque(maxlen=_STEPS)
        """The last views that the replica left and entered."""
        self.checkpoints: deque[CheckpointView] = deque(maxlen=_CHECKPOINTS)
        """The last checkpoints that became stable here."""
        self.stored_height = store.height()
        self._progress_ms: int = clock.now_ms()
        self._inbox = Inbox()
        self._timers: dict[str, Alarm] = {}
        self._held: list[_Held] = []
        self._appended = self._durable = log.end
        self._want_sync = False
        self._writer = StoreWriter(store, log, self._stored)
        self._checks = SignatureChecks(check_threads, self._inbox.put_own, self._fail)
        self._height_changed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting: dict[bytes, list[asyncio.Future[Admission]]] = {}
        self._credit: dict[int, tuple[float, int]] = {}
        self._tasks: list[asyncio.Task[None]] = []

    # ---- life --------------------------------------------------------------------------------------------------------

    async def start(self, state: DurableState) -> None:
        """Boot the core from its disk and go. Returns when the transport is up."""
        self._step(Boot(state))
        self._release()
        self._tasks = [asyncio.ensure_future(self._guarded(work)) for work in (self._run(), self._writer.run())]
        await self._transport.start(self, state.boot_nonce)

    async def stop(self) -> None:
        """Stop at once, as a crash would. Returns when all threads and tasks have ended."""
        self.failed.cancel()
        for timer in self._timers.values():
            timer.cancel()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._transport.stop()
        self._abandon(Unavailable("the consensus process is stopping"))
        for end_threads in (self._writer.close, self._checks.close):
            await asyncio.to_thread(end_threads)
        self._log.close()

    def _fail(self, error: BaseException) -> None:
        """Send and store nothing more. The owner of the driver ends the process."""
        if not self.failed.done():
            _log.critical("the replica stops: %s", error)
            self.failed.set_exception(error)
            self.failed.exception()  # marks it as seen: nobody has to await it
        self._held.clear()
        self._abandon(Unavailable(f"consensus has failed here: {error}"))
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()

    def _abandon(self, error: EdgoraError) -> None:
        for futures in self._waiting.values():
            for future in futures:
                if not future.done():
                    future.set_exception(error)
        self._waiting.clear()
        if not self._height_changed.done():
            self._height_changed.set_exception(error)
            self._height_changed.exception()

    async def _guarded(self, work: Coroutine[object, object, None]) -> None:
        try:
            await work
        except Exception as error:
            self._fail(error)

    # ---- inputs ------------------------------------------------------------------------------------------------------

    async def received(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        await self._inbox.put_frame(peer, traffic, data)

    async def asked(self, peer: int, request: bytes) -> bytes:
        if self.handler is None:
            raise Unavailable("the API half of this node is not up")
        return await self.handler(peer, request)

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        """Give the replica a transaction whose signature was checked, and wait for its answer."""
        if self.failed.done():
            raise Unavailable("consensus has stopped here")
        if self.alarm is not None:
            return Admission(admitted=False, reason="ALARM")
        answer: asyncio.Future[Admission] = asyncio.get_running_loop().create_future()
        if not self._inbox.put_client(ClientTx(tx, tx_hash)):
            return Admission(admitted=False, reason="POOL_FULL")
        self._waiting.setdefault(tx_hash, []).append(answer)
        return await answer

    async def heights(self) -> AsyncIterator[int]:
        """Each stored height, beginning with the present one. A slow reader gets only the newest."""
        seen = -1
        while True:
            if self.stored_height > seen:
                seen = self.stored_height
                yield seen
            else:
                await asyncio.shield(self._height_changed)

    def quiet_ms(self) -> int:
        """How long ago the last block was stored here."""
        return max(0, self._clock.now_ms() - self._progress_ms)

    def status(self) -> ReplicaStatus:
        return self._core.status(self._clock.now_ms())

    # ---- stepping ----------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        while True:
            await self._inbox.ready()
            await self._writer.has_room()
            events, room = self._take(_TURN)
            while events:
                for place, event in enumerate(events, 1):
                    self._step(event, more=place < len(events))
                events, room = self._take(room)  # such as signatures that a step had checked at once
            self._release()
            await asyncio.sleep(0)

    def _take(self, room: int) -> tuple[Sequence[Input], int]:
        """The next inputs of a turn with room for so many, and the room that they leave."""
        events: list[Input] = []
        while room > 0 and (item := self._inbox.take()) is not None:
            room -= 1
            if isinstance(item, Frame):
                room -= len(item.data) // _LARGE
                try:
                    events.append(Recv(item.peer, decode_message(item.data)))
                except WireError as error:
                    self._fault(Fault(item.peer, error.detail))
            else:
                events.append(item)
        return events, room

    def _step(self, event: Input, *, more: bool = False) -> None:
        effects = self._core.step(self._clock.now_ms(), event, more=more)
        first = self._appended
        if effects.persist:
            self._appended = self._log.append(effects.persist, compacted=effects.compacted)
        self._want_sync |= effects.sync
        if effects.voting_status is not None:
            self._on_voting_status(effects.voting_status)
        for member in effects.members:
            self._transport.admit(member)
        self._note(effects)
        if effects.send or effects.executed or effects.answers or effects.snapshot or effects.compacted:
            self._held.append(_Held(effects, first))
        for timer in effects.timers:
            self._arm(timer.name, timer.deadline_ms)
        for verify in effects.verify:
            self._checks.check(verify)
        for fault in effects.faults:
            self._fault(fault)
        for evidence in effects.evidence:
            _log.error("evidence of offence %d against validator %d", evidence.offence, evidence.accused)
        if effects.alarm is not None and self.alarm is None:
            self.alarm = effects.alarm
            _log.critical("voting has stopped for good: %s", effects.alarm)
            self._on_alarm(effects.alarm)

    def _note(self, effects: Effects) -> None:
        """Remember views and checkpoints, for questions that come later."""
        if not effects.views and effects.stable is None:
            return
        now = self._clock.now_ms()
        for move in effects.views:
            if isinstance(move, ViewLeft):
                self.view_changes += 1
                self.steps.append(ViewStep(now, False, move.wanted, move.primary, move.view, move.why, ()))
            else:
                self.steps.append(ViewStep(now, True, move.view, move.primary, None, "", move.asked))
        if effects.stable is not None:
            body = effects.stable.body
            signers = tuple(effects.stable.signers())
            self.checkpoints.append(CheckpointView(now, body.height, body.block_hash, body.state_root, signers))

    def _arm(self, name: str, deadline_ms: int | None) -> None:
        armed = self._timers.pop(name, None)
        if armed is not None:
            armed.cancel()
        if deadline_ms is not None:
            self._timers[name] = self._clock.call_at(deadline_ms, lambda: self._inbox.put_own(TimerFired(name)))

    def _fault(self, fault: Fault) -> None:
        """Count a fault of a peer. It may have ten, and one more a second; then its links are cut for a while
        (ledger.md 16).
        """
        now = self._clock.now_ms()
        credit, since = self._credit.get(fault.peer, (_CREDIT, now))
        credit = min(_CREDIT, credit + (now - since) / 1000) - 1
        _log.warning("validator %d: %s", fault.peer, fault.reason)
        if credit < 0:
            self._transport.cut(fault.peer, fault.reason)
            credit = _CREDIT
        self._credit[fault.peer] = (credit, now)

    # ---- leaving -----------------------------------------------------------------------------------------------------

    def _release(self) -> None:
        """End a turn: write what its steps logged, durably if one demands it. Then do what they asked for."""
        held, self._held = self._held, []
        if self._want_sync and self._durable < self._appended:
            self._durable = self._log.flush()
        else:
            self._log.write()
        self._want_sync = False
        for item in held:
            self._let_out(item)

    def _let_out(self, held: _Held) -> None:
        effects = held.effects
        for answer in effects.answers:
            for future in self._waiting.pop(answer.hash, ()):
                if not future.done():
                    future.set_result(Admission(admitted=answer.admitted, reason=_reason(answer)))
        jobs = [StoreJob(executed=executed) for executed in effects.executed]
        if effects.snapshot is not None:
            jobs.append(StoreJob(snapshot=effects.snapshot, send=effects.send))
        else:
            self._send(effects.send)
        if effects.compacted:
            jobs.append(StoreJob(drop_before=held.first))
        self._writer.put(jobs)

    def _send(self, sends: Sequence[Send]) -> None:
        for send in sends:
            data = encode_message(send.message)
            traffic = traffic_class(send.message)
            if send.dest == ALL:
                for peer in self._transport.peers:
                    self._transport.send(peer, traffic, data)
            else:
                self._transport.send(send.dest, traffic, data)

    def _stored(self, jobs: Sequence[StoreJob]) -> None:
        height = self.stored_height
        for job in jobs:
            if job.executed is not None:
                height = max(height, job.executed.block.header.height)
            if job.snapshot is not None:
                height = max(height, job.snapshot.height)  # one from peers may be at the head, with no block after it
            self._send(job.send)
        if height > self.stored_height:
            self.stored_height = height
            self._progress_ms = self._clock.now_ms()
            changed, self._height_changed = self._height_changed, asyncio.get_running_loop().create_future()
            changed.set_result(None)


def _reason(answer: Answer) -> str:
    """The pool's answer in the words of `ports.consensus.Admission`."""
    word = answer.reason.upper()
    return "" if answer.admitted else "LANE_GAP" if word == "GAP" else word


Core = StateMachine  # released name
