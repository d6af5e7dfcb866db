"""The instance of a round with what version 3 of the rules adds: fine prices, cores, memory and files (market.md 4).

An allocation service that knows only `RoundInstance` can decode it, and sees the leading fields.
"""

from typing import TYPE_CHECKING

from edgora.wire.encoding.codec import U8, U16, U32, U64, either
from edgora.wire.market.transactions import LiveServer, OpenTask, RoundInstance

SOLE_NODE = 0
"""The node whose allocator runs a sole policy. With several, the best of their plans would win."""


class LongOpenTask(OpenTask, frozen=True):
    fine_price: U64
    """Wei per fuel."""
    run_ms: U32
    """The most processor time; 0 if the offer names none."""
    memory_mib: U32
    """What the run can take of a server's memory."""
    file_bytes: U64
    kept: tuple[tuple[U16, U64], ...] = ()
    """Pairs of a server that has some of these files, and the bytes of those."""


class WideOpenTask(LongOpenTask, frozen=True):
    """A task for several cores, which version 5 of the rules adds. All others keep their form, and so their bytes."""

    cores: U8 = 1


if TYPE_CHECKING:
    _AnyLongTask = LongOpenTask
else:
    _AnyLongTask = either(LongOpenTask, WideOpenTask)


class LongLiveServer(LiveServer, frozen=True):
    """The added fields are those of the server's `terms.Terms`."""

    fine_ask: U64
    cores: U32
    memory_mib: U32


class LongInstance(RoundInstance, frozen=True):
    tasks: tuple[_AnyLongTask, ...]
    servers: tuple[LongLiveServer, ...]
    version: U8 = 3  # makes the array longer, which tells the two forms apart


if TYPE_CHECKING:
    AnyInstance = RoundInstance
else:
    AnyInstance = either(RoundInstance, LongInstance)


def short_form(instance: RoundInstance) -> RoundInstance:
    """Return what a reader sees that knows only the leading fields."""
    return RoundInstance(
        instance.round,
        instance.now_ms,
        instance.slack_ms,
        tuple(OpenTask(*(getattr(task, name) for name in OpenTask.__struct_fields__)) for task in instance.tasks),
        tuple(LiveServer(*(getattr(s, name) for name in LiveServer.__struct_fields__)) for s in instance.servers),
    )
