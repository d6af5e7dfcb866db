"""A bundled kernel on files of any size. A large picture is cut into tiles, and small calls share a task."""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.client.account.checking import Trusting, checked_verify
from edgora.client.account.orders import Order, Price, Quote, exact_limit
from edgora.client.account.quoting import compute_quote, most_fuel, quote
from edgora.client.account.readers import checked_servers, members_or_all
from edgora.client.account.sellers import advertisers
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.amounts import format_bytes, parse_bytes, parse_seconds
from edgora.client.files.transfer import in_thread
from edgora.client.kernels import from_kernel_output, order_for_kernel
from edgora.client.keys.trust import Trust
from edgora.client.maps.sizing import Declared, Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form, unpacked_results
from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.programs.results import ProgramFailed, Result
from edgora.client.proofs import ProofDocument, document_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.losses import may_repeat
from edgora.client.tasks.ticket import Ticket
from edgora.client.tiles import TilePosition, TileResults, Tiles
from edgora.kernels import load, names
from edgora.kernels.bundled import Options, parse_options
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import MAX_INPUT, MAX_PACK_BYTES, MAX_PAGES, ResultCode
from edgora.wire.tasks.packs import PackInput
from edgora.wire.tasks.runtimes import PAGE, WASI
from edgora.wire.units import Wei, ceil_div

_MAX_PICTURE_BYTES = 2**30
"""An upper bound on the size of a decoded picture, with four channels of 16 bits."""


def _file_kind(kernel: str) -> str:
    return load(kernel).manifest.file if kernel in names() else "octets"


def largest_file(kernel: str) -> int:
    """Return the size limit of a kernel's file. It exceeds that of an input, since numbers take more space as JSON."""
    return _MAX_PICTURE_BYTES if _file_kind(kernel) == "picture" else 16 * MAX_INPUT


def check_file(kernel: str, content: bytes, what: str) -> None:
    """Refuse an empty file, or one that the kernel ignores. Its owner would pay for an unrelated result."""
    if _file_kind(kernel) == "nothing":
        if content:
            raise Refused(f"{kernel} would not read {what}", field="FILE", fix="leave the file out")
    elif not content:
        raise Refused(f"{what} is empty", field="FILE", fix="is it the right file?")


class KernelInput:
    """A file and options that suit a kernel, or else Refused is raised. A picture is decoded once, here."""

    def __init__(self, kernel: str, file: object, options: Options) -> None:
        if not isinstance(file, os.PathLike | bytes | bytearray | memoryview):
            detail = f"{kernel} takes a file, not the {type(file).__name__} {file!r:.60}"
            raise Refused(detail, field="FILE", fix="give Path(name), or the file's content as bytes")
        content = read_file(file, largest_file(kernel), "FILE") if isinstance(file, os.PathLike) else bytes(file)
        if isinstance(file, os.PathLike):
            check_file(kernel, content, str(file))
        manifest = load(kernel).manifest
        self.tiles = Tiles(kernel, content, options) if manifest.file == "picture" and manifest.splittable else None
        self.orders: Iterable[Order] = self.tiles or (order_for_kernel(kernel, content, options),)

    def __len__(self) -> int:
        """The number of tasks."""
        return 1 if self.tiles is None else len(self.tiles)


class KernelCall(NamedTuple):
    """What the kernel is given for one unit."""

    order: Order
    tile: TilePosition | None


@dataclass(frozen=True)
class KernelResult:
    """What a bundled kernel made of a file. A quorum certified each of its `parts`."""

    kernel: str
    parts: Sequence[Result] = field(repr=False)
    """The result of each task: one, or one for each tile of a large picture."""
    tiles: TileResults | None = field(repr=False)
    trust: Trust = field(repr=False)

    @property
    def code(self) -> ResultCode:
        """OK, or how the first part that failed has ended."""
        return next((part.code for part in self.parts if not part.ok), ResultCode.OK)

    @property
    def ok(self) -> bool:
        """Whether every part has succeeded."""
        return self.code is ResultCode.OK

    @property
    def fuel_used(self) -> int:
        """The fuel of all parts."""
        return sum(part.fuel_used for part in self.parts)

    @property
    def cost(self) -> Wei:
        """The cost of the parts, in wei, without settlement fees."""
        return Wei(sum(part.cost for part in self.parts))

    @property
    def tasks(self) -> Sequence[bytes]:
        """The ids of the parts' tasks."""
        return [part.task for part in self.parts]

    @property
    def output(self) -> bytes:
        """The kernel's raw output, as a single task would give it. Raises ProgramFailed unless `ok`."""
        outputs = [part.check().stdout for part in self.parts]
        return outputs[0] if self.tiles is None else self.tiles.merge(outputs)

    @cached_property
    def content(self) -> bytes:
        """The output as a file: PNG for a picture, and otherwise JSON."""
        return from_kernel_output(self.kernel, self.output)[0]

    def check(self) -> "KernelResult":
        """Return this result if it is `ok`. Raises ProgramFailed otherwise."""
        for part in self.parts:
            part.check()
        return self

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write `content` to a file."""
        Path(path).write_bytes(self.content)

    def save_proof(self, path: str | os.PathLike[str]) -> None:
        """Write the proof that `edgora verify PATH --output FILE` checks. In a map, use its `proof` instead."""
        if "packed" in self.parts[0].ticket.fields:
            raise Refused("this result shares its task with others", field="proof", fix="give the map proof=PATH")
        documents = [self._document(number, part) for number, part in enumerate(self.parts)]
        Path(path).write_bytes(msgspec.json.format(msgspec.json.encode(documents if self.tiles else documents[0])))

    def _document(self, number: int, part: Result) -> ProofDocument:
        strip = self.tiles.strip(number, part.stdout) if self.tiles is not None and part.ok else None
        return document_of(self.trust, part.ticket, part.delivery, with_salt=True, strip=strip)


class KernelWork(Trusting):
    """The keywords are those of `Program`."""

    form: Form = "kernel"
    reads_files = True
    is_fresh = False

    def __init__(
        self,
        kernel: str,
        options: Options | None = None,
        *,
        seconds: float | None = None,
        max_price: Price | None = None,
        price: Price | None = None,
        verify: bool | None = None,
        deadline: float | None = None,
        fuel_limit: int | None = None,
        lock: bool = False,
        source: int | None = None,
        memory: int | str | None = None,
        servers: str | None = None,
    ) -> None:
        self.name, self._options = kernel, parse_options(options or {})
        for name, value in (("price", price), ("max_price", max_price)):
            if value is not None:
                exact_limit(value, name)  # raises Refused
        self.verify, self.servers = checked_verify(verify), checked_servers(servers)
        self._fuel_limit = fuel_limit
        self._memory = None if memory is None else parse_bytes(memory, "memory")
        self._given = {"seconds": seconds, "deadline": deadline, "fuel_limit": fuel_limit, "memory": memory}
        self._limits: dict[str, Any] = {
            "run_ms": None if seconds is None else parse_seconds(seconds, "seconds"),
            "patience_ms": None if deadline is None else int(1000 * deadline),
            "price": price,
            "max_price": max_price,
            "verify": verify,
            "lock": lock,
            "source": source,
            "servers": servers,
        }
        # All binaries of a kernel give the same results, so a map that an earlier release has begun goes on.
        self.fingerprint = f"{load(kernel).digests[0].hex()} {self.is_verified} {lock} {fuel_limit} {seconds}" + (
            " members" if self.names_members else ""
        )
        self.may_repeat = may_repeat(deadline, lock=lock)
        self._may_pack = fuel_limit is None and seconds is None
        self._most_fuel = self._speed = 0

    def keep_to(self, agreed: Quote) -> None:
        """Offer no more than the price that was shown."""
        self._limits["max_price"] = agreed.price

    def within(self, narrow: Callable[[Mapping[str, Any]], Mapping[str, Any]]) -> "KernelWork":
        """Return the same work with the keywords that `narrow` makes of its present ones."""
        present = {name: self._limits[name] for name in ("price", "max_price", "verify", "lock", "source", "servers")}
        return KernelWork(self.name, self._options, **narrow({**present, **self._given}))

    def open(self, session: Session, _first: Any, /) -> Flow[None]:
        self._most_fuel = yield from most_fuel(session)
        sellers = advertisers((yield from get_listing(session, CACHE_TTL_MS)).servers)
        self._speed = min(seller.advert.speed for seller in members_or_all(session, sellers))
        self._may_pack &= any(seller.terms.engine(WASI) for seller in sellers)
        self._trust, _ = session.known()

    def top_for(self, _unit: Unit, /) -> AttemptLimits:
        pages = MAX_PAGES if self._memory is None else ceil_div(self._memory, PAGE)
        return AttemptLimits(self._fuel_limit or self._most_fuel, pages, MAX_PACK_BYTES)

    def new_sizer(self) -> Sizer:
        return Declared(min(self._speed, self._most_fuel))

    def read(self, item: Any) -> KernelInput:
        """An item is a file, or a mapping of further options for a kernel that needs no file."""
        if isinstance(item, KernelInput):
            return item
        if isinstance(item, dict):
            return KernelInput(self.name, b"", {**self._options, **item})
        return KernelInput(self.name, item, self._options)

    def orders(self, given: KernelInput) -> Iterator[Order]:
        if given.tiles is not None:
            given.tiles.recut(self._most_fuel)
        if self._memory is not None:  # before the first tile is paid
            pages = max(order.memory_pages for order in given.orders)
            if pages > ceil_div(self._memory, PAGE):
                needs, has = format_bytes(PAGE * pages), format_bytes(self._memory)
                detail = f"{self.name} takes {needs} of memory for this input, and {has} are allowed"
                raise Refused(detail, field="memory", fix="allow more")
        for order in given.orders:
            fuel = order.fuel_limit if self._fuel_limit is None else self._fuel_limit
            yield replace(order, fuel_limit=fuel, **self._limits)

    def units(self, index: int, item: Any) -> Iterator[Unit]:
        given = self.read(item)
        for number, order in enumerate(self.orders(given)):
            tile = given.tiles.position(str(index), number) if given.tiles is not None and len(given) > 1 else None
            yield Unit(
                Place(index, number, len(given)),
                KernelCall(order, tile),
                len(order.plaintext),
                sha256(order.plaintext).digest(),
                "" if self._may_pack and tile is None else None,
                limits=AttemptLimits(order.fuel_limit, order.memory_pages, order.output_octets),
            )

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, run: str) -> Draft:
        calls: list[KernelCall] = [unit.payload for unit in units]
        order, tile = calls[0]
        if tile is not None:  # by this, `edgora tasks fetch` finds the other tiles
            position = msgspec.structs.replace(tile, picture=f"{run}-{tile.picture}")
            return Draft(lambda _: order, remark={"tile": msgspec.json.encode(position).decode()})
        if len(calls) == 1:
            return Draft(lambda _: order)
        is_cut = rung.fuel < self.new_sizer().rung(units).fuel
        enough_fuel = rung.fuel - is_cut * max(map(self.new_sizer().least_fuel, units))
        pack = PackInput(tuple(call.order.plaintext for call in calls), max(0, enough_fuel), rung.output_bytes)
        fuel, pages, size = rung
        order = replace(order, plaintext=pack.pack(), runtime=WASI, fuel_limit=fuel, memory_pages=pages)
        return Draft(lambda _: replace(order, output_octets=size), remark={"packed": "yes"})

    def outcomes(
        self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery
    ) -> Sequence[tuple[Result, TilePosition | None]]:
        return [(result, units[0].payload.tile) for result in unpacked_results(len(units), ticket, delivery)]

    def result(self, outcomes: Sequence[tuple[Result, TilePosition | None] | Exception]) -> KernelResult:
        """Unlike `value`, this returns a kernel's failure as a result."""
        parts, tile = [], None
        for outcome in outcomes:
            if isinstance(outcome, ProgramFailed):
                parts.append(outcome.result)
            elif isinstance(outcome, Exception):
                raise outcome
            else:
                parts.append(outcome[0])
                tile = outcome[1]
        return KernelResult(self.name, parts, None if tile is None else TileResults(tile), self._trust)

    def value(self, outcomes: Sequence[tuple[Result, TilePosition | None] | Exception]) -> KernelResult:
        return self.result(outcomes).check()


def quote_kernel(session: Session, work: KernelWork, given: KernelInput) -> Flow[Quote]:
    """Return the quotes of all tasks of a file as one. Its price is the highest of theirs."""
    yield from work.open(session, given)
    orders, quotes = work.orders(given), list[Quote]()
    while (order := (yield from in_thread(lambda: next(orders, None)))) is not None:
        tile = replace(order, spread=len(given) > 2, is_resent=work.may_repeat and order.source is None)
        # The first quote has fetched the servers for all.
        quotes.append((yield from compute_quote(session, tile, CACHE_TTL_MS) if quotes else quote(session, tile)))
    usual = _sum_of([one.usual or one for one in quotes]) if any(one.usual for one in quotes) else None
    return replace(_sum_of(quotes), usual=usual)


def _sum_of(quotes: Sequence[Quote]) -> Quote:
    return replace(
        quotes[0],
        fuel_limit=sum(one.fuel_limit for one in quotes),
        price=max(one.price for one in quotes),
        maximum=Wei(sum(one.maximum for one in quotes)),
        settling=sum(one.settling for one in quotes),
        checking=sum(one.checking for one in quotes),
        expected_ms=sum(one.expected_ms for one in quotes),
    )
