"""The free slots and the asks of the ideal platform's servers, kept so that no question loops over the servers."""

import numpy as np

from edgora.allocator.columns import ServerColumns
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.city.city import Site
from edgora.city.jobs import DecidedTask
from edgora.deploy.scenario import Scenario
from edgora.wire.market.instances import LongLiveServer
from edgora.wire.units import FINE_PER_WHOLE, whole_price

__all__ = ["Slots"]

_FULL = 2**63 - 1
"""Stands for the ask of a server without a free slot. It is above every bid."""


class Slots:
    """The servers that sell. Of two with the same ask, the nearer one is preferred, and then the faster one."""

    def __init__(self, scenario: Scenario, sites: tuple[Site, ...], asks: list[int]) -> None:
        """`asks` are those of the accounts, which `set_ask` changes in place."""
        self._sites, self._asks, servers = sites, asks, range(len(sites))
        self.free = [site.slots for site in sites]
        self.asks: Ints = np.array(asks, np.int64)
        self._order = np.array(sorted(servers, key=lambda i: (sites[i].delay_ms, -sites[i].speed)))
        self._rank: list[int] = self._order.argsort().tolist()
        self._free_asks = self.asks[self._order]
        """In order of preference, so that the first minimum is the best server."""
        self._delay_ms, self._speed, self._uplink = (
            np.array([getattr(site, name) for site in sites], np.float64) for name in ("delay_ms", "speed", "uplink")
        )
        self._forward = [scenario.server(i).forward or 0 for i in servers]
        self._slot_fuel = np.array([(scenario.server(i).capacity or 0) // sites[i].slots for i in servers], np.int64)
        self._weight = self._slot_fuel
        self._sellers = [self._as_seller(server) for server in servers]
        self._columns = ServerColumns.of(self._sellers)
        self._last_starts: tuple[DecidedTask, int, Floats] | None = None
        """The newest answer of `last_starts_ms`. A task's first round asks what its arrival has asked."""
        self._least_slot_fuel = self._largest = int(self._slot_fuel.min())
        self._changed: set[int] = set()
        """The servers whose entries in `_sellers` and `_columns` are out of date."""

    def add(self, server: int, slots: int) -> None:
        """Free so many slots of a server, or take them if the number is negative."""
        self.free[server] += slots
        self._free_asks[self._rank[server]] = self._asks[server] if self.free[server] else _FULL
        self._changed.add(server)

    def set_ask(self, server: int, fine_ask: int) -> None:
        self.asks[server] = self._asks[server] = fine_ask
        self.add(server, 0)

    def cheapest(self) -> int | None:
        """Return the best server with a free slot, if there is one."""
        server: int = self._order.item(self._free_asks.argmin())
        return server if self.free[server] else None

    def affordable(self, bid: int) -> Ints:
        """Return the servers with a free slot that ask at most `bid`, in order of preference."""
        servers: Ints = self._order[self._free_asks <= bid]
        return servers

    def last_starts_ms(self, part: DecidedTask, source: int) -> Floats:
        """Return, for each server, the last time at which the task could leave its source and be back in time."""
        if (known := self._last_starts) is not None and known[0] is part and known[1] == source:
            return known[2]
        site = self._sites[source]
        delay_ms = self._delay_ms + site.delay_ms
        there_ms = delay_ms + 1000 * part.input_bytes / site.uplink
        wire_ms = there_ms + (delay_ms + 1000 * part.output_bytes / self._uplink)
        wire_ms[source] = 0.0
        last_ms: Floats = part.at_ms + part.deadline_ms - 1000 * part.fuel / self._speed - wire_ms
        self._last_starts = part, source, last_ms
        return last_ms

    def sellers(self, largest: int) -> tuple[tuple[LongLiveServer, ...], ServerColumns]:
        """Return the servers as a round shows them, in which every task of at most `largest` fuel weighs one slot."""
        for server in self._changed:
            seller = self._sellers[server] = self._as_seller(server)
            self._columns.used[server, 0], self._columns.fine_ask[server, 0] = seller.used, seller.fine_ask
        self._changed.clear()
        if (largest := max(largest, self._least_slot_fuel)) != self._largest:
            self._reweigh(largest)
        now = self._columns
        return tuple(self._sellers), now._replace(used=now.used.copy(), fine_ask=now.fine_ask.copy())

    def _reweigh(self, largest: int) -> None:
        """Enlarge the slots of servers whose stated capacity is too small for this much fuel."""
        self._largest, self._weight = largest, np.maximum(self._slot_fuel, largest)
        room = self._weight[:, None] * self._columns.slots
        used = room - (self._weight * self.free)[:, None]
        now = self._columns = self._columns._replace(used=used, capacity=room, credit=room)
        head = np.hstack((now.speed, room, now.slots, -(-now.fine_ask // FINE_PER_WHOLE), now.uplink)).T.tolist()
        tail = np.hstack((room, used, now.fine_ask, now.cores, now.memory_mib)).T.tolist()
        self._sellers = list(map(LongLiveServer, range(len(room)), *head, self._forward, *tail))

    def _as_seller(self, server: int) -> LongLiveServer:
        site, ask, weight = self._sites[server], self._asks[server], self._weight.item(server)
        room, used = weight * site.slots, weight * (site.slots - self.free[server])
        terms = (whole_price(ask), site.uplink, self._forward[server])
        return LongLiveServer(server, site.speed, room, site.slots, *terms, room, used, ask, 0, 0)
