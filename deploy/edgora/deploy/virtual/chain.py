"""A model of the chain as the ledger hears of it: registrations, deposits, heads, and batches that are always paid."""

from collections.abc import Iterable
from itertools import count

from edgora.deploy.virtual.ledger import Ledger
from edgora.deploy.virtual.timeline import Timeline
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

__all__ = ["Chain"]

_SETTLE_MS = 500
"""From a batch's certificate until the validators have read its payment, on a development chain."""


class Chain:
    """Validators attest each fact, until a quorum has."""

    def __init__(self, ledger: Ledger, timeline: Timeline) -> None:
        self._ledger, self._timeline = ledger, timeline
        self._blocks = count(1)
        ledger.on(BatchFrozen, self._on_frozen)
        ledger.on(BatchCertified, lambda _: timeline.after(_SETTLE_MS, self._pay))

    def open(self, ues: Iterable[bytes], deposit_wei: int) -> None:
        """Register the servers, and make each phone's deposit."""
        for server in self._ledger.genesis.servers:
            stake = to_u96(self._ledger.genesis.min_stake_gwei * 10**9)
            self._attest(ServerRegistered(server.id, server.signer, server.signer, server.meta_hash, stake))
        for ue in ues:
            self._attest(Deposited(ue, to_u96(deposit_wei)))
        self._report_head()

    def _attest(self, fact: Fact) -> None:
        placed = ChainFact(keccak(b"chain %d" % next(self._blocks)), tx_index=0, log_index=0, fact=fact)
        # All arrive together. The market drops the attestations of a validator that is hundreds ahead of the others.
        for signer in self._ledger.signers[: self._ledger.market.execution.q]:
            self._ledger.submit(0, signer, Kind.CHAIN_FACT, placed)

    def _report_head(self) -> None:
        self._attest(Head(next(self._blocks), self._ledger.now_ms // 1000))
        self._timeline.after(self._ledger.market.params.margin_ms // 4, self._report_head)

    def _on_frozen(self, event: BatchFrozen) -> None:
        payload = SettlementPayload(event.batch_id, event.batch_hash)
        self._timeline.after(self._ledger.commit_ms[0], self._ledger.file, 0, Kind.SETTLEMENT, payload)

    def _pay(self) -> None:
        batch = self._ledger.market.execution.state.batch
        if batch is not None:
            sections = decode_payload(batch.payload, len(self._ledger.signers)).sections
            paid = sum(line_amount(line) for section in sections for line in section.lines)
            self._attest(BatchSettled(batch.id, batch.task_root, to_u96(paid), (), ()))
