"""The limits that every kind of work takes, and how those of a client join those of one operation."""

from collections.abc import Callable, Iterable, Mapping
from copy import copy
from dataclasses import dataclass, field, fields, replace
from decimal import Decimal
from functools import partial
from numbers import Integral, Real
from typing import Any

from edgora.client.account.budget import require_budget
from edgora.client.account.checking import Trusting, checked_verify
from edgora.client.account.orders import LOWEST, Order, Price, exact_limit, exact_price
from edgora.client.account.readers import ANY, MEMBERS, checked_servers
from edgora.client.amounts import format_bytes, parse_bytes, parse_seconds
from edgora.client.programs.environments import SANDBOX, Wanted, checked_choice, checked_cores
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program, checked_acceptance, expected_ms
from edgora.foundation.numpy_values import from_numpy
from edgora.wire.chain.coins import parse_wei
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import PAGE, PYTHON
from edgora.wire.units import ceil_div

_MEASURES: Mapping[str, Callable[[Any, str], int]] = {
    "seconds": parse_seconds,
    "deadline": parse_seconds,
    "memory": lambda size, name: ceil_div(parse_bytes(size, name), PAGE),
    "max_cost": lambda cost, name: parse_wei(cost, name) if isinstance(cost, str) else int(cost),
    "max_price": exact_limit,
    "price": exact_price,
}
"""In the units of an offer: milliseconds, pages, wei, and wei per fuel."""
CHOICES = ("cores", "expected_seconds", "accept_differences")
"""These concern only Python, and are no bounds: an operation's own takes the place of the client's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits(Trusting):
    """Upper bounds on the time, memory and cost of each operation of a client.

    An operation can tighten each, and loosen none. See `Client.limited`.
    """

    seconds: float | None = None
    memory: int | str | None = None
    max_cost: int | str | None = None
    max_price: Price | None = None
    price: Price | None = None
    verify: bool | None = None
    deadline: float | None = None
    runtime: str | None = None
    """A choice and no bound: the last one holds. A client's choice passes over work that has only one runtime."""
    cores: int | None = None
    expected_seconds: float | None = None
    accept_differences: bool | None = field(default=None, compare=False)
    unpickle: bool = field(default=False, compare=False)
    """The client's own setting, which no operation changes."""
    servers: str | None = None

    @property
    def choices(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in CHOICES if getattr(self, name) is not None}

    @property
    def has_bounds(self) -> bool:
        """Whether it can refuse an order that a client with the defaults takes."""
        return (
            replace(self, verify=self.verify or None, servers=MEMBERS * (self.servers == MEMBERS) or None) != Limits()
        )

    def tightened(self, given: Mapping[str, Any]) -> "Limits":
        """Raises Refused for what is no limit."""
        given = dict(from_numpy(given))
        runtime = self.runtime if (chosen := given.pop("runtime", None)) is None else checked_choice(chosen)
        choices = self.choices | {name: value for name in CHOICES if (value := given.pop(name, None)) is not None}
        checked_cores(choices.get("cores", 1))
        expected_ms(choices.get("expected_seconds", 1))
        checked_acceptance(choices.get("accept_differences"))
        refuse_unknown(given, "a limited client")
        for name, value in given.items():
            if name not in {"verify", "servers"} and value is not None:
                _measure(name, value)
        tighter = Limits(**self.keywords(given), runtime=runtime, unpickle=self.unpickle, **choices)
        tighter.keywords({})  # its own two prices must agree
        return tighter

    def keywords(self, given: Mapping[str, Any]) -> dict[str, Any]:
        """Return an operation's keywords within these limits. Raises Refused for a price above the highest."""
        # Other keywords may be a function's own arrays.
        given = joined = {
            name: from_numpy(value) if name in LIMITS + CHOICES else value for name, value in given.items()
        }
        bounds = [self.max_price, given.get("max_price")]
        if bounds.count(LOWEST) == 1 and None not in bounds:  # the lowest price may be above the number
            raise Refused('max_price is both a number and "lowest"', field="max_price", fix="leave out one of them")
        for name in _MEASURES:
            ours, own = getattr(self, name), given.get(name)
            if ours is not None and own is None:
                joined[name] = ours
            elif ours is not None and name != "price":  # a price is a choice, which `max_price` bounds
                joined[name] = min(own, ours, key=partial(_measure, name))
        # Each may loosen the default, but not what the other has asked for.
        for name, check, safe in (("verify", checked_verify, True), ("servers", checked_servers, MEMBERS)):
            ours, own = getattr(self, name), check(given.get(name))
            if ours is not None and own != safe:
                joined[name] = ours
        if self.unpickle and joined.get("servers") == ANY:
            detail = "with unpickle, any stranger could run code on your machine"
            raise Refused(detail, field="servers", fix=f'leave out servers="{ANY}", or unpickle')
        price, highest = joined.get("price"), joined.get("max_price")
        # Between an operation's own two keywords, `price` wins.
        is_bound = (self.price, self.max_price) != (None, None) and None not in (price, highest)
        if is_bound and _measure("price", price) > _measure("max_price", highest):
            detail = f"the price of {price} gwei/Mfuel is above the highest, {highest}"
            raise Refused(detail, field="price", fix="leave the price out, or raise max_price")
        return joined

    def choosing(self, runtime: object) -> "Limits":
        """Return these limits with an operation's own runtime, if it names one. Raises Refused."""
        return self if runtime is None else replace(self, runtime=checked_choice(runtime))

    def program(self, program: Program, own: Mapping[str, Any] | None = None) -> Program:
        """Return a copy within these limits, and within an operation's `own`. Raises Refused."""
        if own:
            refuse_unknown(own, "a Program", CHOICES if program.runtime == PYTHON else (), "give it to the Program")
            if program.runtime != PYTHON:
                require_runtime(own.get("runtime"), SANDBOX, program.name)
            return self.tightened(own).program(program)
        self._require_memory(program.info.memory_pages)
        within = copy(program)
        vars(within).update(self._terms(program))
        within.memory_pages = self._least("memory", program.memory_pages)
        within.max_cost = self._least("max_cost", program.max_cost)
        if program.runtime == PYTHON:
            if program.accept_differences is None:
                within.accept_differences = self.accept_differences
            within.ask_for(
                None if program.has_own_cores else self.cores, None if program.expected_ms else self.expected_seconds
            )
        runtime = program.chosen_runtime or self.runtime
        if runtime == SANDBOX and within.wanted is not None:
            raise Refused(within.wanted.cause or "the program is native", field="runtime", fix="leave runtime= out")
        if runtime not in {None, SANDBOX} and program.runtime == PYTHON:
            within.run_natively((program.wanted or Wanted())._replace(name=str(runtime)))
        return within

    def order(self, order: Order) -> Order:
        """Return a copy within these limits, but for `max_cost`, which takes a quote. Raises Refused."""
        self._require_memory(order.memory_pages)
        return replace(order, **self._terms(order))

    def require_cost(self, most: int) -> None:
        """Raises OverBudget."""
        require_budget(self._least("max_cost", None), most)

    def require_plan(self, agreed: Plan) -> None:
        """Raise Refused for a plan that another client has made, and that goes beyond these limits."""
        planned = {"seconds": agreed.seconds, "memory": agreed.memory, "max_cost": agreed.maximum}
        if not (self.max_price == LOWEST and agreed.has_lowest_price):
            planned["max_price"] = agreed.price
        for name, value in planned.items():
            limit = self._least(name, None)
            if value and limit is not None and _measure(name, value) > limit:
                fix = "make the plan with this client"
                raise Refused(f"the agreed plan goes beyond this client's {name}", field=name, fix=fix)

    def _terms(self, work: Program | Order) -> dict[str, Any]:
        own = {"price": work.price, "max_price": work.max_price, "verify": work.verify, "servers": work.servers}
        joined = self.keywords(own)
        return {name: joined[name] for name in own} | {
            "run_ms": self._least("seconds", work.run_ms),
            "patience_ms": self._least("deadline", work.patience_ms),
        }

    def _least(self, name: str, own: int | None) -> int | None:
        if (ours := getattr(self, name)) is None:
            return own
        return _measure(name, ours) if own is None else min(own, _measure(name, ours))

    def _require_memory(self, pages: int) -> None:
        if (most := self._least("memory", None)) is not None and pages > most:
            detail = f"it needs {format_bytes(pages * PAGE)} of memory, and {format_bytes(most * PAGE)} are allowed"
            raise Refused(detail, field="memory", fix="allow more, or leave the limit out")


LIMITS = tuple(each.name for each in fields(Limits) if each.compare and each.name not in CHOICES)
"""Every operation, command and route takes these."""


def require_runtime(asked: object, only: str, what: str) -> None:
    """Raise Refused if an operation asks for another runtime than the only one that its work has."""
    if asked is not None and checked_choice(asked) != only:
        raise Refused(f"{what} has no runtime {asked!r}, only {only!r}", field="runtime", fix="leave it out")


def in_runtime(program: Program, asked: str | None) -> Program:
    """Return the program as it runs where an operation asks. Raises Refused."""
    return program if asked is None else Limits().program(program, {"runtime": asked})


def refuse_unknown(options: Iterable[str], what: str, others: Iterable[str] = (), fix: str | None = None) -> None:
    """Raise Refused for an option that is neither a limit nor among `others`."""
    for name in sorted(set(options).difference(LIMITS, others)):
        if name == "timeout":
            fix = "give it to `limited`, as in edge.limited(timeout=5)"
        raise Refused(f"{name}= is not an option for {what}", field=name, fix=fix or f"there are {', '.join(LIMITS)}")


def _measure(name: str, value: object) -> int:
    is_time = name in {"seconds", "deadline"}
    is_number = isinstance(value, Integral if name == "max_cost" else Real | Decimal) and not isinstance(value, bool)
    if (is_number or (isinstance(value, str) and not is_time)) and (measured := _MEASURES[name](value, name)) >= 0:
        return measured
    fixes = {"max_cost": 'give whole wei, or text such as "0.001 ether"', "memory": 'give bytes, or text such as "1GB"'}
    fix = "give a number of seconds" if is_time else fixes.get(name, "give gwei per Mfuel")
    raise Refused(f"{name} cannot be {value!r:.60}", field=name, fix=fix)
