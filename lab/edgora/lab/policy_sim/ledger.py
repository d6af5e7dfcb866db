"""The real market on a model of consensus: it executes the blocks, and says when each server sees them.

The market executes a block as soon as it is proposed, because nobody fails. Listeners therefore hear of its events
early, and put off what a server does about them with `when_seen`.
"""

import logging
import math
from collections.abc import Callable
from typing import Any

import numpy as np

from edgora.city.notes import warn_once
from edgora.deploy.scenario import Scenario
from edgora.deploy.setup.stakes import required_stake_gwei
from edgora.lab.policy_sim.consensus import PRIMARY, Block, Consensus, Transaction
from edgora.lab.policy_sim.timeline import Timeline
from edgora.market.machine import Market
from edgora.wire.consortium.genesis import Genesis, GenesisServer, GenesisValidator, with_work_rounds
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx, Tx
from edgora.wire.units import FINE_PER_WHOLE, Address
from edgora.wire.versions import NEWEST_VERSION

START_MS = 1_700_000_000_000
"""The ledger's time at which a run begins."""
ENGINE = "virtual"
_SETUP_BLOCK_MS = 10
"""The time of a block before the run begins. It has no limits, so that the slowest ledger also starts with its deposits."""
_ADDRESS_BYTES, _SIGNATURE_BYTES = 20, 65

_log = logging.getLogger(__name__)


def address_of(name: str) -> Address:
    return Address(keccak(name.encode())[:_ADDRESS_BYTES])


def signature_of(signer: bytes) -> bytes:
    """Return what stands for any signature of this address. Real ones would take most of a run's time."""
    return signer.ljust(_SIGNATURE_BYTES, b"\x1b")


class Ledger:
    """Orders transactions into blocks, has the market execute them, and tells listeners of the events."""

    def __init__(self, scenario: Scenario, timeline: Timeline) -> None:
        self._timeline = timeline
        self.signers = [address_of(f"server {index}") for index in range(scenario.consortium.nodes)]
        self.genesis = _genesis(scenario, self.signers[: scenario.virtual_validators])
        self.market = Market(self.genesis)
        self.market.execution.recover = self._signer_of
        servers = [scenario.server(index) for index in range(len(self.signers))]
        self.has_terms = any(server.speed is None or server.fine_ask % FINE_PER_WHOLE for server in servers)
        """Whether adverts and offers need their long forms. The market decides the same for short ones, but faster."""
        self.has_terms |= any(workload.channel for workload in scenario.workloads)
        self.has_terms |= any(server.pricing for server in scenario.servers)
        self._consensus = Consensus(scenario, timeline, self._execute)
        self.link_ms = self._consensus.links.delay_ms
        """The one-way delay between each two servers."""
        self._has_stated_gap = "block_gap_ms" in scenario.consensus
        self._warmup_ms = 1000 * scenario.city.warmup_s
        self._setup_txs: list[Transaction] | None = []
        """What waits for a block before the run. None once the run has begun."""
        self._block = Block([], timeline.now_ms)
        """The block that the market executed last."""
        self._listeners: dict[type, list[Callable[[Any], None]]] = {}
        self._block_hash = keccak(b"seed %d" % scenario.seed)  # so that seeds differ in who is audited
        timeline.at(-_SETUP_BLOCK_MS, self._end_setup)

    @property
    def now_ms(self) -> int:
        """The present as the ledger counts time."""
        return START_MS + math.floor(self._timeline.now_ms)

    def on[Event](self, kind: type[Event], listener: Callable[[Event], None]) -> None:
        """Call `listener` when a block with such an event is proposed."""
        self._listeners.setdefault(kind, []).append(listener)

    def when_seen(self, server: int, action: Callable[[], object], wait_ms: float = 0.0) -> None:
        """Call `action` `wait_ms` after a server has executed the block that was proposed just now."""
        self._block.on_seen.append((server, wait_ms, action))

    def when_certified(self, server: int, action: Callable[[], object]) -> None:
        """Call `action` once a server has the later block that certifies the one that was proposed just now."""
        self._block.on_certified.append((server, 0.0, action))

    def file(self, server: int, kind: Kind, payload: object, on_outcome: Callable[[int], None] | None = None) -> None:
        """Submit a server's own transaction."""
        self.submit(server, self.signers[server], kind, payload, on_outcome)

    def submit(
        self, server: int, sender: bytes, kind: Kind, payload: object, on_outcome: Callable[[int], None] | None = None
    ) -> None:
        """Submit a transaction at a server. `on_outcome` gets the market's code, which is 0 unless it refuses."""
        tx = Transaction(Tx(kind, sender, 0, 0, 0, encode(payload)), server, self._timeline.now_ms, on_outcome)
        if self._setup_txs is None:
            self._consensus.submit(tx)
            return
        if not self._setup_txs:
            self._timeline.after(_SETUP_BLOCK_MS, self._order_setup)
        self._setup_txs.append(tx)

    def figures(self) -> dict[str, float | None]:
        consensus = self._consensus
        times_ms = [took_ms for submitted_ms, took_ms in consensus.finality_ms if submitted_ms >= self._warmup_ms]
        return {
            "ledger_blocks": consensus.blocks,
            "ledger_interval_ms": self._timeline.now_ms / consensus.blocks if consensus.blocks else None,
            "ledger_txs": len(consensus.finality_ms),
            "ledger_bytes": consensus.links.sent_bytes,
            "finality_mean_ms": float(np.mean(times_ms)) if times_ms else None,
            "finality_p95_ms": float(np.percentile(times_ms, 95)) if times_ms else None,
        }

    def warn_of_timeouts(self) -> None:
        stall_ms, timeout_ms = self._consensus.longest_stall_ms, self.genesis.consensus.timeout_ms
        if stall_ms > timeout_ms:
            text = (
                f"a commit took {stall_ms:.0f} ms, and consensus.timeout_ms is {timeout_ms}: real validators would replace their "
                "primary, which virtual time leaves out. Raise that key, or lower consensus.block_txs"
            )
            warn_once(_log, text, ("consensus.timeout_ms", timeout_ms))

    def warn_of_short_gaps(self) -> None:
        gap_ms, blocks = self.genesis.consensus.block_gap_ms, self._consensus.blocks
        if self._has_stated_gap and (blocks - 1) * gap_ms > self._timeline.now_ms:
            text = (
                f"consensus.block_gap_ms is {gap_ms}, but a block came every {self._timeline.now_ms / blocks:.0f} ms "
                "(ledger_interval_ms): a full block or a lone transaction does not wait for it. "
                "To delay lone ones too, set consensus.first_tx_delay_ms"
            )
            warn_once(_log, text, ("consensus.block_gap_ms", gap_ms))

    def _signer_of(self, _digest: bytes, signature: bytes) -> Address:
        self._block.checks += 1
        return Address(signature[:_ADDRESS_BYTES])

    def _order_setup(self) -> None:
        if self._setup_txs is None or not (self._setup_txs or self._block.wake_ms <= self._timeline.now_ms):
            return
        block, self._setup_txs = Block(self._setup_txs, self._timeline.now_ms), []
        self._execute(block)
        self._timeline.after(_SETUP_BLOCK_MS, self._publish_setup, block)
        if block.wake_ms < 0:
            self._timeline.at(block.wake_ms, self._order_setup)

    def _publish_setup(self, block: Block) -> None:
        for _, wait_ms, action in block.on_seen + block.on_certified:
            self._timeline.after(wait_ms, action)

    def _end_setup(self) -> None:
        txs, self._setup_txs = self._setup_txs, None
        self._consensus.wake_at(self._block.wake_ms)
        for tx in txs or ():
            self._consensus.submit(tx)

    def _execute(self, block: Block) -> None:
        if not block.txs and block.proposed_ms < self._block.wake_ms:  # it only certifies, so spare the market
            block.wake_ms = self._block.wake_ms
            return
        self._block, self._block_hash = block, keccak(self._block_hash)
        height = self.market.height + 1
        context = BlockContext(height, self.now_ms, self._block_hash, self.signers[PRIMARY], NEWEST_VERSION)
        applied = self.market.apply(context, [OrderedTx(b"", pending.tx) for pending in block.txs])
        block.has_results = bool(block.txs or applied.writes or applied.events)
        if (wake_ms := self.market.wake_at()) is not None:
            block.wake_ms = max(wake_ms, self.now_ms + 1) - START_MS
        for pending, outcome in zip(block.txs, applied.outcomes, strict=True):
            if pending.on_outcome is not None:
                pending.on_outcome(outcome.code)
        for event in applied.events:
            for listener in self._listeners.get(type(event), ()):
                listener(event)


def _genesis(scenario: Scenario, signers: list[Address]) -> Genesis:
    genesis = Genesis(
        version=NEWEST_VERSION,
        consortium_id=scenario.consortium.id,
        chain_id=scenario.chain.chain_id,
        validators=tuple(GenesisValidator(signer, b"link %d" % index) for index, signer in enumerate(signers)),
        servers=tuple(GenesisServer(index, signer, keccak(signer)) for index, signer in enumerate(signers)),
        deployer=address_of(f"deployer {scenario.seed}"),
        consensus=scenario.consensus_params(),
        market=scenario.market_params(len(signers)),
        engine=ENGINE,
        time_ms=START_MS,
        min_stake_gwei=required_stake_gwei(scenario),
    )
    work = scenario.work_params()
    return genesis if work is None else with_work_rounds(genesis, work)
