"""Gives each call of a channel to a pack, and orders the next pack before it is needed.

A call is at any time in exactly one place: waiting here, or sent in one pack. It leaves a pack without an answer only when
the rules or the ledger say that this pack will not be paid for it.
"""

import asyncio
import logging
import operator
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Any

from edgora.client.account.budget import BudgetHeld
from edgora.client.account.session import CACHE_TTL_MS, get_listing
from edgora.client.amounts import format_bytes
from edgora.client.channels import audits
from edgora.client.channels.checks import Checks
from edgora.client.channels.forms import FreshRuns, piece_spans
from edgora.client.channels.pack import Pack
from edgora.client.channels.packs import ClientAccess, Packs
from edgora.client.channels.sizing import PACK_S, Sizing, sizing_for
from edgora.client.functions.calls import Outcome
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.maps.sizing import Unit
from edgora.client.maps.work import Computation, TaskFailed
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.tasks.delivery import NoResult
from edgora.client.tasks.losses import is_lost
from edgora.wire.errors import DepositShort, EdgoraError, OverBudget, Refused, TooLarge, Unavailable
from edgora.wire.market.channels import MAX_CALL_BYTES, MAX_CALLS, CallResult
from edgora.wire.market.times import HAND_BACK_MS
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.versions import rules_of

__all__ = ["Dispatcher"]

_MAX_SENT = 64
"""The most unanswered calls in a pack."""
_MAX_PACKS = 8
"""The most packs that are not checked yet. Each holds its calls."""
_MAX_LOSSES = 4
"""So many packs in a row may end without an answer."""
_log = logging.getLogger("edgora.channel")
_UNWANTED_S = 1.0
"""A call that nobody waits for may run this long. To stop it takes another pack."""


@dataclass(slots=True, eq=False)
class _Call:
    unit: Unit
    outcome: asyncio.Future[Any]
    on_piece: Callable[[Outcome], None] | None
    shown: bytearray = field(default_factory=bytearray)
    """The output whose values a generator has yielded."""
    is_repeat: bool = False
    comes_first: bool = False

    def fail(self, error: Exception) -> None:
        if not self.outcome.done():
            self.outcome.set_exception(error)


@dataclass(slots=True, eq=False)
class _Open:
    """A pack with the calls that it owes."""

    pack: Pack
    form: FreshRuns
    rung: AttemptLimits
    sizing: Sizing
    sent: deque[_Call] = field(default_factory=deque)
    calls: int = 0
    first_call_s: float = 0
    turn_s: float = 0
    """When the first of `sent` became the next to be answered."""
    is_due: bool = False
    is_renewed: bool = False
    is_retired: bool = False
    timers: list[asyncio.TimerHandle] = field(default_factory=list)


class Dispatcher:
    """Assigns a channel's calls to packs, and replaces a pack that is full or lost. Not thread-safe."""

    def __init__(
        self,
        client: ClientAccess,
        work: Computation,
        budget: int | None,
        *,
        audits_all: bool,
        on_cost: Callable[[Unit, bytes, int], None] = lambda *_: None,
    ) -> None:
        """`on_cost` hears what each run of a unit has cost in which task, even if nobody waits for its answer."""
        self._on_cost = on_cost
        self.work, self.packs, self._audits_all = work, Packs(client, work.name, budget), audits_all
        self.checks = Checks(self.packs, self._fail)
        self.server: int | None = None
        self.is_open = self.is_closed = False
        self._opening = asyncio.Lock()
        self._sizings: dict[str, Sizing] = {}
        self._waiting = deque[_Call]()
        self._unchecked: list[_Open] = []
        self._current: _Open | None = None
        self._next: _Open | None = None
        self._is_ordering = self._lacks_money = self._failure_was_raised = False
        self._losses = self._flushes = 0
        self._failure: Exception | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    # ---- what the user does

    async def open(self, first: Any) -> None:
        session, run = self.packs.client.session, self.packs.client.run
        async with self._opening:
            if not self.is_open:
                await run(self.work.open(session, first))
                rules = (await run(get_listing(session, CACHE_TTL_MS))).info.rules
                if not rules_of(rules.version if rules else 1).channels:
                    fix = "ask its operators to run `edgora consortium upgrade`, or use `call`"
                    raise Refused("this consortium's rules have no channels", field="channel", fix=fix)
                self.is_open = True

    async def call(self, units: Sequence[Unit], on_piece: Callable[[Outcome], None] | None = None) -> Sequence[Any]:
        """Return the outcome of each unit of one item."""
        if self._opening.locked() or any(unit.planning or unit.kind not in self._sizings for unit in units):
            async with self._opening:  # which keeps the calls in their order
                units = [await self._sized(unit) for unit in units]
        self._raise_failure()
        self.require_open()
        loop = asyncio.get_running_loop()
        calls = [_Call(unit, loop.create_future(), on_piece) for unit in units]
        self._waiting += calls
        self._dispatch()
        try:
            return [await call.outcome for call in calls]
        except BaseException as error:
            self._failure_was_raised |= error is self._failure
            for call in calls:
                if not call.outcome.cancel() and not call.outcome.cancelled():
                    call.outcome.exception()  # the first has been raised
            loop.call_later(_UNWANTED_S, self._stop_unwanted, calls)
            raise

    async def _sized(self, unit: Unit) -> Unit:
        if unit.planning is not None:
            unit = await self.packs.client.run(unit.planning)
        if isinstance(unit.payload, Exception):
            raise unit.payload
        if unit.kind not in self._sizings:
            self._sizings[unit.kind] = sizing_for(self.work, unit, self.packs, audits_all=self._audits_all)
        return unit

    @property
    def has_failed(self) -> bool:
        return self._failure is not None

    def require_open(self) -> None:
        if self.is_closed:
            raise Refused("the channel is closed", field="channel", fix="call it inside its `with` block")

    def move(self, server: int) -> None:
        self.packs.near = server
        if self._current is not None and self._current.pack.server != server:
            self._renew(self._current)

    async def flush(self) -> None:
        """Wait until all answers so far are certified. Raises what a check has found."""
        await self._end_packs(set(self._tasks))
        self._raise_failure()

    async def audit(self) -> None:
        await self.flush()
        if self.checks.latest is not None:
            await audits.audit(self.packs, self.checks.latest)

    async def close(self, *, is_interrupted: bool) -> None:
        """Raises what a check has found and no call has raised."""
        self.is_closed = True
        unwanted = [call for call in self._calls() if is_interrupted or call.on_piece or call.outcome.done()]
        for call in unwanted:
            call.fail(Refused("the channel was closed before the answer came", field="channel"))
        self._stop_unwanted(unwanted)
        try:
            if wanted := [call.outcome for call in self._calls() if not call.outcome.done()]:
                await asyncio.wait(wanted)
            with suppress(TimeoutError):
                async with asyncio.timeout(PACK_S if is_interrupted else None):
                    await self._end_packs(self._tasks)
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            await self.checks.close()
        if not (is_interrupted or self._failure_was_raised):
            self._raise_failure()

    async def _end_packs(self, tasks: set[asyncio.Task[None]]) -> None:
        for opened in self._unchecked:
            self._retire(opened)
        self._flushes += 1
        self._dispatch()
        while running := [task for task in tasks if not task.done()]:
            await asyncio.wait(running)

    def _calls(self) -> list[_Call]:
        return [*self._waiting, *(call for opened in self._unchecked for call in opened.sent)]

    def _fail(self, error: Exception) -> None:
        self._failure = self._failure or error
        for call in self._calls():
            call.fail(self._failure)

    def _raise_failure(self) -> None:
        if self._failure is not None:
            self._failure_was_raised = True
            raise self._failure

    def _stop_unwanted(self, calls: Sequence[_Call]) -> None:
        for opened in self._unchecked:
            if opened.sent and opened.sent[0] in calls and not opened.pack.is_ended:
                self._retire(opened)
                opened.pack.end()
                self._start(self.packs.cancel(opened.pack))
        self._dispatch()

    # ---- from calls to packs

    def _dispatch(self) -> None:
        while True:
            if self._next is not None and (self._current is None or not self._next.pack.unanswered):
                if self._current is not None:
                    self._retire(self._current)
                self._current, self._next = self._next, None
            while self._waiting and self._waiting[0].outcome.done():
                self._waiting.popleft()
            if not self._waiting or self._current is None or len(self._current.sent) >= _MAX_SENT:
                break
            self._send(self._current, self._waiting[0])
        if self._is_ordering or self._next or self._lacks_money or len(self._unchecked) >= _MAX_PACKS:
            return
        if self._current is None and self._waiting:
            self._order(self._waiting[0].unit)
        elif self._current is not None and self._current.is_due and not (self._current.is_renewed or self._failure):
            self._current.is_renewed = True
            self._order(self._sample)

    def _send(self, opened: _Open, call: _Call) -> None:
        """Send the first waiting call, or retire the pack if it is not one for that."""
        transcript, wanted = opened.pack.transcript, self._sizings[call.unit.kind].wanted(call.unit)
        try:
            encoded = opened.form.encode(call.unit, opened.rung, self.packs.client.unix_ms())
            # Such a pack costs all of its time once it has begun, so one that was ordered ahead waits for a call.
            start = opened.form.start() if opened.pack.kind.is_paid_by_time and not opened.calls else b""
            is_roomy = all(map(operator.le, wanted, opened.rung))
            if encoded and is_roomy and not opened.calls and not transcript.fits(len(encoded) + 2 * len(start)):
                most = format_bytes(min(MAX_CALL_BYTES, opened.rung.output_bytes))
                raise TooLarge(
                    f"the call has {len(encoded):,} bytes; a channel takes {most}",
                    field="input",
                    fix="send it as a task",
                )
        except EdgoraError as error:
            call.fail(error)
            return
        may_follow = not call.comes_first and opened.sizing.has_fuel(
            opened.pack, (one.unit for one in chain(opened.sent, [call]))
        )
        if not (encoded and is_roomy and transcript.fits(len(encoded))) or (opened.calls and not may_follow):
            self._retire(opened)
            return
        if not opened.calls:
            opened.first_call_s = asyncio.get_running_loop().time()
            opened.timers.append(asyncio.get_running_loop().call_later(PACK_S, self._renew, opened))
            if start:
                opened.pack.call(start)
        if not opened.sent:
            opened.turn_s = asyncio.get_running_loop().time()
        opened.calls += 1
        opened.sent.append(self._waiting.popleft())
        opened.pack.call(encoded)
        self._sample = call.unit
        if opened.sizing.is_for_one_call(opened.pack):
            self._retire(opened)

    def _renew(self, opened: _Open) -> None:
        opened.is_due = True
        self._dispatch()

    def _retire(self, opened: _Open) -> None:
        """Send it no more calls, and have it filed once it has answered."""
        opened.is_retired = True
        self._current = None if self._current is opened else self._current
        self._next = None if self._next is opened else self._next
        if not opened.sent:
            opened.pack.end()

    def _take_back(self, opened: _Open) -> None:
        for call in opened.sent:
            call.is_repeat = True
        self._waiting.extendleft(reversed(opened.sent))
        opened.sent.clear()
        self._retire(opened)

    # ---- the life of a pack

    def _order(self, unit: Unit) -> None:
        self._is_ordering, self._sample = True, unit
        self._start(self._live(unit, self._flushes))

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled():
                if isinstance(error := task.exception(), Exception):
                    self._fail(error)
                self._dispatch()

        self._tasks.add(task := asyncio.ensure_future(work))
        task.add_done_callback(ended)

    async def _live(self, unit: Unit, flushes: int) -> None:
        is_alone, sizing = not self._unchecked, self._sizings[unit.kind]
        try:
            opened = _Open(*await sizing.order(unit, is_alone=is_alone), sizing)
        except EdgoraError as error:
            self._is_ordering = False
            if isinstance(error, OverBudget | DepositShort | BudgetHeld) and not is_alone:
                self._lacks_money = bool(self._unchecked)  # each frees most of its reserve when it ends
            elif self._current is None:
                self._fail_waiting(error)
            return
        self._unchecked.append(opened)
        try:
            if flushes != self._flushes:
                self._retire(opened)
            await self._settle(opened, await self._talk(opened))
        except Exception as error:
            self._fail(error)
        finally:
            self._unchecked.remove(opened)
            self._lacks_money = False

    def _fail_waiting(self, error: Exception) -> None:
        while self._waiting:
            self._waiting.popleft().fail(error)

    async def _talk(self, opened: _Open) -> EdgoraError | None:
        """Return how the pack's server was lost."""
        pack = opened.pack
        try:
            try:
                await self.packs.connect(pack)
            finally:
                self._is_ordering = False
            pack.on_piece, pack.on_answer = partial(self._on_piece, opened), partial(self._on_answer, opened)
            if not opened.is_retired:
                if not pack.kind.is_paid_by_time and (start := opened.form.start()):
                    pack.call(start)
                self._next = opened
                # A call that crosses the server's close would have to wait for the ledger.
                opened.timers.append(
                    asyncio.get_running_loop().call_later(0.9 * pack.open_ms / 1000, self._retire, opened)
                )
            self._dispatch()
            await pack.talk()
        except EdgoraError as error:
            if not opened.is_retired or opened.calls:
                self._count_loss(pack.server, error)
            return error
        else:
            if opened.sent and not opened.sent[0].outcome.done():
                opened.sizing.needs_seat |= asyncio.get_running_loop().time() - opened.turn_s >= HAND_BACK_MS / 1000
            if not opened.is_retired or (opened.sent and not opened.sent[0].outcome.done()):
                self._count_loss(
                    pack.server, Unavailable(f"server {pack.server} has closed task {hex0x(pack.ticket.task)} early")
                )
            return None
        finally:
            for timer in opened.timers:
                timer.cancel()
            self._retire(opened)

    def _count_loss(self, server: int, error: Exception) -> None:
        self.packs.avoid(server)
        for spare in (self._current, self._next):
            if spare is not None and spare.pack.server == server:
                self._retire(spare)
        self._losses += 1
        if self._losses > _MAX_LOSSES:
            self._losses = 0
            for call in self._calls():
                call.fail(error)

    async def _settle(self, opened: _Open, loss: EdgoraError | None) -> None:
        pack = opened.pack
        if loss is not None:
            await self.packs.ask_last(pack.server)
        if opened.sent and not (self._current or self._next or self._is_ordering or opened.sent[-1].outcome.done()):
            self._order(opened.sent[0].unit)  # so that it is open when the ledger has ended this one
        self._dispatch()
        result = await self.packs.result(pack, is_lost=loss is not None)
        if not isinstance(result, NoResult):
            await self.checks.filed(pack, result)
            fuel = max(0, result.fuel_used - pack.transcript.fuel)
            if result.code is ResultCode.SLOW:
                self._answer_first(opened, CallResult(result.code, fuel, b""), result.log or RunLog())
            elif result.code is ResultCode.CANCELLED and opened.sent:
                self._note_cost(opened.sent[0], pack, fuel)
        elif not is_lost(result.reason) and result.reason != "CANCELLED":
            for call in opened.sent:
                call.fail(result)
        if isinstance(result, NoResult) and any(call.shown and call.outcome.done() for call in opened.sent):
            # An honest server that crashes does the same, so the channel goes on.
            _log.warning(
                "edgora: server %d never signed or filed what you read of %s; nobody can check it",
                pack.server,
                self.work.name,
            )
        self._take_back(opened)
        self._dispatch()
        if isinstance(result, NoResult):
            await self.checks.unfiled(pack, result)

    # ---- from answers to outcomes

    def _on_piece(self, opened: _Open, output: bytes | bytearray) -> None:
        call, form = opened.sent[0] if opened.sent else None, opened.form
        if call is None or call.on_piece is None or call.outcome.done():
            return
        if call.is_repeat and len(output) >= len(call.shown):
            if not output.startswith(call.shown):
                call.fail(_yields_otherwise(self.work))
                return
            call.is_repeat = False
        try:
            for start, end in piece_spans(output, len(call.shown)):
                call.shown += output[len(call.shown) : end]
                call.on_piece(form.read(bytes(output[start:end])))
        except Refused as malformed:
            call.fail(malformed)

    def _on_answer(self, opened: _Open, answer: CallResult, log: RunLog) -> None:
        transcript, offer = opened.pack.transcript, opened.pack.ticket.offer
        self.server, opened.turn_s = opened.pack.server, asyncio.get_running_loop().time()
        lacks_fuel = opened.sizing.learn(opened.pack, asyncio.get_running_loop().time() - opened.first_call_s)
        is_start = opened.pack.terms.given.is_resident and len(transcript.answers) == 1
        if not is_start or answer.code != ResultCode.OK:
            self._losses = 0
            self._answer_first(opened, answer, log)
        if opened.sent and opened.sent[0].outcome.done():
            asyncio.get_running_loop().call_later(_UNWANTED_S, self._stop_unwanted, [opened.sent[0]])
        has_many_bytes = max(3 * transcript.answer_bytes, 4 * transcript.call_bytes // 3) > offer.output_octets
        if has_many_bytes:
            opened.sizing.allow_more_bytes()
        is_worn = has_many_bytes or lacks_fuel or 2 * opened.calls > MAX_CALLS
        opened.is_due |= is_worn and not is_start
        if transcript.is_full:
            self._take_back(opened)
        elif opened.is_retired:
            self._retire(opened)
        self._dispatch()

    def _note_cost(self, call: _Call, pack: Pack, fuel: int) -> None:
        offer = pack.ticket.offer
        self._on_cost(call.unit, pack.ticket.task, fuel * offer.fine_price * (offer.runs if self._audits_all else 1))

    def _answer_first(self, opened: _Open, answer: CallResult, log: RunLog) -> None:
        if not opened.sent:
            return
        self._on_piece(opened, answer.output)
        pack, was_first, call = opened.pack, opened.calls == len(opened.sent), opened.sent.popleft()
        self._note_cost(call, pack, answer.fuel)
        if answer.code == ResultCode.OK and not answer.output.startswith(call.shown):
            call.fail(_yields_otherwise(self.work))
        if call.outcome.done():
            return
        try:
            call.outcome.set_result(opened.form.outcome(call.unit, pack.ticket, pack.server, answer, log))
        except TaskFailed as failed:
            if failed.met and (opened.sizing.raise_limit(pack.ticket.offer, failed.met, answer, log) or not was_first):
                call.is_repeat = call.comes_first = True
                self._waiting.appendleft(call)
            else:
                call.outcome.set_result(failed.error)
        except EdgoraError as malformed:
            call.fail(malformed)


def _yields_otherwise(work: Computation) -> EdgoraError:
    if work.form == "model":  # its seed is part of the call
        detail = f"{work.name} had to start again, and gives another text than before: a server has lied"
        return Untrusted(detail, field="result", fix="do not rely on what you have read; ask again with verify=True")
    detail = f"{work.name} had to start again, and yields other values than before: it is random, or a server has lied"
    return Refused(detail, field="function", fix="call it again; with a seed as an argument, it could have gone on")
