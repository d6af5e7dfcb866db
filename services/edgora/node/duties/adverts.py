"""Files ADVERT transactions, which say what this server sells (market.md 2, 3, 5).

A new advert is filed before the current one expires, when what the server sells differs from it, and whenever the
ledger has marked this server as not live: it then gets no work until it files an advert.

An advert also commits to the tip of this server's audit chain: a hash chain, of which each DRAW (the transaction that
picks auditors) uses up one value. When the chain is nearly used up, or its seed is lost, a new advert commits to a new
chain. The ledger accepts a new chain only while no result waits for our DRAW.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from edgora.compute.meter import ordinary_speed
from edgora.market.duties import advert_due
from edgora.market.model.records import Server
from edgora.market.tasks.checks import tasks_awaiting_draw
from edgora.market.tasks.permits import why_barred
from edgora.node.duties.audit_chain import AuditChains
from edgora.node.host.settings import AdvertSettings
from edgora.node.host.supply import Supply
from edgora.node.view.engines import engine_trouble
from edgora.node.view.member import Member, wait_at_most
from edgora.wire.codes import refusal_trouble
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import Event, FactApplied, ServerNotLive
from edgora.wire.market.terms import TOKEN_CAPACITY, LongAdvert
from edgora.wire.market.transactions import Advert, Reason, TaskState, code_name, refusal_numbers
from edgora.wire.reasons import reason_sentence
from edgora.wire.troubles import Trouble
from edgora.wire.units import whole_price

_log = logging.getLogger("edgora.duty.adverts")
POLL_S = 1.0
"""The polling interval."""
FIRST_BACKOFF_S = 0.2
"""The first backoff after a refused advert. The ledger accepts one advert per server every 100 ms."""
MAX_BACKOFF_S = 60.0
"""The cap of that backoff. The backoff grows because every refused advert takes up space in a block."""
MIN_DRAWS_LEFT = 64
"""The audit chain is renewed when it has fewer values left than this."""
_SOURCE_MS = 60_000
"""How long a source expects more tasks from its users. Clients keep their list of servers for so long."""
_TROUBLE_POLLS = 30
"""Trouble with an engine is logged once it has lasted this long. At a start, no engine counts until others advertise."""


class Adverts:
    """Keeps this server live by renewing its advert."""

    name = "adverts"

    def __init__(
        self,
        member: Member,
        audit_chains: AuditChains,
        settings: AdvertSettings,
        supply: Supply,
        model_files: Callable[[Iterable[bytes]], tuple[bytes, ...]] = tuple,
        measure_core: Callable[[], int] = ordinary_speed,
        withheld: Callable[[], Trouble | None] = lambda: None,
    ) -> None:
        """`model_files` gets the files that the last advert listed, and returns those for the next.

        `measure_core` returns the fuel/s of one core on ordinary code.
        """
        self._member, self._audit_chains, self._measure_core = member, audit_chains, measure_core
        self._settings, self._supply, self._model_files = settings, supply, model_files
        self._core_speed: int | None = None
        self._troubled_polls = 0
        self._withdrawn = False
        self._barred = ""
        self._source_until_ms = 0
        self._fine_ask: int | None = None
        self.withheld = withheld
        """While this returns a trouble, the advert offers no room. It is asked about once a second."""
        self.refusal: Trouble | None = None
        """Why the ledger refused the last advert. None if it took it."""
        self.sent_ms: int | None = None
        """When the advert was sent that still waits for its receipt."""
        self.says = "not started"
        """This duty's line in /v1/status."""
        self._backoff_s = FIRST_BACKOFF_S
        self._alarm = member.follower.wakeup_on(ServerNotLive, FactApplied, concerns=self._is_relevant)

    async def run(self) -> None:
        """File an advert whenever one is due."""
        await self._wanted(credit=0)  # measures while the server is still being registered
        while True:
            self._alarm.clear()
            filed = await self._file_if_due()
            if not filed:
                await wait_at_most(POLL_S, self._alarm.wait())

    @property
    def is_meant_to_sell(self) -> bool:
        """False if the operator has set a capacity of 0, or is stopping the node."""
        return not self._withdrawn and self._settings.capacity != 0

    def withdraw(self) -> None:
        """Sell nothing more until the node's next start."""
        if not self._withdrawn:
            self._withdrawn = True
            self._alarm.set()

    def set_ask(self, fine_ask: int) -> None:
        """Ask so many wei per fuel until the node's next start, whatever its settings say."""
        self._fine_ask = fine_ask
        self._alarm.set()

    def _priced(self, advert: LongAdvert) -> LongAdvert:
        if self._fine_ask is None:
            return advert
        return replace(advert, ask=whole_price(self._fine_ask), terms=replace(advert.terms, fine_ask=self._fine_ask))

    async def _measured_speed(self) -> int:
        if self._core_speed is None:
            self.says = "measures how fast this server is"
            self._core_speed = await asyncio.to_thread(self._measure_core)
            _log.info("speed measured", extra={"fuel_per_s": self._core_speed, "set": self._settings.speed})
        return self._core_speed

    async def _wanted(self, credit: int) -> LongAdvert:
        """Return what this server sells, without an expiry."""
        member = self._member
        speed, filed = await self._measured_speed(), member.market.terms(member.index)
        return self._supply.advert(speed, member.engines, credit, self._model_files(filed.model_files if filed else ()))

    def _has_new_terms(self, advert: LongAdvert) -> bool:
        wanted, filed = advert.terms, self._member.market.terms(self._member.index)
        if filed is None:
            return True
        # The limit on fuel follows the credit, which grows with every task. A small gain waits for the next advert.
        is_near = filed.limits.fuel <= wanted.limits.fuel <= filed.limits.fuel * 5 // 4
        return not is_near or replace(filed, limits=replace(filed.limits, fuel=wanted.limits.fuel)) != wanted

    def _log_trouble(self) -> None:
        trouble = engine_trouble(self._member)
        self._troubled_polls = self._troubled_polls + 1 if trouble else 0
        if self._troubled_polls == _TROUBLE_POLLS:
            _log.warning("an engine is not the consortium's", extra={"detail": str(trouble)})

    def _why_barred(self) -> str:
        """Return why the consortium does not let this server sell, or "". A new reason is logged."""
        code = why_barred(self._member.market.execution, self._member.index)
        before, self._barred = self._barred, code and reason_sentence(Reason(code))
        if self._barred not in {"", before}:
            _log.warning("this server may not sell", extra={"detail": self._barred})
        return self._barred

    def _is_relevant(self, event: Event) -> bool:
        """Whether the event marks this server as not live, or applies a contract event, perhaps our registration."""
        if isinstance(event, ServerNotLive):
            return event.server == self._member.index
        return isinstance(event, FactApplied)

    async def _file_if_due(self) -> bool:
        """File an advert if one is due. Return whether one was filed, even if the ledger refused it."""
        member, settings = self._member, self._settings
        server = member.own_record
        if server is None or not server.registered:
            self.says = "waits until the validators have seen our registration on the chain"
            return False
        if server.leaving:
            self.says = "this server is leaving and sells nothing more"
            return False
        wanted = self._priced(await self._wanted(server.credit))
        now = member.ledger_ms()
        new_tip = self._tip(server)
        withheld, capacity = self._why_barred() or self.withheld(), wanted.capacity
        if self._withdrawn or self._barred:
            capacity = 0
        elif withheld:
            capacity = min(capacity, TOKEN_CAPACITY * self._is_source(now))
        advert = replace(wanted, capacity=capacity, until_ms=now + settings.valid_ms, tip=new_tip)
        changed = server.advert is not None and (_terms(server.advert) != _terms(advert) or self._has_new_terms(advert))
        due = advert_due(member.market, member.index, now, lead_ms=settings.valid_ms // 2)
        if not (due or changed or new_tip):
            self.says = f"live until {server.advert.until_ms if server.advert else 0}"
            if withheld or not advert.capacity:
                self.says = "this server takes no tasks" + (f": {withheld}" if withheld else "")
            self.refusal = None
            self._log_trouble()
            return False
        level = logging.INFO if changed or new_tip or not server.fit else logging.DEBUG  # an idle node logs nothing
        self.sent_ms = now
        try:
            receipt = await member.submit_tx(Kind.ADVERT, advert)
        finally:
            self.sent_ms = None
        if receipt.code:
            numbers = refusal_numbers(receipt.output[2:])  # the output starts with the 2-byte kind
            self.refusal = refusal_trouble(receipt.code, numbers)
            self.says = f"refused: {self.refusal}"
            _log.warning("advert refused", extra={"rule": code_name(receipt.code)})
            await asyncio.sleep(self._backoff_s)
            self._backoff_s = min(2 * self._backoff_s, MAX_BACKOFF_S)
        else:
            self._backoff_s, self.refusal = FIRST_BACKOFF_S, None
            _log.log(level, "advert filed", extra={"until_ms": advert.until_ms, "new_tip": new_tip is not None})
        return True

    def _is_source(self, now_ms: int) -> bool:
        """Whether users send their inputs here. The ledger places no task whose source is not live."""
        tasks = self._member.market.tasks(TaskState.OPEN, TaskState.ASSIGNED)
        if any(task.offer.source == self._member.index for task in tasks):
            self._source_until_ms = now_ms + _SOURCE_MS
        return now_ms < self._source_until_ms

    def _tip(self, server: Server) -> bytes | None:
        """Return the audit chain tip for the next advert. None if the chain need not or cannot be replaced now."""
        if server.tip is None:
            return self._audit_chains.tip
        if self._audit_chains.draws_left(server.tip) >= MIN_DRAWS_LEFT or tasks_awaiting_draw(
            self._member.market.execution, server.id
        ):
            return None
        # If our newest chain is not on the ledger yet, it will do. Otherwise start another one.
        if self._audit_chains.newest_has(server.tip):
            self._audit_chains.renew()
        return self._audit_chains.tip


def _terms(advert: Advert) -> tuple[int, int, int, int, int, int]:
    return advert.speed, advert.capacity, advert.slots, advert.ask, advert.uplink, advert.forward
