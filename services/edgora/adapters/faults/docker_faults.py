"""`ports.faults.Faults` on the containers of one compose project, through Docker's HTTP API.

Rule 1: only containers of this project whose service is named node<i> are touched. Their ids come from the Docker
        engine's list, never from a caller.
Rule 2: a node's state (running, paused, exited, on the network or not) is read from the engine. Only its lie, the
        Byzantine behaviour that it was told to show, is read from the node itself, once.

    kill    POST /containers/{id}/kill         heal   POST /containers/{id}/start
    pause   POST /containers/{id}/pause               POST /containers/{id}/unpause
    cut     POST /networks/{id}/disconnect            POST /networks/{id}/connect, under the service's name again
    lie     `edgora node lie WORD` in the container: the command writes a file in the node's home (node.lies). It
            refuses if the scenario, the deployment's TOML file, does not allow faults

A container that is off the network publishes no port, so the host cannot reach its REST API.
"""

import asyncio
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

import httpx2
import msgspec

from edgora.ports.clock import Clock
from edgora.ports.faults import Act, FaultOrder, Lie, NodeFault, State, allowed_order
from edgora.wire.errors import Unavailable

__all__ = ["DockerFaults"]

T = TypeVar("T")

_NODE_SERVICE = re.compile(r"node([0-9]{1,2})")
_PROJECT_LABEL = "com.docker.compose.project"
_SERVICE_LABEL = "com.docker.compose.service"
_ONE_OFF_LABEL = "com.docker.compose.oneoff"
_NETWORK_LABEL = "com.docker.compose.network"
_TIMEOUT_S = 30.0
_SET_LIE_COMMAND = ("edgora", "node", "lie")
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


class _ExecCreated(msgspec.Struct, rename="pascal"):
    id: str


class _ExecStatus(msgspec.Struct, rename="pascal"):
    exit_code: int | None = None


class DockerFaults:
    """Injects faults into the nodes' containers, one `FaultOrder` at a time."""

    def __init__(
        self, socket: Path, project: str, clock: Clock, transport: httpx2.AsyncBaseTransport | None = None
    ) -> None:
        """`project` is the nodes' compose project. Tests pass `transport` to replace the Docker socket."""
        self._project, self._clock = project, clock
        self._http = httpx2.AsyncClient(
            transport=transport or httpx2.AsyncHTTPTransport(uds=str(socket)),
            base_url="http://engine",
            timeout=_TIMEOUT_S,
            trust_env=False,
        )
        self._order_lock = asyncio.Lock()
        self._load_lie_lock = asyncio.Lock()
        self._lies: dict[int, Lie | None] = {}
        self._last_faults: dict[int, NodeFault] = {}

    async def close(self) -> None:
        await self._http.aclose()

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
                        await self._post(f"/containers/{container.id}/unpause")
                    await self._post(f"/containers/{container.id}/kill?signal=KILL")
                case Act.PAUSE if current.state is State.UP:
                    await self._post(f"/containers/{container.id}/pause")
                case Act.CUT if current.state is State.UP:
                    network = await self._network()
                    await self._post(f"/networks/{network.id}/disconnect", {"Container": container.id, "Force": True})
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
            alias = {"Aliases": [container.labels[_SERVICE_LABEL]]}
            await self._post(f"/networks/{network.id}/connect", {"Container": container.id, "EndpointConfig": alias})
        if current.state is State.PAUSED:
            await self._post(f"/containers/{container.id}/unpause")
        elif current.state is State.KILLED:
            await self._post(f"/containers/{container.id}/start")
        if current.lie is not None:
            await self._set_lie(index, container, None)

    # ---- reading the engine's state

    async def _list_nodes(self) -> dict[int, tuple[NodeFault, _Container]]:
        """Return the fault state and the container of every node of the project, by node index."""
        labels = [f"{_PROJECT_LABEL}={self._project}", f"{_ONE_OFF_LABEL}=False"]
        containers = await self._get("/containers/json", list[_Container], all="1", filters=_label_filter(labels))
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
        networks = await self._get("/networks", list[_Network], filters=_label_filter(labels))
        if not networks:
            raise Unavailable(f"the engine knows no network of the project {self._project}")
        return networks[0]

    # ---- lies

    async def _set_lie(self, index: int, container: _Container, lie: Lie | None) -> None:
        status, output = await self._exec(container, (*_SET_LIE_COMMAND, lie or "none"))
        if status != 0:
            raise Unavailable(f"node {index} could not be told to lie: {output}")
        self._lies[index] = lie

    async def _load_lie(self, index: int, container: _Container) -> None:
        """Read a node's lie once, because it may have been set before this process started."""
        async with self._load_lie_lock:
            if index not in self._lies:
                status, output = await self._exec(container, _READ_LIE_COMMAND)
                self._lies[index] = Lie(output) if status == 0 and output in set(Lie) else None

    async def _exec(self, container: _Container, command: Sequence[str]) -> tuple[int, str]:
        """Run a command in a container. Return its exit status, 1 if it has none, and its last line of output."""
        # With a TTY, the engine returns plain output instead of framed streams.
        config = {"AttachStdout": True, "AttachStderr": True, "Tty": True, "Cmd": list(command)}
        created = _decode(await self._post(f"/containers/{container.id}/exec", config), _ExecCreated)
        output = await self._post(f"/exec/{created.id}/start", {"Detach": False, "Tty": True})
        status = await self._get(f"/exec/{created.id}/json", _ExecStatus)
        lines = output.decode(errors="replace").split("\n")
        last_line = next((line.strip() for line in reversed(lines) if line.strip()), "")
        return (1 if status.exit_code is None else status.exit_code), last_line

    # ---- HTTP

    async def _get(self, path: str, kind: type[T], **query: str) -> T:
        return _decode(await self._send("GET", path, query=query), kind)

    async def _post(self, path: str, body: object = None) -> bytes:
        return await self._send("POST", path, body)

    async def _send(self, method: str, path: str, body: object = None, query: Mapping[str, str] | None = None) -> bytes:
        try:
            reply = await self._http.request(method, path, json=body, params=query)
        except httpx2.HTTPError as error:
            raise Unavailable(f"the container engine does not answer: {type(error).__name__}") from None
        if reply.is_error:
            raise Unavailable(f"the container engine refuses: {_error_message(reply.content)}")
        return bytes(reply.content)


def _label_filter(labels: Sequence[str]) -> str:
    return msgspec.json.encode({"label": labels}).decode()


def _node_state(container: _Container, network: _Network) -> State:
    if container.state == "paused":
        return State.PAUSED
    if container.state != "running":
        return State.KILLED
    return State.UP if network.name in container.network_settings.networks else State.CUT


def _decode(data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except msgspec.DecodeError as error:
        raise Unavailable(f"unexpected response from the container engine: {error}") from None


def _error_message(data: bytes) -> str:
    try:
        return str(msgspec.json.decode(data, type=dict[str, Any]).get("message", ""))
    except msgspec.DecodeError:
        return data[:200].decode(errors="replace")
