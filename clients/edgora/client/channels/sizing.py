"""The limits of a channel's next pack: enough for seconds of calls, within the budget, and more after a limit was met."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from statistics import median_low
from typing import Any

from edgora.client.account.orders import Order
from edgora.client.account.readers import ANY, members_or_all
from edgora.client.account.session import account
from edgora.client.amounts import format_money
from edgora.client.channels.forms import GROUP_BYTES, FreshRuns, ResidentFunction, form_of
from edgora.client.channels.pack import Pack, PackTerms
from edgora.client.channels.packs import Packs
from edgora.client.channels.schedule import PACK_S
from edgora.client.files.transfer import in_thread
from edgora.client.maps.sizing import Measured, Sizer, Unit
from edgora.client.maps.work import Computation
from edgora.client.network.steps import Entropy, flow_of
from edgora.client.programs.ladder import NATIVE_MS, AttemptLimits, Ladder, Limit, Needs
from edgora.client.programs.plans import affordable_fuel
from edgora.client.programs.results import needs_of_run
from edgora.client.tasks.snippets import find_snippets
from edgora.crypto.sign import SigningKey
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import DepositShort, OverBudget, Refused
from edgora.wire.market.channels import CORE_MS, CallResult
from edgora.wire.market.times import BASE_MS, OPEN_MS
from edgora.wire.market.transactions import MAX_PACK_BYTES, Offer, ResultCode
from edgora.wire.tasks.environments import FUEL_PER_MS
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import START_FUEL, ChannelInput, MeasuredChannelInput
from edgora.wire.tasks.runtimes import PAGE, WASI

__all__ = ["FIRST_BYTES", "PACK_S", "Sizing", "StatedLimits", "sizing_for"]

_SEAT_MS = 2 * OPEN_MS
"""With this much fuel a pack is a long run, also on a server that is quicker than most."""
_SHARE_OF_SERVER = 8
_NATIVE_CALLS = 4
"""A native pack has the time of so many calls."""
FIRST_BYTES = 16 * 2**20
_GROUP_CALLS, _GROUP_FUEL = 32, 40_000_000
"""A group's answers come together, so it has only about 10 ms of work."""
_AT_LIMIT = frozenset((ResultCode.OUT_OF_FUEL, ResultCode.MEMORY, ResultCode.OUTPUT))


def _larger(one: AttemptLimits, other: AttemptLimits) -> AttemptLimits:
    return AttemptLimits(*map(max, one, other, strict=True))


class Sizing:
    """Chooses the fuel, memory and output limits of a channel's next pack, for the units of one kind."""

    def __init__(
        self, work: Computation, packs: Packs, sizer: Sizer, top: AttemptLimits, *, audit: bool | None
    ) -> None:
        self._work, self._packs, self._audit, self._sizer = work, packs, audit, sizer
        self._top = top._replace(output_bytes=min(top.output_bytes, MAX_PACK_BYTES))
        self._least, self._bytes = AttemptLimits(0, 0, 0), FIRST_BYTES
        self._native = sizer if isinstance(sizer, Measured) and sizer.is_native else None
        self.needs_seat = False
        """Whether a crowded server has handed a call back. The ledger lets a long run wait for a core instead."""
        self.dearest_fuel = START_FUEL
        """Of the calls so far."""
        self.group_size = 1

    def wanted(self, unit: Unit) -> AttemptLimits:
        """Return the least limits of a pack in which the unit may come last."""
        fuel, pages, size = unit.limits or (0, 0, 0)
        wanted = _larger(self._least, AttemptLimits(2 * (fuel + 2 * START_FUEL), pages, 3 * max(size, unit.size)))
        return AttemptLimits(*map(min, wanted, self._top, strict=True))

    def learn(self, pack: Pack, open_s: float, /) -> bool:
        """Note a pack's latest answer, so long after its first call. Return whether its fuel calls for the next pack."""
        self.dearest_fuel = max(self.dearest_fuel, pack.transcript.answers[-1].fuel)
        if self._native is not None:  # the ledger's clock runs between calls too, so only ours bounds their time
            passed = round(1000 * open_s + BASE_MS) * FUEL_PER_MS + START_FUEL * len(pack.transcript.answers)
            if pack.transcript.fuel > passed or pack.transcript.answers[-1].code in _AT_LIMIT:
                self._packs.avoid(pack.server)
            elif len(pack.transcript.answers) > 1 and pack.ticket.offer.fuel_limit >= self._least.fuel:
                needed = _NATIVE_CALLS * pack.transcript.answers[-1].fuel  # the call that raised it has had its turn
                self._least = self._least._replace(fuel=min(self._least.fuel, needed))
        return 3 * pack.transcript.fuel > pack.ticket.offer.fuel_limit

    def learn_group(self, calls: int, answer: CallResult) -> None:
        """One dear answer makes the groups small at once, and only many cheap ones make them large."""
        by_fuel = _GROUP_FUEL * calls // max(1, answer.fuel - START_FUEL)
        by_bytes = GROUP_BYTES * calls // max(1, len(answer.output))
        most = min(by_fuel, by_bytes, _GROUP_CALLS, self.group_size + calls)
        self.group_size = max(1, most) if answer.code == ResultCode.OK else 1

    def has_fuel(self, _pack: Pack, _units: Iterable[Unit], /) -> bool:
        """Whether a pack that has had calls can still answer these. Each gets half of its fuel at least."""
        return True

    def is_for_one_call(self, _pack: Pack, /) -> bool:
        return False

    def allow_more_bytes(self) -> None:
        self._bytes = MAX_PACK_BYTES

    def raise_limit(self, offer: Offer, met: Limit, answer: CallResult, log: RunLog) -> bool:
        """Return whether later packs get more of what a call has lacked."""
        rung = AttemptLimits.of(offer)
        needs = needs_of_run(offer, ResultCode(answer.code), answer.fuel, len(answer.output), log)
        above = self._sizer.above(rung, met, needs)
        if above is None or (met == "output" and rung.output_bytes >= self._top.output_bytes):
            return False
        if met != "output":  # a pack holds its room for long
            above = above._replace(output_bytes=rung.output_bytes)
        self._least = _larger(self._least, above if met == "fuel" else above._replace(fuel=0))
        return True

    async def order(self, unit: Unit, *, is_alone: bool) -> tuple[Pack, FreshRuns, AttemptLimits]:
        """Put a pack for such units on the ledger. Return also the limits that it would have with enough money.

        Beside another pack, it takes at most half of what is left. Raises EdgoraError.
        """
        packs, sellers = self._packs, members_or_all(self._packs.client.session, await self._packs.sellers())
        fuel = median_low(min(CORE_MS * s.advert.speed // 1000, s.room // _SHARE_OF_SERVER) for s in sellers)
        if self.needs_seat:
            fuel = median_low(_SEAT_MS * s.advert.speed // 1000 for s in sellers)
        wanted, first = self.wanted(unit), self._sizer.rung([unit])
        first = first if unit.limits else first._replace(output_bytes=0)
        if self._native is not None:
            fuel = NATIVE_MS * FUEL_PER_MS * _NATIVE_CALLS
            first = AttemptLimits(0, first.memory_pages, 0)
        roomy = AttemptLimits(fuel, 2 * first.memory_pages if unit.limits else 0, self._bytes)  # for a larger item
        rung = AttemptLimits(*map(min, _larger(wanted, _larger(first, roomy)), self._top, strict=True))
        left = packs.spending.left
        try:
            return *await self._order_within(unit, rung, left, is_alone=is_alone), rung
        except DepositShort as short:
            free = int((await packs.client.run(account(packs.client.session))).free)
            try:
                return *await self._order_within(unit, rung, min(free, left or free), is_alone=is_alone), rung
            except OverBudget:
                raise short from None

    async def _order_within(
        self, unit: Unit, rung: AttemptLimits, wei: int | None, *, is_alone: bool
    ) -> tuple[Pack, FreshRuns]:
        packs, run = self._packs, self._packs.client.run
        form: FreshRuns = await run(in_thread(partial(form_of, self._work, unit, rung)))
        quote, form.uploaded = await packs.quote(self._as_pack(form.draft.order(None), rung), form.draft.files)
        if (shared := packs.client.session.budget) is not None:
            left = shared.limit - shared.spent - shared.held
            wei = left if wei is None else min(wei, left)
        if wei is not None and self._native is not None and self._is_checked(form.draft.order(None)):
            wei //= packs.runs  # its repeats are tasks of their own
        if wei is not None and 2 * quote.maximum > wei:
            needed = min(rung.fuel, 2 * max(self.dearest_fuel, unit.limits.fuel if unit.limits else 0) + 4 * START_FUEL)
            fuel = affordable_fuel(quote, wei // 2)
            if fuel < 2 * needed and is_alone:
                fuel = min(rung.fuel, affordable_fuel(quote, wei))
            if fuel < needed:
                detail = f"{format_money(max(0, wei))} are left, and that is too little for another call"
                raise OverBudget(detail, field="max_cost", fix="open a channel with a larger max_cost")
            rung = rung._replace(fuel=fuel)
            cheaper = replace(self._as_pack(form.draft.order(None), rung), price=quote.price)
            quote, _ = await packs.quote(cheaper, form.draft.files)
        secret: bytes = await run(flow_of(Entropy(64)))
        signer, keys = SigningKey(secret[:32]), tuple(file.key for file in form.uploaded)
        kind = ChannelInput if self._native is None else MeasuredChannelInput
        given = kind(signer.address, secret[32:], isinstance(form, ResidentFunction), keys)
        drafted = form.draft.order(form.uploaded)
        form.runs = packs.runs if self._is_checked(drafted) else 1
        snippet_ids = [each.id for each in find_snippets(drafted.plaintext)]
        order = replace(self._as_pack(drafted, rung), plaintext=encode(given))
        terms = PackTerms(
            order,
            form.draft.files,
            given,
            signer,
            is_checked=self._is_checked(drafted),
            batch=form.batch if isinstance(form, ResidentFunction) else None,
            snippet_ids=snippet_ids,
        )
        return await packs.submit(terms, quote), form

    def _is_checked(self, order: Order) -> bool:
        return order.is_verified if self._audit is None else self._audit

    def _as_pack(self, order: Order, rung: AttemptLimits) -> Order:
        for name, is_set in (("verify", order.verify), ("deadline", order.patience_ms), ("lock", order.lock)):
            if is_set:
                raise Refused(f"a channel cannot keep to {name}=", field=name, fix=_INSTEAD[name])
        if self._native is not None and self._audit and not order.is_verified:  # its runs would not repeat
            raise Refused(
                "a native channel with audit=True cannot have verify=False", field="audit", fix="leave out one"
            )
        if order.cores > 1:  # they would be reserved while it waits for calls
            raise Refused(
                f"a channel cannot have cores={order.cores}", field="cores", fix="use call, map or the executor"
            )
        limits: dict[str, Any] = {
            "fuel_limit": rung.fuel,
            "memory_pages": rung.memory_pages,
            "output_octets": rung.output_bytes,
        }
        kind: dict[str, Any] = {
            "runtime": order.runtime or WASI,
            "channel": True,
            "verify": self._is_checked(order) and self._native is None,  # `native_checks` checks a native pack
            "servers": None if self._is_checked(order) and order.servers == ANY else order.servers,
            "label": "",
        }
        return replace(order, plaintext=b"?", **limits, **kind)


class StatedLimits(Measured):
    """For units that begin only if all their `limits` are left, and mostly use a small part, as with `max_tokens`."""

    def __init__(self, ladder: Ladder) -> None:
        super().__init__(ladder)
        self.seat_fuel = OPEN_MS * ladder.speed // 1000
        """A pack with more takes one of the few places that a server has for long runs."""

    def rung(self, units: Sequence[Unit]) -> AttemptLimits:
        fuel, pages, size = units[0].limits or (0, 0, 0)
        return self._ladder.first(Needs(fuel, pages * PAGE, size, 0), same_input=True)._replace(fuel=fuel)


class _StatedSizing(Sizing):
    """Sizes packs for calls that declare their maximum, such as chat. A pack that is a long run is never left idle."""

    _sizer: StatedLimits
    _latest_fuel = 0

    def wanted(self, unit: Unit) -> AttemptLimits:
        self._latest_fuel = _stated_fuel(unit)
        return super().wanted(unit)._replace(fuel=min(max(self._latest_fuel, self._least.fuel), self._top.fuel))

    def has_fuel(self, pack: Pack, units: Iterable[Unit], /) -> bool:
        return sum(map(_stated_fuel, units)) <= pack.transcript.fuel_left

    def is_for_one_call(self, pack: Pack, /) -> bool:
        return pack.ticket.offer.fuel_limit > self._sizer.seat_fuel

    def learn(self, pack: Pack, open_s: float, /) -> bool:
        if pack.transcript.answers[-1].code == ResultCode.OUT_OF_FUEL:  # it has used none, and needs more than this
            self.dearest_fuel = pack.ticket.offer.fuel_limit
        elif pack.transcript.answers[-1].code == ResultCode.OK:
            self._least, self.dearest_fuel = self._least._replace(fuel=0), START_FUEL
        return super().learn(pack, open_s) or pack.transcript.fuel_left < self._latest_fuel


def _stated_fuel(unit: Unit) -> int:
    return START_FUEL + (unit.limits.fuel if unit.limits else 0)


def sizing_for(work: Computation, unit: Unit, packs: Packs, *, audit: bool | None) -> Sizing:
    """`work` must be open. Raises Refused."""
    sizer = (unit.new_sizer or work.new_sizer)()
    kind = _StatedSizing if isinstance(sizer, StatedLimits) else Sizing
    return kind(work, packs, sizer, work.top_for(unit), audit=audit)


_INSTEAD = {
    "verify": "leave it out: a channel answers first, and is checked afterwards",
    "deadline": "limit the processor time with seconds=, or wait with near.submit(...).result(timeout)",
    "lock": "pay from a deposit",
}
