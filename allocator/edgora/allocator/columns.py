"""A round's servers as arrays, so that a round with a thousand servers needs no loop over them."""

from collections.abc import Sequence
from typing import NamedTuple, Self

import numpy as np

from edgora.allocator.formats.arrays import Bools, Ints
from edgora.wire.errors import Refused
from edgora.wire.market.instances import LongInstance
from edgora.wire.market.transactions import LiveServer, RoundInstance


class ServerColumns(NamedTuple):
    """What a round needs of its servers. Arrays have the shape (n,1). Rounds share them, so nobody may write to them."""

    speed: Ints
    uplink: Ints
    fine_ask: Ints
    limit: Ints
    """The less of capacity and credit."""
    slot_fuel: Ints
    """One slot's share of that."""
    max_ask: int
    """No ask is higher."""
    has_terms: bool
    """Whether a server states its cores or its memory."""

    @classmethod
    def of(cls, servers: Sequence[LiveServer]) -> Self:
        rows = [(s.speed, s.uplink, s.fine_ask, min(s.capacity, s.credit), s.slots) for s in servers]
        speed, uplink, ask, limit, slots = np.array(rows, np.int64).reshape(-1, 5).T.copy()[..., None]
        has_terms = any(server.cores or server.memory_mib for server in servers)
        return cls(speed, uplink, ask, limit, -(-limit // slots), int(ask.max(initial=0)), has_terms)


class RoundColumns(NamedTuple):
    """What `LiveRound` reads for each server."""

    servers: ServerColumns
    used: Ints
    """The fuel that each server's tasks take (n,)."""
    rows: dict[int, int]
    """Each server's row, by its id."""
    allowed: Bools
    """False where the task excludes the server (n,m)."""


class IdealInstance(LongInstance, frozen=True, dict=True):
    """A round of all servers, which no ledger checks. It brings its columns along; a copy reads them anew."""

    def with_columns(self, columns: RoundColumns) -> Self:
        vars(self)["columns"] = columns  # no field, so that it is encoded as any `LongInstance`
        return self


def server_ids(instance: RoundInstance) -> Sequence[int]:
    servers = instance.servers
    return range(len(servers)) if isinstance(instance, IdealInstance) else [server.id for server in servers]


def columns_of(instance: RoundInstance) -> RoundColumns:
    """Raises Refused for a server that could end no task."""
    known: RoundColumns | None = getattr(instance, "columns", None)
    if known is not None:
        return known
    for server in instance.servers:
        if not (server.speed and server.slots and server.uplink):
            raise Refused(f"server {server.id} of round {instance.round} has speed, slots or uplink 0", field="servers")
    rows = {server.id: i for i, server in enumerate(instance.servers)}
    allowed = np.ones((len(instance.servers), len(instance.tasks)), np.bool_)
    for j, task in enumerate(instance.tasks):
        allowed[[rows[i] for i in task.excluded if i in rows], j] = False
    used = np.array([server.used for server in instance.servers], np.int64)
    return RoundColumns(ServerColumns.of(instance.servers), used, rows, allowed)
