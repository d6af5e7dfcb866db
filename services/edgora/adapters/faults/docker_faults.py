"""`ports.faults.Faults` on the containers of one compose project, through the docker SDK.

Rule 1: only containers of this project whose service is named node<i> are touched. Their ids come from the Docker
        engine's list, never from a caller.
Rule 2: a node's state (running, paused, exited, on the network or not) is read from the engine. Only its lie, the
        Byzantine behaviour that it was told to show, is read from the node itself, once.

A lie is a word in a file in the container, which a node heeds only if its scenario allows faults. A container that is
cut off the network publishes no port, so the host cannot reach its REST API.
"""

import asyncio
import re
from collections.abc import Callable, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

import docker
import msgspec
from docker.errors import APIError, DockerException

from edgora.foundation.decoding import prepared
from edgora.ports.clock import Clock
from edgora.ports.faults import Act, FaultOrder, Lie, NodeFault, State, allowed_order
from edgora.wire.errors import Unavailable

_NODE_SERVICE = re.compile(r"node([0-9]{1,2})")
_ANY_VALIDATOR = "validators"
"""The further name that docker-compose.yml gives each of those services."""
_PROJECT_LABEL = "com.docker.compose.project"
_SERVICE_LABEL = "com.docker.compose.service"
_ONE_OFF_LABEL = "com.docker.compose.oneoff"
_NETWORK_LABEL = "com.docker.compose.network"
_TIMEOUT_S = 30
_SET_LIE_COMMAND = ("sh", "-c", 'echo "$0" > /node/lie.new && mv /node/lie.new /node/lie')
"""`edgora node lie` would take seconds of the processor from a node that is being measured."""
_READ_LIE_COMMAND = ("cat", "/node/lie")
"""The command that reads a node's lie. It runs when a node is first listed, so it must be fast."""


class _NetworkSettings(msgspec.Struct, rename="pascal"):
    networks: dict[str, Any] = {}


class _Container(msgspec.Struct, rename="pascal"):
    id: str
    state: str
    labels: dict[str, str]
    network_settings: _NetworkSettings


class _Network(msgspec.Struct, rename="pascal"):
    id: str
    name: str


class DockerFaults:
    """Injects faults into the nodes' containers, one `FaultOrder` at a time."""

    def __init__(self, socket: Path, project: str, clock: Clock) -> None:
        """`project` is the nodes' compose project."""
        self._socket, self._project, self._clock = socket, project, clock
        self._order_lock = asyncio.Lock()
        self._load_lie_lock = asyncio.Lock()
        self._lies: dict[int, Lie | None] = {}
        self._last_faults: dict[int, NodeFault] = {}

    @cached_property
    def _engine(self) -> docker.APIClient:
        """Made at the first call, because the SDK asks the engine for its version as it is made."""
        return docker.APIClient(f"unix://{self._socket}", timeout=_TIMEOUT_S)

    async def close(self) -> None:
        if "_engine" in vars(self):
            self._engine.close()

    # ---- the port

    async def nodes(self) -> Sequence[NodeFault]:
        return [fault for fault, _ in (await self._list_nodes()).values()]

    async def act(self, order: FaultOrder) -> NodeFault:
        async with self._order_lock:
            nodes = await self._list_nodes()
            current = allowed_order(order, [fault for fault, _ in nodes.values()])
            _, container = nodes[order.node]
            match order.act:
                case Act.KILL if current.state is not State.KILLED:
                    if current.state is State.PAUSED:  # a paused process does not receive signals
                        await self._call(lambda engine: engine.unpause(container.id))
                    await self._call(lambda engine: engine.kill(container.id, "KILL"))
                case Act.PAUSE if current.state is State.UP:
                    await self._call(lambda engine: engine.pause(container.id))
                case Act.CUT if current.state is State.UP:
                    network = await self._network()
                    await self._call(
                        lambda engine: engine.disconnect_container_from_network(container.id, network.id, force=True)
                    )
                case Act.LIE:
                    await self._set_lie(order.node, container, order.lie)
                case Act.HEAL:
                    await self._heal(order.node, current, container)
                case _:
                    pass  # the order does not apply in the node's current state
            new_fault, _ = (await self._list_nodes())[order.node]
            return new_fault

    async def _heal(self, index: int, current: NodeFault, container: _Container) -> None:
        network = await self._network()
        if network.name not in container.network_settings.networks:
            names = [container.labels[_SERVICE_LABEL], _ANY_VALIDATOR]  # Docker forgets them at a disconnect
            await self._call(
                lambda engine: engine.connect_container_to_network(container.id, network.id, aliases=names)
            )
        if current.state is State.PAUSED:
            await self._call(lambda engine: engine.unpause(container.id))
        elif current.state is State.KILLED:
            await self._call(lambda engine: engine.start(container.id))
        if current.lie is not None:
            await self._set_lie(index, container, None)

    # ---- reading the engine's state

    async def _list_nodes(self) -> dict[int, tuple[NodeFault, _Container]]:
        """Return the fault state and the container of every node of the project, by node index."""
        labels = [f"{_PROJECT_LABEL}={self._project}", f"{_ONE_OFF_LABEL}=False"]
        containers = await self._call(
            lambda engine: msgspec.convert(
                engine.containers(all=True, filters={"label": labels}), prepared(list[_Container])
            )
        )
        network = await self._network()
        nodes: dict[int, tuple[NodeFault, _Container]] = {}
        for container in containers:
            match = _NODE_SERVICE.fullmatch(container.labels.get(_SERVICE_LABEL, ""))
            if match is None or container.labels.get(_PROJECT_LABEL) != self._project:
                continue
            index = int(match[1])
            state = _node_state(container, network)
            if container.state == "running":
                await self._load_lie(index, container)
            nodes[index] = self._record_fault(index, state), container
        return dict(sorted(nodes.items()))

    def _record_fault(self, index: int, state: State) -> NodeFault:
        """Record and return a node's fault state, with the time at which this object first saw that state."""
        lie = self._lies.get(index)
        fault = self._last_faults.get(index)
        if fault is None or (fault.state, fault.lie) != (state, lie):
            fault = NodeFault(index=index, state=state, lie=lie, since_ms=self._clock.now_ms())
            self._last_faults[index] = fault
        return fault

    async def _network(self) -> _Network:
        """Return the project's default network, which the nodes share."""
        labels = [f"{_PROJECT_LABEL}={self._project}", f"{_NETWORK_LABEL}=default"]
        networks = await self._call(
            lambda engine: msgspec.convert(engine.networks(filters={"label": labels}), prepared(list[_Network]))
        )
        if not networks:
            raise Unavailable(f"the engine knows no network of the project {self._project}")
        return networks[0]

    # ---- lies

    async def _set_lie(self, index: int, container: _Container, lie: Lie | None) -> None:
        succeeded, output = await self._exec(container, (*_SET_LIE_COMMAND, lie or "none"))
        if not succeeded:
            raise Unavailable(f"node {index} could not be told to lie: {output}")
        self._lies[index] = lie

    async def _load_lie(self, index: int, container: _Container) -> None:
        """Read a node's lie once, because it may have been set before this process started."""
        async with self._load_lie_lock:
            if index not in self._lies:
                succeeded, output = await self._exec(container, _READ_LIE_COMMAND)
                self._lies[index] = Lie(output) if succeeded and output in set(Lie) else None

    async def _exec(self, container: _Container, command: Sequence[str]) -> tuple[bool, str]:
        """Run a command in a container. Return whether it ended with status 0, and its last line of output."""
        created = await self._call(lambda engine: engine.exec_create(container.id, list(command), tty=True))
        output = await self._call(lambda engine: engine.exec_start(created["Id"], tty=True))
        ended = await self._call(lambda engine: engine.exec_inspect(created["Id"]))
        last_line = output.decode(errors="replace").strip().rpartition("\n")[2].strip()
        return ended.get("ExitCode") == 0, last_line

    async def _call[T](self, call: Callable[[docker.APIClient], T]) -> T:
        """Make a blocking call of the SDK in a thread. Raises Unavailable."""
        try:
            return await asyncio.to_thread(lambda: call(self._engine))
        except APIError as error:
            raise Unavailable(f"the container engine refuses: {error.explanation}") from None
        except (DockerException, OSError) as error:
            raise Unavailable(f"the container engine does not answer: {type(error).__name__}") from None
        except msgspec.ValidationError as error:
            raise Unavailable(f"unexpected response from the container engine: {error}") from None


def _node_state(container: _Container, network: _Network) -> State:
    if container.state == "paused":
        return State.PAUSED
    if container.state != "running":
        return State.KILLED
    return State.UP if network.name in container.network_settings.networks else State.CUT
