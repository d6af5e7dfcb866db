"""What a policy sees of a round: the same fields for an instance on file, in virtual time and on a live platform.

There are n servers (index i) and m tasks (index j, in order of arrival). On a platform, virtual or live, times are in
seconds, work in fuel, sizes in bytes, positions in metres and energy in joules. A paper's instance keeps its own units.
What nobody knows is NaN. A subclass adds `deadline`, `time`, `size`, `price`, `origin` and `speed` (policies.md).
"""

from abc import ABC, abstractmethod
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.table import Table


class Surroundings(NamedTuple):
    """What a scenario knows about a round and the ledger does not. Servers and tasks are in the round's order."""

    now: float
    server_position: Floats
    user_position: Floats
    battery: Floats
    joules_per_fuel: Floats
    """(n,) what computing costs each server."""
    link_s: Floats | None = None
    """(n,) the delays and the queue of each server's link. A task that is forwarded meets those of both ends."""
    copies_results: bool = True
    """Whether a server sends every output to others, even that of a task which it got from its own phone."""
    delay_s: Floats | None = None
    """(n,) each server's share of the delay to any other."""

    @classmethod
    def unknown(cls, n: int, m: int, now: float = 0.0) -> "Surroundings":
        return cls(now, np.full((n, 2), np.nan), np.full((m, 2), np.nan), np.full(m, np.nan), np.full(n, np.nan))


class Ended(NamedTuple):
    """A task that has ended. Its times are the platform's, and leave out the radio."""

    id: str
    server: int
    """One of `server_ids`, or -1 if the task ended without a server."""
    work: float
    """The fuel that it used; NaN unless a run came to its end."""
    latency: float
    """From its arrival at the platform until its result was done, or until it was given up."""
    run_time: float
    """The same from its assignment, so it is what `time` has predicted. NaN without a server, and for a channel."""
    missed: bool


class RoundView(ABC):
    """The base of everything that a policy for rounds is given. [Own policy](../policies.md) lists its fields."""

    @property
    @abstractmethod
    def table(self) -> Table: ...

    @property
    @abstractmethod
    def work(self) -> Floats: ...

    @property
    def n(self) -> int:
        return self.table.n

    @property
    def m(self) -> int:
        return self.table.m

    @property
    def surroundings(self) -> Surroundings:
        return Surroundings.unknown(self.n, self.m)

    @property
    def now(self) -> float:
        return self.surroundings.now

    @property
    def queue(self) -> Floats:
        return np.zeros(self.n)

    @property
    def utility(self) -> Floats:
        return self.table.value

    @property
    def share(self) -> Floats:
        return self.table.weights() / np.where(self.table.room > 0, self.table.room, np.nan)[:, None]

    @property
    def free_in(self) -> Floats:
        return np.zeros(self.n)

    @property
    def task_ids(self) -> tuple[str, ...]:
        return tuple(map(str, range(self.m)))

    @property
    def server_ids(self) -> Ints:
        return np.arange(self.n)

    @property
    def ended(self) -> tuple[Ended, ...]:
        return ()

    @property
    def reputation(self) -> Floats:
        return np.full(self.n, np.nan)

    @property
    def delay(self) -> Floats:
        own_s = self.surroundings.delay_s
        seconds = np.full((self.n, self.n), np.nan) if own_s is None else np.add.outer(own_s, own_s)
        np.fill_diagonal(seconds, 0.0)
        return seconds

    @property
    def energy(self) -> Floats:
        return np.outer(self.surroundings.joules_per_fuel, self.work)

    @property
    def server_position(self) -> Floats:
        return self.surroundings.server_position

    @property
    def user_position(self) -> Floats:
        return self.surroundings.user_position

    @property
    def battery(self) -> Floats:
        return self.surroundings.battery
