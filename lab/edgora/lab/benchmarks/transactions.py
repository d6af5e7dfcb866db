"""Signed transactions that put load on the ledger alone.

Each transaction is a NOOP of a chosen size. Its sender has a deposit, because the nodes would refuse it otherwise. All
transactions of a run are signed before the run begins. A lane is one of a sender's independent sequences of
transactions.
"""

import asyncio
from collections.abc import Mapping, Sequence

from edgora.client import AsyncClient
from edgora.crypto.sign import SigningKey
from edgora.deploy.launch.nodes import NodeProcesses
from edgora.lab.benchmarks.load_generator import ExpectedReply, encode_post
from edgora.lab.benchmarks.rates import WriteLoad
from edgora.lab.wallets import new_wallets
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx

NO_RATE_LIMITS = {
    f"EDGORA_LIMITS__{name}": "1000000000" for name in ("TX_PER_S", "TX_BURST", "REQUESTS_PER_S", "REQUEST_BURST")
}
"""Node settings that lift the rate limits per address."""
_CONNECTIONS_PER_SENDER = 4
"""The number of single-lane connections that share a sender. One deposit per connection would slow the start."""


class FundedSenders:
    """Keys that have a deposit. Every call of `reserve_lanes` hands out lanes that are still unused."""

    def __init__(self, keys: Sequence[SigningKey]) -> None:
        self._keys = keys
        self._next_lane = 0

    @classmethod
    async def with_deposits(cls, urls: Sequence[str], connections: int) -> "FundedSenders":
        """Create and fund enough senders for `connections` single-lane connections."""
        count = -(-connections // _CONNECTIONS_PER_SENDER)  # rounded up
        wallets = new_wallets(count)
        clients = [AsyncClient(urls, wallet) for wallet in wallets]
        await asyncio.gather(*(client.fund(1) for client in clients))  # 1 wei
        await asyncio.gather(*(client.aclose() for client in clients))
        return cls([wallet.signing for wallet in wallets])

    def reserve_lanes(self, connections: int, count: int) -> Sequence[Sequence[tuple[SigningKey, int]]]:
        """Reserve `count` new lanes for every connection. Return each connection's pairs of key and lane number."""
        per_key = _CONNECTIONS_PER_SENDER if count == 1 else 1  # the number of connections that share a key
        first_lane = self._next_lane
        self._next_lane += per_key * count
        # Connections that share a key get consecutive ranges of `count` lanes.
        return [
            [(self._keys[i // per_key], first_lane + i % per_key * count + lane) for lane in range(count)]
            for i in range(connections)
        ]


class NoopTransactions(WriteLoad):
    """Writes to the ledger. Each connection has its own lanes and spreads its transactions evenly over them."""

    def __init__(
        self,
        nodes: NodeProcesses,
        senders: FundedSenders,
        connections: int,
        *,
        octets: int,
        txs_per_post: int = 1,
        lanes: int = 1,
    ) -> None:
        """Prepare POSTs of `txs_per_post` signed transactions of `octets` bytes, on `lanes` lanes per connection."""
        self.label = "one transaction a POST" if txs_per_post == 1 else f"{txs_per_post} transactions a POST"
        self.connections = connections
        self.urls = list(nodes.urls.values())
        self.expected = ExpectedReply(b'"level":"COMMITTED"', txs_per_post)
        self._nodes = nodes
        self._octets = octets
        self._txs_per_lane = txs_per_post // lanes
        self._lanes = senders.reserve_lanes(connections, lanes)
        self._next_seq = [0] * connections
        """For each connection, the next sequence number, which is the same in all of its lanes."""

    def cpu_ms(self) -> Mapping[str, float]:
        return self._nodes.cpu_ms()

    def mark_answered(self, answered_counts: Sequence[int]) -> None:
        self._next_seq = [
            seq + posts * self._txs_per_lane for seq, posts in zip(self._next_seq, answered_counts, strict=True)
        ]

    def build_requests(self, per_connection: int) -> Sequence[Sequence[bytes]]:
        genesis = self._nodes.genesis
        domain = genesis.ledger_domain()
        valid_until = self._nodes.store.height() + genesis.consensus.valid_blocks
        # Pad the payload so that a signed transaction has `octets` bytes. A large `seq` has a longer encoding.
        empty_tx = Tx(Kind.NOOP, sender=bytes(20), lane=0, seq=2**16, valid_until=valid_until, payload=b"")
        overhead = len(encode(SignedTx(empty_tx, signature=bytes(65))))
        payload = bytes(self._octets - overhead)

        def sign_noop(key: SigningKey, lane: int, seq: int) -> SignedTx:
            tx = Tx(Kind.NOOP, key.address, lane, seq, valid_until, payload)
            return SignedTx(tx, key.sign(tx.digest(domain)))

        def build_post(connection: int, number: int) -> bytes:
            first_seq = self._next_seq[connection] + number * self._txs_per_lane
            seqs = range(first_seq, first_seq + self._txs_per_lane)
            txs = tuple(sign_noop(key, lane, seq) for key, lane in self._lanes[connection] for seq in seqs)
            path, body = ("/v1/tx", encode(txs[0])) if self.expected.writes_per_post == 1 else ("/v1/txs", encode(txs))
            return encode_post(f"{path}?timeout_ms=60000", body, "application/msgpack")

        return [
            [build_post(connection, number) for number in range(per_connection)]
            for connection in range(self.connections)
        ]
