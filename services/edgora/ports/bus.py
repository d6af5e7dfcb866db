"""The message bus on which a node sends instances to its allocators and gets proposals back (market.md 4).

An instance is the input of one round of allocation. An allocator runs policies, the algorithms that solve instances.

A bus has named topics. A topic keeps a bounded number of entries, in order, for one minute, which is much longer than a
round. Each consumer group of a topic sees every kept entry. Within a group, each entry goes to one consumer.

Delivery is at least once: an entry that was taken but not acknowledged is redelivered after a while, to the next
consumer that asks. Consumers must therefore expect duplicates. A full topic drops its oldest entries, acknowledged or
not. The ledger checks every proposal, so a lost, late, repeated or forged message does no more harm than a missing
proposal.

This module also defines the messages of the allocation service, which are canonical MessagePack
(`wire.encoding.codec`), and the names of each node's topics.
"""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

import msgspec

from edgora.wire.encoding.codec import B20, U16, U32, U48, U64
from edgora.wire.market.instances import LongInstance
from edgora.wire.market.transactions import Allocation, Reason, RoundInstance
from edgora.wire.market.votes import Preference
from edgora.wire.market.work import GrantsInstance, GrantsPayload

DECISIONS_TOPIC = "decisions"
"""The topic on which allocators publish each `rest.Decision`, as JSON. Each node is a consumer group."""


class Delivery(NamedTuple):
    """An entry as a consumer receives it. The bus assigns `id`; pass it to `Bus.ack`."""

    id: str
    data: bytes


class Bus(Protocol):
    """A message bus. Every method raises `wire.errors.Unavailable` while the bus is unreachable, or after `close`."""

    async def publish(self, topic: str, data: bytes) -> None:
        """Append one entry; drops the oldest ones beyond the topic's bound. Never waits for consumers."""
        ...

    async def take(self, topic: str, group: str, consumer: str, *, limit: int, wait_ms: int) -> Sequence[Delivery]:
        """Return up to `limit` entries: first the group's overdue unacknowledged ones, then new ones.

        Waits up to `wait_ms` for the first entry, and returns none on timeout. A new group starts at the oldest kept
        entry.
        """
        ...

    async def ack(self, topic: str, group: str, ids: Sequence[str]) -> None:
        """Acknowledge entries for the group. Unknown and repeated ids are ignored."""
        ...

    async def close(self) -> None: ...


class RoundRequest(msgspec.Struct, frozen=True, array_like=True, tag=0, forbid_unknown_fields=True):
    """A node asks its allocators for proposals."""

    instance: RoundInstance
    sent_ms: U48
    """The time of publication, by the node's clock. `budget_ms` counts from this time."""
    budget_ms: U32
    """The time that an allocator has to answer (the setting `solve_ms`)."""


class LongRoundRequest(RoundRequest, frozen=True, tag=6):
    """The same with a long instance. A `RoundRequest` with its short form follows, for services that know only that."""

    instance: LongInstance


class Proposed(msgspec.Struct, frozen=True, array_like=True, tag=1, forbid_unknown_fields=True):
    """A proposal for the node to sign and submit to the ledger."""

    node: U16
    allocation: Allocation


class Skipped(msgspec.Struct, frozen=True, array_like=True, tag=2, forbid_unknown_fields=True):
    """A policy's notice that it makes no proposal for a round, with the reason."""

    node: U16
    policy: str
    round: U64
    reason: Reason
    """One of `wire.reasons.SKIPPED_SENTENCES`."""


Answer = Proposed | Skipped
"""A message on a node's answers topic."""


class GrantsRequest(msgspec.Struct, frozen=True, array_like=True, tag=4, forbid_unknown_fields=True):
    """A node asks its allocators to propose grants of hash power for the next work round (market.md 11)."""

    instance: GrantsInstance
    budget_ms: U32


class GrantsAnswer(msgspec.Struct, frozen=True, array_like=True, tag=5, forbid_unknown_fields=True):
    """Grants for the node to sign and submit. A policy that grants no hash power does not answer."""

    grants: GrantsPayload


class PolicyNotice(msgspec.Struct, frozen=True, array_like=True, tag=7, forbid_unknown_fields=True):
    """A node tells its allocator which policies the ledger wants of it. The newest notice holds."""

    voted: Preference | None = None
    """What a quorum prefers; None while the genesis document's preference holds."""
    stands_in: bool = False
    """Whether server 0 has stopped answering with the founders' sole policy, so that the others should."""


class CrewReport(msgspec.Struct, frozen=True, array_like=True, tag=8, forbid_unknown_fields=True):
    """An allocator's sign of life, in answer to each `PolicyNotice`."""

    trouble: str = ""
    """Why it does not run a policy that the ledger prefers, then "; " and the fix."""


class Share(NamedTuple):
    """One UE's (user device's) share of a server's computing speed."""

    ue: B20
    speed: U48
    """The speed in fuel/s to which the UE's tasks are throttled; 0 means that the UE has no share."""


class Shares(msgspec.Struct, frozen=True, array_like=True, tag=3, forbid_unknown_fields=True):
    """The computing shares that a radio plan (`allocd.planner`) sets on one server (market.md 4).

    The newest message applies until its `until_ms`. After that no shares apply.
    """

    node: U16
    issued_ms: U48
    until_ms: U48
    shares: tuple[Share, ...]


def rounds_topic(node: int) -> str:
    """The topic on which a node publishes each `RoundRequest` and `GrantsRequest`. Each policy is a consumer group."""
    return f"node.{node}.rounds"


def experience_topic(node: int) -> str:
    """The topic on which a node publishes an `Experience` before each round. Allocators of 0.10.0 do not read it."""
    return f"node.{node}.experience"


def answers_topic(node: int) -> str:
    """The topic on which a node's policies answer."""
    return f"node.{node}.answers"


def grants_topic(node: int) -> str:
    """The topic on which a node's policies propose grants of hash power."""
    return f"node.{node}.grants"


def policies_topic(node: int) -> str:
    """The topic on which a node publishes each `PolicyNotice`."""
    return f"node.{node}.policies"


def crew_topic(node: int) -> str:
    """The topic on which a node's allocator publishes each `CrewReport`."""
    return f"node.{node}.crew"


def shares_topic(node: int) -> str:
    """The topic on which a planner sends a node the computing shares of UEs."""
    return f"node.{node}.shares"
