"""The limits, the price and the highest total of a program's run, as they are shown before anything is signed."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass, field, replace

from edgora.client.account.budget import require_budget
from edgora.client.account.near_prices import is_notable
from edgora.client.account.orders import LOWEST, Order, Quote, draft_offer, exact_price
from edgora.client.account.quoting import LEDGER_MS, compute_quote
from edgora.client.account.readers import ANY, may_read, sources_among
from edgora.client.account.sellers import Seller, advertisers, live_sellers
from edgora.client.account.session import CACHE_TTL_MS, Listing, Session, get_listing, retry_unavailable, source_url
from edgora.client.account.working_rules import require_working_rules
from edgora.client.files import Uploaded
from edgora.client.network.nodes import is_reachable
from edgora.client.network.steps import Flow, ReadJournal, UnixTime
from edgora.client.programs.environments import choose_class, tell_class
from edgora.client.programs.history import Known
from edgora.client.programs.installing import with_environment, with_runtime
from edgora.client.programs.ladder import NATIVE_MS, AttemptLimits, Ladder, Needs
from edgora.client.programs.program import Program
from edgora.client.programs.tops import Bounds
from edgora.client.tasks.holders import choose_holder
from edgora.client.tasks.losses import may_repeat
from edgora.wire.errors import NoLiveRuntime, NoRuntime, NoServers, Refused
from edgora.wire.market import times
from edgora.wire.market.transactions import FileRef
from edgora.wire.tasks.environments import FUEL_PER_MS, signed_ms
from edgora.wire.tasks.runtimes import PAGE, WASI
from edgora.wire.units import FINE_PER_WHOLE, Wei, ceil_div, fine_cost

_FORWARDED_BYTES = 2**20
"""A smaller input goes to the nearest server, even if that has to forward it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What running a program can cost, and how far it may go. `run` keeps to a plan that you pass as `agreed`."""

    maximum: Wei
    """The most that all attempts together can cost, in wei."""
    price: float
    """The price in gwei per Mfuel. If a short first attempt offers more to stay near you, longer ones pay less."""
    expected_cost: Wei | None
    """What the module's last run would cost now. None if the journal has no run that came to its end."""
    expected_ms: int | None
    """The time of such a run, or else of `fuel_limit` fuel, without uploading files."""
    seconds: float
    """The most processor time of an attempt."""
    memory: int
    """The most memory, in bytes."""
    output_bytes: int
    """The most output."""
    servers: int
    """The number of servers that would take the first attempt."""
    quote: Quote = field(repr=False)
    """The quote for the first attempt."""
    first: AttemptLimits = field(repr=False)
    ladder: Ladder = field(repr=False)
    too_little_bytes: int = field(default=0, repr=False)
    """That of the same job's last `Needs`."""
    environment: str = ""
    """For a native program, the runtime variant of the environment in which it runs."""
    has_lowest_price: bool = field(default=False, repr=False)
    """Whether it was made with `max_price="lowest"`."""
    known: Known | None = field(default=None, repr=False)
    """What the journal has of earlier runs."""
    readers: str | None = field(default=None, repr=False)
    """The limit `servers` with which it was made."""

    @property
    def late_cost(self) -> Wei:
        """The most that it can cost if no result comes by the deadline. See `Quote.late_cost`."""
        return self.maximum if self.quote.late_cost else Wei(0)

    @property
    def checking(self) -> Wei:
        """The part of `maximum` that pays for checking the result. 0 with `verify=False`."""
        return Wei(self.maximum * self.quote.checking // max(1, self.quote.maximum))

    def placed(self, program: Program) -> Program:
        """Return the program as it runs: in the sandbox, if the plan does without the environment that it prefers."""
        is_left = program.wanted is not None and program.wanted.is_optional and not self.environment
        return program.in_sandbox() if is_left else program

    def order(self, program: Program, rung: AttemptLimits, uploaded: Sequence[Uploaded] | None = None) -> Order:
        """Return the order of an attempt. Without `uploaded` it is only good for a quote."""
        run_ms = round(1000 * self.seconds)
        order = _order(self.placed(program), self.ladder, rung, run_ms, uploaded)
        usual_price = None if self.quote.usual is None else self.quote.usual.price
        return replace(order, price=self.price, usual_price=usual_price, runtime=self.environment or order.runtime)

    def reserve(self, fuel: int) -> Wei:
        """Return the most that an attempt with this much fuel can cost."""
        return _reserve(self.quote, fuel)

    def affordable_fuel(self, wei: int) -> int:
        """Return the most fuel of an attempt that cannot cost more than `wei`."""
        return affordable_fuel(self.quote, wei)


def plan(session: Session, program: Program, patience_ms: int = 30_000) -> Flow[Plan]:
    """Say what a program would cost at most, and which limits it would get. Nothing is signed, sent or paid.

    Raises Refused if no server would take it, and Unavailable if no server is live within `patience_ms`.
    """
    return (yield from plan_within(session, program, program.max_cost, patience_ms))


def plan_within(session: Session, program: Program, budget: int | None, patience_ms: int = 30_000) -> Flow[Plan]:
    """Like `plan`, for work whose tasks together may cost `budget`. That only decides where it runs."""

    def make_plan() -> Flow[Plan]:
        platform = yield from get_listing(session, CACHE_TTL_MS if session.is_cache_fresh((yield UnixTime())) else 0)
        yield from require_working_rules(session)
        if not (platform.offers(WASI) or platform.offers(program.runtime)):  # as before their first adverts
            raise NoServers("no server takes programs yet", field="servers", fix="ask again in a few seconds")
        return (yield from _placed_plan(session, program, platform, budget))

    return (yield from retry_unavailable(session, make_plan, patience_ms))


def _placed_plan(session: Session, program: Program, platform: Listing, budget: int | None) -> Flow[Plan]:
    """Choose between the sandbox and an environment."""
    if (wanted := program.wanted) is None:
        return (yield from _plan(session, program, platform))
    platform = yield from with_environment(session, platform, wanted, program.patience_ms, verify=program.is_verified)
    native = copy(program)
    try:
        _, native.runtime = choose_class(session, platform, wanted, verify=program.is_verified, cores=program.cores)
        agreed = yield from _plan(session, native, platform)
    except (Refused, NoLiveRuntime) as error:
        if not wanted.is_optional:
            if isinstance(error, NoRuntime | NoLiveRuntime):
                session.clear_cache()  # so that the next plan sees what has been approved or started since
            raise
    else:
        # With less than two first attempts, a budget that the sandbox keeps to could be gone after one task.
        least = 2 * agreed.reserve(NATIVE_MS * FUEL_PER_MS)
        budgets = budget, session.budget.limit if session.budget else None
        is_ruled_out = program.fuel_limit is not None or any(wei is not None and wei < least for wei in budgets)
        if not (wanted.is_optional and is_ruled_out):
            yield from tell_class(session, native.runtime, verify=program.is_verified)
            return agreed
    return (yield from _plan(session, program.in_sandbox(), platform))


def _plan(session: Session, program: Program, platform: Listing) -> Flow[Plan]:
    runtime, wanted = program.runtime, program.wanted
    platform = yield from with_runtime(session, platform, runtime, program.patience_ms)
    sellers = [seller for seller in live_sellers(advertisers(platform.servers)) if seller.terms.engine(runtime)]
    sellers = [seller for seller in sellers if seller.terms.has_cores(program.cores)]
    for_members = program.is_for_members
    sellers = [seller for seller in sellers if may_read(session, seller.server, for_members=for_members)]
    if not sellers:
        raise NoLiveRuntime(
            f"no live {'member' if for_members else 'server'} has the runtime {runtime}",
            field="runtime",
            fix="see `edgora doctor`",
        )
    known = program.known_needs((yield ReadJournal()))
    # The price follows from the first attempt, and the top of the ladder from the servers that accept that price.
    bounds = Bounds(program, known, platform, session.known()[0])
    ladder, run_ms = bounds.ladder(sellers)
    order = _order(program, ladder, _first_rung(ladder, known), run_ms)
    source = program.source
    order = replace(order, is_resent=may_repeat(program.patience_ms) and source is None)
    sources = [seller for seller in sources_among(session, sellers, for_members=for_members) if not seller.server.last]
    if source is None and program.files:
        source = yield from choose_holder(session, program.files, sources, for_members=for_members)
    quote = yield from compute_quote(session, replace(order, source=source), CACHE_TTL_MS)
    if quote.usual is not None and is_notable(quote.maximum - quote.usual.maximum, program.max_cost):
        quote = quote.usual
    price = exact_price((quote.usual or quote).price, "price")
    offer = draft_offer(order, price, quote.run_ms, len(platform.info.validators))
    takers = [seller for seller in sellers if seller.terms.fine_ask <= price and seller.objection(offer) is None]
    if source is None and program.input_bytes > _FORWARDED_BYTES:
        quote = yield from _sent_to_taker(session, quote, [taker for taker in takers if taker in sources])
    ladder, run_ms = bounds.ladder(takers or sellers, quote.source)
    if program.max_cost is not None:
        require_budget(program.max_cost, _reserve(quote, 1), "the task")
        fuel = affordable_fuel(quote, program.max_cost)
        ladder = replace(ladder, top=ladder.top._replace(fuel=min(ladder.top.fuel, fuel)))
    first = _first_rung(ladder, known)
    reserves = [_reserve(quote, fuel) for fuel in ladder.fuel_steps(first)]
    maximum: int = sum(reserves)
    if program.fuel_limit is None:  # one attempt more, for a program that needs more memory or output
        maximum += reserves[-2:][0]
    expected_ms, expected_cost = None, None
    if known is not None and known.ended:
        expected_ms = _expected_ms(known.needs, takers or sellers, ladder.speed)
        expected_cost = Wei(_expected_cost(program, known, quote, ladder.speed))
    elif program.fuel_limit is not None:
        needs = Needs(program.fuel_limit, memory_bytes=0, output_bytes=0, run_ms=0)
        expected_ms = _expected_ms(needs, takers or sellers, ladder.speed)
    return Plan(
        maximum=Wei(maximum if program.max_cost is None else min(maximum, program.max_cost)),
        price=quote.price,
        has_lowest_price=program.price is None and program.max_price == LOWEST,
        readers=program.servers,
        expected_cost=expected_cost,
        expected_ms=expected_ms,
        seconds=(
            signed_ms(ladder.top.fuel, program.cores)
            if wanted
            else times.budget_ms(ladder.top.fuel, run_ms, ladder.speed)
        )
        / 1000,
        memory=PAGE * ladder.top.memory_pages,
        output_bytes=ladder.top.output_bytes if program.output_bytes is None else program.output_bytes,
        servers=quote.servers,
        quote=quote,
        first=first,
        ladder=ladder,
        too_little_bytes=known.needs.too_little_bytes if known is not None and known.same_input else 0,
        environment=runtime if wanted else "",
        known=known,
    )


def _sent_to_taker(session: Session, quote: Quote, takers: Sequence[Seller]) -> Flow[Quote]:
    """Return the quote with a source that would run the task itself, so that large files travel once."""
    for taker in sorted(takers, key=lambda seller: (seller.id != quote.source, seller.terms.fine_ask)):
        url = source_url(session, taker.server)
        if url is not None and url not in session.demoted and (yield from is_reachable(session, url)):
            return replace(quote, source=taker.id, source_url=url)
    return quote


def _first_rung(ladder: Ladder, known: Known | None) -> AttemptLimits:
    return ladder.first() if known is None else ladder.first(known.needs, same_input=known.same_input and known.ended)


def _expected_ms(needs: Needs, takers: Sequence[Seller], speed: int) -> int:
    """Return the time of a known run. Its measured time is better than its fuel, unless the servers are paced."""
    taker = takers[0]
    by_fuel_ms = ceil_div(1000 * needs.fuel, speed)
    run_ms = needs.run_ms if needs.run_ms and taker.terms.cores else max(by_fuel_ms, needs.run_ms)
    return LEDGER_MS + run_ms + times.transfer_ms(needs.output_bytes, taker.advert.uplink)


def _expected_cost(program: Program, known: Known, quote: Quote, speed: int) -> int:
    fuel, spent = known.needs.fuel, times.spent_fuel(known.needs.run_ms, speed)
    if program.wanted:
        fuel = known.needs.run_ms * speed // 1000
    runs = quote.runs if program.is_verified or times.is_slow(fuel, spent, speed) else 1
    return runs * fine_cost(times.charged_fuel(fuel, spent, speed), exact_price(quote.price, "price"))


def _order(
    program: Program, ladder: Ladder, rung: AttemptLimits, run_ms: int, uploaded: Sequence[Uploaded] | None = None
) -> Order:
    """`run_ms` is the top of the ladder."""
    program.require_room(PAGE * ladder.top.memory_pages)
    keys = None if uploaded is None else [file.key for file in uploaded]
    plaintext = program.plaintext(keys)
    ids = [bytes(32)] * len(program.files) if uploaded is None else [file.id for file in uploaded]
    # The ledger reads the cores off the fuel for each millisecond. In a very short run, a remainder would add one.
    remainder = rung.fuel % (FUEL_PER_MS * program.cores) if program.cores > 1 else 0
    return Order(
        module=program.module,
        plaintext=plaintext,
        fuel_limit=rung.fuel - remainder or rung.fuel,
        output_octets=rung.output_bytes,
        memory_pages=rung.memory_pages,
        price=program.price,
        max_price=program.max_price,
        patience_ms=program.patience_ms,
        source=program.source,
        lock=program.lock,
        verify=program.verify,
        servers=None if program.is_verified and program.servers == ANY else program.servers,
        cores=program.cores,
        run_ms=(
            signed_ms(rung.fuel, program.cores) if program.wanted else times.budget_ms(rung.fuel, run_ms, ladder.speed)
        ),
        runtime=program.runtime,
        files=tuple(FileRef(id_, file.size) for id_, file in zip(ids, program.files, strict=True)),
    )


def _reserve(quote: Quote, fuel: int) -> Wei:
    return Wei(quote.runs * fine_cost(fuel, exact_price(quote.for_fuel(fuel).price, "price")) + quote.settling)


def affordable_fuel(quote: Quote, wei: int) -> int:
    """Fuel is paid in whole thousands."""
    if quote.usual is not None and (fuel := affordable_fuel(quote.usual, wei)) > quote.short_fuel:
        return fuel
    return FINE_PER_WHOLE * (max(0, wei - quote.settling) // (_reserve(quote, 1) - quote.settling))
