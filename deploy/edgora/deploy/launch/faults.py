"""Fault injection for the embedded platform, whose nodes all run in one process. Implements `ports.faults`.

    kill    the node stops as in a crash. Healing restarts it from its folder
    pause   link and REST traffic is held back. Unlike a suspended process, the node keeps running internally
    cut     the node reaches no other node. REST still answers
    lie     the node sends false messages or results (`node.lies`)

The cluster imports this module only if its scenario allows faults.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import combinations

from msgspec.structs import replace

from edgora.adapters.links.memory_links import MemoryNetwork
from edgora.adapters.links.transport import Identity
from edgora.adapters.net.web_server import App, Message, Receive, Send
from edgora.node.api.middleware.file_faults import FileFaults
from edgora.node.api_node import MoreDuties, TaskRunnerFactory
from edgora.node.lies import EquivocatingLinks, FalseAllocations, FalseSeals, FalsifyingRunner
from edgora.ports.clock import Clock
from edgora.ports.faults import Act, FaultOrder, Lie, NodeFault, State, allowed_order
from edgora.ports.runner import Runner
from edgora.ports.transport import Transport


class Gate:
    """An ASGI wrapper that can be paused. It then blocks both new requests and responses in progress."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._open = asyncio.Event()
        self._open.set()

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        await self._open.wait()

        async def gated_send(message: Message) -> None:
            await self._open.wait()
            await send(message)

        await self._app(scope, receive, gated_send)

    def hold(self) -> None:
        self._open.clear()

    def release(self) -> None:
        self._open.set()


class EmbeddedFaults:
    """Injects and heals faults one at a time, in the cluster's event loop."""

    def __init__(
        self,
        network: MemoryNetwork,
        nodes: int,
        kill: Callable[[int], Awaitable[None]],
        restart: Callable[[int], Awaitable[None]],
        clock: Clock,
    ) -> None:
        """`nodes` is the node count. `kill` crashes the node with a given index, and `restart` starts it again."""
        self._network = network
        self._node_count = nodes
        self._clock = clock
        self._kill, self._restart = kill, restart
        self._lock = asyncio.Lock()
        self._states: dict[int, NodeFault] = {}
        self._gates: dict[int, Gate] = {}

    # ---- wrappers that inject the faults into the parts of a node

    def links(self, identity: Identity, links: Transport) -> Transport:
        domain = identity.genesis.ledger_domain()
        return EquivocatingLinks(links, identity.signing_key, domain, partial(self._current_lie, identity.index))

    def runner(self, index: int, runner: Runner) -> Runner:
        return FalsifyingRunner(runner, partial(self._current_lie, index))

    def duties(self, index: int) -> MoreDuties:
        return lambda member: (FalseAllocations(member, partial(self._current_lie, index)),)

    def task_runner(self, index: int) -> TaskRunnerFactory:
        return partial(FalseSeals, partial(self._current_lie, index))

    def gate(self, index: int, app: App) -> App:
        self._gates[index] = Gate(FileFaults(app, partial(self._current_lie, index)))
        return self._gates[index]

    def resume_all(self) -> None:
        """Resume all paused nodes, so that the cluster can stop them."""
        for index, gate in self._gates.items():
            gate.release()
            self._network.release(index)

    def _current_lie(self, index: int) -> Lie | None:
        fault = self._states.get(index)
        return None if fault is None else fault.lie

    # ---- the interface of `ports.faults`

    async def nodes(self) -> Sequence[NodeFault]:
        return [self._state_of(index) for index in range(self._node_count)]

    def _state_of(self, index: int) -> NodeFault:
        if index not in self._states:
            self._states[index] = NodeFault(index=index, state=State.UP, lie=None, since_ms=self._clock.now_ms())
        return self._states[index]

    async def act(self, order: FaultOrder) -> NodeFault:
        async with self._lock:
            current = allowed_order(order, await self.nodes())
            match order.act:
                case Act.KILL:
                    target = replace(current, state=State.KILLED)
                case Act.PAUSE:
                    target = replace(current, state=State.PAUSED)
                case Act.CUT:
                    target = replace(current, state=State.CUT)
                case Act.LIE:
                    target = replace(current, lie=order.lie)
                case Act.HEAL:
                    target = replace(current, state=State.UP, lie=None)
            if target != current:
                await self._transition(current, target)
                self._states[current.index] = replace(target, since_ms=self._clock.now_ms())
            return self._states[current.index]

    async def _transition(self, current: NodeFault, target: NodeFault) -> None:
        """Take a node from one state to another."""
        index = current.index
        if current.state is State.PAUSED and target.state is not State.PAUSED:
            self._gates[index].release()
            self._network.release(index)
        match target.state:
            case State.KILLED:
                await self._kill(index)
            case State.PAUSED:
                self._gates[index].hold()
                self._network.hold(index)
            case State.UP if current.state is State.KILLED:
                # Clear the lie first, or the restarted node would begin by lying again.
                self._states[index] = replace(current, lie=None)
                await self._restart(index)
            case State.UP | State.CUT:
                pass
        self._apply_cuts({**self._states, index: target})

    def _apply_cuts(self, nodes: dict[int, NodeFault]) -> None:
        """Cut every link of the nodes in state CUT, and restore all other links."""
        isolated = {index for index, node in nodes.items() if node.state is State.CUT}
        for a, b in combinations(range(self._node_count), 2):
            if a in isolated or b in isolated:
                self._network.cut(a, b)
            else:
                self._network.mend(a, b)
