"""`ports.transport.Transport`: links between validators, over TLS or in memory (ledger.md 16, 17).

Rule 1: two validators have one connection for each traffic class (consensus, sync, gossip), so that bulk data never
        delays a vote. The validator with the higher index dials. A newer connection replaces an older one of its class.
Rule 2: each start of a node draws a boot nonce. While a validator is connected, a connection from it with
        another nonce is refused: its key or data directory was copied, and two voters with one key act as a Byzantine
        replica (ledger.md 12). A restarted node is accepted once its old connections are dead, which takes at most
        SILENCE_S.
Rule 3: sending never blocks. Receiving applies backpressure: a busy node stops reading, and the peer has to wait.
Rule 4: a follower dials every member, whatever their indices. A member limits the number of its followers, and the
        rates of each and of all together (`followers`).
Rule 5: a node swaps address books with each member when its own has changed, and while it lacks a link to some member.
        That takes a connection of its own, which either side may dial (`address_book`).
Rule 6: a call times out only once its link stands still, so a slow link or a long line of calls fails none.

Both sides of a new connection send a HELLO (`handshake`). Then one task reads and another writes, until either
ends. The side that dialled reconnects, with an exponential backoff of up to one second.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.links.address_book import MAX_BOOK_BYTES, SWAP, AddressBook
from edgora.adapters.links.followers import Allowance, introduce, read_introduction
from edgora.adapters.links.frames import HEADER, Hello, Kind, LinkLimits, Pacer, frame, parse_header
from edgora.adapters.links.handshake import (
    Handshake,
    HandshakeError,
    Identity,
    Stream,
    read_first_frame,
    read_hello,
    refuse,
)
from edgora.adapters.links.peer import MAX_REQUESTS, Connection, Peer
from edgora.foundation.stopping import cancel_and_wait
from edgora.foundation.timeouts import MIN_BYTES_PER_S
from edgora.ports.clock import Clock
from edgora.ports.transport import MAX_ANSWER, LinkView, Receiver
from edgora.wire.errors import EdgoraError, Refused, TooLarge, Unavailable, WireError
from edgora.wire.ledger.members import Member
from edgora.wire.ledger.pbft import MAX_GUEST_MESSAGE, TrafficClass

__all__ = ["SILENCE_S", "Carrier", "Identity", "LinkLimits", "Links"]

_log = logging.getLogger(__name__)
_SECOND_INSTANCE = "is a second instance of a validator that is connected already: never run one key twice"
_WARNING_GAP_S = 60.0

SILENCE_S = 5.0
"""A connection that receives nothing for this long is closed. An idle connection sends a PING every second."""
_PIECE_OCTETS = 16 * 1024
"""A frame is read in such pieces, each of which ends a silence."""
_MAX_POSTPONED_S = 300.0
"""A peer may keep its link busy and yet never answer a call. The slowest link that stays up moves a chunk in this time."""
_MAX_WRITE_OCTETS = 256 * 1024
"""Queued frames are joined into writes of up to this many bytes."""
_OFFLINE_QUEUE_OCTETS = 2**20
"""A disconnected peer's queue keeps this many bytes of consensus frames, and as many of gossip."""
_MAX_RELAYED_REQUESTS = 512
"""How many requests of one member a follower answers at a time. They include those of all other followers."""
_GATHER_S = 0.0005
"""For each connected follower, votes wait so long to share a write. So the writes per second do not grow with them."""
_FIRST_BACKOFF_S = 0.05
_MAX_BACKOFF_S = 1.0
_MAX_SWAP_PAUSE_S = 20.0
"""A member may be away for good, so the search for its address slows down to this."""
_NUMBER_OCTETS = 8
"""The length of the request number with which a REQUEST or an ANSWER begins."""
_STATUS_OK, _STATUS_ERROR = 0, 1
"""The byte that follows the number in an ANSWER."""
_HANGS_UP = "it hangs up during the handshake: does its genesis pin our link key?"


class Carrier(Protocol):
    """The source of streams: TLS over TCP, or memory."""

    async def listen(self, accept: Callable[[Stream], Awaitable[None]]) -> None: ...

    def admit(self, peer: int, link_key: bytes, endpoint: str) -> None:
        """Add `link_key` to the trusted keys, and dial `peer` at `endpoint` (host:port) from now on."""
        ...

    def endpoints(self) -> dict[int, str]:
        """Return the host:port at which each peer is dialled."""
        ...

    async def dial(self, peer: int, *, anonymous: bool = False) -> Stream:
        """Connect to a peer, `anonymous` without our key. Raises OSError if it is unreachable or its key untrusted."""
        ...

    async def close(self) -> None: ...


class Links:
    """The transport of one validator over a carrier."""

    def __init__(
        self,
        identity: Identity,
        carrier: Carrier,
        clock: Clock,
        limits: LinkLimits | None = None,
        book: AddressBook | None = None,
    ) -> None:
        self._book = book or AddressBook(identity)
        self._identity, self._carrier, self._clock = identity, carrier, clock
        self._limits = limits or LinkLimits()
        founders = enumerate(identity.genesis.validators)
        self._peers = {i: Peer(i, peer.address, peer.link_key) for i, peer in founders if i != identity.index}
        self._members = tuple(self._peers)
        self._is_follower = identity.index >= len(identity.genesis.validators)
        self._followers: set[int] = set()
        """Those that are connected."""
        self._followers_allowance: Allowance
        self._background = BackgroundTasks()
        self._stopping = False
        self._handshake: Handshake  # `start` sets this and the receiver
        self._receiver: Receiver
        self._started = False
        self._next_warning_at = 0.0

    @property
    def peers(self) -> Sequence[int]:
        return (*self._members, *self._followers)

    @staticmethod
    def _now() -> float:
        return asyncio.get_running_loop().time()

    # ---- Transport ---------------------------------------------------------------------------------------------------

    async def start(self, receiver: Receiver, boot_nonce: int) -> None:
        self._receiver = receiver
        self._handshake = Handshake(self._identity, self._clock, boot_nonce)
        self._followers_allowance = Allowance(self._limits, self._now, self._limits.follower_shares)
        await self._carrier.listen(self._accept)
        self._started = True
        self._follow_moves()
        self._background.start(self._watch_silence())
        for peer in self._peers.values():
            self._start_dialling(peer)

    def add_peer(self, member: Member) -> None:
        """Link with a member that joined after genesis, or switch to a known member's new link key."""
        endpoint = self._book.address_of(member.address) or member.endpoint
        try:
            self._carrier.admit(member.server, member.link_key, endpoint)
        except EdgoraError as error:  # a quorum approved this member, so the node must keep running
            _log.error("no link with server %d is possible: %s", member.server, error.detail)
            return
        if member.server == self._identity.index:
            self._is_follower = False
            return
        peer = self._peer_with_keys(member)
        if peer.index not in self._members:
            peer.allowance = None
            self._followers.discard(peer.index)
            self._members += (peer.index,)
            if self._started:
                self._start_dialling(peer)

    def _peer_with_keys(self, member: Member) -> Peer:
        peer = self._peers.setdefault(member.server, Peer(member.server, member.address, member.link_key))
        if (peer.address, peer.link_key) != (member.address, member.link_key):
            peer.address, peer.link_key = member.address, member.link_key
            peer.close()
        return peer

    def _dials(self, peer: Peer) -> bool:
        return not peer.is_follower and (self._is_follower or peer.index < self._identity.index)

    def _start_dialling(self, peer: Peer) -> None:
        self._background.start(self._swap_loop(peer))
        if self._dials(peer):
            for traffic in TrafficClass:
                self._background.start(self._dial_loop(peer, traffic))

    def send(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        remote = self._peers.get(peer)  # `add_peer` may have failed for this peer
        if remote is not None and not (remote.is_follower and traffic is TrafficClass.GOSSIP):  # it orders nothing
            self._enqueue(remote, traffic, frame(traffic, data))

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        remote = self._peers.get(peer)
        if len(request) > MAX_ANSWER:
            raise TooLarge(f"a request of {len(request)} bytes; at most {MAX_ANSWER} may be asked")
        if remote is None or TrafficClass.SYNC not in remote.connections:
            raise Unavailable(
                f"server {peer} is not connected: {(remote and remote.failure_reason) or 'no link is up'}"
            )

        def send(number: int) -> None:
            content = number.to_bytes(_NUMBER_OCTETS, "big") + request
            self._enqueue(remote, TrafficClass.SYNC, frame(Kind.REQUEST, content))

        turn = contextlib.nullcontext() if remote.is_follower else remote.request_turns
        # Once the stream's buffers have taken a request, nothing shows how far it is.
        silence_s = timeout_ms / 1000 + min(len(request) / MIN_BYTES_PER_S, _MAX_POSTPONED_S)
        timeout = asyncio.timeout(silence_s)
        remote.call_timeouts[timeout] = silence_s, self._now() + timeout_ms / 1000 + _MAX_POSTPONED_S
        try:
            async with timeout, turn:
                return await remote.pending_requests.request(send)
        except TimeoutError:
            raise Unavailable(f"server {peer} did not answer within {timeout_ms} ms") from None
        finally:
            del remote.call_timeouts[timeout]

    def cut(self, peer: int, reason: str) -> None:
        """Disconnect a peer that broke the protocol, and ban it for `LinkLimits.penalty_s`."""
        remote = self._peers[peer]
        remote.failure_reason = reason
        remote.banned_until = self._now() + self._limits.penalty_s
        remote.close()

    def links(self) -> Sequence[LinkView]:
        now = self._now()
        return [
            LinkView(
                peer=peer.index,
                connected=len(peer.connections) == len(TrafficClass),
                heard_ms_ago=None if peer.heard_at is None else int((now - peer.heard_at) * 1000),
                refused=peer.failure_reason,
                dropped_frames=peer.queue.dropped,
                sent_bytes=peer.sent_bytes,
                received_bytes=peer.received_bytes,
            )
            for peer in self._peers.values()
        ]

    def endpoints(self) -> dict[int, str]:
        return self._carrier.endpoints()

    async def stop(self) -> None:
        self._stopping = True
        for peer in self._peers.values():
            peer.close()
        await self._background.stop()
        await self._carrier.close()

    # ---- sending -----------------------------------------------------------------------------------------------------

    def _enqueue(self, peer: Peer, traffic: TrafficClass, data: bytes) -> None:
        fits = peer.queue.push(traffic, data)  # False if consensus frames alone overflow the queue
        connection = peer.connections.get(traffic)
        if not peer.connections:
            peer.queue.clear(keep=0 if peer.is_follower else _OFFLINE_QUEUE_OCTETS)
        elif fits:
            if connection is not None:  # if only other classes are connected, the frame waits in the queue
                connection.wake_writer.set()
        else:
            peer.failure_reason = "it does not read: 16 MiB are queued for it"
            peer.queue.clear()
            peer.close()

    async def _write_loop(self, peer: Peer, connection: Connection) -> None:
        while not connection.closed:
            batch = peer.queue.take(connection.traffic, _MAX_WRITE_OCTETS)
            if not batch:
                connection.wake_writer.clear()
                await connection.wake_writer.wait()
                if peer.is_follower and connection.traffic is TrafficClass.CONSENSUS:
                    await asyncio.sleep(_GATHER_S * len(self._followers))
                continue
            for allowance in self._allowances(peer):
                await asyncio.sleep(allowance.write(len(batch)))
            connection.sent_at = self._now()
            connection.stream.write(batch)
            peer.sent_bytes += len(batch)
            connection.is_writing = True
            await connection.stream.drain()
            connection.is_writing = False

    def _allowances(self, peer: Peer) -> Sequence[Allowance]:
        """A follower's own comes first, so that it takes no more than that from the one that all share."""
        return () if peer.allowance is None else (peer.allowance, self._followers_allowance)

    # ---- receiving ---------------------------------------------------------------------------------------------------

    async def _read_loop(self, peer: Peer, connection: Connection) -> None:
        traffic, stream = connection.traffic, connection.stream
        pacer = Pacer(getattr(self._limits, traffic.name.lower()), self._now)  # LinkLimits has a field per class
        while True:
            length, kind = parse_header(await stream.readexactly(HEADER.size), traffic)
            connection.is_reading = length > _PIECE_OCTETS
            if pause_s := pacer.take(HEADER.size + length):
                await asyncio.sleep(pause_s)
            # A server that was just made a validator may send more before we know that, so it is not cut off.
            is_ignored = peer.is_follower and kind == traffic and length > MAX_GUEST_MESSAGE
            for allowance in self._allowances(peer):
                connection.heard_at = math.inf
                await asyncio.sleep(allowance.read(Kind.PING if is_ignored else kind, length))
                connection.heard_at = self._now()
            pieces = []
            for start in range(0, length, _PIECE_OCTETS):
                pieces.append(await stream.readexactly(min(_PIECE_OCTETS, length - start)))
                connection.heard_at = self._now()
            content, connection.is_reading = b"".join(pieces), False
            connection.heard_at = peer.heard_at = self._now()
            peer.received_bytes += HEADER.size + length
            if kind == traffic and not is_ignored:  # a data frame: its kind is the number of its traffic class
                # Suspend the silence timeout: no frames are read while the receiver is busy.
                connection.heard_at = math.inf
                if peer.is_follower:
                    await self._receiver.received_from_follower(peer.index, content)
                else:
                    await self._receiver.received(peer.index, traffic, content)
                connection.heard_at = self._now()
            elif kind == Kind.REQUEST:
                self._on_request(peer, content)
            elif kind == Kind.ANSWER:
                self._on_answer(peer, content)

    def _on_request(self, peer: Peer, content: bytes) -> None:
        if len(content) < _NUMBER_OCTETS:
            raise WireError("a request without its number")
        number = content[:_NUMBER_OCTETS]
        if peer.requests_in_progress >= (_MAX_RELAYED_REQUESTS if self._is_follower else MAX_REQUESTS):
            self._send_answer(peer, number, _STATUS_ERROR, b"busy: too many requests are in progress")
            return
        peer.requests_in_progress += 1
        self._background.start(self._serve_request(peer, number, content[_NUMBER_OCTETS:]))

    async def _serve_request(self, peer: Peer, number: bytes, request: bytes) -> None:
        try:
            answer = await self._receiver.asked(peer.index, request)
            if len(answer) > MAX_ANSWER:
                raise TooLarge(f"the answer has {len(answer)} bytes")
            self._send_answer(peer, number, _STATUS_OK, answer)
        except EdgoraError as error:
            self._send_answer(peer, number, _STATUS_ERROR, error.detail.encode())
        finally:
            peer.requests_in_progress -= 1

    def _send_answer(self, peer: Peer, number: bytes, status: int, answer: bytes) -> None:
        self._enqueue(peer, TrafficClass.SYNC, frame(Kind.ANSWER, number + bytes((status,)) + answer))

    @staticmethod
    def _on_answer(peer: Peer, content: bytes) -> None:
        if len(content) < _NUMBER_OCTETS + 1:
            raise WireError("an answer without its number")
        number = int.from_bytes(content[:_NUMBER_OCTETS], "big")
        status = content[_NUMBER_OCTETS]
        body = content[_NUMBER_OCTETS + 1 :]
        peer.has_line_moved |= peer.request_turns.locked()
        if status == _STATUS_OK:
            peer.pending_requests.resolve(number, body)
        else:
            reason = body.decode(errors="replace")[:300]
            peer.pending_requests.resolve(number, Unavailable(f"server {peer.index} refused: {reason}"))

    # ---- connections -------------------------------------------------------------------------------------------------

    async def _dial_loop(self, peer: Peer, traffic: TrafficClass) -> None:
        backoff_s = _FIRST_BACKOFF_S
        while self._dials(peer):
            await asyncio.sleep(max(0.0, peer.banned_until - self._now()))
            try:
                async with asyncio.timeout(SILENCE_S):
                    stream = await self._carrier.dial(peer.index)
            except (OSError, EOFError, UnicodeError) as error:  # TimeoutError is an OSError
                peer.failure_reason = str(error) or f"cannot be reached: {type(error).__name__}"
            else:
                connected_at = self._now()
                if failure := await self._run_connection(stream, (peer, traffic)):
                    if not self._is_follower or failure != _HANGS_UP:
                        peer.failure_reason = failure
                    elif traffic is TrafficClass.SYNC:  # one introduction serves all classes
                        peer.failure_reason = await self._introduce(peer)
                if self._now() - connected_at > 1:  # it lasted a second, so it counts as a success
                    backoff_s = _FIRST_BACKOFF_S
            await asyncio.sleep(backoff_s)
            backoff_s = min(2 * backoff_s, _MAX_BACKOFF_S)

    async def _introduce(self, peer: Peer) -> str:
        """Show our key documents to a member that does not know our link key. Return why that failed, or ""."""
        try:
            async with asyncio.timeout(SILENCE_S):
                documents = await self._receiver.own_documents()
                with contextlib.closing(await self._carrier.dial(peer.index, anonymous=True)) as stream:
                    await introduce(stream, self._identity.genesis.id, self._identity.index, documents)
        except Refused as error:
            return error.detail
        except Unavailable:
            pass  # our own API process is still starting
        except OSError, EOFError:
            return "it hangs up during the handshake"
        return ""

    async def _take_introduction(self, stream: Stream) -> None:
        try:
            follower = await read_introduction(stream, self._identity.genesis.id, self._receiver.registration)
            if follower.server not in {self._identity.index, *self._members}:
                self._carrier.admit(follower.server, follower.link_key, "")
                peer = self._peer_with_keys(follower)
                peer.allowance = peer.allowance or Allowance(self._limits, self._now)
        except Refused as error:
            await refuse(stream, error.detail)
        stream.write(frame(Kind.HELLO, b""))
        await stream.drain()

    async def _accept(self, stream: Stream) -> None:
        if self._stopping:
            stream.close()
        else:
            # As a background task, so that `stop` cancels it.
            await asyncio.wait([self._background.start(self._run_connection(stream, dialled=None))])

    async def _run_connection(self, stream: Stream, dialled: tuple[Peer, TrafficClass] | None) -> str:
        """Do the handshake, then read and write until the stream ends.

        `dialled` is None for an accepted stream. Return the reason if the handshake failed or an unexpected error
        occurred, otherwise an empty string.
        """
        connected = False
        try:
            async with asyncio.timeout(SILENCE_S):
                if not stream.peer_key:
                    await self._take_introduction(stream)
                    return ""
                handshake = self._client_handshake(stream, *dialled) if dialled else self._server_handshake(stream)
                peer, traffic = await handshake
            connected = True
            connection = Connection(stream, traffic, self._now())
            if traffic in peer.connections:
                peer.connections[traffic].close()
            peer.connections[traffic] = connection
            peer.failure_reason = ""
            if peer.is_follower:
                self._followers.add(peer.index)
            await self._read_and_write(peer, connection)
        except Refused as error:
            self._log_refusal(error.detail)
            return error.detail
        except OSError, EOFError:
            return "" if connected else _HANGS_UP
        except Exception as error:  # asyncio's TLS raises other types too; a new connection may still work
            _log.exception("a link broke")
            return f"the link broke: {type(error).__name__}"
        finally:
            stream.close()
        return ""

    def _log_refusal(self, reason: str) -> None:
        """Warn of a second instance, on the side that refuses it and on its own. It dials again every few seconds."""
        if _SECOND_INSTANCE in reason and self._now() >= self._next_warning_at:
            self._next_warning_at = self._now() + _WARNING_GAP_S
            _log.warning("a link is refused; if this repeats, one key runs on two hosts", extra={"detail": reason})

    async def _read_and_write(self, peer: Peer, connection: Connection) -> None:
        connection.wake_writer.set()
        tasks = [asyncio.create_task(loop(peer, connection)) for loop in (self._read_loop, self._write_loop)]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()  # raises the task's exception
        except WireError as error:
            self.cut(peer.index, error.detail)
        finally:
            await cancel_and_wait(*tasks)
            if peer.connections.get(connection.traffic) is connection:  # no newer one has replaced it
                del peer.connections[connection.traffic]
                if connection.traffic is TrafficClass.SYNC:
                    peer.pending_requests.fail_all(Unavailable(f"the link to server {peer.index} broke"))
                if not peer.connections:
                    self._followers.discard(peer.index)
                    peer.queue.clear(keep=0 if peer.is_follower else _OFFLINE_QUEUE_OCTETS)

    # ---- addresses ---------------------------------------------------------------------------------------------------

    async def _swap_loop(self, peer: Peer) -> None:
        told, pause_s = 0, _MAX_BACKOFF_S
        while True:
            await asyncio.sleep(pause_s)
            edition = self._book.edition
            if (told == edition or self._is_follower) and all(self._peers[i].connections for i in self._members):
                pause_s = _MAX_BACKOFF_S
                continue
            pause_s = min(2 * pause_s, _MAX_SWAP_PAUSE_S)
            with contextlib.suppress(OSError, EOFError, UnicodeError, Refused):  # the peer's link says what is wrong
                async with asyncio.timeout(SILENCE_S):
                    with contextlib.closing(await self._carrier.dial(peer.index)) as stream:
                        stream.write(self._handshake.hello_frame(SWAP))
                        await self._swap(stream, peer)
                        told = edition if stream.peer_key == peer.link_key else told

    async def _swap(self, stream: Stream, peer: Peer) -> None:
        stream.write(frame(Kind.HELLO, self._book.to_bytes()))
        theirs = await read_first_frame(stream, MAX_BOOK_BYTES)
        if not peer.is_follower:  # it knows only what members told it, and must not make us check signatures
            await self._book.merge(theirs, {self._peers[index].address for index in self._members})
            self._follow_moves()

    def _follow_moves(self) -> None:
        own = Peer(self._identity.index, self._identity.signing_key.address, self._identity.link_key.spki)
        for peer in (own, *(self._peers[index] for index in self._members)):
            if endpoint := self._book.address_of(peer.address):
                self._carrier.admit(peer.index, peer.link_key, endpoint)

    # ---- handshake ---------------------------------------------------------------------------------------------------

    async def _client_handshake(self, stream: Stream, peer: Peer, traffic: TrafficClass) -> tuple[Peer, TrafficClass]:
        """Do the handshake as the side that dialled."""
        if stream.peer_key != peer.link_key:
            raise HandshakeError(f"another validator answers at the address of validator {peer.index}")
        stream.write(self._handshake.hello_frame(traffic))
        self._check_hello(peer, stream.peer_key, await read_hello(stream), traffic)
        return peer, traffic

    async def _server_handshake(self, stream: Stream) -> tuple[Peer, TrafficClass]:
        """Do the handshake as the side that accepted the connection."""
        hello = await read_hello(stream)
        # Anybody can register a document that names another server's link key, so the signer decides among several.
        with_key = (peer for peer in self._peers.values() if peer.link_key == stream.peer_key)
        signer = hello.statement.statement.validator
        peer = max(with_key, key=lambda peer: peer.address == signer, default=None)
        if peer is None or (peer.is_follower and peer.address != signer):
            raise ConnectionError("an unknown key")  # as TLS does; a follower then introduces itself
        if hello.traffic == SWAP:
            await self._swap(stream, peer)
            raise EOFError  # such a connection carries nothing else
        is_ours_to_dial = not peer.is_follower and peer.index <= self._identity.index
        if is_ours_to_dial or hello.traffic not in tuple(TrafficClass):
            await refuse(stream, "this is not a link that a validator of higher index dials")
        traffic = TrafficClass(hello.traffic)
        try:
            self._check_hello(peer, stream.peer_key, hello, traffic)
        except HandshakeError as error:
            peer.failure_reason = error.detail
            await refuse(stream, peer.failure_reason)
        stream.write(self._handshake.hello_frame(traffic))
        return peer, traffic

    def _check_hello(self, peer: Peer, key: bytes, hello: Hello, traffic: TrafficClass) -> None:
        """Record the peer's boot nonce. Raises HandshakeError for a bad HELLO, a banned peer or a second instance."""
        objection = self._handshake.rejection_reason(peer.address, key, hello, traffic)
        if self._now() < peer.banned_until:
            objection = peer.failure_reason
        elif peer.connections and peer.boot_nonce != hello.boot_nonce:
            objection = _SECOND_INSTANCE
        elif peer.is_follower and self._receiver.registration(peer.index) is None:
            objection = "has left the consortium"
        elif peer.is_follower and len(self._followers - {peer.index}) >= self._limits.followers:
            objection = f"finds no room: {self._limits.followers} followers are connected, which is the most"
        if objection is not None:
            raise HandshakeError(f"{'server' if peer.is_follower else 'validator'} {peer.index}: {objection}")
        peer.boot_nonce = hello.boot_nonce

    async def _watch_silence(self) -> None:
        """Once a second, close silent connections, send a PING on idle ones, and give calls on busy ones more time."""
        ping = frame(Kind.PING, b"")
        while True:
            await asyncio.sleep(1)
            now = self._now()
            for peer in self._peers.values():
                if peer.index in self._followers and self._receiver.registration(peer.index) is None:
                    peer.close()
                peer.postpone_calls_if_busy(now)
                for connection in list(peer.connections.values()):
                    if now - connection.heard_at > SILENCE_S:
                        peer.failure_reason = f"silent for {SILENCE_S:.0f} s"
                        connection.close()
                    elif now - connection.sent_at >= 1:
                        self._enqueue(peer, connection.traffic, ping)
