"""The limits of a channel's next pack: enough for seconds of calls, within the budget, and more after a limit was met."""

from dataclasses import replace
from functools import partial
from statistics import median_low
from typing import Any

from edgora.client.account.orders import Order
from edgora.client.account.session import account
from edgora.client.amounts import format_money
from edgora.client.channels.forms import FreshRuns, ResidentFunction, form_of
from edgora.client.channels.pack import Pack, PackTerms
from edgora.client.channels.packs import Packs
from edgora.client.files.transfer import in_thread
from edgora.client.maps.sizing import Unit
from edgora.client.maps.work import Work
from edgora.client.network.steps import Entropy, Flow
from edgora.client.programs.ladder import Limit, Needs, Rung
from edgora.client.programs.plans import affordable_fuel
from edgora.crypto.sign import SigningKey
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import DepositShort, OverBudget, Refused
from edgora.wire.market.transactions import MAX_PACK_BYTES, Offer
from edgora.wire.tasks.channels import CallResult
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import START_FUEL, ChannelInput
from edgora.wire.tasks.runtimes import WASI

__all__ = ["CORE_MS", "FIRST_BYTES", "Sizing"]

CORE_MS = 24_000
"""A pack's fuel as a core's time. It is renewed at a third of that, so even a busy channel files one in 8 s."""
_SHARE_OF_SERVER = 8
FIRST_BYTES = 16 * 2**20


def _larger(one: Rung, other: Rung) -> Rung:
    return Rung(*map(max, one, other))


class Sizing:
    """`work` must be open."""

    def __init__(self, work: Work, packs: Packs, *, audits_all: bool) -> None:
        self._work, self._packs, self._audits_all, self._sizer = work, packs, audits_all, work.new_sizer()
        self._top = work.top._replace(output_bytes=min(work.top.output_bytes, MAX_PACK_BYTES))
        self._least, self._bytes = Rung(0, 0, 0), FIRST_BYTES
        self.dearest_fuel = START_FUEL
        """Of the calls so far."""

    def wanted(self, unit: Unit) -> Rung:
        """Return the least limits of a pack in which the unit may come last."""
        fuel, pages, size = unit.limits or (0, 0, 0)
        wanted = _larger(self._least, Rung(2 * (fuel + 2 * START_FUEL), pages, 3 * max(size, unit.size)))
        return Rung(*map(min, wanted, self._top))

    def allow_more_bytes(self) -> None:
        self._bytes = MAX_PACK_BYTES

    def raise_limit(self, offer: Offer, met: Limit, answer: CallResult, log: RunLog) -> bool:
        """Return whether later packs get more of what a call has lacked."""
        rung = Rung.of(offer)
        needs = Needs(answer.fuel, log.memory_wanted, max(log.output_wanted, rung.output_bytes), log.cpu_ms)
        above = self._sizer.above(rung, met, needs)
        if above is None or (met == "output" and rung.output_bytes >= self._top.output_bytes):
            return False
        self._least = _larger(self._least, above if met == "fuel" else above._replace(fuel=0))
        return True

    async def order(self, unit: Unit, *, is_alone: bool) -> tuple[Pack, FreshRuns, Rung]:
        """Put a pack for such units on the ledger. Return also the limits that it would have with enough money.

        Beside another pack, it takes at most half of what is left. Raises EdgoraError.
        """
        packs, sellers = self._packs, await self._packs.sellers()
        fuel = median_low(min(CORE_MS * s.advert.speed // 1000, s.room // _SHARE_OF_SERVER) for s in sellers)
        wanted, first = self.wanted(unit), self._sizer.rung([unit])
        roomy = Rung(
            fuel, 2 * first.memory_pages if unit.limits else 0, self._bytes
        )  # the next item may be a little larger
        rung = Rung(*map(min, _larger(_larger(wanted, first), roomy), self._top))
        left = None if packs.budget is None else packs.budget - packs.committed
        try:
            return *await self._order_within(unit, rung, left, is_alone=is_alone), rung
        except DepositShort as short:
            free = int((await packs.client.run(account(packs.client.session))).free)
            try:
                return *await self._order_within(unit, rung, min(free, left or free), is_alone=is_alone), rung
            except OverBudget:
                raise short from None

    async def _order_within(self, unit: Unit, rung: Rung, wei: int | None, *, is_alone: bool) -> tuple[Pack, FreshRuns]:
        packs, run = self._packs, self._packs.client.run
        form: FreshRuns = await run(in_thread(partial(form_of, self._work, unit, rung)))
        quote, form.uploaded = await packs.quote(self._as_pack(form.draft.order(None), rung), form.draft.files)
        if (shared := packs.client.session.budget) is not None:
            left = shared.limit - shared.spent - shared.held
            wei = left if wei is None else min(wei, left)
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
        secret = await run(_entropy())
        signer, keys = SigningKey(secret[:32]), tuple(file.key for file in form.uploaded)
        given = ChannelInput(signer.address, secret[32:], isinstance(form, ResidentFunction), keys)
        order = replace(self._as_pack(form.draft.order(form.uploaded), rung), plaintext=encode(given))
        return await packs.submit(PackTerms(order, form.draft.files, given, signer), quote), form

    def _as_pack(self, order: Order, rung: Rung) -> Order:
        for name, is_set in (("verify", order.verify), ("deadline", order.patience_ms), ("lock", order.lock)):
            if is_set:
                raise Refused(f"a channel cannot keep to {name}=", field=name, fix=_INSTEAD[name])
        limits: dict[str, Any] = {
            "fuel_limit": rung.fuel,
            "memory_pages": rung.memory_pages,
            "output_octets": rung.output_bytes,
        }
        kind: dict[str, Any] = {
            "runtime": order.runtime or WASI,
            "channel": True,
            "verify": self._audits_all,
            "label": "",
        }
        return replace(order, plaintext=b"?", **limits, **kind)


_INSTEAD = {
    "verify": "its answers come before any other server has seen them; audit=True has each pack verified afterwards",
    "deadline": "limit the processor time with seconds=, or wait with near.submit(...).result(timeout)",
    "lock": "pay from a deposit",
}


def _entropy() -> Flow[bytes]:
    secret: bytes = yield Entropy(64)
    return secret
