"""The free slots and the asks of the ideal platform's servers, kept so that no question loops over the servers."""

from typing import Any

import numpy as np

from edgora.allocator.columns import ServerColumns
from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.city.city import Site
from edgora.city.jobs import DecidedTask
from edgora.deploy.scenario import Scenario
from edgora.wire.market.instances import LongLiveServer
from edgora.wire.units import FINE_PER_WHOLE, whole_price

FEW = 8
"""So many servers are sooner checked one by one than as arrays."""
_FULL = 2**63 - 1
"""Stands for the ask of a server without a free slot. It is above every bid."""


class Slots:
    """The servers that sell. Of two with the same ask, the nearer one is preferred, and then the faster one."""

    def __init__(self, scenario: Scenario, sites: tuple[Site, ...], asks: list[int]) -> None:
        """`asks` are those of the accounts, which `set_ask` changes in place."""
        self._sites, self._asks, servers = sites, asks, range(len(sites))
        self.free = [site.slots for site in sites]
        self._slots = np.array(self.free, np.int64)
        self.asks: Ints = np.array(asks, np.int64)
        self._order = np.array(sorted(servers, key=lambda i: (sites[i].delay_ms, -sites[i].speed)))
        self._rank: list[int] = self._order.argsort().tolist()
        self._free_asks = self.asks.copy()
        self._ranked_asks = self.asks[self._order]
        """The same in order of preference, so that the first minimum is the best server."""
        self._delay_ms, self._speed, self._uplink = (
            np.array([getattr(site, name) for site in sites], np.float64) for name in ("delay_ms", "speed", "uplink")
        )
        self.quickest = _quickest(sites)
        """A few servers, of which one is at least as good as any other in speed, delay and uplink. It may be empty."""
        self._worst = float(self._delay_ms.max()), float(self._speed.min()), float(self._uplink.min())
        self._forward = [scenario.server(i).forward or 0 for i in servers]
        self._slot_fuel = np.array([(scenario.server(i).capacity or 0) // sites[i].slots for i in servers], np.int64)
        self._weight = self._slot_fuel
        self._sellers = [self._as_seller(server) for server in servers]
        self._columns = ServerColumns.of(self._sellers)
        self._used = np.zeros(len(sites), np.int64)
        self._has_new_asks = False
        self._last_starts: tuple[DecidedTask, int, Floats] | None = None
        """The newest answer of `last_starts_ms`. A task's first round asks what its arrival has asked."""
        self._least_slot_fuel = self._largest = int(self._slot_fuel.min())
        self._changed: set[int] = set()
        """The servers whose entries in `_sellers` and `_used` are out of date."""

    def add(self, server: int, slots: int) -> None:
        """Free so many slots of a server, or take them if the number is negative."""
        self.free[server] += slots
        ask = self._asks[server] if self.free[server] else _FULL
        self._free_asks[server] = self._ranked_asks[self._rank[server]] = ask
        self._changed.add(server)

    def set_ask(self, server: int, fine_ask: int) -> None:
        self.asks[server] = self._asks[server] = fine_ask
        self._has_new_asks = True
        self.add(server, 0)

    def cheapest(self, among: Bools | None = None) -> int | None:
        """Return the best server with a free slot, if there is one."""
        asks = self._ranked_asks if among is None else np.where(among[self._order], self._ranked_asks, _FULL)
        rank = asks.argmin()
        return None if asks.item(rank) == _FULL else int(self._order.item(rank))

    def affordable(self, bid: int) -> Bools:
        """Return whether each server has a free slot and asks at most `bid`."""
        return self._free_asks <= bid

    def safe_start_ms(self, part: DecidedTask, source: int) -> float:
        """Return a lower bound on all `last_starts_ms`."""
        return float(self._last_ms(part, source, *self._worst))

    def last_starts_ms(self, part: DecidedTask, source: int) -> Floats:
        """Return, for each server, the last time at which the task could leave its source and be back in time."""
        if (known := self._last_starts) is not None and known[0] is part and known[1] == source:
            return known[2]
        last_ms: Floats = self._last_ms(part, source, self._delay_ms, self._speed, self._uplink)
        last_ms[source] = part.at_ms + part.deadline_ms - 1000 * part.fuel / self._sites[source].speed
        self._last_starts = part, source, last_ms
        return last_ms

    def _last_ms(self, part: DecidedTask, source: int, delay_ms: Any, speed: Any, uplink: Any) -> Any:
        """The last start on another server than the source, whose terms are numbers or arrays."""
        site = self._sites[source]
        delay_ms = delay_ms + site.delay_ms
        wire_ms = (delay_ms + 1000 * part.input_bytes / site.uplink) + (delay_ms + 1000 * part.output_bytes / uplink)
        return part.at_ms + part.deadline_ms - 1000 * part.fuel / speed - wire_ms

    def sellers(self, largest: int) -> tuple[tuple[LongLiveServer, ...], ServerColumns, Ints]:
        """Return the servers of a round, their columns and their used fuel. A task up to `largest` weighs one slot."""
        for server in self._changed:
            seller = self._sellers[server] = self._as_seller(server)
            self._used[server] = seller.used
        self._changed.clear()
        if self._has_new_asks:
            self._columns = self._columns._replace(fine_ask=self.asks[:, None].copy(), max_ask=int(self.asks.max()))
            self._has_new_asks = False
        if (largest := max(largest, self._least_slot_fuel)) != self._largest:
            self._reweigh(largest)
        return tuple(self._sellers), self._columns, self._used.copy()

    def _reweigh(self, largest: int) -> None:
        """Enlarge the slots of servers whose stated capacity is too small for this much fuel."""
        self._largest, self._weight = largest, np.maximum(self._slot_fuel, largest)
        room, zero = self._weight * self._slots, np.zeros_like(self._used)
        self._used = room - self._weight * self.free
        now = self._columns = self._columns._replace(limit=room[:, None], slot_fuel=self._weight[:, None])
        head = np.column_stack((now.speed, room, self._slots, -(-self.asks // FINE_PER_WHOLE), now.uplink)).T.tolist()
        tail = np.stack((room, self._used, self.asks, zero, zero)).tolist()
        self._sellers = list(map(LongLiveServer, range(len(room)), *head, self._forward, *tail, strict=True))

    def _as_seller(self, server: int) -> LongLiveServer:
        site, ask, weight = self._sites[server], self._asks[server], self._weight.item(server)
        room, used = weight * site.slots, weight * (site.slots - self.free[server])
        terms = (whole_price(ask), site.uplink, self._forward[server])
        return LongLiveServer(server, site.speed, room, site.slots, *terms, room, used, ask, 0, 0)


def _quickest(sites: tuple[Site, ...]) -> list[int]:
    """Return the Pareto front of speed, delay and uplink; nothing if it has more than a few servers."""
    front: list[int] = []
    for server, site in sorted(enumerate(sites), key=lambda pair: (-pair[1].speed, pair[1].delay_ms, -pair[1].uplink)):
        if not any(sites[i].delay_ms <= site.delay_ms and sites[i].uplink >= site.uplink for i in front):
            front.append(server)
        if len(front) > FEW:
            return []
    return front
