"""The network of consensus: the delays of PBFT's phases, and a queue at each server's uplink."""

import math

import numpy as np

from edgora.deploy.scenario import Scenario
from edgora.wire.ledger.blocks import quorum

PRIMARY = 0


class Links:
    """The copies of a broadcast share their sender's uplink, and so leave together. Broadcasts leave in order."""

    def __init__(self, scenario: Scenario) -> None:
        servers = [scenario.server(index) for index in range(scenario.consortium.nodes)]
        n = self._validators = scenario.virtual_validators
        q = self._quorum = quorum(n)
        own_ms = np.array([server.delay_ms * scenario.enforce for server in servers], dtype=float)
        delays = np.add.outer(own_ms, own_ms)
        np.fill_diagonal(delays, 0)
        self.delay_ms: list[list[float]] = delays.tolist()
        """The one-way delay between each two servers."""
        # When each server would end each phase if only the delays counted: once it has the votes of a quorum.
        proposed = delays[PRIMARY]
        prepared = np.maximum(proposed, np.sort(proposed[:n, None] + delays[:n], axis=0)[q - 1])
        committed = np.maximum(prepared, np.sort(prepared[:n, None] + delays[:n], axis=0)[q - 1])
        self.proposal_ms = float(np.sort(proposed[:n])[q - 1])
        """Until a quorum has the proposal."""
        quorum_prepared, first_committed = float(np.sort(prepared[:n])[q - 1]), float(committed[1:n].min())
        self.prepare_ms = quorum_prepared - self.proposal_ms
        """From then until a quorum has prepared."""
        self.commit_ms = float(committed[PRIMARY]) - quorum_prepared, first_committed - quorum_prepared
        """From then until the primary commits, and until the first backup does."""
        self.lags_ms = {i: max(0.0, float(committed[i]) - first_committed) for i in range(1, len(servers))}
        """How long after the first backup each server but the primary commits."""
        stated = scenario.virtual.consensus_bits_s
        rates = [stated / 8 if stated else server.uplink if scenario.enforce else math.inf for server in servers]
        self._byte_ms = [1000 / rate for rate in rates]
        self._free_ms = [-math.inf] * len(servers)
        self.sent_bytes = 0

    def send(self, server: int, size: int, now_ms: float) -> float:
        """Queue `size` bytes, and return when the last has left."""
        self.sent_bytes += size
        left_ms = self._free_ms[server] = max(now_ms, self._free_ms[server]) + size * self._byte_ms[server]
        return left_ms

    def send_votes(self, size: int, now_ms: float) -> float:
        """Have each backup send `size` bytes. Return when enough have left to make a quorum with the primary."""
        return sorted([self.send(backup, size, now_ms) for backup in range(1, self._validators)])[self._quorum - 2]
