"""A model of consensus around the real market: when a transaction gets into a block, and when each server sees that.

Server 0 is the primary, and nobody fails. It proposes as the real one does: at once if it is idle, at most every
`block_gap_ms`, with at most `window` blocks in flight, and when the market asks to be woken. A block reaches each
server after the three phases of PBFT over the scenario's links, and the time that processors need.
"""

import math
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

import numpy as np

from edgora.deploy.scenario import Scenario
from edgora.deploy.setup.stakes import required_stake_gwei
from edgora.deploy.virtual.timeline import Timeline
from edgora.market.machine import Market
from edgora.wire.consortium.genesis import Genesis, GenesisServer, GenesisValidator, with_work_rounds
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx, Tx, quorum
from edgora.wire.units import FINE_PER_WHOLE, Address
from edgora.wire.versions import NEWEST_VERSION

__all__ = ["ENGINE", "START_MS", "Ledger", "address_of", "signature_of"]

START_MS = 1_700_000_000_000
"""The ledger's time at which a run begins."""
ENGINE = "virtual"
_PRIMARY = 0
_ADDRESS_BYTES, _SIGNATURE_BYTES = 20, 65

_Event = TypeVar("_Event")


def address_of(name: str) -> Address:
    return Address(keccak(name.encode())[:_ADDRESS_BYTES])


def signature_of(signer: bytes) -> bytes:
    """Return what stands for any signature of this address. Real ones would take most of a run's time."""
    return signer.ljust(_SIGNATURE_BYTES, b"\x1b")


def _signer_of(_digest: bytes, signature: bytes) -> Address:
    return Address(signature[:_ADDRESS_BYTES])


class _Pending(NamedTuple):
    tx: OrderedTx
    on_refusal: Callable[[int], None] | None


class Ledger:
    """Orders transactions into blocks, has the market execute them, and tells listeners of the events."""

    def __init__(self, scenario: Scenario, timeline: Timeline) -> None:
        self._timeline = timeline
        self.signers = [address_of(f"server {index}") for index in range(scenario.consortium.nodes)]
        self.genesis = _genesis(scenario, self.signers)
        self.market = Market(self.genesis)
        self.market.execution.recover = _signer_of
        servers = [scenario.server(index) for index in range(len(self.signers))]
        self.has_terms = any(server.speed is None or server.fine_ask % FINE_PER_WHOLE for server in servers)
        """Whether adverts and offers need their long forms. The market decides the same for short ones, but faster."""
        self.has_terms |= any(workload.channel for workload in scenario.workloads)
        own_ms = np.array([server.delay_ms * scenario.enforce for server in servers])
        delays = np.add.outer(own_ms, own_ms)
        np.fill_diagonal(delays, 0)
        self.link_ms: list[list[float]] = delays.tolist()
        """The one-way delay between each two servers."""
        phase_ms = delays[_PRIMARY]  # when each server has the proposal
        for _ in ("prepare", "commit"):  # a server ends a phase once it has the votes of a quorum
            votes_ms = np.sort(phase_ms[:, None] + delays, axis=0)[quorum(len(delays)) - 1]
            phase_ms = np.maximum(phase_ms, votes_ms)
        self.commit_ms: list[float] = (phase_ms + scenario.virtual.commit_ms).tolist()
        """For each server, the time from a block's proposal until it has executed it."""
        self._consensus = self.genesis.consensus
        self._gap_ms: float = max(1, self._consensus.block_gap_ms, self.commit_ms[_PRIMARY] / self._consensus.window)
        self._pending: list[_Pending] = []
        self._listeners: dict[type, list[Callable[[Any], None]]] = {}
        self._block_hash = keccak(b"seed %d" % scenario.seed)  # so that seeds differ in who is audited
        self._last_ms, self._next_ms = -math.inf, math.inf

    @property
    def now_ms(self) -> int:
        """The present as the ledger counts time."""
        return START_MS + math.floor(self._timeline.now_ms)

    def ordering_ms(self, server: int) -> float:
        """Return the longest time from a server's transaction until it has executed the block that holds it."""
        waiting_ms = self._consensus.first_tx_delay_ms + self._gap_ms
        return self.link_ms[server][_PRIMARY] + waiting_ms + self.commit_ms[server]

    def on(self, kind: type[_Event], listener: Callable[[_Event], None]) -> None:
        """Call `listener` when a block with such an event is proposed. Server i learns of it `commit_ms[i]` later."""
        self._listeners.setdefault(kind, []).append(listener)

    def file(self, server: int, kind: Kind, payload: object) -> None:
        """Submit a server's own transaction."""
        self.submit(server, self.signers[server], kind, payload)

    def submit(
        self, server: int, sender: bytes, kind: Kind, payload: object, on_refusal: Callable[[int], None] | None = None
    ) -> None:
        """Submit a transaction at a server. If the market refuses it, `on_refusal` gets the code."""
        pending = _Pending(OrderedTx(b"", Tx(kind, sender, 0, 0, 0, encode(payload))), on_refusal)
        if delay_ms := self.link_ms[server][_PRIMARY]:
            self._timeline.after(delay_ms, self._receive, pending)
        else:
            self._receive(pending)

    def _receive(self, pending: _Pending) -> None:
        self._pending.append(pending)
        self._plan_block(self._timeline.now_ms + self._consensus.first_tx_delay_ms)

    def _plan_block(self, wanted_ms: float) -> None:
        is_full = len(self._pending) >= self._consensus.block_txs
        at_ms = max(wanted_ms, self._timeline.now_ms, self._last_ms + (1 if is_full else self._gap_ms))
        if at_ms < self._next_ms:
            self._next_ms = at_ms
            self._timeline.at(at_ms, self._propose, at_ms)

    def _propose(self, planned_ms: float) -> None:
        if planned_ms != self._next_ms:  # an earlier block has taken its place
            return
        self._last_ms, self._next_ms = planned_ms, math.inf
        size = self._consensus.block_txs
        block, self._pending = self._pending[:size], self._pending[size:]
        self._block_hash = keccak(self._block_hash)
        height = self.market.height + 1
        context = BlockContext(height, self.now_ms, self._block_hash, self.signers[_PRIMARY], NEWEST_VERSION)
        applied = self.market.apply(context, [pending.tx for pending in block])
        for pending, outcome in zip(block, applied.outcomes, strict=True):
            if outcome.code and pending.on_refusal is not None:
                pending.on_refusal(outcome.code)
        for event in applied.events:
            for listener in self._listeners.get(type(event), ()):
                listener(event)
        if self._pending:
            self._plan_block(planned_ms)
        if (wake_ms := self.market.wake_at()) is not None:
            self._plan_block(wake_ms - START_MS)


def _genesis(scenario: Scenario, signers: list[Address]) -> Genesis:
    genesis = Genesis(
        version=NEWEST_VERSION,
        consortium_id=scenario.consortium.id,
        chain_id=scenario.chain.chain_id,
        validators=tuple(GenesisValidator(signer, b"link %d" % index) for index, signer in enumerate(signers)),
        servers=tuple(GenesisServer(index, signer, keccak(signer)) for index, signer in enumerate(signers)),
        deployer=address_of(f"deployer {scenario.seed}"),
        consensus=scenario.consensus_params(),
        market=scenario.market_params(),
        engine=ENGINE,
        time_ms=START_MS,
        min_stake_gwei=required_stake_gwei(scenario),
    )
    work = scenario.work_params()
    return genesis if work is None else with_work_rounds(genesis, work)
