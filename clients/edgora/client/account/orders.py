"""An order, which describes a computation, and a quote, which states its cost and time. `quoting` makes the quotes.

Fuel is the unit of computing. The source is the server that the input is uploaded to. People state prices in gwei per
Mfuel; here they are computed as fine prices, whole thousandths of that.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import lru_cache

from edgora.client.account.budget import require_budget
from edgora.client.account.checking import Trusting
from edgora.client.keys.trust import hex0x
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.transactions import FileRef, LongOffer, Offer, OfferFlag
from edgora.wire.tasks.environments import signed_ms
from edgora.wire.tasks.runtimes import CLASSIC, kind_of
from edgora.wire.units import FINE_PER_WHOLE, Digest, Wei, fine_price, whole_price

Price = int | Decimal | float | str
"""Gwei per Mfuel, with at most three decimals."""
LOWEST = "lowest"
"""A `max_price` that stands for the lowest price which any server takes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Order(Trusting):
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
    price: Price | None = None
    """The price in gwei per Mfuel. None picks the lowest price that f + 1 servers accept, so that one is honest."""
    max_price: Price | None = None
    """The limit on the price that the client picks. None means twice the median ask, and "lowest" the lowest."""
    desired_ms: int | None = None
    """How soon you want the result. None means twice the expected time, and at least one second."""
    patience_ms: int | None = None
    """The time from submission to the deadline. None means four times `desired_ms`, and at least a minute.

    A run that is stopped there can cost up to `Quote.late_cost`.
    """
    source: int | None = None
    """The number of the server to upload the input to. None lets the client choose one that answers."""
    auditable: bool = True
    """Whether other servers may compute the task again to check the result."""
    lock: bool = False
    """Whether to pay from money locked for this task alone, instead of from your deposit."""
    lane: int = 0
    """The lane (the numbered sequence of your transactions) that carries the task."""
    verify: bool | None = None
    """With False, the result is one server's word. Otherwise f + 1 servers must compute the same, and each is paid."""
    run_ms: int | None = None
    """The most processor time. None allows what `fuel_limit` fuel can take in an ordinary program."""
    runtime: str = CLASSIC
    """The runtime that runs the module. `run` sets it, and `files`, for a `Program`."""
    files: tuple[FileRef, ...] = ()
    spread: bool = False
    """Whether the client picks a price that every server within `max_price` accepts, for many tasks at once."""
    at_source: bool = False
    """Whether only the `source` may compute the task."""
    channel: bool = False
    """Whether the task is a channel segment. `channel` sets it."""
    cores: int = 1
    """For an environment, the cores among which `fuel_limit` is divided."""
    shared: bool = False
    """Whether `plaintext` is that of several calls. The client sets it for calls that are made at the same time."""
    servers: str | None = None
    """Only validators and admitted servers can read the input and the result, unless it is "any" and `verify` is False."""
    usual_price: Price | None = None
    """The price to offer in place of `price` unless the task is a short call. A plan sets it."""
    is_resent: bool = False
    """Whether the client sends the work again, through any source, if the task is lost. `run`, `call` and `map` set it."""

    @property
    def needs_trust(self) -> bool:
        """Whether only validators and admitted servers may compute the task."""
        return self.is_for_members or not kind_of(self.runtime).is_repeatable


@dataclass(frozen=True, slots=True, kw_only=True)
class Quote:
    """What an order would cost, and how long it would take."""

    source: int
    """The number of the server that would receive the input."""
    source_url: str
    fuel_limit: int
    price: float
    """The price in gwei per Mfuel: the order's own, or one derived from the servers' certified asks."""
    maximum: Wei
    """The most that the task can cost, in wei: the price of `fuel_limit` fuel for each of `runs`, plus `settling`."""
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
    max_price: float = 0
    """The highest price that the client would offer, whatever the servers ask."""
    settling: int = 0
    """The highest settlement fee in wei, due if the task is alone in its batch. 0 where gas is free."""
    run_ms: int = 0
    """The most processor time. 0 for a short offer, which has no such limit."""
    runs: int = 1
    """The runs that `maximum` covers. Those of further servers are paid only if they verify a result or a slow run."""
    checking: int = 0
    """The part of `maximum` that pays for checking the result. 0 with `verify=False`."""
    usual: "Quote | None" = field(default=None, repr=False, compare=False)
    """Set if a short call offers more to stay near its user: the quote at the price that it would offer otherwise."""
    short_fuel: int = field(default=0, repr=False, compare=False)
    """With `usual`, the most fuel of a short call."""

    def for_fuel(self, fuel: int) -> "Quote":
        """Return the quote whose price holds for the same task with this much fuel."""
        return self if self.usual is None or fuel <= self.short_fuel else self.usual

    @property
    def late_cost(self) -> Wei:
        """The most that the task can cost if no result comes by its deadline: `maximum`, or 0 for a short offer.

        It is free if its server was late. If the run has had its processor time by then, that time is paid.
        """
        return self.maximum if self.run_ms else Wei(0)

    def within(self, max_cost: int | None) -> "Quote":
        """Return this quote if `max_cost` wei cover its `maximum`, or if that is None. Raises OverBudget otherwise.

        If they cover only the `usual` quote, return that.
        """
        quote = self.usual if self.usual and max_cost is not None and max_cost < self.maximum else self
        require_budget(max_cost, quote.maximum)
        return quote


def exact_price(price: Price, field: str) -> int:
    """Return a price in wei per fuel. Raises Refused, naming `field`, if it has more than three decimals."""
    if isinstance(price, int) or (isinstance(price, float) and price.is_integer()):
        return FINE_PER_WHOLE * int(price)
    return fine_price(f"{price:.12g}" if isinstance(price, float) else price, field)  # 3 * 0.017 is 0.051


def exact_limit(price: Price, field: str) -> int:
    """Like `exact_price`, but a `max_price` may be LOWEST, which counts as tighter than any number."""
    return 0 if (field, price) == ("max_price", LOWEST) else exact_price(price, field)


def quoted_price(fine: int) -> float:
    """Return a fine price in gwei per Mfuel: an int if it is whole. Unlike a Decimal, a float goes into JSON."""
    return fine / FINE_PER_WHOLE if fine % FINE_PER_WHOLE else fine // FINE_PER_WHOLE


def draft_offer(order: Order, fine: int, run_ms: int, validators: int) -> Offer:
    """Return the order's offer as far as prices and limits go. It is a `LongOffer` unless `run_ms` is 0."""
    kind = kind_of(order.runtime)
    if not kind.is_repeatable:  # no sample of such results is audited
        order = replace(order, auditable=order.is_verified)
    if kind.is_paid_by_time:
        run_ms = signed_ms(order.fuel_limit, order.cores)
    flags = OfferFlag.AUDITABLE * order.auditable | OfferFlag.BY_LOCK * order.lock
    flags |= OfferFlag.VERIFY * order.is_verified
    flags |= OfferFlag.AT_SOURCE * order.at_source | OfferFlag.CHANNEL * order.channel | OfferFlag.SHARED * order.shared
    offer = Offer(
        ue=bytes(20),
        nonce=0,
        module_digest=module_digest(order),
        input_digest=bytes(32),
        input_octets=len(order.plaintext),
        output_octets=order.output_octets,
        memory_pages=order.memory_pages,
        fuel_limit=order.fuel_limit,
        price=whole_price(fine),
        desired_ms=0,
        deadline_ms=0,
        result_key=bytes(32),
        key_commit=bytes(32),
        source=0,
        flags=flags,
    )
    if not run_ms:
        return offer
    return LongOffer.of(
        offer,
        fine_price=fine,
        run_ms=run_ms,
        runs=max_faulty(validators) + 1 if order.auditable and not order.lock else 1,
        module_bytes=len(order.module),
        runtime=order.runtime,
        files=order.files,
    )


_cached_digest = lru_cache(8)(keccak)  # consecutive orders usually have the same module


def module_digest(order: Order) -> Digest:
    return _cached_digest(order.module)


def module_name(order: Order) -> str:
    """Return the digest of the order's module in 0x-hex."""
    return hex0x(module_digest(order))
