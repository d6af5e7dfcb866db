"""What a node tells its allocators beside a round's instance. It is no part of the ledger, and nobody signs it."""

from edgora.wire.encoding.codec import B32, U16, U48, U56, U64, WireStruct

MAX_ENDED = 4_096
"""Of the tasks that end between two rounds, only so many of the newest are reported."""


class EndedTask(WireStruct, frozen=True):
    offer_id: B32
    server: U16 | None
    fuel_used: U48 | None
    """None unless a run came to its end."""
    latency_ms: U48
    """From its opening until its result was done, or until it was given up."""
    run_ms: U48 | None
    """The same from its assignment. None if it had no server, or was a channel's pack, which lasts as its user likes."""
    missed: bool


class RunningTask(WireStruct, frozen=True):
    server: U16
    fuel_limit: U48
    due_ms: U64
    """The Unix time at which it ends if the server keeps to its advert."""


class Experience(WireStruct, frozen=True):
    round: U64
    ended: tuple[EndedTask, ...]
    """Since the last message, oldest first."""
    running: tuple[RunningTask, ...]
    reputations: tuple[tuple[U16, U56, U56], ...] = ()
    """A server's id, and the sums of the desired and the actual ms of its ended tasks."""
    delays: tuple[tuple[U16, U16, U48], ...] = ()
    """Two servers' ids, and half of the round trip between them in microseconds."""
