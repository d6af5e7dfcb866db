"""Injects faults into the machines of a simulation (ledger.md 19).

Most faults start at a fixed time. A nemesis instead waits for a protocol event, such as a COMMIT vote or the gap
between persisting and sending. It then crashes or cuts off the machine on which that event occurs, if that machine
is correct (not Byzantine). A mask is a set of machines: bit i stands for the machine with index i.
"""

from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.schedules import Fault
from edgora.ledger.effects import Effects
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import quorum


class FaultInjector:
    def __init__(self, world: Environment) -> None:
        self._world = world
        self._waiting_nemeses: list[Fault] = []

    def schedule_faults(self) -> None:
        """Arrange for each fault of the schedule to start at its time."""
        for fault in self._world.options.faults:
            self._world.at(fault.at_ms, self._inject, fault)

    def cancel_nemeses(self) -> None:
        """Cancel the nemeses that have not struck yet."""
        self._waiting_nemeses.clear()

    def crash(self, host: Host, down_ms: int) -> None:
        """Crash a machine and restart it after `down_ms`."""
        host.crash()
        self._world.at(self._world.now + down_ms, host.boot)

    # ---- events that trigger a nemesis -------------------------------------------------------------------------------

    def on_send(self, host: Host, message: pbft.Message) -> None:
        """Trigger a nemesis that waits for `host` to send a message of this type."""
        match message:
            case pbft.ViewChange():
                self.strike("view_change", host)
            case pbft.Commit():
                self.strike("first_prepare", host)  # a COMMIT vote shows that the block is prepared
            case _:
                pass

    def releasing(self, host: Host, effects: Effects) -> None:
        """Trigger a nemesis that waits for the gap between persisting a step and sending its messages."""
        kinds = {type(send.message) for send in effects.send}
        struck = pbft.NewView in kinds and self.strike("new_view", host)
        if not struck and kinds & {pbft.PrePrepare, pbft.Prepare, pbft.Commit}:
            self.strike("persist_send", host)

    def strike(self, moment: str, host: Host) -> bool:
        """Let a nemesis that waits for `moment` strike `host`, if the host is correct. Return whether one struck."""
        fault = next((f for f in self._waiting_nemeses if f.kind == f"nemesis:{moment}"), None)
        if fault is None or not host.is_correct:
            return False
        self._waiting_nemeses.remove(fault)
        world = self._world
        world.note("nemesis", moment, host.name, fault.strike)
        if fault.strike == "crash":
            self.crash(host, fault.ms)
        else:  # "cut"
            world.network.split(1 << host.index, world.now + fault.ms)
        return True

    # ---- scheduled faults --------------------------------------------------------------------------------------------

    def _inject(self, fault: Fault) -> None:
        world = self._world
        world.note(*fault.kind.split(":"), fault.mask, fault.ms)
        until = world.now + fault.ms
        hosts = [host for host in world.hosts if fault.mask >> host.index & 1]
        match fault.kind:
            case "crash" | "crash_all":
                for host in hosts:
                    self.crash(host, fault.ms + world.rng.randint(0, 50))
            case "pause":
                for host in hosts:
                    host.pause(until)
            case "split" | "one_way" | "starve" | "old_votes_last":
                getattr(world.network, fault.kind)(fault.mask, until)
            case "flap":
                world.network.flap(fault.mask, until, period_ms=world.rng.choice((50, 300, 1_100)))
            case "slow_disk":
                for host in hosts:
                    host.slow_until = until
            case "half_merged":  # the block store stays busy, so snapshots are still unwritten at the crash
                for host in hosts:
                    host.disk.is_merging = host.up
                    world.at(until, self._crash_if_merging, host)
            case "few_commits":  # COMMIT votes reach one validator fewer than a quorum
                receivers = world.rng.sample(range(world.options.n), quorum(world.options.n) - 1)
                world.network.few_commits(sum(1 << i for i in receivers), until)
            case _:  # "nemesis:..."
                self._waiting_nemeses.append(fault)

    def _crash_if_merging(self, host: Host) -> None:
        if host.disk.is_merging:
            self.crash(host, down_ms=50)
