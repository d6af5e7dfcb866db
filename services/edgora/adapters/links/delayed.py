"""Links that are as long as a scenario says: each frame, request and answer takes a stated time to its peer."""

import asyncio
from collections import defaultdict, deque
from collections.abc import Sequence

from edgora.ports.transport import LinkView, Receiver, Transport
from edgora.wire.ledger.members import Member
from edgora.wire.ledger.pbft import TrafficClass


class DelayedLinks:
    """A `Transport` around another one."""

    def __init__(self, inner: Transport, delays_ms: Sequence[float]) -> None:
        """`delays_ms` has the one-way delay to each peer, by its id. A server that joins later has none."""
        self._inner = inner
        self._delays_s = {peer: ms / 1000 for peer, ms in enumerate(delays_ms) if ms}
        self._in_flight = defaultdict[int, deque[tuple[TrafficClass, bytes]]](deque)

    def send(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        if peer not in self._delays_s:
            self._inner.send(peer, traffic, data)
            return
        self._in_flight[peer].append((traffic, data))
        asyncio.get_running_loop().call_later(self._delays_s[peer], self._send_oldest, peer)

    def _send_oldest(self, peer: int) -> None:
        """Timers that are due together fire in any order, so none of them owns a frame."""
        if self._in_flight[peer]:
            self._inner.send(peer, *self._in_flight[peer].popleft())

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        delay_s = self._delays_s.get(peer, 0.0)
        await asyncio.sleep(delay_s)
        answer = await self._inner.call(peer, request, timeout_ms)
        await asyncio.sleep(delay_s)
        return answer

    async def stop(self) -> None:
        self._in_flight.clear()
        await self._inner.stop()

    @property
    def peers(self) -> Sequence[int]:
        return self._inner.peers

    def add_peer(self, member: Member) -> None:
        self._inner.add_peer(member)

    async def start(self, receiver: Receiver, boot_nonce: int) -> None:
        await self._inner.start(receiver, boot_nonce)

    def endpoints(self) -> dict[int, str]:
        return self._inner.endpoints()

    def cut(self, peer: int, reason: str) -> None:
        self._inner.cut(peer, reason)

    def links(self) -> Sequence[LinkView]:
        return self._inner.links()
