"""A platform in virtual time whose servers and users are far apart. Its validators are real PBFT replicas.

    async with Distant(between_ms=50) as platform:      # inside `run_in_virtual_time`
        place = platform.place(near=2)
        edge = platform.user(0, wrap=place.wrap)        # lists server 0 first
        ...
        place.move(3)

All delays are one way. Work takes no time, and links have no limit on their rate, so only messages and timers count.
"""

import asyncio
import time
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import Any

import httpx2

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.links.transport import Identity
from edgora.deploy.scenario import Scenario
from edgora.lab.platform_sim.network import Network
from edgora.lab.platform_sim.platform import ADVERT, SimulatedPlatform, address_of, sandbox_runner
from edgora.lab.platform_sim.seeds import Delays
from edgora.market.machine import Market
from edgora.node.consensus.assembly import ConsensusNode
from edgora.node.host.settings import AdvertSettings
from edgora.ports.runner import Runner
from edgora.ports.transport import LinkView, Receiver
from edgora.wire.errors import Unavailable
from virtual.platform import SEED

USUAL_ASKS = tuple(Scenario().server(index).ask for index in range(4))
"""What the servers of `edgora up` ask. The last one asks least."""
NEAR_MS, FAR_MS = 2.5, 60


def now_s() -> float:
    return asyncio.get_running_loop().time()


class _Wire:
    """One direction of a connection. Nothing overtakes, even if the delay changes."""

    def __init__(self, delay_s: Callable[[], float]) -> None:
        self._delay_s, self._last_s, self._in_flight = delay_s, 0.0, deque[Callable[[], object]]()

    def send(self, arrive: Callable[[], object]) -> None:
        self._in_flight.append(arrive)
        self._last_s = max(self._last_s, now_s() + self._delay_s())
        asyncio.get_running_loop().call_at(self._last_s, self._deliver_oldest)

    def _deliver_oldest(self) -> None:
        """Timers that are due together fire in any order, so none of them owns a message."""
        self._in_flight.popleft()()


# ---- HTTP and channels


@dataclass
class Request:
    """As its sender saw it. A channel's link is one request, which ends when the server has accepted it."""

    node: int
    method: str
    path: str
    is_far: bool
    start_s: float
    end_s: float | None = None
    """When the head of the answer arrived. None if the sender did not wait for it."""


class _Incoming(httpx2.AsyncByteStream):
    """What a server writes, of which each piece arrives a delay later."""

    def __init__(self, pieces: AsyncIterator[bytes], wire: _Wire, stream: Any) -> None:
        self._stream, self._arrived = stream, asyncio.Queue[bytes | Exception | None]()
        self._pump = asyncio.create_task(self._carry(pieces, wire))

    async def _carry(self, pieces: AsyncIterator[bytes], wire: _Wire) -> None:
        end = None
        try:
            async for piece in pieces:
                wire.send(partial(self._arrived.put_nowait, piece))
        except httpx2.TransportError as error:
            end = error
        wire.send(partial(self._arrived.put_nowait, end))

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (piece := await self._arrived.get()) is not None:
            if isinstance(piece, Exception):
                raise piece
            yield piece

    async def aclose(self) -> None:
        self._pump.cancel()
        await self._stream.aclose()


class _Socket(_Incoming):
    """A WebSocket. Writing does not wait, so several frames can be on their way."""

    def __init__(self, socket: Any, down: _Wire, up: _Wire, background: BackgroundTasks) -> None:
        super().__init__(self._frames(socket), down, socket)
        self._up, self._background, self._pieces = up, background, aiter(self)

    @staticmethod
    async def _frames(socket: Any) -> AsyncIterator[bytes]:
        while data := await socket.read(2**16):
            yield data

    async def read(self, _most: int) -> bytes:
        return await anext(self._pieces, b"")

    async def write(self, data: bytes) -> None:
        self._up.send(lambda: self._background.start(self._stream.write(data)))

    async def aclose(self) -> None:
        self._pump.cancel()
        self._arrived.put_nowait(None)
        self._up.send(lambda: self._background.start(self._stream.aclose()))


class _DelayedHttp(httpx2.AsyncBaseTransport):
    def __init__(self, inner: httpx2.AsyncBaseTransport, place: "Place") -> None:
        self._inner, self._place = inner, place

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        place = self._place
        if request.url.host not in place.platform.network_hosts:
            return await self._inner.handle_async_request(request)
        node = place.platform.network_hosts.index(request.url.host)
        noted = Request(node, request.method, request.url.path, place.is_far(node), now_s())
        place.requests.append(noted)
        delay_s = partial(place.delay_s, node)
        await asyncio.sleep(delay_s())
        try:
            reply = await self._inner.handle_async_request(request)
        except httpx2.TransportError:
            await asyncio.sleep(delay_s())
            raise
        down, head = _Wire(delay_s), asyncio.Event()
        down.send(head.set)
        if reply.status_code == httpx2.codes.SWITCHING_PROTOCOLS:
            reply.stream = _Socket(reply.stream, down, _Wire(delay_s), place.platform.background)
            reply.extensions["network_stream"] = reply.stream
        else:
            reply.stream = _Incoming(aiter(reply.stream), down, reply.stream)
        try:
            await head.wait()
        except BaseException:
            await reply.aclose()
            raise
        noted.end_s = now_s()
        return reply


class Place:
    """Where somebody is who sends HTTP requests. Give `wrap` to `Distant.user`. Several clients can share a place."""

    def __init__(self, platform: "Distant", name: str, to_ms: Callable[[int], float]) -> None:
        self.platform, self._name = platform, name
        self.to_ms = to_ms
        """Returns the delay to a server. A test may replace it at any time, also while a channel is open."""
        self.requests: list[Request] = []
        """In the order of their starts. A test may clear it."""

    def wrap(self, inner: httpx2.AsyncBaseTransport) -> httpx2.AsyncBaseTransport:
        return _DelayedHttp(inner, self)

    def move(self, near: int, near_ms: float = NEAR_MS, far_ms: float = FAR_MS) -> None:
        self.to_ms = lambda server: near_ms if server == near else far_ms

    def delay_s(self, server: int) -> float:
        return self.to_ms(server) / 1000 + self.platform.jitter.next_s(self._name, server)

    def is_far(self, server: int) -> bool:
        return self.to_ms(server) > min(map(self.to_ms, range(len(self.platform.urls))))

    def sources(self) -> list[int]:
        """The server to which each task was posted."""
        return [sent.node for sent in self.requests if (sent.method, sent.path) == ("POST", "/v1/tasks")]

    def far_steps(self, requests: Iterable[Request] | None = None) -> int:
        """The most answers of far servers that came one after another. Requests that overlap count as one step."""
        chosen = self.requests if requests is None else requests
        steps, free_s = 0, 0.0
        for end_s, start_s in sorted((sent.end_s, sent.start_s) for sent in chosen if sent.is_far and sent.end_s):
            if start_s >= free_s:
                steps, free_s = steps + 1, end_s
        return steps


class _Network(Network):
    """Delays what servers ask of each other by HTTP, such as files."""

    def __init__(self, platform: "Distant") -> None:
        super().__init__(platform.network.requests, platform.network.delays)
        self._places = {address_of(index): place for index, place in enumerate(platform.server_places)}

    def transport(self, address: str) -> httpx2.AsyncBaseTransport:
        direct = super().transport(address)
        return self._places[address].wrap(direct) if address in self._places else direct


# ---- consensus


class _Links:
    """A replica's `ports.transport.Transport`."""

    def __init__(self, me: int, platform: "Distant") -> None:
        self._me, self._platform, self._receivers = me, platform, platform.receivers
        self.peers = [peer for peer in range(len(platform.urls)) if peer != me]
        self._wires = {peer: _Wire(partial(platform.server_places[me].delay_s, peer)) for peer in self.peers}

    async def start(self, receiver: Receiver, _boot_nonce: int) -> None:
        self._receivers[self._me] = receiver

    def send(self, peer: int, *frame: Any) -> None:
        def arrive() -> None:
            if peer in self._receivers:
                self._platform.background.start(self._receivers[peer].received(self._me, *frame))

        self._wires[peer].send(arrive)

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        places = self._platform.server_places
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                await asyncio.sleep(places[self._me].delay_s(peer))
                if peer not in self._receivers:
                    raise Unavailable(f"server {peer} is not connected")
                try:
                    return await self._receivers[peer].asked(self._me, request)
                finally:
                    if not asyncio.current_task().cancelling():  # a refusal travels as long as an answer
                        await asyncio.sleep(places[peer].delay_s(self._me))
        except TimeoutError:
            raise Unavailable(f"server {peer} did not answer in time") from None

    def links(self) -> list[LinkView]:
        is_up = self._receivers.__contains__
        return [LinkView(peer, is_up(peer), 0 if is_up(peer) else None, "", 0) for peer in self.peers]

    async def stop(self) -> None:
        self._receivers.pop(self._me, None)

    def endpoints(self) -> dict[int, str]:
        return {}

    def add_peer(self, _member: object) -> None:
        """All servers are founders."""

    def cut(self, peer: int, reason: str) -> None:
        raise AssertionError(f"server {self._me} accuses the honest server {peer}: {reason}")


class Distant(SimulatedPlatform):
    """Takes the arguments of `SimulatedPlatform` too. Its `events`, `ordered` and `stand_still` need the instant ledger.

    between_ms: The delay between any two servers, or a function of the sender and the receiver.
    jitter_ms: Each message between any two parties takes up to so much longer, as the seed decides.
    asks: What each server asks, such as `USUAL_ASKS`. By default, all ask the same.
    """

    def __init__(
        self,
        between_ms: float | Callable[[int, int], float] = 0,
        *,
        jitter_ms: int = 0,
        asks: Sequence[float] = (),
        seed: int = SEED,
        **how: Any,
    ) -> None:
        if asks:
            adverts = [AdvertSettings.model_validate(ADVERT.model_dump(exclude_unset=True) | {"ask": a}) for a in asks]
            how = {"validators": len(asks), "adverts": adverts, **how}
        super().__init__(
            seed=seed, delay_ms=0, **{"runner": sandbox_runner, "start_ms": time.time_ns() // 10**6, **how}
        )
        self.between_ms = between_ms
        """A test may replace it at any time."""
        self.run_s = 0.0
        """How long each run takes from now on."""
        self.jitter, self.background = Delays(seed, jitter_ms), BackgroundTasks()
        self.network_hosts = [httpx2.URL(url).host for url in self.urls]
        self.server_places = [Place(self, url, partial(self._between_ms, i)) for i, url in enumerate(self.urls)]
        """Their `requests` are what each server has asked of others by HTTP."""
        self.replicas: dict[int, ConsensusNode] = {}
        self.receivers: dict[int, Receiver] = {}
        self.network, self.on_runner, self._places = _Network(self), self._stop_time_for, 0
        self.ledger.handlers = defaultdict(lambda: None)  # the replicas pass the calls between servers on

    def place(self, near: int, near_ms: float = NEAR_MS, far_ms: float = FAR_MS) -> Place:
        """Return a place beside one server. By default, a round trip takes 5 ms to it and 120 ms to the others."""
        self._places += 1
        place = Place(self, f"place {self._places}", lambda _: far_ms)
        place.move(near, near_ms, far_ms)
        return place

    def _between_ms(self, sender: int, receiver: int) -> float:
        if sender == receiver:
            return 0
        return self.between_ms(sender, receiver) if callable(self.between_ms) else self.between_ms

    def _stop_time_for(self, runner: Runner) -> None:
        """The sandbox is another process, and the loop would take the wait for it as idle time."""
        real, loop = runner.run, asyncio.get_running_loop()

        async def run(job: Any) -> Any:
            await asyncio.sleep(self.run_s)
            loop._in_threads += 1
            try:
                return await real(job)
            finally:
                loop._in_threads -= 1

        if self._has_sandbox:
            runner.run = run

    async def _open_ledger(self, index: int) -> tuple[Any, Any]:
        # The first node can only start once a quorum of replicas runs.
        for server in [index] if self.nodes else range(len(self.signing)):
            if server not in self.replicas:
                await self._start_replica(server)
        return self.replicas[index].consensus, self.replicas[index].store

    async def _start_replica(self, index: int) -> None:
        link_key = SimpleNamespace(spki=self.genesis.validators[index].link_key)
        identity = Identity(self.genesis, index, self.signing[index], link_key)
        market = Market.from_genesis(self.genesis)
        replica = ConsensusNode(identity, self.folder / f"ledger{index}", _Links(index, self), self.clock, market)
        self.replicas[index] = replica
        await replica.start()
        if index == 0:
            self.ledger.market = market

    async def kill(self, index: int) -> None:
        await super().kill(index)
        if replica := self.replicas.pop(index, None):
            await replica.stop()

    async def _stop(self) -> None:
        await super()._stop()
        for replica in self.replicas.values():  # those of nodes that never started
            await replica.stop()
        await self.background.stop()
