"""What is wrong with whom: the faults of a moment, done to the processes, links, disks and clocks of a platform.

`Injuries.set` takes all faults that are to be there now, and makes the difference to those before. So faults may overlap and
end in any order.

    kill       SIGKILL to both halves of the node; they start again when the fault ends
    pause      SIGSTOP to both, and SIGCONT at the end
    cut, slow  relays through which all links between nodes go
    full_disk  the node may write no file beyond the size that its block store has now (RLIMIT_FSIZE)
    clock      a file that the node's clock reads (`node.lies`)
"""

import asyncio
import signal
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import permutations
from pathlib import Path

from edgora.deploy.benchmarks.nodes import NodeProcesses
from edgora.deploy.scenario import PlannedFault
from edgora.deploy.supervise import ending, lie_file
from edgora.deploy.wires import Wires
from edgora.node.lies import set_clock

__all__ = ["Injuries"]

_LOOK_S = 0.25
_ENDING_S = 10.0
"""A process that could not write may need so long to end."""
_PAUSE_S = 1.0
"""What has ended by itself is started again after so long, as `edgora up` does."""


class Injuries:
    """Of a running platform. `run` keeps its nodes up, apart from those that are to be down."""

    def __init__(self, nodes: NodeProcesses, wires: Wires, folder: Path, tell: Callable[[str], None]) -> None:
        self._nodes, self._wires, self._folder, self._tell = nodes, wires, folder, tell
        self._lock = asyncio.Lock()
        self._down: set[int] = set()
        self._paused: set[int] = set()
        self._room: dict[int, int] = {}
        """Of a node whose disk is full: the octets that a file of it may have."""
        self._had_room = dict.fromkeys(nodes.urls, 0.0)
        """Since when, on the monotonic clock."""
        self._clocks = dict.fromkeys(nodes.urls, 0)
        self.crashes: list[str] = []
        """Processes that ended by themselves, though their disk had room."""

    async def set(self, faults: Sequence[PlannedFault]) -> None:
        """Let exactly these faults be there. Returns when it is so."""
        async with self._lock:
            down, paused, full = (_whom(faults, kind) for kind in ("kill", "pause", "full_disk"))
            for node in down - self._down:
                await self._nodes.kill(node)
            starting, self._down = self._down - down, down
            self._paused -= down | starting
            for node in self._paused - paused:
                self._signal(node, signal.SIGCONT)
            self._had_room |= dict.fromkeys(self._room, time.monotonic())
            self._room = {node: self._room.get(node) or self._size(node) for node in full}
            for node in self._nodes.urls:
                off_ms = sum(fault.ms for fault in faults if fault.kind == "clock" and node in fault.nodes)
                if off_ms != self._clocks[node]:
                    set_clock(lie_file(self._folder / f"node{node}"), off_ms)
                    self._clocks[node] = off_ms
            await self._nodes.start(*(f"node {node}" for node in sorted(starting)))
            for node in paused - down - self._paused:
                self._signal(node, signal.SIGSTOP)
            self._paused = paused - down
            for node in self._nodes.urls:
                self._limit(node)
            self._wire(faults)

    def wake(self) -> None:
        """Let paused nodes go on: they are about to be stopped."""
        for node in self._paused:
            self._signal(node, signal.SIGCONT)

    async def run(self) -> None:
        """Start nodes again that end by themselves."""
        while True:
            await asyncio.sleep(_LOOK_S)
            for node in self._nodes.urls:
                async with self._lock:
                    ended = {
                        name: half.returncode
                        for name, half in self._nodes.halves(node).items()
                        if half.returncode is not None
                    }
                    if not ended:
                        continue
                    said = "; ".join(f"{name} {ending(status)}" for name, status in ended.items())
                    self._tell(said)
                    if node not in self._room and time.monotonic() - self._had_room[node] > _ENDING_S:
                        self.crashes.append(f"{said}, though nothing was done to it")
                    await self._nodes.kill(node)
                    await asyncio.sleep(_PAUSE_S)
                    await self._nodes.start(f"node {node}")
                    self._limit(node)

    def _signal(self, node: int, number: signal.Signals) -> None:
        for half in self._nodes.halves(node).values():
            with suppress(ProcessLookupError):
                half.send_signal(number)

    def _size(self, node: int) -> int:
        return (self._folder / f"node{node}" / "consensus" / "blocks.sqlite").stat().st_size

    def _limit(self, node: int) -> None:
        """Tell the system how large this node's files may be."""
        if sys.platform != "linux":  # `schedule.planned` refuses a full disk there
            return
        import resource

        for half in self._nodes.halves(node).values():
            with suppress(ProcessLookupError):
                _, most = resource.prlimit(half.pid, resource.RLIMIT_FSIZE)
                resource.prlimit(half.pid, resource.RLIMIT_FSIZE, (self._room.get(node, most), most))

    def _wire(self, faults: Sequence[PlannedFault]) -> None:
        for source, target in permutations(self._nodes.urls, 2):
            cut, late_ms = False, 0
            for fault in faults:
                there, back = _joins(fault, source, target), _joins(fault, target, source)
                if fault.kind == "cut":
                    cut |= there or (back and not fault.one_way)
                elif fault.kind == "slow" and (there or back):
                    late_ms += fault.ms
            self._wires.way(source, target).set(cut=cut, delay_s=late_ms / 1000)


def _whom(faults: Sequence[PlannedFault], kind: str) -> set[int]:
    return {node for fault in faults if fault.kind == kind for node in fault.nodes}


def _joins(fault: PlannedFault, node: int, peer: int) -> bool:
    """Whether a fault is about the link from one of its nodes to one of its peers."""
    return node in fault.nodes and peer in fault.peers
