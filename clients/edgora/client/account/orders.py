"""Orders, which describe a computation, and quotes, which estimate its cost and time. Nothing is signed here.

Fuel is the unit of computing. A server's advert states its speed, its capacity and its ask, a price in gwei per Mfuel.
The source is the server that the input is uploaded to. Up to f servers may lie.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from statistics import median_low

from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, retry_unavailable
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import ask_several
from edgora.client.network.steps import Flow, Http, UnixTime
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, TooLarge, Unavailable
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.gas import max_settlement_fee, min_task_pay
from edgora.wire.units import Digest, Wei, cost_wei

__all__ = [
    "Order",
    "Quote",
    "compute_quote",
    "module_digest",
    "module_name",
    "most_fuel",
    "quote",
    "server_url",
    "settlement_fee",
]

_DESIRED_FACTOR = 2
"""The default `desired_ms` as a multiple of the expected time. A server that takes longer counts as slow."""
_MAX_PRICE_FACTOR = 2
"""The default `max_price` as a multiple of the median ask, including the median fee for forwarding the input."""
_PATIENCE_MS = 60_000
"""The shortest default time from a submission to its deadline."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """A computation to submit. The functions in `edgora.client.kernels` build orders from files."""

    module: bytes
    """The WASM program."""
    plaintext: bytes
    """The program's input, packed by `wire.tasks.inputs.TaskInput`. The client seals it before the upload."""
    fuel_limit: int
    """The most fuel that the run may use."""
    output_octets: int
    """The largest output that the run may produce, in bytes."""
    memory_pages: int
    """The most memory that the run may use, in WASM pages of 64 KiB."""
    label: str = ""
    """The name of the bundled kernel. Empty for your own program."""
    price: int | None = None
    """The price in gwei per Mfuel. None picks the lowest price that f + 1 servers accept, so that one is honest."""
    max_price: int | None = None
    """The limit on the price that the client picks. None means twice the median ask."""
    desired_ms: int | None = None
    """How soon you want the result. None means twice the expected time, and at least one second."""
    patience_ms: int | None = None
    """The time from submission to the deadline. None means four times `desired_ms`, and at least a minute."""
    source: int | None = None
    """The number of the server to upload the input to. None lets the client choose one that answers."""
    auditable: bool = True
    """Whether other servers may compute the task again to check the result."""
    lock: bool = False
    """Whether to pay from money locked for this task alone, instead of from your deposit."""
    lane: int = 0
    """The lane (the numbered sequence of your transactions) that carries the task."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Quote:
    """What an order would cost, and how long it would take."""

    source: int
    """The number of the server that would receive the input."""
    source_url: str
    fuel_limit: int
    price: int
    """The price in gwei per Mfuel: the order's own, or one derived from the servers' certified asks."""
    maximum: Wei
    """The most that the task can cost, in wei: the price of `fuel_limit` fuel, plus `settling`."""
    expected_ms: int
    """The expected time on the fastest server that would accept the order."""
    desired_ms: int
    deadline_ms: int
    """The deadline in Unix milliseconds, if the order is submitted now."""
    servers: int
    """The number of servers that would accept the order."""
    refusals: Sequence[str]
    """For each other live server, the reason why it would not accept the order."""
    patience_ms: int = 0
    """The time from submission to the deadline."""
    max_price: int = 0
    """The highest price that the client would offer, whatever the servers ask."""
    settling: int = 0
    """The highest settlement fee in wei, due if the task is alone in its batch. 0 where gas is free."""


def server_url(session: Session, server: rest.Server) -> str | None:
    """Return the URL at which this client reaches a server, or None if it has not published its URLs and keys."""
    if server.keys is None:
        return None
    return (server.keys.network_url if session.inside else server.keys.public_url).rstrip("/")


def _ceil_div(a: int, b: int) -> int:
    return -(-a // b)


def _expected_ms(server: rest.Server, source: rest.Server, order: Order) -> int:
    """Return the time to forward the input, compute, and return the output (market.md 4), without a safety margin."""
    assert server.advert is not None
    assert source.advert is not None
    run_ms = _ceil_div(1000 * order.fuel_limit, server.advert.speed)
    return_ms = _ceil_div(1000 * order.output_octets, server.advert.uplink)
    forward_ms = 0 if server.id == source.id else _ceil_div(1000 * len(order.plaintext), source.advert.uplink)
    return run_ms + return_ms + forward_ms


def quote(session: Session, order: Order, patience_ms: int = 30_000) -> Flow[Quote]:
    """Estimate what an order would cost now, and how long it would take. Nothing is signed or paid.

    Raises Refused if the ledger or every server would refuse the order, and Unavailable if no server is live within
    `patience_ms`.
    """
    return (yield from retry_unavailable(session, lambda: compute_quote(session, order), patience_ms))


def compute_quote(session: Session, order: Order, max_age_ms: int = 0) -> Flow[Quote]:
    """Compute a quote from adverts that are at most `max_age_ms` old."""
    platform = yield from get_listing(session, max_age_ms)
    info, listed = platform.info, platform.servers
    _check_limits(order, info.limits)
    live = _live_servers(listed)
    source = yield from _choose_source(session, live, order)
    assert source.advert is not None
    trust, _ = session.known()
    price, max_price = _choose_price(order, live, source, info.params.slack_ms, max_faulty(len(trust.validators)))
    takers, refusals = _find_takers(order, live, price)
    settling = settlement_fee(order, price, trust.genesis)
    if order.auditable:
        _check_auditable(order, listed, info)
    expected_ms = min(_expected_ms(server, source, order) for server in takers)
    desired_ms = order.desired_ms or min(max(_DESIRED_FACTOR * expected_ms, 1_000), info.limits.desired_ms)
    patience_ms = max(_PATIENCE_MS, 4 * desired_ms) if order.patience_ms is None else order.patience_ms
    quickest_ms = min(_expected_ms(server, source, order) for server in listed if server.advert is not None)
    _check_deadline(patience_ms, quickest_ms + info.params.slack_ms, info.limits.deadline_ms)
    url = server_url(session, source)
    assert url is not None
    return Quote(
        source=source.id,
        source_url=url,
        fuel_limit=order.fuel_limit,
        price=price,
        maximum=Wei(cost_wei(order.fuel_limit, price) + settling),
        expected_ms=expected_ms,
        desired_ms=desired_ms,
        deadline_ms=platform.to_node_time((yield UnixTime())) + patience_ms,
        servers=len(takers),
        refusals=refusals,
        patience_ms=patience_ms,
        max_price=max_price,
        settling=settling,
    )


def most_fuel(session: Session, patience_ms: int = 30_000) -> Flow[int]:
    """Return the largest `fuel_limit` that one task can have now.

    At this limit, one live server has room for the task and enough servers can audit it in time.
    """

    def compute_limit() -> Flow[int]:
        platform = yield from get_listing(session, CACHE_TTL_MS)
        speeds, needed = _auditor_speeds(platform.servers, platform.info)
        auditable_fuel = speeds[needed - 1] * platform.info.params.audit_max_ms // 1000
        max_room = max(map(_room, _live_servers(platform.servers)))
        return min(auditable_fuel, max_room)

    return (yield from retry_unavailable(session, compute_limit, patience_ms))


def _live_servers(listed: Sequence[rest.Server]) -> Sequence[rest.Server]:
    """Return the servers that accept tasks now. Raises Unavailable if there are none."""
    live = [s for s in listed if s.live and s.advert is not None and s.advert.capacity]
    if not live:
        raise Unavailable("no server has a live advert now", field="servers", fix="ask again in a few seconds")
    return live


def _choose_price(
    order: Order, live: Sequence[rest.Server], source: rest.Server, slack_ms: int, max_faulty: int
) -> tuple[int, int]:
    """Return the price to offer, and the highest price allowed.

    Unless the order sets a price, the offer is the lowest price that `max_faulty + 1` servers accept, among the prices
    allowed. At the very lowest ask, one dishonest server could win every task and compute none.
    """
    if order.price is not None:
        return order.price, order.price

    def total_price(ask: int, forward: int) -> int:
        """Return an ask plus the fee for forwarding the input at `forward` wei per KiB, in gwei per Mfuel."""
        input_kib = _ceil_div(len(order.plaintext), 1024)
        return ask + _ceil_div(forward * input_kib, 1000 * order.fuel_limit)  # 1 gwei per Mfuel is 1000 wei per fuel

    adverts = [s.advert for s in live if s.advert is not None]
    ceiling = order.max_price
    if ceiling is None:
        median_price = total_price(median_low(a.ask for a in adverts), median_low(int(a.forward) for a in adverts))
        ceiling = _MAX_PRICE_FACTOR * median_price
    assert source.advert is not None
    forward = int(source.advert.forward)
    costs = sorted(
        total_price(s.advert.ask, 0 if s.id == source.id else forward)
        for s in live
        if s.advert is not None
        and order.fuel_limit <= _room(s)
        and (order.patience_ms is None or _expected_ms(s, source, order) + slack_ms <= order.patience_ms)
    )
    allowed = [price for price in costs[: max_faulty + 1] if price <= ceiling]
    return (allowed[-1] if allowed else ceiling), ceiling


def _find_takers(order: Order, live: Sequence[rest.Server], price: int) -> tuple[Sequence[rest.Server], Sequence[str]]:
    """Return the servers that accept the order at `price`, and the others' reasons. Raises Refused if none accepts."""
    takers, refusals = [], []
    for server in live:
        assert server.advert is not None
        if order.fuel_limit > _room(server):
            refusals.append(f"server {server.id} may hold {_room(server)} fuel at once, {order.fuel_limit} are needed")
        elif server.advert.ask > price:
            refusals.append(f"server {server.id} asks {server.advert.ask} gwei/Mfuel, above {price}")
        else:
            takers.append(server)
    if not takers:
        raise _no_taker_error(order, live, refusals)
    return takers, refusals


def _check_deadline(patience_ms: int, min_ms: int, max_ms: int) -> None:
    """Raise Refused if the deadline is too far ahead, and RuleRefused if no server can meet it."""
    if patience_ms > max_ms:
        detail = f"the deadline is {patience_ms} ms ahead, at most {max_ms} are allowed"
        raise Refused(detail, field="deadline", fix="ask for less fuel or set an earlier deadline")
    if patience_ms < min_ms:
        raise RuleRefused(
            f"the deadline is {patience_ms} ms ahead, the quickest server needs {min_ms} ms",
            rule="DEADLINE_TOO_SOON",
            field="deadline",
            fix="ask for less fuel or set a later deadline",
        )


def settlement_fee(order: Order, price: int, genesis: Genesis) -> Wei:
    """Return the order's highest settlement fee, or 0 where gas is free.

    Where gas has a price, raises RuleRefused for an order that pays by lock, or that pays less than the lowest fee.
    """
    params = genesis.market
    validator_count = len(genesis.validators)
    if not params.gas_price:
        return Wei(0)
    if order.lock:
        detail = "users pay for settling here, and a lock cannot"
        raise RuleRefused(detail, rule="LOCK_UNPRICED", field="lock", fix="pay from a deposit")
    max_pay = cost_wei(order.fuel_limit, price)
    min_pay = min_task_pay(params, validator_count)
    if max_pay < min_pay:
        min_price = _ceil_div(min_pay, 1000 * order.fuel_limit)
        raise RuleRefused(
            f"the task pays {max_pay} wei at most, and settling it takes {min_pay} wei even in a full batch",
            rule="TASK_TOO_SMALL",
            field="price",
            fix=f"offer at least {min_price} gwei/Mfuel, or put more work into one task",
        )
    return max_settlement_fee(params, validator_count)


def _room(server: rest.Server) -> int:
    """Return the most fuel that one task may have on this server. `credit` is the limit that its record earns."""
    return 0 if server.advert is None else min(server.advert.capacity, server.credit)


def _check_limits(order: Order, limits: rest.Limits) -> None:
    """Raise Refused if the order is outside the ledger's fixed limits."""
    for field, value, minimum in (
        ("fuel_limit", order.fuel_limit, 1),
        ("output_octets", order.output_octets, 0),
        ("memory_pages", order.memory_pages, 0),
    ):
        if value < minimum:
            raise Refused(f"{field} is {value}; {minimum} or more are allowed", field=field)
    for field, template, size, limit in (
        ("input", "the input has {} octets", len(order.plaintext), limits.input_octets),
        ("module", "the module has {} octets", len(order.module), limits.module_octets),
        ("output_octets", "the output may have {} octets", order.output_octets, limits.output_octets),
        ("memory_pages", "{} pages of memory are asked for", order.memory_pages, limits.memory_pages),
    ):
        if size > limit:
            raise TooLarge(
                f"{template.format(f'{size:,}')}; at most {limit:,} are allowed", field=field, fix="ask for less"
            )


def _no_taker_error(order: Order, live: Sequence[rest.Server], refusals: Sequence[str]) -> Refused:
    """Build the error that says why no server accepts the order, and what would help."""
    detail = "no live server takes it: " + "; ".join(refusals)
    max_room = max(_room(s) for s in live)
    if order.fuel_limit > max_room:
        fix = f"no price helps: ask for at most {max_room} fuel, or split the work"
        return Refused(detail, field="fuel_limit", fix=fix)
    min_ask = min(s.advert.ask for s in live if s.advert is not None and order.fuel_limit <= _room(s))
    return Refused(detail, field="price", fix=f"offer at least {min_ask} gwei/Mfuel")


def _auditor_speeds(listed: Sequence[rest.Server], info: rest.Info) -> tuple[Sequence[int], int]:
    """Return the speeds of all servers with an advert, fastest first, and the number of auditors needed.

    Raises Unavailable if there are too few such servers.
    """
    needed = max_faulty(len(info.validators)) + 1
    speeds = sorted((s.advert.speed for s in listed if s.advert is not None), reverse=True)
    if len(speeds) < needed:
        raise Unavailable(f"{len(speeds)} servers have an advert, {needed} are needed for audits", field="servers")
    return speeds, needed


def _check_auditable(order: Order, listed: Sequence[rest.Server], info: rest.Info) -> None:
    """Raise RuleRefused unless enough servers could recompute the task within the time limit of an audit."""
    max_ms = info.params.audit_max_ms
    speeds, needed = _auditor_speeds(listed, info)
    fast_enough = sum(_ceil_div(1000 * order.fuel_limit, speed) <= max_ms for speed in speeds)
    if fast_enough < needed:
        raise RuleRefused(
            f"{fast_enough} servers could audit {order.fuel_limit} fuel in time, {needed} are needed",
            rule="NOT_AUDITABLE",
            field="fuel_limit",
            fix=f"ask for at most {speeds[needed - 1] * max_ms // 1000} fuel",
        )


def _choose_source(session: Session, live: Sequence[rest.Server], order: Order) -> Flow[rest.Server]:
    """Choose the source: the server that the order names, else the nearest one, else the least busy one.

    A server that has just died is still listed, so the client probes its choice unless that server answered last time.
    """
    reachable = [s for s in live if server_url(session, s) is not None]
    if order.source is not None:
        if all(s.id != order.source for s in live):
            detail = f"server {order.source} is not live or has no capacity"
            raise Refused(detail, field="source", fix="leave the choice to the client")
        chosen = [s for s in reachable if s.id == order.source]
        if not chosen:
            detail = f"the node we ask has no key document of server {order.source} yet"
            raise Unavailable(detail, field="source", fix="ask again in a few seconds")
        return chosen[0]
    if not reachable:
        raise Unavailable("no live server has published its key document yet", field="source")
    nearest = session.nodes[0].rstrip("/")  # the user lists the nearest node first
    urls = {s.id: server_url(session, s) or "" for s in reachable}
    ranked = sorted(reachable, key=lambda s: (urls[s.id] in session.demoted, urls[s.id] != nearest, s.tasks, s.id))
    ranked_urls = [urls[server.id] for server in ranked]
    if ranked_urls[0] in session.responsive:
        return ranked[0]
    probe = Http("GET", "/v1/info")
    try:
        answers = yield from ask_several(session, probe, lambda _: None, among=ranked_urls, single_pass=True)
    except EdgoraError:
        raise Unavailable(
            f"none of the {len(reachable)} live servers answers from here",
            field="source",
            fix="check the public URLs that GET /v1/servers shows, or ask again in a few seconds",
        ) from None
    answering_url, _ = answers[0]
    return ranked[ranked_urls.index(answering_url)]


_cached_digest = lru_cache(8)(keccak)  # consecutive orders usually have the same module


def module_digest(order: Order) -> Digest:
    return _cached_digest(order.module)


def module_name(order: Order) -> str:
    """Return the digest of the order's module in 0x-hex."""
    return hex0x(module_digest(order))
