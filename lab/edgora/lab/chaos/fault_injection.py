"""Applies faults to the processes, links, disks and clocks of a running platform.

`FaultInjector.set_active` takes all faults that should be active, and applies the difference from the previous call.
Faults may therefore overlap and end in any order. A node is two processes, its halves: consensus and API.

    kill       SIGKILL to both halves of the node; they start again when the fault ends. `run` times a kill_mid_run
    pause      SIGSTOP to both halves, and SIGCONT when the fault ends
    cut, slow  relays block or delay the traffic between the fault's `nodes` and its `peers`
    full_disk  the node's files are limited to the current size of its block store (RLIMIT_FSIZE)
    clock      an offset is written to a file that the node's clock reads (`node.lies`)
    lost_chunk, wrong_chunk, full_mid_upload    the lie of that name is chosen; of several, the last one in the list
"""

import asyncio
import signal
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import permutations
from pathlib import Path

from edgora.deploy.launch.link_relays import LinkRelays
from edgora.deploy.launch.nodes import NodeProcesses
from edgora.deploy.launch.supervise import describe_exit, lie_file
from edgora.deploy.scenario import PlannedFault
from edgora.node.lies import LieFile, set_clock_offset
from edgora.ports.faults import Lie

_POLL_S = 0.25
_EXIT_GRACE_S = 10.0
"""An exit within this time after a full disk was healed is attributed to that fault, and is not a crash."""
_RESTART_DELAY_S = 1.0
"""The delay before a node that exited by itself is restarted."""


class FaultInjector:
    """The active faults of a running platform. `supervise` keeps all nodes up, except those that a fault has killed."""

    def __init__(self, nodes: NodeProcesses, relays: LinkRelays, folder: Path, report: Callable[[str], None]) -> None:
        self._nodes = nodes
        self._relays = relays
        self._folder = folder
        self._report = report
        self._lock = asyncio.Lock()
        self._down: set[int] = set()
        self._paused: set[int] = set()
        self._size_limits: dict[int, int] = {}
        """The file size limit, in bytes, of each node whose disk is full."""
        self._last_full_at = dict.fromkeys(nodes.urls, 0.0)
        """The monotonic time at which each node's disk was last known to be full; 0 if it never was."""
        self._clock_offsets = dict.fromkeys(nodes.urls, 0)
        self.crashes: list[str] = []
        """One message for each unexpected exit that a full disk does not explain."""

    async def set_active(self, faults: Sequence[PlannedFault]) -> None:
        """Make exactly these faults active, and heal all others."""
        async with self._lock:
            down = _affected_nodes(faults, "kill") | _affected_nodes(faults, "kill_mid_run")
            paused, disk_full = _affected_nodes(faults, "pause"), _affected_nodes(faults, "full_disk")
            for node in down - self._down:
                await self._nodes.kill(node)
            starting = self._down - down
            self._down = down
            self._paused -= down | starting  # a pause ends with the process that was paused
            for node in self._paused - paused:
                self._signal(node, signal.SIGCONT)
            # The disks that were full until now, including those that this call heals.
            self._last_full_at |= dict.fromkeys(self._size_limits, time.monotonic())
            # A disk that stays full keeps its limit.
            self._size_limits = {node: self._size_limits.get(node) or self._store_size(node) for node in disk_full}
            self._apply_clock_faults(faults)
            self._apply_lies(faults)
            await self._nodes.start(*(f"node {node}" for node in sorted(starting)))
            for node in paused - down - self._paused:
                self._signal(node, signal.SIGSTOP)
            self._paused = paused - down
            for node in self._nodes.urls:
                self._apply_size_limit(node)
            self._apply_link_faults(faults)

    def resume_paused(self) -> None:
        """Resume all paused nodes, so that they can be stopped."""
        for node in self._paused:
            self._signal(node, signal.SIGCONT)

    async def supervise(self) -> None:
        """Restart nodes that exit by themselves. Runs until it is cancelled."""
        while True:
            await asyncio.sleep(_POLL_S)
            for node in self._nodes.urls:
                async with self._lock:
                    await self._restart_if_exited(node)

    async def _restart_if_exited(self, node: int) -> None:
        exits = {
            name: half.returncode for name, half in self._nodes.halves(node).items() if half.returncode is not None
        }
        if not exits:
            return
        message = "; ".join(f"{name} {describe_exit(status)}" for name, status in exits.items())
        self._report(message)
        disk_was_full = node in self._size_limits or time.monotonic() - self._last_full_at[node] <= _EXIT_GRACE_S
        if not disk_was_full:
            self.crashes.append(f"{message}, though nothing was done to it")
        await self._nodes.kill(node)  # the other half may still run
        await asyncio.sleep(_RESTART_DELAY_S)
        await self._nodes.start(f"node {node}")
        self._apply_size_limit(node)

    def _signal(self, node: int, number: signal.Signals) -> None:
        for half in self._nodes.halves(node).values():
            with suppress(ProcessLookupError):
                half.send_signal(number)

    def _store_size(self, node: int) -> int:
        return (self._folder / f"node{node}" / "consensus" / "blocks.sqlite").stat().st_size

    def _apply_size_limit(self, node: int) -> None:
        """Set RLIMIT_FSIZE on both processes of a node, or lift the limit if its disk is not full."""
        if sys.platform != "linux":  # `schedule.with_explicit_faults` refuses a full disk on other systems
            return
        import resource

        for half in self._nodes.halves(node).values():
            with suppress(ProcessLookupError):
                _, hard_limit = resource.prlimit(half.pid, resource.RLIMIT_FSIZE)
                resource.prlimit(half.pid, resource.RLIMIT_FSIZE, (self._size_limits.get(node, hard_limit), hard_limit))

    def _apply_clock_faults(self, faults: Sequence[PlannedFault]) -> None:
        for node in self._nodes.urls:
            offset_ms = sum(fault.ms for fault in faults if fault.kind == "clock" and node in fault.nodes)
            if offset_ms != self._clock_offsets[node]:
                set_clock_offset(lie_file(self._folder / f"node{node}"), offset_ms)
                self._clock_offsets[node] = offset_ms

    def _apply_lies(self, faults: Sequence[PlannedFault]) -> None:
        lies = {node: Lie(fault.kind) for fault in faults if fault.kind in set(Lie) for node in fault.nodes}
        for node in self._nodes.urls:
            LieFile(lie_file(self._folder / f"node{node}")).choose(lies.get(node))

    def _apply_link_faults(self, faults: Sequence[PlannedFault]) -> None:
        for source, target in permutations(self._nodes.urls, 2):
            cut = False
            delay_ms = 0
            for fault in faults:
                outbound, inbound = _affects_link(fault, source, target), _affects_link(fault, target, source)
                if fault.kind == "cut":
                    cut |= outbound or (inbound and not fault.one_way)
                elif fault.kind == "slow" and (outbound or inbound):
                    delay_ms += fault.ms
            self._relays.direction(source, target).set_faults(cut=cut, delay_s=delay_ms / 1000)


def _affected_nodes(faults: Sequence[PlannedFault], kind: str) -> set[int]:
    return {node for fault in faults if fault.kind == kind for node in fault.nodes}


def _affects_link(fault: PlannedFault, node: int, peer: int) -> bool:
    return node in fault.nodes and peer in fault.peers
