"""What honest servers do, and how long it takes them: adverts, runs, draws and audits (market.md 2 and 5).

A run goes as on a node: fetch the input, compute in a free lane, copy the result to f+1 others, and file it. As on a
live platform, speeds, uplinks and delays are kept only if the scenario says `enforce`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from heapq import heapreplace
from typing import Protocol

from msgspec.structs import asdict, replace

from edgora.deploy.scenario import Scenario, Server
from edgora.lab.policy_sim.ledger import ENGINE, Ledger, signature_of
from edgora.lab.policy_sim.timeline import Timeline
from edgora.market.audits.draws import AuditChain
from edgora.market.duties import advert_due, draw_due
from edgora.market.model.records import Task
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AuditDrawn, ResultFiled, ServerNotLive, TaskAssigned
from edgora.wire.market.terms import WHOLE_CORE, LongAdvert, Terms, default_capacity
from edgora.wire.market.transactions import Advert, Draw, HeldPart, ResultCode, ResultHash, TaskState, audit_digest
from edgora.wire.market.uplinks import Uplinks
from edgora.wire.tasks.runtimes import CLASSIC, WASI
from edgora.wire.units import whole_price

_ADVERT_MS = 600_000
"""How long an advert is valid. It is renewed after half of that."""
_RETRY_MS = 200
"""The wait after a refused advert, as on a node."""
_UNPACED_SLOTS = 16
_MEMORY_MIB = 2**24
"""A scenario states no memory, so it limits nothing."""
_DRAW_SPREAD = 3
"""A server's hash chain has this many times its share of all draws. A node's takes longer to make than a short run."""
_SPARE_DRAWS = 64


class TaskFacts(Protocol):
    """What a server finds when it runs a task."""

    fuel_used: int
    output_bytes: int

    def run(self, server: int, task: Task) -> None:
        """Begin, as the executor has the input now. `Servers.file` must follow."""
        ...


def _advert_of(server: Server, processor_speed: int, *, has_terms: bool) -> Advert:
    """Return what a server sells, without an expiry. One that states no speed has one core."""
    speed, cores = (server.speed, 0) if server.speed else (processor_speed, WHOLE_CORE)
    advert = Advert(
        speed=speed,
        capacity=server.capacity or default_capacity(speed, cores),
        slots=server.slots or _UNPACED_SLOTS,
        ask=whole_price(server.fine_ask),
        uplink=server.uplink,
        forward=server.forward or 0,
        until_ms=0,
    )
    terms = Terms(server.fine_ask, cores, _MEMORY_MIB, ((CLASSIC, ENGINE), (WASI, ENGINE)))
    return LongAdvert(**asdict(advert), terms=terms) if has_terms else advert


@dataclass(slots=True)
class _Machine:
    advert: Advert
    speed: int
    """The fuel/s of a run that no plan slows down."""
    slowdown: float
    free_ms: list[float]
    """A heap of the times at which each lane is free. A lane is a slot if the server is paced, and else its core."""
    nearest: list[int]
    """The f+1 validators that confirm a result first."""
    draws: AuditChain
    is_drawing: bool = False
    """Whether a DRAW is on its way. The next one must wait for it, because it reveals the next link."""


class Servers:
    """All servers of a run. `works` has the work of each offer."""

    def __init__(
        self,
        scenario: Scenario,
        ledger: Ledger,
        timeline: Timeline,
        works: Mapping[bytes, TaskFacts],
        tasks: int,
        uplinks: Uplinks,
    ) -> None:
        self._ledger, self._timeline, self._market = ledger, timeline, ledger.market
        self._works, self._uplinks = works, uplinks
        self._model, self._enforces = scenario.virtual, scenario.enforce
        self._draws = _SPARE_DRAWS + _DRAW_SPREAD * tasks // scenario.virtual_validators
        self._machines = [self._machine(index, scenario.server(index)) for index in range(len(ledger.signers))]
        ledger.on(TaskAssigned, self._on_assigned)
        ledger.on(ResultFiled, self._on_filed)
        ledger.on(AuditDrawn, self._on_drawn)
        ledger.on(ServerNotLive, self._on_not_live)

    def _machine(self, index: int, server: Server) -> _Machine:
        advert = _advert_of(server, self._model.processor_speed, has_terms=self._ledger.has_terms)
        signers, link_ms = self._ledger.signers, self._ledger.link_ms[index]
        validators = range(self._market.execution.validators)
        others = sorted((other for other in validators if other != index), key=link_ms.__getitem__)
        return _Machine(
            advert,
            speed=advert.speed if self._enforces else max(advert.speed, self._model.processor_speed),
            slowdown=server.run_factor if self._enforces else 1.0,
            free_ms=[-_ADVERT_MS] * (advert.slots if server.speed else 1),
            nearest=others[: self._market.execution.f + 1],
            draws=AuditChain(signers[index] + self._ledger.genesis.id[:12], self._draws),
        )

    def fetch_ms(self, server: int, holder: int, size: int) -> float:
        """Have a server ask another for `size` bytes now, and return how long it waits for them."""
        if server == holder:
            return 0.0
        return self._model.request_ms + 2 * self._ledger.link_ms[server][holder] + self._sending_ms(holder, size)

    def _sending_ms(self, server: int, size: int) -> float:
        uplink = self._machines[server].advert.uplink
        return self._uplinks.send(server, size, uplink, self._timeline.now_ms) if self._enforces else 0.0

    # ---- adverts

    def advertise(self) -> None:
        """Have all servers advertise, now and whenever their adverts grow old."""
        for server in range(len(self._machines)):
            self._advertise(server)
        self._timeline.after(_ADVERT_MS / 2, self.advertise)

    def set_ask(self, server: int, fine_ask: int) -> None:
        machine = self._machines[server]
        assert isinstance(machine.advert, LongAdvert)
        terms = replace(machine.advert.terms, fine_ask=fine_ask)
        machine.advert = replace(machine.advert, ask=whole_price(fine_ask), terms=terms)
        self._advertise(server, is_changed=True)

    def _advertise(self, server: int, is_changed: bool = False) -> None:
        ledger, machine, record = self._ledger, self._machines[server], self._market.server(server)
        assert record is not None
        has_new_tip = record.tip is None or not machine.draws.draws_left(record.tip)
        if is_changed or has_new_tip or advert_due(self._market, server, ledger.now_ms, lead_ms=_ADVERT_MS * 3 // 4):
            tip = machine.draws.first_tip if has_new_tip else None
            advert = replace(machine.advert, until_ms=ledger.now_ms + _ADVERT_MS, tip=tip)
            ledger.file(server, Kind.ADVERT, advert, partial(self._on_advert, server, is_changed))

    def _on_advert(self, server: int, is_changed: bool, code: int) -> None:
        if code:
            self._timeline.after(_RETRY_MS, self._advertise, server, is_changed)

    def _on_not_live(self, event: ServerNotLive) -> None:
        self._ledger.when_seen(event.server, partial(self._advertise, event.server))

    # ---- runs

    def _on_assigned(self, event: TaskAssigned) -> None:
        task = self._market.task(event.offer_id)
        assert task is not None
        server, offer = event.executor, task.offer
        wait_ms = self.fetch_ms(server, offer.source, offer.input_octets)
        self._ledger.when_seen(server, partial(self._run, server, event.offer_id), wait_ms)

    def _run(self, server: int, offer_id: bytes) -> None:
        task = self._market.task(offer_id)
        if task is not None and task.state == TaskState.ASSIGNED and task.executor == server:
            self._works[offer_id].run(server, task)

    def compute_ms(self, server: int, fuel: int, pace: int | None = None) -> float:
        machine = self._machines[server]
        return 1000 * fuel * machine.slowdown / (pace or machine.speed)

    def slow_down(self, server: int, factor: float) -> None:
        machine = self._machines[server]
        machine.speed = max(1, round(machine.speed / factor))

    def take_lane(self, server: int, compute_ms: float, start_ms: float | None = None) -> float:
        """Start a run in the lane that is free first. Return when it ends."""
        free_ms = self._machines[server].free_ms
        ends_ms = (
            max(self._timeline.now_ms, free_ms[0])
            + (self._model.start_ms if start_ms is None else start_ms)
            + compute_ms
        )
        heapreplace(free_ms, ends_ms)
        return ends_ms

    def file(self, server: int, offer_id: bytes, work: TaskFacts, ends_ms: float) -> None:
        """Copy and file the result of a run that ends then."""
        self._timeline.at(ends_ms, self._copy, server, offer_id, work)

    def _copy(self, server: int, offer_id: bytes, work: TaskFacts) -> None:
        farthest_ms = self._ledger.link_ms[server][self._machines[server].nearest[-1]]
        held_ms = self._sending_ms(server, work.output_bytes) + self._model.request_ms + 2 * farthest_ms
        self._timeline.after(held_ms, self._file_result, server, offer_id, work.fuel_used, int(farthest_ms))

    def _file_result(self, server: int, offer_id: bytes, fuel_used: int, confirmed_ms: int) -> None:
        ledger = self._ledger
        seen_ms = ledger.now_ms - confirmed_ms
        holders = self._machines[server].nearest
        held = [HeldPart(holder, seen_ms, signature_of(ledger.signers[holder])) for holder in holders]
        # All honest runs of a task give the same digests and the same key of proof, so its id can stand for them.
        filing = ResultHash(offer_id, ResultCode.OK, offer_id, fuel_used, offer_id, (*held, _proof(server, offer_id)))
        ledger.file(server, Kind.RESULT_HASH, filing)

    # ---- audits

    def _on_filed(self, event: ResultFiled) -> None:
        if event.witness is not None and not self._machines[event.witness].is_drawing:
            self._machines[event.witness].is_drawing = True
            self._draw_when_seen(event.witness)

    def _draw_when_seen(self, server: int, _code: int = 0) -> None:
        self._ledger.when_seen(server, partial(self._draw, server))

    def _draw(self, server: int) -> None:
        ledger, machine, record = self._ledger, self._machines[server], self._market.server(server)
        assert record is not None
        assert record.tip is not None
        machine.is_drawing = bool(draw_due(self._market, server))
        if not machine.is_drawing:
            return
        preimage = machine.draws.preimage(record.tip)
        if preimage is None:  # as on a node, the results are audited for want of a draw, and an advert renews the chain
            machine.draws, machine.is_drawing = AuditChain(keccak(record.tip + b"next")), False
            return
        ledger.file(server, Kind.DRAW, Draw(preimage, self._market.height), partial(self._draw_when_seen, server))

    def _on_drawn(self, event: AuditDrawn) -> None:
        task = self._market.task(event.offer_id)
        for auditor in event.auditors:
            assert task is not None
            server, offer = auditor.server, task.offer
            wait_ms = self.fetch_ms(server, offer.source, offer.input_octets)
            audit = partial(self._audit, server, event.offer_id, self._works[event.offer_id])
            self._ledger.when_seen(server, audit, wait_ms)

    def _audit(self, server: int, offer_id: bytes, work: TaskFacts) -> None:
        digest, proof = audit_digest(offer_id, offer_id), _proof(server, offer_id)
        filing = ResultHash(offer_id, ResultCode.OK, digest, work.fuel_used, held=(proof,))
        # Only an executor is paced: an auditor computes as fast as it can.
        speed = max(self._machines[server].speed, self._model.processor_speed)
        done_ms = self.take_lane(server, 1000 * work.fuel_used / speed)
        self._timeline.at(done_ms, self._ledger.file, server, Kind.RESULT_HASH, filing)


def _proof(server: int, offer_id: bytes) -> HeldPart:
    return HeldPart(server, 0, signature_of(offer_id[:20]))
