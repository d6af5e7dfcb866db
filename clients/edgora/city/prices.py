"""The money of one run: each server's pricing policy and ask, and what was sold (reference/markets.md).

It has no clock. Ideal, virtual and live runs ask it for new asks, and tell it when their platform has posted one.
"""

import math
import traceback
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from numbers import Real
from typing import Annotated, Any

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import Bools, Floats, Ints, Share, StrictStruct
from edgora.allocator.outcomes import TaskOutcome
from edgora.allocator.registry import PolicyError
from edgora.city.city import Site
from edgora.city.jobs import DecidedTask
from edgora.city.models import Kind, make_model
from edgora.city.server_arrays import read_only
from edgora.city.settings import MAX_PRICE, MIN_PRICE, Model
from edgora.foundation.numpy_values import from_numpy
from edgora.wire.errors import Refused
from edgora.wire.units import FINE_PER_WHOLE, ceil_div

_STREAM = 37
_MFUEL = 1e6
_MOST_NAMED = 8
"""With more pricing servers, a run's row has no figures of single ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerView:
    """What a server knows when it sets its ask. [Prices as decisions](markets.md) lists the fields."""

    number: int
    now_ms: float
    ask: float
    cost: float
    asks: Floats
    speed: int
    slots: int
    tasks: int
    fuel: int
    revenue: float
    load: float
    rng: np.random.Generator


class ByLoad(StrictStruct, frozen=True):
    """Raises the ask by `step` while the server is busier than `target`, and else lowers it, at most to its cost."""

    target: Share = 0.7
    step: Annotated[float, msgspec.Meta(gt=0, le=1)] = 0.1

    def ask(self, server: ServerView) -> float:
        change = max(MIN_PRICE, self.step * server.ask)
        return min(MAX_PRICE, max(server.cost, server.ask + (change if server.load > self.target else -change)))


PRICING_POLICIES = Kind({"load": ByLoad}, ("ask",))


def checked_price(name: str, chosen: Any) -> float:
    """Return a policy's ask or bid to the market's three decimals. Raises Refused."""
    chosen = from_numpy(chosen)
    if isinstance(chosen, bool) or not (issubclass(type(chosen), Real) and MIN_PRICE <= chosen <= MAX_PRICE):
        raise Refused(f"its {name} is {chosen!r:.40}: choose gwei per Mfuel from {MIN_PRICE} to {MAX_PRICE:,}")
    return round(float(chosen), 3)


def forwarding_toll(fee: int, fuel: int, input_bytes: int) -> int:
    """Return the wei per fuel by which a bid must exceed the ask of another server than the task's source.

    `fee` is the source's, in wei per KiB. With less, the pair's value is negative, and no round takes it (market.md 4).
    """
    return ceil_div(fee * ceil_div(max(1, input_bytes), 1024), max(1, fuel))


@dataclass(slots=True)
class _Sales:
    tasks: int = 0
    fuel: int = 0
    revenue: float = 0.0


class Prices:
    """The asks and sales of one run. Raises Refused for a policy that cannot be made."""

    def __init__(
        self,
        sites: Sequence[Site],
        fine_asks: Sequence[int],
        policies: Sequence[Model | None],
        seed: int,
        fees: Sequence[int] = (),
    ) -> None:
        self.fees = fees or [0] * len(sites)
        """What each server takes for forwarding, in wei per KiB."""
        self._fine_asks: Ints = np.array(fine_asks, np.int64)
        self._former_asks: list[tuple[int, int]] = []
        """For each change of an ask, the server and what it asked before."""
        self.within_bid: dict[int, Bools] = {}
        """For a task that has waited in vain, by its number: the servers that it could afford all the while."""
        self._sites, self._costs = sites, [ask / FINE_PER_WHOLE for ask in fine_asks]
        self.asks: Floats = read_only(self._costs)
        """As the platform has posted them, in gwei per Mfuel."""
        self._wanted = list(fine_asks)
        self._policies = {
            server: make_model(PRICING_POLICIES, model, f"servers.{server}.pricing")
            for server, model in enumerate(policies)
            if model is not None
        }
        self._sales = {server: _Sales() for server in self._policies}
        """Since the last decision."""
        self._runs: dict[int, list[tuple[float, float, float]]] = {server: [] for server in self._policies}
        """The fuel, start and duration of the runs that had not ended at the last decision."""
        self._decided_ms = 0.0
        self._rng = np.random.default_rng([seed, _STREAM])

    @property
    def deciders(self) -> Collection[int]:
        """The servers that have a policy."""
        return self._policies.keys()

    def decide(self, now_ms: float) -> dict[int, int]:
        """Ask all policies at once. Return the asks that change, in wei per fuel. Raises PolicyError."""
        changes = {}
        for server, policy in self._policies.items():
            view, self._sales[server] = self._view(server, now_ms), _Sales()
            self._runs[server] = [(fuel, at_ms, ms) for fuel, at_ms, ms in self._runs[server] if at_ms + ms > now_ms]
            try:
                fine_ask = round(FINE_PER_WHOLE * checked_price("ask", policy.ask(view)))
            except Exception as error:  # a user's code may raise anything
                why = error.detail if isinstance(error, Refused) else f"{error!r}\n{traceback.format_exc().rstrip()}"
                field = f"servers.{server}.pricing"
                raise PolicyError(f"{field} failed after {now_ms:,.0f} ms: {why}", field=field) from error
            if fine_ask != self._wanted[server]:
                changes[server] = self._wanted[server] = fine_ask
        self._decided_ms = now_ms
        return changes

    def _view(self, server: int, now_ms: float) -> ServerView:
        site, sales, seconds = self._sites[server], self._sales[server], (now_ms - self._decided_ms) / 1000
        computed = sum(
            fuel * max(0.0, min(1.0, (now_ms - at_ms) / ms) - max(0.0, (self._decided_ms - at_ms) / ms))
            for fuel, at_ms, ms in self._runs[server]
        )
        return ServerView(
            number=server,
            now_ms=now_ms,
            ask=self._wanted[server] / FINE_PER_WHOLE,
            cost=self._costs[server],
            asks=self.asks,
            speed=site.speed,
            slots=site.slots,
            tasks=sales.tasks,
            fuel=sales.fuel,
            revenue=sales.revenue,
            load=computed / (site.speed * site.slots * seconds) if seconds else 0.0,
            rng=self._rng,
        )

    def computes(self, server: int, fuel: float, at_ms: float, compute_ms: float) -> None:
        """Book a run that begins at `at_ms`. It adds to the server's load while it lasts, sold or not."""
        if server in self._runs and compute_ms > 0:
            self._runs[server].append((fuel, at_ms, compute_ms))

    def toll(self, part: DecidedTask, source: int) -> int:
        return forwarding_toll(self.fees[source], part.fuel, part.input_bytes)

    @property
    def changes(self) -> int:
        """How many asks have been posted so far."""
        return len(self._former_asks)

    def affordable(
        self, part: DecidedTask, bid: int, source: int, since: int | None = None, *, at_source: bool = False
    ) -> Bools:
        """Return which servers a bid in wei per fuel buys: now, or all the while `since` a value of `changes`."""
        asks = self._fine_asks.copy()
        for server, ask in () if since is None else self._former_asks[since:]:
            asks[server] = max(asks[server], ask)
        able = (asks <= bid - self.toll(part, source)) & (not at_source)
        able[source] = asks[source] <= bid
        return able

    def unsold(self, part: DecidedTask, bid: int, source: int, since: int | None = None) -> None:
        """Record what a task could afford while it waited in vain. The arguments are those of `affordable`."""
        self.within_bid[part.number] = self.affordable(part, bid, source, since)

    def posted(self, server: int, fine_ask: int) -> None:
        self._former_asks.append((server, self._fine_asks.item(server)))
        self._fine_asks[server] = fine_ask
        asks = self.asks.copy()  # views keep the old one
        asks[server] = fine_ask / FINE_PER_WHOLE
        self.asks = read_only(asks)

    def sold(self, task: TaskOutcome, part: DecidedTask, server: int, worth: float) -> None:
        """Book a part whose result the platform has handed out. `worth` is its workload's price, whatever it bid."""
        mfuel = part.fuel / _MFUEL
        task.paid_gwei, task.worth_gwei, task.server_cost_gwei = (
            mfuel * part.price,
            mfuel * worth,
            mfuel * self._costs[server],
        )
        if (sales := self._sales.get(server)) is not None:
            sales.tasks += 1
            sales.fuel += part.fuel
            sales.revenue += task.paid_gwei

    def figures(self, tasks: Sequence[TaskOutcome]) -> dict[str, float | None]:
        """Return the money of these tasks, in gwei."""
        revenue, cost = math.fsum(task.paid_gwei for task in tasks), math.fsum(task.server_cost_gwei for task in tasks)
        figures = {
            "revenue": revenue,
            "spending": revenue / len({task.user for task in tasks}) if tasks else None,
            "profit": revenue - cost,
            "welfare": math.fsum(task.worth_gwei for task in tasks if not task.missed) - cost,
        }
        for server in self._policies if len(self._policies) <= _MOST_NAMED else ():
            figures[f"server{server}.revenue"] = math.fsum(task.paid_gwei for task in tasks if task.executor == server)
            figures[f"server{server}.last_ask"] = self._wanted[server] / FINE_PER_WHOLE
        return figures
