"""`ports.transport.Transport`: links between validators, over TLS or in memory (ledger.md 16, 17).

Rule 1: two validators have one connection for each traffic class, so that bulk data never delays a vote. The
        validator with the higher index dials. A newer connection replaces an older one of the same class.
Rule 2: each start of a node draws a boot nonce. While a validator is connected, a connection from it with
        another nonce is refused: its key or data directory was copied, and two voters with one key act as a Byzantine
        replica (ledger.md 12). A restarted node is accepted once its old connections are dead, which takes at most
        SILENCE_S.
Rule 3: sending never blocks. Receiving applies backpressure: a busy node stops reading, and the peer has to wait.

Both sides of a new connection send a HELLO (`link_handshake`). Then one task reads and another writes, until either
ends. The side that dialled reconnects, with an exponential backoff of up to one second.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from edgora.adapters.background import Background, PendingRequests
from edgora.adapters.link_frames import HEADER, EgressQueue, Hello, Kind, LinkLimits, Pacer, frame, parse_header
from edgora.adapters.link_handshake import Handshake, HandshakeError, Identity, Stream, read_hello, refuse
from edgora.ports.clock import Clock
from edgora.ports.transport import MAX_ANSWER, LinkView, Receiver
from edgora.released import released_keywords
from edgora.wire.errors import EdgoraError, Refused, TooLarge, Unavailable, WireError
from edgora.wire.members import Member
from edgora.wire.pbft import TrafficClass

__all__ = ["SILENCE_S", "Carrier", "Identity", "LinkLimits", "Links", "Stream"]

_log = logging.getLogger(__name__)

SILENCE_S = 5.0
"""A connection that receives no frame for this long is closed. An idle connection sends a PING every second."""
_WRITE_OCTETS = 256 * 1024
"""Queued frames are joined into writes of up to this many bytes."""
_OFFLINE_OCTETS = 2**20
"""Bytes of consensus, and bytes of gossip, that stay queued for a disconnected peer."""
_MAX_REQUESTS = 16
"""The limit on concurrent requests from one peer."""


class Carrier(Protocol):
    """The source of streams: TLS over TCP, or memory."""

    async def listen(self, accept: Callable[[Stream], Awaitable[None]]) -> None: ...

    def admit(self, peer: int, link_key: bytes, endpoint: str) -> None:
        """Add `link_key` to the trusted keys, and dial `peer` at `endpoint` (host:port) from now on."""
        ...

    async def dial(self, peer: int) -> Stream:
        """Connect to a peer. Raises OSError if it is unreachable or presents an untrusted key."""
        ...

    async def close(self) -> None: ...


class _Connection:
    """A stream after its handshake."""

    def __init__(self, stream: Stream, traffic: TrafficClass, now: float) -> None:
        self.stream, self.traffic = stream, traffic
        self.wake = asyncio.Event()
        self.heard_at = self.said_at = now
        self.closed = False

    def close(self) -> None:
        """Close the stream and stop the writer.

        A stream to a silent peer takes a while to close, and frames written in that time would be lost.
        """
        self.closed = True
        self.stream.close()
        self.wake.set()


class _Peer:
    """The connections, send queue and status of one other validator."""

    def __init__(self, index: int, address: bytes, link_key: bytes) -> None:
        self.index, self.address, self.link_key = index, address, link_key
        self.queue = EgressQueue()
        self.connections: dict[TrafficClass, _Connection] = {}
        self.nonce = 0
        """The peer's boot nonce on the current connections."""
        self.heard_at: float | None = None
        self.refused = ""
        self.banned_until = 0.0
        self.calls = PendingRequests[bytes]()
        self.asking = 0

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()


class Links:
    """The transport of one validator over a carrier."""

    def __init__(self, identity: Identity, carrier: Carrier, clock: Clock, limits: LinkLimits | None = None) -> None:
        self._identity, self._carrier, self._clock, self._limits = identity, carrier, clock, limits or LinkLimits()
        founders = enumerate(identity.genesis.validators)
        self._peers = {i: _Peer(i, v.address, v.link_key) for i, v in founders if i != identity.index}
        self._peer_by_key = {peer.link_key: peer for peer in self._peers.values()}
        self._background = Background()
        self._stopping = False
        self._handshake: Handshake
        self._receiver: Receiver
        self._started = False

    @property
    def peers(self) -> Sequence[int]:
        return tuple(self._peers)

    @staticmethod
    def _now() -> float:
        return asyncio.get_running_loop().time()

    # ---- Transport ---------------------------------------------------------------------------------------------------

    async def start(self, receiver: Receiver, boot_nonce: int) -> None:
        self._receiver, self._handshake = receiver, Handshake(self._identity, self._clock, boot_nonce)
        await self._carrier.listen(self._accept)
        self._started = True
        self._background.start(self._watch_silence())
        for peer in self._peers.values():
            self._start_dialling(peer)

    def admit(self, member: Member) -> None:
        if member.server == self._identity.index:
            return
        try:
            self._carrier.admit(member.server, member.link_key, member.endpoint)
        except EdgoraError as error:  # a quorum approved this member, so the node must keep running
            _log.error("no link with server %d is possible: %s", member.server, error.detail)
            return
        peer = self._peers.get(member.server)
        if peer is None:
            peer = self._peers[member.server] = _Peer(member.server, member.address, member.link_key)
            if self._started:
                self._start_dialling(peer)
        elif peer.link_key != member.link_key:
            del self._peer_by_key[peer.link_key]
            peer.address, peer.link_key = member.address, member.link_key
            peer.close()
        self._peer_by_key[member.link_key] = peer

    def _start_dialling(self, peer: _Peer) -> None:
        """Start the dial loops for a peer, if this validator has the higher index."""
        if peer.index < self._identity.index:
            for traffic in TrafficClass:
                self._background.start(self._dial(peer, traffic))

    @released_keywords(lane="traffic")
    def send(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        if peer in self._peers:  # `admit` may have failed for this peer
            self._push(self._peers[peer], traffic, frame(traffic, data))

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        remote = self._peers.get(peer)
        if len(request) > MAX_ANSWER:
            raise TooLarge(f"a request of {len(request)} octets; at most {MAX_ANSWER} may be asked")
        if remote is None or TrafficClass.SYNC not in remote.connections:
            raise Unavailable(f"server {peer} is not connected: {(remote and remote.refused) or 'no link is up'}")

        def send(number: int) -> None:
            self._push(remote, TrafficClass.SYNC, frame(Kind.REQUEST, number.to_bytes(8, "big") + request))

        try:
            async with asyncio.timeout(timeout_ms / 1000):
                return await remote.calls.ask(send)
        except TimeoutError:
            raise Unavailable(f"server {peer} did not answer within {timeout_ms} ms") from None

    def cut(self, peer: int, reason: str) -> None:
        remote = self._peers[peer]
        remote.refused, remote.banned_until = reason, self._now() + self._limits.penalty_s
        remote.close()

    def links(self) -> Sequence[LinkView]:
        now = self._now()
        return [
            LinkView(
                peer.index,
                len(peer.connections) == len(TrafficClass),
                None if peer.heard_at is None else int((now - peer.heard_at) * 1000),
                peer.refused,
                peer.queue.dropped,
            )
            for peer in self._peers.values()
        ]

    async def stop(self) -> None:
        self._stopping = True
        for peer in self._peers.values():
            peer.close()
        await self._background.stop()
        await self._carrier.close()

    # ---- sending -----------------------------------------------------------------------------------------------------

    def _push(self, peer: _Peer, traffic: TrafficClass, data: bytes) -> None:
        fits = peer.queue.push(traffic, data)
        connection = peer.connections.get(traffic)
        if not peer.connections:
            peer.queue.clear(keep=_OFFLINE_OCTETS)
        elif connection is None:
            return
        elif fits:
            connection.wake.set()
        else:
            peer.refused = "it does not read: 16 MiB are queued for it"
            peer.queue.clear()
            peer.close()

    async def _write(self, peer: _Peer, connection: _Connection) -> None:
        while not connection.closed:
            batch = peer.queue.take(connection.traffic, _WRITE_OCTETS)
            if not batch:
                connection.wake.clear()
                await connection.wake.wait()
                continue
            connection.said_at = self._now()
            connection.stream.write(batch)
            await connection.stream.drain()

    # ---- receiving ---------------------------------------------------------------------------------------------------

    async def _read(self, peer: _Peer, connection: _Connection) -> None:
        traffic, stream = connection.traffic, connection.stream
        pacer = Pacer(getattr(self._limits, traffic.name.lower()), self._now)
        while True:
            length, kind = parse_header(await stream.readexactly(HEADER.size), traffic)
            if pause := pacer.take(HEADER.size + length):
                await asyncio.sleep(pause)
            content = await stream.readexactly(length)
            connection.heard_at = peer.heard_at = self._now()
            if kind == traffic:
                # Suspend the silence timeout: no frames are read while the receiver is busy.
                connection.heard_at = math.inf
                await self._receiver.received(peer.index, traffic, content)
                connection.heard_at = self._now()
            elif kind == Kind.REQUEST:
                self._on_request(peer, content)
            elif kind == Kind.ANSWER:
                self._on_answer(peer, content)

    def _on_request(self, peer: _Peer, content: bytes) -> None:
        if len(content) < 8:
            raise WireError("a request without its number")
        if peer.asking >= _MAX_REQUESTS:
            self._answer(peer, content[:8], 1, b"busy: too many requests are in progress")
            return
        peer.asking += 1
        self._background.start(self._serve_request(peer, content[:8], content[8:]))

    async def _serve_request(self, peer: _Peer, number: bytes, request: bytes) -> None:
        try:
            answer = await self._receiver.asked(peer.index, request)
            if len(answer) > MAX_ANSWER:
                raise TooLarge(f"the answer has {len(answer)} octets")
            self._answer(peer, number, 0, answer)
        except EdgoraError as error:
            self._answer(peer, number, 1, error.detail.encode())
        finally:
            peer.asking -= 1

    def _answer(self, peer: _Peer, number: bytes, code: int, answer: bytes) -> None:
        self._push(peer, TrafficClass.SYNC, frame(Kind.ANSWER, number + bytes((code,)) + answer))

    @staticmethod
    def _on_answer(peer: _Peer, content: bytes) -> None:
        if len(content) < 9:
            raise WireError("an answer without its number")
        number, body = int.from_bytes(content[:8], "big"), content[9:]
        if content[8] == 0:
            peer.calls.resolve(number, body)
        else:
            reason = body.decode(errors="replace")[:300]
            peer.calls.resolve(number, Unavailable(f"server {peer.index} refused: {reason}"))

    # ---- connections -------------------------------------------------------------------------------------------------

    async def _dial(self, peer: _Peer, traffic: TrafficClass) -> None:
        backoff_s = 0.05
        while True:
            await asyncio.sleep(max(0.0, peer.banned_until - self._now()))
            try:
                async with asyncio.timeout(SILENCE_S):
                    stream = await self._carrier.dial(peer.index)
            except (OSError, EOFError, UnicodeError) as error:  # TimeoutError is an OSError
                peer.refused = str(error) or f"cannot be reached: {type(error).__name__}"
            else:
                connected_at = self._now()
                peer.refused = await self._serve(stream, (peer, traffic)) or peer.refused
                if self._now() - connected_at > 1:
                    backoff_s = 0.05
            await asyncio.sleep(backoff_s)
            backoff_s = min(2 * backoff_s, 1.0)

    async def _accept(self, stream: Stream) -> None:
        if self._stopping:
            stream.close()
        else:
            await asyncio.wait([self._background.start(self._serve(stream, None))])

    async def _serve(self, stream: Stream, dialled: tuple[_Peer, TrafficClass] | None) -> str:
        """Do the handshake, then read and write until the stream ends.

        `dialled` is None for an accepted stream. Return the reason if the handshake failed or an unexpected error
        occurred, otherwise an empty string.
        """
        connected = False
        try:
            async with asyncio.timeout(SILENCE_S):
                handshake = self._client_handshake(stream, *dialled) if dialled else self._server_handshake(stream)
                peer, traffic = await handshake
            connected = True
            connection = _Connection(stream, traffic, self._now())
            if traffic in peer.connections:
                peer.connections[traffic].close()
            peer.connections[traffic] = connection
            peer.refused = ""
            await self._read_and_write(peer, connection)
        except Refused as error:
            return error.detail
        except (OSError, EOFError):
            return "" if connected else "it hangs up during the handshake: does its genesis pin our link key?"
        except Exception as error:  # asyncio's TLS raises other types too; a new connection may still work
            _log.exception("a link broke")
            return f"the link broke: {type(error).__name__}"
        finally:
            stream.close()
        return ""

    async def _read_and_write(self, peer: _Peer, connection: _Connection) -> None:
        connection.wake.set()
        tasks = [asyncio.create_task(work(peer, connection)) for work in (self._read, self._write)]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        except WireError as error:
            self.cut(peer.index, error.detail)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            if peer.connections.get(connection.traffic) is connection:
                del peer.connections[connection.traffic]
                if connection.traffic is TrafficClass.SYNC:
                    peer.calls.fail(Unavailable(f"the link to server {peer.index} broke"))
                if not peer.connections:
                    peer.queue.clear(keep=_OFFLINE_OCTETS)

    # ---- handshake ---------------------------------------------------------------------------------------------------

    async def _client_handshake(self, stream: Stream, peer: _Peer, traffic: TrafficClass) -> tuple[_Peer, TrafficClass]:
        """Do the handshake as the side that dialled."""
        if self._peer_by_key.get(stream.peer_key) is not peer:
            raise HandshakeError(f"another validator answers at the address of validator {peer.index}")
        stream.write(self._handshake.hello(traffic))
        self._check_hello(peer, stream.peer_key, await read_hello(stream), traffic)
        return peer, traffic

    async def _server_handshake(self, stream: Stream) -> tuple[_Peer, TrafficClass]:
        """Do the handshake as the side that accepted the connection."""
        hello = await read_hello(stream)
        peer = self._peer_by_key.get(stream.peer_key)
        if peer is None or peer.index <= self._identity.index or hello.traffic not in tuple(TrafficClass):
            await refuse(stream, "this is not a link that a validator of higher index dials")
        traffic = TrafficClass(hello.traffic)
        try:
            self._check_hello(peer, stream.peer_key, hello, traffic)
        except HandshakeError as error:
            peer.refused = error.detail
            await refuse(stream, peer.refused)
        stream.write(self._handshake.hello(traffic))
        return peer, traffic

    def _check_hello(self, peer: _Peer, key: bytes, hello: Hello, traffic: TrafficClass) -> None:
        objection = self._handshake.objection(peer.address, key, hello, traffic)
        if self._now() < peer.banned_until:
            objection = peer.refused
        elif peer.connections and peer.nonce != hello.boot_nonce:
            objection = "is a second instance of a validator that is connected already: never run one key twice"
        if objection is not None:
            raise HandshakeError(f"validator {peer.index}: {objection}")
        peer.nonce = hello.boot_nonce

    async def _watch_silence(self) -> None:
        """Once a second, close connections whose peer has gone silent, and send a PING on idle ones."""
        ping = frame(Kind.PING, b"")
        while True:
            await asyncio.sleep(1)
            now = self._now()
            for peer in self._peers.values():
                for connection in list(peer.connections.values()):
                    if now - connection.heard_at > SILENCE_S:
                        peer.refused = f"silent for {SILENCE_S:.0f} s"
                        connection.close()
                    elif now - connection.said_at >= 1:
                        self._push(peer, connection.traffic, ping)
