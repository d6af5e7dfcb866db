"""A model of the chain as the ledger hears of it: registrations, deposits, heads, and batches that are always paid."""

from collections.abc import Iterable
from functools import partial

from edgora.lab.policy_sim.ledger import Ledger
from edgora.lab.policy_sim.timeline import Timeline
from edgora.wire.chain.settlement import decode_payload, line_amount
from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import BatchCertified, BatchFrozen
from edgora.wire.market.transactions import (
    BatchSettled,
    ChainFact,
    Deposited,
    Fact,
    Head,
    ServerRegistered,
    SettlementPayload,
)

_SETTLE_MS = 500
"""From a batch's certificate until the validators have read its payment, on a development chain."""


class Chain:
    """Validators attest each fact, until a quorum has."""

    def __init__(self, ledger: Ledger, timeline: Timeline) -> None:
        self._ledger, self._timeline = ledger, timeline
        self._blocks = 0
        ledger.on(BatchFrozen, self._on_frozen)
        ledger.on(BatchCertified, self._on_certified)

    def open(self, ues: Iterable[bytes], deposit_wei: int) -> None:
        """Register the servers, and make each phone's deposit."""
        for server, signer in enumerate(self._ledger.signers):
            stake = to_u96(self._ledger.genesis.min_stake_gwei * 10**9)
            self._attest(ServerRegistered(server, signer, signer, keccak(signer), stake))
        for ue in ues:
            self._attest(Deposited(ue, to_u96(deposit_wei)))
        self._report_head()

    def _next_block(self) -> int:
        self._blocks += 1
        return self._blocks

    def _attest(self, fact: Fact) -> None:
        placed = ChainFact(keccak(b"chain %d" % self._next_block()), tx_index=0, log_index=0, fact=fact)
        for validator in range(self._ledger.market.execution.q):
            self._ledger.file(validator, Kind.CHAIN_FACT, placed)

    def _report_head(self) -> None:
        self._attest(Head(self._next_block(), self._ledger.now_ms // 1000))
        self._timeline.after(self._ledger.market.params.margin_ms // 4, self._report_head)

    def _on_frozen(self, event: BatchFrozen) -> None:
        payload = SettlementPayload(event.batch_id, event.batch_hash)
        self._ledger.when_seen(0, partial(self._ledger.file, 0, Kind.SETTLEMENT, payload))

    def _on_certified(self, _event: BatchCertified) -> None:
        self._timeline.after(_SETTLE_MS, self._pay)

    def _pay(self) -> None:
        batch = self._ledger.market.execution.state.batch
        if batch is not None:
            sections = decode_payload(batch.payload, len(self._ledger.signers)).sections
            paid = sum(line_amount(line) for section in sections for line in section.lines)
            self._attest(BatchSettled(batch.id, batch.task_root, to_u96(paid), (), ()))
