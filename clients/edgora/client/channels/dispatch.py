"""Runs a channel: performs what its `schedule` decides, and follows each pack from its order until it is checked."""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from math import inf
from typing import Any, Literal, cast

from edgora.client.account.budget import BudgetHeld
from edgora.client.channels.carrier import CallTrace, PackCarrier, PendingCall
from edgora.client.channels.checks import Checks
from edgora.client.channels.packs import ClientAccess, Packs
from edgora.client.channels.schedule import PACK_S, PackState, Schedule, Slot
from edgora.client.channels.sizing import Sizing, sizing_for
from edgora.client.functions.calls import Outcome
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.maps.sizing import Unit
from edgora.client.maps.stopping import CLOSE_S
from edgora.client.maps.work import Computation
from edgora.client.network.outages import through_outages
from edgora.client.tasks import losses
from edgora.client.tasks.delivery import NoResult
from edgora.foundation.stopping import cancel_and_wait
from edgora.wire.errors import DepositShort, EdgoraError, OverBudget, Refused, Unavailable
from edgora.wire.market.channels import MAX_CALLS, CallResult
from edgora.wire.market.times import HAND_BACK_MS
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog

_log = logging.getLogger("edgora.channel")
_Slot = Slot[PendingCall]
_Ending = Literal["closed", "lost", "outage"]
"""How a pack's connection ends: its server closes it, its server fails, or the client's link fails."""
_PROBE_AFTER_S = 0.25
_TICK_S = 0.001
"""A loop may run a timer this much early."""


class Dispatcher:
    """The calls and packs of one channel on an event loop. Not thread-safe."""

    def __init__(
        self,
        client: ClientAccess,
        work: Computation,
        budget: int | None,
        *,
        audit: bool | None,
        on_cost: Callable[[Unit, bytes, int], None] = lambda *_: None,
        timeout_s: float | None = None,
    ) -> None:
        """`on_cost` hears what each run of a unit has cost in which task, even if nobody waits for its answer."""
        self._on_cost, self.timeout_s = on_cost, timeout_s
        self._link, session, run = client.session.link, client.session, client.run
        self._has_ended = False
        client = client._replace(run=lambda flow: run(through_outages(session, flow, is_wanted=self._is_running)))
        self.work, self.packs, self._audit = work, Packs(client, work.name, budget), audit
        self._schedule = Schedule[PendingCall]()
        self.checks = Checks(self.packs, self._schedule.fail)
        self.server: int | None = None
        self.is_open = self.is_closed = False
        self._opening = asyncio.Lock()
        self._sizings: dict[str, Sizing] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = 0.0
        self._failure_was_raised = False
        self._tasks: set[asyncio.Task[None]] = set()

    def _is_running(self) -> bool:
        return not self._has_ended

    # ---- what the user does

    async def open(self, first: Any) -> None:
        session, run = self.packs.client.session, self.packs.client.run
        async with self._opening:
            if not self.is_open:
                await run(self.work.open(session, first))
                self.is_open = True

    async def call(
        self, units: Sequence[Unit], on_piece: Callable[[Outcome], None] | None = None, trace: CallTrace | None = None
    ) -> Sequence[Any]:
        """Return the outcome of each unit of one item."""
        if self._opening.locked() or any(unit.planning or unit.kind not in self._sizings for unit in units):
            async with self._opening:  # which keeps the calls in their order
                units = [await self._sized(unit) for unit in units]
        self._raise_failure()
        self.require_open()
        if self.packs.has_nearer_node():
            self._schedule.move(None)
        loop = asyncio.get_running_loop()
        calls = [
            PendingCall(unit, self._sizings[unit.kind], loop.create_future(), on_piece, trace=trace) for unit in units
        ]
        self._schedule.add(calls)
        self._dispatch()
        try:
            return [await call.outcome for call in calls]
        except BaseException as error:
            self._failure_was_raised |= error is self._schedule.failure
            for call in calls:
                if not call.outcome.cancel() and not call.outcome.cancelled():
                    call.outcome.exception()  # the first has been raised
            self._schedule.abandoned(loop.time())
            loop.call_soon(self._wake_early)  # not at once: other calls may be about to be cancelled too
            raise

    async def _sized(self, unit: Unit) -> Unit:
        if unit.planning is not None:
            unit = await self.packs.client.run(unit.planning)
        if isinstance(unit.payload, Exception):
            raise unit.payload
        if unit.kind not in self._sizings:
            self._sizings[unit.kind] = sizing_for(self.work, unit, self.packs, audit=self._audit)
        return unit

    @property
    def has_failed(self) -> bool:
        return self._schedule.failure is not None

    @property
    def failure(self) -> Exception | None:
        return self._schedule.failure

    @property
    def is_ready(self) -> bool:
        """Whether a call would be sent at once. Any thread may ask."""
        return any(slot.state is PackState.CURRENT for slot in list(self._schedule.slots))

    def require_open(self) -> None:
        if self.is_closed:
            raise Refused("the channel is closed", field="channel", fix="call it inside its `with` block")

    def move(self, server: int) -> None:
        self.packs.near, self.packs.is_pinned = server, True
        self._schedule.move(server)
        self._wake_early()

    async def flush(self) -> None:
        """Wait until all answers so far are certified. Raises what a check has found."""
        if running := {task for task in self._tasks if not task.done()}:  # a closed channel may have no event loop
            await self._end_packs(running)
        self._raise_failure()

    async def audit(self) -> None:
        await self.flush()
        if (pack := self.checks.latest) is not None:
            await self.checks.audit(pack)

    async def close(self, *, is_interrupted: bool, leaves_if_offline: bool = False) -> None:
        """Raises what a check has found and no call has raised."""
        self.is_closed = True
        for call in self._schedule.calls:
            if is_interrupted or call.on_piece:
                call.fail(Refused("the channel was closed before the answer came", field="channel"))
        self._schedule.abandoned(_now_s(), at_once=True)
        self._dispatch()
        try:
            if wanted := [call.outcome for call in self._schedule.calls if not call.is_done]:
                await asyncio.wait(wanted)
            # The error of a contradiction leaves the block at once. Its audit is paid, and only its end fines the liar.
            is_refuting = self._failure_was_raised and isinstance(self._schedule.failure, Untrusted)
            is_brief = (is_interrupted and not is_refuting) or not self._schedule.has_packs
            leaves_if_offline |= self.packs.client.session.is_closing and not self._audit
            await self._end_packs(self._tasks, is_brief=is_brief, leaves_if_offline=leaves_if_offline)
        finally:
            self._has_ended = True
            if unchecked := ", ".join(hex0x(_carrier(slot).pack.ticket.task) for slot in self._schedule.slots):
                _log.warning("edgora: the channel was closed before it could end and check %s", unchecked)
            await cancel_and_wait(*self._tasks)
            await self.checks.close()
        if not (is_interrupted or self._failure_was_raised):
            self._raise_failure()
        if isinstance(lie := self._schedule.failure, Untrusted) and not self._failure_was_raised:
            _log.warning("edgora: %s; %s", lie.detail, lie.fix)  # it may be the cause of the error that ends the block

    async def _end_packs(
        self, tasks: set[asyncio.Task[None]], *, is_brief: bool = False, leaves_if_offline: bool = False
    ) -> None:
        """Have all packs filed, and wait for these tasks.

        A `timeout` that suits one call may be shorter than a block. So here it bounds only the silence of all nodes.

        is_brief: Give up without an error, after `PACK_S` or a silence of `CLOSE_S`.
        leaves_if_offline: Give up without an error once the client is offline.
        """
        self._schedule.flush()
        self._dispatch()
        began_s = _now_s()
        most_s, silence_s = (PACK_S, CLOSE_S) if is_brief else (inf, max(CLOSE_S, self.timeout_s or inf))
        probing = asyncio.ensure_future(self._probe_while_silent()) if leaves_if_offline or silence_s < inf else None
        try:
            while running := [task for task in tasks if not task.done()]:
                left_s = min(began_s + most_s, max(began_s, self._link.heard_ms / 1000) + silence_s) - _now_s()
                is_gone = leaves_if_offline and self._link.is_offline and _now_s() - began_s >= CLOSE_S
                if is_gone or (is_brief and left_s <= _TICK_S):
                    return
                if left_s <= _TICK_S:
                    raise TimeoutError(f"no node has answered for {silence_s:g} s; the last answers are not certified")
                await asyncio.wait(running, timeout=min(left_s, _PROBE_AFTER_S) if probing else None)
        finally:
            if probing is not None:
                probing.cancel()
                await asyncio.wait([probing])

    async def _probe_while_silent(self) -> None:
        """A long poll is silent too, so only a probe shows that nodes still answer."""
        while True:
            await asyncio.sleep(_PROBE_AFTER_S)
            if _now_s() - self._link.heard_ms / 1000 > _PROBE_AFTER_S:
                await self.packs.answers(self.server or 0)

    def _raise_failure(self) -> None:
        if self._schedule.failure is not None:
            self._failure_was_raised = True
            raise self._schedule.failure

    # ---- what the schedule decides

    def _dispatch(self) -> None:
        for verb, subject in self._schedule.actions(_now_s()):
            if isinstance(subject, Unit):
                self._start(self._live(subject))
            elif verb == "end":
                _carrier(subject).pack.end()
            else:
                self._start(self.packs.cancel(_carrier(subject).pack))
        due_s = self._schedule.due_s
        if self._timer is not None and self._timer_s != due_s:
            self._timer.cancel()
            self._timer = None
        if self._timer is None and due_s is not None:
            self._timer, self._timer_s = asyncio.get_running_loop().call_at(due_s + _TICK_S, self._wake), due_s

    def _wake(self) -> None:
        self._timer = None
        self._wake_early()

    def _wake_early(self) -> None:
        if self._schedule.has_packs:
            self._dispatch()

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled():
                if isinstance(error := task.exception(), Exception):
                    self._schedule.fail(error)
                self._dispatch()

        self._tasks.add(task := asyncio.ensure_future(work))
        task.add_done_callback(ended)

    # ---- the life of a pack

    async def _live(self, unit: Unit) -> None:
        is_alone, sizing = not self._schedule.has_packs, self._sizings[unit.kind]
        outages = self._link.outages
        try:
            ordered = await sizing.order(unit, is_alone=is_alone)
        except EdgoraError as error:
            lacks_money = isinstance(error, OverBudget | DepositShort | BudgetHeld)
            self._schedule.not_ordered(error, may_get_money=lacks_money and not is_alone)
            return
        slot = self._schedule.ordered(PackCarrier(*ordered, sizing, self.packs.client.unix_ms))
        try:
            self._dispatch()
            await self._settle(slot, await self._talk(slot, outages))
        except Exception as error:
            self.checks.fail(_carrier(slot).pack, error)
        finally:
            self._schedule.checked(slot)

    async def _talk(self, slot: _Slot, outages: int) -> _Ending:
        """Carry calls until the pack's connection ends. `outages` is the link's count when the pack was ordered."""
        carrier, pack, loss = _carrier(slot), _carrier(slot).pack, None
        ending: _Ending = "closed"
        try:
            await self._connect(slot)
            await pack.talk(partial(self.packs.check_link, pack.server))
        except EdgoraError as error:
            ending, loss = "lost", error if slot.takes_calls or slot.groups else None
            self._schedule.disconnected(slot)
            server_answers = not isinstance(error, Untrusted) and await self.packs.answers(pack.server)
            if server_answers and self._link.was_down_since(outages):
                ending, loss = "outage", None
        else:
            if not self._link.was_down_since(outages):
                carrier.sizing.needs_seat |= slot.owes_wanted and _now_s() - slot.turn_s >= HAND_BACK_MS / 1000
                if slot.takes_calls or slot.owes_wanted:
                    loss = Unavailable(f"server {pack.server} has closed task {hex0x(pack.ticket.task)} early")
        if loss is not None:
            self.packs.avoid(pack.server)
        self._schedule.closed(slot, loss)
        return ending

    async def _connect(self, slot: _Slot) -> None:
        carrier, pack, until_s = _carrier(slot), _carrier(slot).pack, None
        try:
            await self.packs.connect(pack)
            until_s = _now_s() + 0.9 * pack.open_ms / 1000  # a call that crosses the close would wait for the ledger
        finally:
            self._schedule.connected(slot, until_s)
        pack.on_piece = lambda output: carrier.show(slot.sent[0][0], output) if slot.sent else None
        pack.on_answer = partial(self._on_answer, slot)
        if slot.takes_calls and not pack.kind.is_paid_by_time and (start := carrier.form.start()):
            pack.call(start)
        self._dispatch()

    async def _settle(self, slot: _Slot, ending: _Ending) -> None:
        pack = _carrier(slot).pack
        if ending == "lost":
            await self.packs.ask_last(pack.server)
        self._schedule.order_ahead(slot)
        self._dispatch()
        # A traced call runs at home meanwhile, and to wait for its server would only hold up the next ones.
        may_run_on = ending == "outage" and slot.owes_wanted and slot.sent[0][0].trace is None
        result = await self.packs.result(pack, is_lost=ending != "closed", may_run_on=may_run_on)
        if not isinstance(result, NoResult):
            await self.checks.filed(pack, result)
            fuel = max(0, result.fuel_used - pack.transcript.fuel)
            if result.code is ResultCode.SLOW:
                self._answer_first(slot, CallResult(result.code, fuel, b""), result.log or RunLog())
            elif result.code is ResultCode.CANCELLED and slot.sent:
                self._note_cost(slot, fuel)
        elif not losses.is_lost(result.reason) and result.reason != "CANCELLED":
            for call in slot.calls:
                call.fail(result)
        if isinstance(result, NoResult) and any(call.shown and call.is_done for call in slot.calls):
            # An honest server that crashes does the same, so the channel goes on.
            _log.warning(
                "edgora: server %d never signed or filed what you read of %s; nobody can check it",
                pack.server,
                self.work.name,
            )
        self._schedule.take_back(slot)
        self._dispatch()
        if isinstance(result, NoResult):
            await self.checks.unfiled(pack, result)
        await self.checks.native(pack)

    # ---- answers

    def _on_answer(self, slot: _Slot, answer: CallResult, log: RunLog) -> None:
        pack, sizing = _carrier(slot).pack, _carrier(slot).sizing
        transcript = pack.transcript
        self.server, slot.turn_s = pack.server, _now_s()
        lacks_fuel = sizing.learn(pack, slot.turn_s - slot.first_call_s)
        is_start = pack.terms.given.is_resident and len(transcript.answers) == 1
        if not is_start or answer.code != ResultCode.OK:
            self._answer_first(slot, answer, log)
        most_bytes = max(3 * transcript.answer_bytes, 4 * transcript.call_bytes // 3)
        if has_many_bytes := most_bytes > pack.ticket.offer.output_octets:
            sizing.allow_more_bytes()
        if not is_start and (has_many_bytes or lacks_fuel or 2 * slot.groups > MAX_CALLS):
            self._schedule.renew(slot)
        if transcript.is_full:
            self._schedule.take_back(slot)
        self._dispatch()

    def _answer_first(self, slot: _Slot, answer: CallResult, log: RunLog) -> None:
        if slot.sent:
            self._note_cost(slot, answer.fuel)
            is_settled = _carrier(slot).settle(slot.sent[0], answer, log, was_first=slot.groups == len(slot.sent))
            self._schedule.answered(slot, _now_s(), is_settled=is_settled)

    def _note_cost(self, slot: _Slot, fuel: int) -> None:
        ticket, runs = _carrier(slot).pack.ticket, _carrier(slot).form.runs
        call, cost = slot.sent[0][0], fuel * ticket.offer.fine_price * runs
        self._on_cost(call.unit, ticket.task, cost)
        if call.trace is not None:
            call.trace.cost += cost


def _carrier(slot: _Slot) -> PackCarrier:
    return cast("PackCarrier", slot.carrier)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
