"""The servers of a `load.MarketLoad`: what they sell, how they run, and how they fail.

Most servers sell cores; a few stay paced. Now and then one is killed in the middle of its runs, which begin again when
it is back. Once in a run, all move to new engines, one restart at a time. A lost or wrong chunk of a file and a full
disk reach the ledger as an executor's UNAVAILABLE, or as an auditor that stays silent.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass

from msgspec.structs import replace

from edgora.lab.protocol_sim.market.actors import Consortium, Seller, Ue, engines_of
from edgora.lab.protocol_sim.market.programs import Outcome, Program
from edgora.market import duties
from edgora.market.machine import Market
from edgora.market.tasks.absence import movable_tasks
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind, max_faulty
from edgora.wire.market.terms import LongAdvert, RaiseCredit, TaskLimits
from edgora.wire.market.transactions import (
    SEALED_CODES,
    Absent,
    Advert,
    FileRef,
    Offer,
    OfferFlag,
    ResultCode,
    ResultHash,
    filed_code,
)
from edgora.wire.tasks.runtimes import CLASSIC, WASI

_KILLS_PER_S = 0.1
_RESTART_MS = (300, 1_500, 6_000)
_FILE_FAULTS = 0.15
"""The share of fetches of files that fail."""
_TIMING_PERCENT = (80, 100, 125)
"""How the processor time of equal runs differs."""
_WANTED_CREDIT = 10**11


def program_of(offer_id: bytes, offer: Offer, release: int = 0) -> Program:
    """The program behind an offer. Each `release` of the engines counts other fuel for it."""
    number = int.from_bytes(keccak(b"truth" + offer_id)[:8], "big")
    code = (ResultCode.OK, ResultCode.OK, ResultCode.OK, ResultCode.TRAP, ResultCode.OUT_OF_FUEL)[number % 5]
    fuel = offer.fuel_limit if code == ResultCode.OUT_OF_FUEL else 1 + (number + release) % offer.fuel_limit
    return Program(code, fuel, slowness_percent=(50, 100, 100, 400, 900, 2_000, 30_000)[number % 7])


@dataclass
class _Machine:
    cores: int
    memory_mib: int
    release: int = 0
    up_since_ms: int = 0
    """In the future while the server is down."""


class Fleet:
    """All servers of one consortium. It has a generator of its own, so that its draws do not shift those of the load."""

    def __init__(self, consortium: Consortium, seed: int, liars: frozenset[int]) -> None:
        self._sellers, self._liars = consortium.sellers, liars
        rng = self._rng = random.Random(f"fleet {seed}")
        self._machines = [
            _Machine(rng.choice((0, 500, 1_000, 1_000, 4_000, 4_000)), rng.choice((1_024, 4_096)))
            for _ in self._sellers
        ]
        self._next_update_ms: int | None = None

    def advance(self, now_ms: int, elapsed_ms: int) -> None:
        """Kill a server now and then, or restart the next one with new engines. One is down at a time."""
        rng = self._rng
        if self._next_update_ms is None:
            self._next_update_ms = now_ms + rng.choice((3_000, 10_000, 30_000))
        if any(machine.up_since_ms > now_ms for machine in self._machines):
            return
        outdated = [machine for machine in self._machines if not machine.release]
        if outdated and now_ms >= self._next_update_ms:
            machine = rng.choice(outdated)
            machine.release, machine.up_since_ms = 1, now_ms + _RESTART_MS[0]
            self._next_update_ms = now_ms + rng.choice((500, 2_000))
        elif rng.random() < _KILLS_PER_S * elapsed_ms / 1000:
            rng.choice(self._machines).up_since_ms = now_ms + rng.choice(_RESTART_MS)

    def is_down(self, server: int, now_ms: int) -> bool:
        return self._machines[server].up_since_ms > now_ms

    def is_advertised(self, market: Market, server: int) -> bool:
        """Whether the ledger knows the server's cores and engines. Until it does, the server runs nothing."""
        terms, machine = market.terms(server), self._machines[server]
        if terms is None:
            return not machine.cores and not machine.release
        return terms.runtimes == engines_of(machine.release)

    # ---- users

    def long_offer(self, ue: Ue, short: Offer) -> Offer:
        """Return `short`, or more often a long offer in its place."""
        rng = self._rng
        if rng.random() < 0.3:
            return short
        runtime = rng.choice((CLASSIC, WASI, WASI))
        file_sizes = rng.choice(((), (), (1_000,), (10**6, 0))) if runtime == WASI else ()
        may_verify = short.flags == OfferFlag.AUDITABLE and rng.random() < 0.25
        return ue.long_offer(
            deadline_ms=short.deadline_ms,
            source=short.source,
            desired_ms=short.desired_ms,
            flags=short.flags | (OfferFlag.VERIFY if may_verify else 0),
            fine_price=rng.choice((40, 103, 401, 90_001)),
            fuel_limit=rng.choice((1_000_001, 100_000_000, 300_000_000, 2_500_000_000)),
            run_ms=rng.choice((400, 3_000, 20_000)),
            memory_pages=rng.choice((16, 1_024)) * (8 if runtime == WASI else 1),
            module_bytes=rng.choice((1_000, 100_000)),
            runtime=runtime,
            files=tuple(FileRef(keccak(b"file %d" % size), size) for size in file_sizes),
        )

    # ---- servers

    def advert(self, seller: Seller, paced: Advert) -> Advert:
        """Return the server's advert, given the one that it would file if it were paced."""
        machine = self._machines[seller.id]
        runtimes = engines_of(machine.release)
        if not machine.cores and not machine.release:
            return paced
        advert: LongAdvert = seller.long_advert(
            until_ms=paced.until_ms,
            fine_ask=paced.ask,
            cores=machine.cores,
            memory_mib=machine.memory_mib,
            runtimes=runtimes,
            limits=TaskLimits(run_ms=5_000 if seller.id == 1 else 600_000),
        )
        return replace(advert, tip=paced.tip, speed=advert.speed if machine.cores else paced.speed)

    def votes(self, market: Market, seller: Seller, now_ms: int) -> Iterator[tuple[Kind, object]]:
        """Report the servers that are down, and vote for more credit."""
        for other in self._sellers:
            if (
                self.is_down(other.id, now_ms)
                and self._rng.random() < 0.2
                and movable_tasks(market.execution, other.id)
            ):
                yield Kind.ABSENT, Absent(other.id)
        if market.credit0 < _WANTED_CREDIT and self._rng.random() < 0.2:
            credit = 2**47 if seller.id in self._liars else min(_WANTED_CREDIT, market.max_raise())
            if credit > market.credit0:
                yield Kind.RAISE, RaiseCredit(credit)

    def result(self, seller: Seller, duty: duties.RunDuty, now_ms: int) -> ResultHash | None:
        """What the executor files now; None while the run goes on."""
        rng, machine, offer = self._rng, self._machines[seller.id], duty.offer
        program = self._program(seller, duty)
        if not machine.cores:  # its processor is far faster than the speed that it keeps to
            program = program._replace(slowness_percent=100)
        if duty.offer_id[2] % 2:  # half of the runs go on after a CANCEL
            duty = duty._replace(cancelled=False)
        outcome = program.execute(duty, max(duty.assigned_ms, machine.up_since_ms), now_ms)
        if seller.id in self._liars and rng.random() < 0.2:
            outcome = self._lie(program, duty)
        if outcome is None or rng.random() < 0.3:
            return None
        if offer.files and rng.random() < _FILE_FAULTS:
            outcome = outcome._replace(code=ResultCode.UNAVAILABLE)
        elif rng.random() < 0.03:
            outcome = outcome._replace(code=rng.choice((ResultCode.WALL, ResultCode.BAD_INPUT, ResultCode.BAD_MODULE)))
        if outcome.code not in SEALED_CODES:
            return ResultHash(duty.offer_id, outcome.code, result_digest=bytes(32), fuel_used=0)
        others = [other.id for other in self._sellers if other is not seller]
        filing = seller.result(
            duty.offer_id,
            seen_ms=now_ms,
            holders=rng.sample(others, max_faulty(len(self._sellers)) + 1),
            code=outcome.code,
            fuel_used=outcome.fuel,
            output=outcome.output,
            spent=outcome.spent,
        )
        return replace(filing, code=filed_code(offer, outcome.code))

    def _lie(self, program: Program, duty: duties.RunDuty) -> Outcome:
        limit = duty.offer.fuel_limit
        whole = program.after(duty.budget_ms, duty.speed, ResultCode.SLOW)
        early = program.after(duty.budget_ms // 50, duty.speed, ResultCode.SLOW)
        return self._rng.choice(
            (
                whole._replace(spent=3 * limit),
                whole._replace(spent=whole.spent * 4 // 3),
                whole._replace(code=ResultCode.OK, fuel=limit, spent=0),
                whole._replace(code=ResultCode.CANCELLED, fuel=limit),
                early,
                early._replace(spent=2 * limit + duty.speed),
            )
        )

    def audit(self, seller: Seller, duty: duties.AuditDuty) -> ResultHash | None:
        """What the auditor files; None if it cannot get the task's files."""
        rng = self._rng
        if duty.offer.files and keccak(b"%d" % seller.id + duty.offer_id)[0] < 256 * _FILE_FAULTS:
            return None
        outcome = self._program(seller, duty).audit(duty)
        if seller.id in self._liars:
            lies = (outcome._replace(spent=0), outcome._replace(spent=2**47), outcome._replace(code=ResultCode.WALL))
            outcome = rng.choice((outcome, *lies))
        filing = seller.audit(
            duty.offer_id,
            code=outcome.code,
            fuel_used=outcome.fuel,
            output=outcome.output,
            proven=duty.needs_proof,
            spent=outcome.spent,
        )
        return replace(filing, code=filed_code(duty.offer, outcome.code))

    def _program(self, seller: Seller, duty: duties.RunDuty | duties.AuditDuty) -> Program:
        """The program as this server runs it."""
        program = program_of(duty.offer_id, duty.offer, self._machines[seller.id].release)
        timing = _TIMING_PERCENT[(duty.offer_id[0] + seller.id) % len(_TIMING_PERCENT)]
        return program._replace(slowness_percent=program.slowness_percent * timing // 100)
