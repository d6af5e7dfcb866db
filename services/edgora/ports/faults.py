"""Fault injection, as requested from the board (the platform's web page) or the command line.

Rule 1: a `Faults` object is created only for a scenario with `[faults] allowed = true`.
Rule 2: that object acts only on the nodes of its own deployment, which are named by server id.
Rule 3: an act is complete when the call returns. Its consequences show in the nodes' status and events.

The five acts, and the states of a node between which they lead:

    up --kill--> killed     the processes end as in a crash; the disk stays
    up --pause-> paused     the processes are suspended; messages to them queue up
    up --cut---> cut        the node keeps running but cannot reach the other nodes
    up --lie---> up, lying  the node signs messages that break the rules, with its own key (`Lie`)
    any --heal-> up         the node runs correctly again, with its existing data folder

Kill and heal are allowed in any state. The other acts need a node that is up. Repeating an act does no harm.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

import msgspec

from edgora.wire.errors import Conflict, NotFound, Refused


class State(StrEnum):
    UP = "up"
    PAUSED = "paused"
    KILLED = "killed"
    CUT = "cut"


class Act(StrEnum):
    KILL = "kill"
    PAUSE = "pause"
    CUT = "cut"
    LIE = "lie"
    HEAL = "heal"


class Lie(StrEnum):
    """The ways in which a node can be told to cheat. A lie stays in force until the node is healed."""

    EQUIVOCATE = "equivocate"
    """As primary, send each backup a different block for the same height (ledger.md 19, equivocating primary)."""
    FALSE_ALLOCATION = "false_allocation"
    """Propose an allocation that overstates its value, and one with forbidden task-server pairs (market.md 4)."""
    FALSE_RESULT = "false_result"
    """As executor or auditor, report an output that the module did not compute (market.md 5)."""
    FALSE_SEAL = "false_seal"
    """As executor or auditor, report the correct digest but seal different bytes for the user (market.md 5)."""
    FALSE_SLOW = "false_slow"
    """As executor or auditor, claim that each run took its whole budget of processor time (market.md 5)."""
    LOST_CHUNK = "lost_chunk"
    """Say that the first chunk of every file is missing, to clients and to other servers."""
    WRONG_CHUNK = "wrong_chunk"
    """Serve the first chunk of every file with wrong bytes."""
    FULL_MID_UPLOAD = "full_mid_upload"
    """Take the first chunks of every upload, and then say that the disk is full."""


class NodeFault(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The current fault state of one node."""

    index: int
    """Server id."""
    state: State
    lie: Lie | None
    since_ms: int
    """Unix time of the last change of state or lie."""


class FaultList(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    nodes: Sequence[NodeFault]
    """All nodes, sorted by server id."""


class FaultOrder(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One request for a fault."""

    node: int
    act: Act
    lie: Lie | None = None
    """The lie to tell. Required if `act` is "lie", and forbidden otherwise."""


_ALLOWED_STATES = {
    Act.KILL: tuple(State),
    Act.PAUSE: (State.UP, State.PAUSED),
    Act.CUT: (State.UP, State.CUT),
    Act.LIE: (State.UP,),
    Act.HEAL: tuple(State),
}
"""The node states in which each act is allowed. They include the act's resulting state, so an act can be repeated."""


class Faults(Protocol):
    async def nodes(self) -> Sequence[NodeFault]:
        """Return the fault state of every node, by server id. Raises Unavailable if the fault injector is down."""
        ...

    async def act(self, order: FaultOrder) -> NodeFault:
        """Carry out the order and return the node's new fault state.

        Raises NotFound for an unknown node. Raises Refused if the act "lie" names no lie, or another act names one.
        Raises Conflict if the node's state does not allow the act, and Unavailable if the act could not be carried out.
        """
        ...


def allowed_order(order: FaultOrder, nodes: Sequence[NodeFault]) -> NodeFault:
    """Validate an order and return its node. Raises NotFound, Refused or Conflict as `Faults.act` does."""
    target = next((node for node in nodes if node.index == order.node), None)
    if target is None:
        node_ids = ", ".join(str(node.index) for node in nodes)
        raise NotFound(f"there is no node {order.node}", field="node", fix=f"name one of {node_ids}")
    if order.act is Act.LIE and order.lie is None:
        raise Refused("no lie is named", field="lie", fix=f"name one of {', '.join(Lie)}")
    if order.act is not Act.LIE and order.lie is not None:
        raise Refused(
            f"a lie is named, but the act is {order.act}", field="lie", fix='leave it out, or set act to "lie"'
        )
    allowed = _ALLOWED_STATES[order.act]
    if target.state not in allowed:
        raise Conflict(
            f"node {order.node} is {target.state}: {order.act} needs a node that is {' or '.join(allowed)}",
            field="act",
            fix="heal it first",
        )
    return target
