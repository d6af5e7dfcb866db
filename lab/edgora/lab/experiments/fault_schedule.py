"""Follows a scenario's `chaos.faults` during a live experiment, through the acts of `edgora break`."""

import asyncio
from collections.abc import Callable, Sequence
from typing import NamedTuple

from edgora.deploy.load import Load
from edgora.deploy.scenario import PlannedFault
from edgora.deploy.scenario.faults import check_faults
from edgora.ports.faults import Act, FaultOrder, Faults, Lie
from edgora.wire.errors import EdgoraError, Refused, Unavailable

_KINDS = (Act.KILL.value, Act.PAUSE.value, Act.CUT.value, *(lie.value for lie in Lie))


def check_schedule(load: Load, nodes: Sequence[int]) -> None:
    """Raise Refused unless an experiment can inject each fault as it is written, while tasks arrive."""
    faults = load.scenario.chaos.faults
    check_faults(faults, nodes, _KINDS, load.seconds, "city.seconds" if load.scenario.workloads else "fleet.tasks")
    for number, fault in enumerate(faults):
        path = f"chaos.faults[{number}]"
        if fault.peers or fault.one_way or fault.ms:
            detail = f"{path}: an experiment cuts a node off from all others, in both directions, and delays nothing"
            raise Refused(detail, field=path, fix="leave out peers, one_way and ms")
        for earlier, other in enumerate(faults[:number]):
            if {*fault.nodes} & {*other.nodes} and fault.at_s < _end_s(other) and other.at_s < _end_s(fault):
                detail = f"{path} and chaos.faults[{earlier}] hit a node at the same time"
                raise Refused(detail, field=path, fix="let one end before the other begins")


def _end_s(fault: PlannedFault) -> float:
    return round(fault.at_s + fault.for_s, 3)


class Change(NamedTuple):
    """A node's fault from a moment on; "" if it was healed."""

    at_s: float
    node: int
    kind: str


class FaultSchedule:
    """Call `heal` after `follow`, however that has ended."""

    def __init__(self, planned: Sequence[PlannedFault], faults: Faults, now_s: Callable[[], float]) -> None:
        self._faults, self._now_s = faults, now_s
        starts = [Change(fault.at_s, node, fault.kind) for fault in planned for node in fault.nodes]
        ends = [Change(_end_s(fault), node, "") for fault in planned for node in fault.nodes]
        self._planned = sorted([*starts, *ends])
        self._broken: set[int] = set()
        self.done: list[Change] = []
        """The changes, each at the moment when it was complete. A container takes a second or two."""

    async def follow(self) -> None:
        for at_s, node, kind in self._planned:
            await asyncio.sleep(at_s - self._now_s())
            await self._change(node, kind)

    async def heal(self) -> None:
        """Raises Unavailable, which names the nodes that stay broken."""
        nodes = sorted(self._broken)
        outcomes = await asyncio.gather(*(self._change(node, "") for node in nodes), return_exceptions=True)
        for error in outcomes:
            if isinstance(error, EdgoraError):
                commands = " and ".join(f"`edgora break {node} heal`" for node in sorted(self._broken))
                raise Unavailable(f"the platform is not healed: {error.detail}; run {commands}")

    async def _change(self, node: int, kind: str) -> None:
        self._broken.add(node)  # an order whose answer is lost may still be carried out
        if kind in set(Lie):
            await self._faults.act(FaultOrder(node=node, act=Act.LIE, lie=Lie(kind)))
        else:
            await self._faults.act(FaultOrder(node=node, act=Act(kind or Act.HEAL)))
        if not kind:
            self._broken.remove(node)
        self.done.append(Change(self._now_s(), node, kind))
