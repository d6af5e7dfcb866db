"""The order in which a learner sees the users and the servers of a slot (baas.md 3).

The paper does not name an order, and the order matters. If users are sorted by demand, a place in the list tells how
large a task is. Otherwise a learner must work that out from the numbers. So all of the paper's learners take the same
two options, and a policy file records them.

Array shapes use B for copies of the environment, U for UEs and M for servers. A place is an index in a sorted list.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.baas.model import IDLE, Choice, Slots
from edgora.allocator.formats.arrays import Ints

Order = Literal["sorted", "drawn"]
"""`sorted` lists the smallest demand or the fastest server first. `drawn` keeps the order of the instance."""


@dataclass(frozen=True, slots=True, eq=False)
class Seen:
    """A slot as a learner sees it. It converts actions between places and the instance's own indices."""

    slots: Slots
    users: Ints
    """The UE at each place (B,U)."""
    servers: Ints
    """The server at each place (B,M)."""

    def by_place(self, per_server: NDArray[Any]) -> NDArray[Any]:
        """Reorder an array that has one value for each server (B,M)."""
        return _take(per_server, self.servers)

    def to_places(self, choice: Choice) -> Choice:
        """Convert a choice for the instance to a choice for `slots`."""
        return _renumber(choice, self.users.argsort(axis=1), self.servers)

    def from_places(self, choice: Choice) -> Choice:
        """Convert a choice for `slots` to a choice for the instance."""
        return _renumber(choice, self.users, self.servers.argsort(axis=1))


@dataclass(frozen=True, slots=True)
class View:
    """The order of the users and the order of the servers."""

    users: Order = "drawn"
    servers: Order = "drawn"

    @classmethod
    def of(cls, header: Mapping[str, Any], users: Order = "drawn") -> "View":
        """Read the view from a policy file's header. `users` applies if the header names none. Raises ValueError."""
        view = cls(header.get("users", users), header.get("servers", "drawn"))
        if not {view.users, view.servers} <= {"sorted", "drawn"}:
            raise ValueError("users and servers must be sorted or drawn")
        return view

    def see(self, slots: Slots) -> Seen:
        """Put the slot in this order. With `obs=paper` the order reveals neither data sizes nor speeds."""
        is_full = slots.params.obs == "full"
        users = _order(slots.d * slots.xi if is_full else slots.xi, is_sorted=self.users == "sorted")
        servers = _order(-slots.f, is_sorted=self.servers == "sorted" and is_full)
        if self.users == self.servers == "drawn":
            return Seen(slots, users, servers)
        copies = np.arange(slots.copies)[:, None]
        d, xi, tau = (values[copies, users] for values in (slots.d, slots.xi, slots.tau))
        b, f, A, B = (values[copies, servers] for values in (slots.b, slots.f, slots.A, slots.B))
        rate = None if slots.rate is None else slots.rate[copies[:, None], users[:, :, None], servers[:, None]]
        return Seen(Slots(slots.params, d, xi, tau, b, f, A, B, rate), users, servers)


def _order(keys: NDArray[Any], *, is_sorted: bool) -> Ints:
    return keys.argsort(axis=1, kind="stable") if is_sorted else np.broadcast_to(np.arange(keys.shape[1]), keys.shape)


def _take(rows: NDArray[Any], columns: Ints) -> NDArray[Any]:
    taken: NDArray[Any] = rows[np.arange(len(rows))[:, None], columns]
    return taken


def _renumber(choice: Choice, users: Ints, servers: Ints) -> Choice:
    """Return the choice with UE u renamed to `users[u]`, and with the entries of `servers`, in that order."""
    assign = _take(choice.assign, servers)
    return Choice(np.where(assign == IDLE, IDLE, _take(users, assign)), _take(choice.request, servers))
