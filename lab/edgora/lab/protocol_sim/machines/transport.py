"""Carries encoded messages between simulated machines (ledger.md 19).

A message goes through four steps:

1. If the sender is Byzantine, `Byzantine.rewrite` may replace the message.
2. If one end is a twin (one of two machines with the same key), the message is dropped unless that twin talks to the
   other end.
3. A scripted scenario may withhold the message (`Environment.passes`).
4. The network may drop, duplicate or delay it.
"""

from typing import NamedTuple

from edgora.lab.protocol_sim.machines.byzantine import TICK_MS, Byzantine, Letter
from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.machines.fault_injection import FaultInjector
from edgora.lab.protocol_sim.machines.host import Host
from edgora.ledger.effects import ALL, Recv, Send
from edgora.wire.errors import WireError
from edgora.wire.ledger import pbft


class Envelope(NamedTuple):
    """The bytes in transit, and the message that they decode to. `message` is None if decoding fails."""

    data: bytes
    message: pbft.Message | None

    @classmethod
    def from_bytes(cls, data: bytes) -> "Envelope":
        try:
            return cls(data, pbft.decode_message(data))
        except WireError:
            return cls(data, None)


def twin_talks_to(sides: int, twin: Host, other: Host) -> bool:
    """Whether `twin` talks to `other`. `sides` has two bits per machine index, one for each twin."""
    twin_number = 1 if twin.name[-1] == "'" else 0  # the twins of validator 2 are named 2 and 2'
    return bool(sides >> (2 * other.index + twin_number) & 1)


class Transport:
    def __init__(self, world: Environment, byzantine: Byzantine | None, fault_injector: FaultInjector) -> None:
        self._world = world
        self._byzantine = byzantine
        self._fault_injector = fault_injector
        self._counted_views: set[tuple[str, int, int]] = set()
        self.sent = 0
        """The number of messages that correct machines sent, once per receiver, excluding gossip and STATUS."""
        self.octets = 0
        """The total bytes of all messages that arrived, including gossip and STATUS."""
        self.views = 0
        """The number of NEW_VIEW messages from correct machines and twins, counted once per machine and view."""

    def start(self, first_ms: int = TICK_MS) -> None:
        """Start the periodic unsolicited messages of the Byzantine machine, if there is one, at `first_ms`."""
        if self._byzantine is not None:
            self._world.at(first_ms, self._tick)

    def transmit(self, host: Host, send: Send) -> None:
        """Send a machine's message to one peer or to all."""
        options = self._world.options
        # If being twins is the only misbehaviour, both twins send their messages unchanged.
        if self._byzantine is not None and host.index == options.byzantine and options.behaviours != ("twin",):
            self._send_letters(host, self._byzantine.rewrite(send))
            return
        message = send.message
        if isinstance(message, pbft.NewView) and (host.name, message.epoch, message.view) not in self._counted_views:
            self._counted_views.add((host.name, message.epoch, message.view))
            self.views += 1
        self._fault_injector.on_send(host, message)
        envelope = Envelope.from_bytes(pbft.encode_message(message))
        if type(message) not in (pbft.Status, pbft.TxGossip):
            self.sent += options.n - 1 if send.dest == ALL else 1
        # Spares, the machines outside the first validator set, are numbered from n.
        targets = range(options.n + options.spares) if send.dest == ALL else (send.dest,)
        for target in targets:
            self._send(host, target, envelope, extra_ms=0)

    def _send_letters(self, host: Host, letters: list[Letter]) -> None:
        for target, data, extra_ms in letters:
            self._send(host, target, Envelope.from_bytes(data), extra_ms)

    def _send(self, host: Host, target: int, envelope: Envelope, extra_ms: int) -> None:
        if target == host.index:
            return
        world, message = self._world, envelope.message
        world.trace.update(envelope.data)  # the hash that shows whether two runs of a seed were identical
        for receiver in world.machines[target]:
            if message is None:  # undecodable bytes bypass the filters, which need a message
                world.at(world.now + 1, self.deliver, receiver, host.index, envelope)
            elif self._are_connected(host, receiver) and world.passes(host, receiver, message):
                for delay in world.network.draw_delays(world.now, host.index, target, message):
                    world.at(world.now + delay + extra_ms, self.deliver, receiver, host.index, envelope)

    def _are_connected(self, host: Host, receiver: Host) -> bool:
        """Whether two machines are connected. Each twin is connected to only some of the other machines."""
        world = self._world
        if len(world.machines[host.index]) > 1:
            return twin_talks_to(world.twin_sides(), host, receiver)
        return len(world.machines[receiver.index]) == 1 or twin_talks_to(world.twin_sides(), receiver, host)

    def deliver(self, receiver: Host, source: int, envelope: Envelope) -> None:
        """Deliver one copy of a message."""
        world, message = self._world, envelope.message
        self.octets += len(envelope.data)
        world.trace.update(f"({world.now}, 'to', {receiver.name!r}, {source}, {len(envelope.data)})".encode())
        if world.log is not None:
            down = "" if receiver.up else " (down)"
            world.log(f"{world.now:>7} {source} -> {receiver.name}{down} {_describe(message)}")
        if message is None:
            return  # a real link also drops undecodable bytes, and penalises the peer
        if self._byzantine is not None and receiver.index == world.options.byzantine:
            self._send_letters(receiver, self._byzantine.overhear(source, message))
        receiver.offer(Recv(source, message))

    def _tick(self) -> None:
        world = self._world
        assert self._byzantine is not None
        assert world.options.byzantine is not None
        host = world.machines[world.options.byzantine][0]
        self._send_letters(host, self._byzantine.tick(host))
        world.at(world.now + TICK_MS, self._tick)


def _describe(message: pbft.Message | None) -> str:
    """Return a short description of a message for the log."""
    match message:
        case None:
            return "undecodable octets"
        case pbft.PrePrepare():
            return f"PrePrepare {message.view}/{message.header.height} {message.header.struct_hash().hex()[:8]}"
        case pbft.Prepare() | pbft.Commit():
            return f"{type(message).__name__} {message.view}/{message.height} {message.block_hash.hex()[:8]}"
        case pbft.ViewChange(body=body):
            commit, tip = f"{body.commit_view}/{body.commit_height}", f"{body.tip_view}/{body.tip_height}"
            return f"ViewChange of {message.signer} to {body.new_view}: commit {commit} tip {tip}"
        case pbft.NewView():
            return f"NewView {message.view} by {[vc.signer for vc in message.view_changes]}"
        case pbft.Status():
            return f"Status view {message.view}{'' if message.active else ' (leaving)'} height {message.height}"
        case _:
            return type(message).__name__
