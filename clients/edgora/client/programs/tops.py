"""The highest limits to which a program's attempts may rise. An attempt above them would be refused."""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from statistics import median_low

from edgora.client.account.sellers import Seller, advertisers, auditors_among, members_among
from edgora.client.account.session import Listing
from edgora.client.amounts import format_ms
from edgora.client.keys.trust import Trust
from edgora.client.programs.history import Known
from edgora.client.programs.ladder import FASTEST_CODE, LONG_OUTPUT, AttemptLimits, Ladder, Limit
from edgora.client.programs.program import Program
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market import times
from edgora.wire.market.transactions import MAX_RUN_MS, MarketParams
from edgora.wire.tasks.environments import FUEL_PER_MS
from edgora.wire.tasks.runtimes import PAGE, PYTHON, host_bytes, kind_of

_SPARED_ROOM = 8
"""An attempt leaves one part in so many of a server's room, so that it and short tasks need not wait for each other."""
_OUTPUT_FRAME_BYTES = 16
"""What a `ProgramOutput` adds to stdout. A user's limit on the output does not count it."""
_SIGNING_MS = 11_000
"""A voucher is signed a little after the quote, and in whole seconds."""
_BESIDE_RUN_MS = 5_000
"""What a default deadline needs beside the run."""


def payable_run_ms(params: MarketParams, run_ms: int, deadline_ms: int | None) -> int:
    """Cut processor time so that a voucher outlasts the task and its audits. If that cannot help, the quote says why."""

    def is_too_long(ms: int) -> bool:
        return times.latest_deadline_ms(params, 0, ms) - _SIGNING_MS < (deadline_ms or ms + _BESIDE_RUN_MS)

    return bisect_left(range(1, run_ms + 1), True, key=is_too_long) or run_ms


class Bounds:
    """The user's limits, the deadline, and the limits of the server that runs a task and of f + 1 that could audit it.

    Whatever would get a later attempt refused lowers the top of the ladder, for the earlier ones are paid.
    """

    def __init__(self, program: Program, known: Known | None, platform: Listing, trust: Trust) -> None:
        self._program, self._params, self._validators = program, trust.genesis.market, trust.validators
        self._needs = known.needs if known is not None and known.same_input and known.ended else None
        self._listed = advertisers(platform.servers)
        self._auditors = [s for s in auditors_among(self._listed, trust.validators) if s.terms.engine(program.runtime)]

    def ladder(self, sellers: Sequence[Seller], source: int | None = None) -> tuple[Ladder, int]:
        """Return the ladder for a task that one of `sellers` runs, and its most processor time. Raises Refused."""
        program, needs = self._program, self._needs
        sellers = members_among(sellers, self._validators) or sellers  # strangers could outnumber them with any advert
        whole = self._without_deadline(sellers)
        if program.patience_ms is None:
            return whole
        deadline_ms = program.patience_ms - self._params.slack_ms
        for holder in self._listed:
            if holder.id == source and holder not in sellers:
                deadline_ms -= times.transfer_ms(program.input_bytes, holder.advert.uplink)
        uplink, is_paced = median_low(s.advert.uplink for s in sellers), not any(s.terms.cores for s in sellers)
        ladder, run_ms = whole[0].within(deadline_ms, whole[1], uplink, is_paced=is_paced)
        if needs and (needs.fuel > ladder.top.fuel or (needs.run_ms or 1000 * needs.fuel // ladder.speed) > run_ms):
            return whole  # cut short, it would be paid for nothing
        return ladder, run_ms

    def _without_deadline(self, sellers: Sequence[Seller]) -> tuple[Ladder, int]:
        program, most = self._program, kind_of(self._program.runtime).limits
        speed = (
            1000 * FUEL_PER_MS * program.cores
            if program.wanted
            else median_low(seller.advert.speed for seller in sellers)
        )

        def fuel_on(seller: Seller, run_ms: int) -> int:
            room = seller.room - seller.room // _SPARED_ROOM
            return min(room, most.fuel, (FASTEST_CODE if seller.terms.cores else 1) * speed * run_ms // 1000)

        def size(seller: Seller) -> tuple[int, int, int]:
            limits = seller.terms.limits
            return limits.run_ms, limits.memory_pages, fuel_on(seller, program.run_ms or min(limits.run_ms, MAX_RUN_MS))

        largest = max(sellers, key=size)

        def allowed(limit_of: Callable[[Seller], int]) -> int:
            highest = sorted(map(limit_of, self._auditors), reverse=True)[: max_faulty(len(self._validators)) + 1]
            return min([limit_of(largest), *highest])

        run_ms = self._run_ms(min(allowed(lambda s: s.terms.limits.run_ms), MAX_RUN_MS))
        output_bytes = min(allowed(lambda s: s.terms.limits.output_bytes), most.output_bytes)
        if program.output_bytes is not None:
            output_bytes = max(program.output_bytes, min(program.output_bytes + _OUTPUT_FRAME_BYTES, output_bytes))
        held_output = min(output_bytes, LONG_OUTPUT) if program.output_bytes is None else output_bytes

        def pages_on(seller: Seller) -> int:
            pages, mib = min(seller.terms.limits.memory_pages, most.memory_pages), seller.terms.memory_mib
            return min(pages, (2**20 * mib - host_bytes(0, held_output, program.runtime)) // PAGE) if mib else pages

        def output_on(seller: Seller) -> int:
            """Output is held twice, and must fit beside the most memory."""
            spare = 2**20 * seller.terms.memory_mib - host_bytes(pages_on(seller), 0, program.runtime)
            return min(seller.terms.limits.output_bytes, spare // 2)

        memory_pages = program.memory_pages
        if memory_pages is None:  # a module that starts above the servers' limit is refused by the quote
            memory_pages = max(allowed(pages_on), program.info.memory_pages)
        fuel = program.fuel_limit or max(1, min(fuel_on(largest, run_ms), allowed(lambda s: s.terms.limits.fuel)))
        if program.wanted:
            fuel = min(fuel, run_ms * speed // 1000)
        given: tuple[tuple[Limit, int | None], ...] = (
            ("fuel", program.fuel_limit),
            ("memory", program.memory_pages),
            ("output", program.output_bytes),
        )
        ladder = Ladder(
            top=AttemptLimits(fuel, memory_pages, output_bytes),
            speed=speed,
            start_pages=program.info.memory_pages,
            input_bytes=program.input_bytes,
            start_fuel=program.start_fuel,
            held_bytes=program.input_bytes if program.wanted or program.runtime == PYTHON else 0,
            is_native=bool(program.wanted),
            told_ms=program.expected_ms,
            ample_output=max(LONG_OUTPUT, min(map(output_on, sellers))),
            fixed=frozenset(limit for limit, value in given if value is not None),
        )
        return ladder, run_ms

    def _run_ms(self, most_ms: int) -> int:
        program = self._program
        if (run_ms := program.run_ms or most_ms) > most_ms:
            raise Refused(
                f"{format_ms(run_ms)} of processor time are asked for; servers allow {format_ms(most_ms)}",
                field="seconds",
                fix=f"ask for at most {most_ms // 1000} seconds, or split the work",
            )
        return run_ms if program.fuel_limit else payable_run_ms(self._params, run_ms, program.patience_ms)
