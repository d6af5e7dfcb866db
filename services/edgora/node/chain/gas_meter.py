"""Files GAS, which says what settling costs on the chain and how large a batch the chain takes (market.md 6).

Each validator asks its own Ethereum node to estimate the certified batch. Receipts would not do: their sender can
inflate the gas in them, and so one liar would move what everybody reports.

The cost of the last batch sets the fees. The ceiling follows the dearest of the recent batches, because a change of the
chain's rules hits batches of many users harder than small ones.
"""

import logging
from typing import NamedTuple

from edgora.market.model.records import BatchRecord
from edgora.market.payments.withdrawal import payload_of
from edgora.node.chain.facts import ChainFacts
from edgora.node.chain.settling import Settle
from edgora.node.view.member import Member, wait_at_most
from edgora.node.view.proofs import Proofs
from edgora.ports.chain import Chain
from edgora.wire.chain.settlement import payload_gas
from edgora.wire.errors import EdgoraError, NotFound, RuleRefused, TooLarge, Unavailable
from edgora.wire.ledger.blocks import Kind, ReceiptProof
from edgora.wire.market.events import BatchCertified
from edgora.wire.market.gas import MODEL_CEILING, MODEL_COST, GasReport
from edgora.wire.troubles import Trouble
from edgora.wire.units import ceil_div

_log = logging.getLogger("edgora.duty.gas")
POLL_S = 2.0
MEASURE_EVERY_MS = 60_000
"""The interval between estimates while batches get paid. Rules change seldom, and providers charge for each call."""
OVERDUE_MS = 10_000
"""A batch that stays unpaid is estimated at this interval."""
_FORGETTING = 64
"""Each estimate moves the peak cost down by this fraction of its distance from it."""
_MAX_COST = 2**32 - 1


def _next_peak(peak: int, cost: int) -> int:
    """Return the peak cost after a batch was estimated at `cost`."""
    if peak > 4 * cost:  # no difference between batches explains that: it is the guess after a refusal
        return peak // 2
    return max(cost, peak - (peak - cost) // _FORGETTING)


class _Seen(NamedTuple):
    """A batch, and when this node first saw it certified or last estimated it."""

    hash: bytes
    at_ms: int
    chain_block: int | None
    """The newest block of the chain that this node knew when it first saw the batch."""


class GasMeter:
    """Measures gas for this validator."""

    name = "gas"

    def __init__(self, member: Member, chain: Chain, proofs: Proofs, chain_facts: ChainFacts, settle: Settle) -> None:
        self._member, self._chain, self._proofs, self._chain_facts = member, chain, proofs, chain_facts
        self._settle = settle
        self.says = "no batch was measured yet"
        self._alarm = member.follower.wakeup_on(BatchCertified)
        self._seen = _Seen(b"", 0, None)
        self._measured_ms = 0
        self._measured_bytes = 0
        """The size of the payload that was estimated last."""
        self._peak_cost = 0
        """The cost of the dearest recent batch; 0 before the first estimate."""
        self._too_large = b""
        """The hash of the last batch for which the chain had too little gas."""

    @property
    def trouble(self) -> Trouble | None:
        """Why the chain cannot pay the certified batch. None if nothing is known against it."""
        batch = self._member.market.execution.state.batch
        if batch is None or batch.hash != self._too_large:
            return None
        return Trouble(
            f"batch {batch.id} is larger than the chain allows a transaction to be, and later ones wait for it",
            "it is cut into smaller ones once half of the validators find the same",
        )

    async def run(self) -> None:
        while True:
            self._alarm.clear()
            try:
                await self.measure_if_due()
            except EdgoraError as error:
                self.says = f"gas could not be measured: {error.detail}"
            await wait_at_most(POLL_S, self._alarm.wait())

    async def measure_if_due(self) -> None:
        """Estimate the certified batch, if it is time for that, and report a change."""
        member, latest = self._member, self._chain_facts.latest
        batch, now = member.market.execution.state.batch, member.clock.now_ms()
        if batch is None or batch.certified_epoch is None or latest is None:
            return
        if member.market.execution.validator_index(member.index) is None:
            return
        if self._seen.hash != batch.hash:
            self._seen = _Seen(batch.hash, now, latest.number)
        is_new = self._seen.chain_block is not None
        is_worth_a_call = now - self._measured_ms >= MEASURE_EVERY_MS or len(batch.payload) > 2 * self._measured_bytes
        if not (is_new and is_worth_a_call) and now - self._seen.at_ms < OVERDUE_MS:
            return
        proof = await self._proof_of(batch)
        earlier_block, self._seen = self._seen.chain_block, _Seen(batch.hash, now, None)
        self._measured_ms, self._measured_bytes = now, len(batch.payload)
        await self._measure(batch, proof, earlier_block)

    async def _proof_of(self, batch: BatchRecord) -> ReceiptProof | None:
        """Wait a moment for the header that covers the batch's receipt. None if this node cannot prove the batch."""
        for _ in range(4):
            archived = self._member.follower.archive.batches.peek(batch.id)
            if archived is None or archived.settlement_tx is None or archived.frozen.batch_hash != batch.hash:
                return None
            try:
                return self._proofs.for_contract(archived.settlement_tx)
            except NotFound, Unavailable:
                await self._member.wait_for_block(POLL_S / 4)
        return None

    async def _measure(self, batch: BatchRecord, proof: ReceiptProof | None, earlier_block: int | None) -> None:
        market = self._member.market
        standing = market.gas_report(self._member.index)
        cap, cost = await self._chain.gas_cap(), standing.cost
        if not self._peak_cost:  # what was learnt before a restart is in our report
            self._peak_cost = max(cost, cap * MODEL_COST // max(standing.ceiling, 1))
        model_gas = payload_gas(payload_of(batch), market.execution.validators, len(proof.headers) - 1 if proof else 0)
        try:
            gas = None if proof is None else await self._estimate(batch, proof, earlier_block)
        except RuleRefused as error:
            if error.rule != "OutOfGas":
                raise
            gas = cap + 1
        except TooLarge:
            gas = cap + 1
        # An estimate does not know the limits of the pool, such as those on a transaction's bytes and fee.
        if batch.hash == self._settle.too_large or (gas is not None and gas > cap):
            self._too_large = batch.hash
            _log.warning("batch too large for the chain", extra={"batch": batch.id, "cap": cap})
            # A chain does not say by how much. Batches of half the size find that out, or are halved again.
            self._peak_cost = max(self._peak_cost, 2 * cap * MODEL_COST // model_gas)
        elif gas is not None and batch.lines:  # an empty batch says little about those that users pay for
            cost = min(ceil_div(gas * MODEL_COST, model_gas), _MAX_COST)
            self._peak_cost = _next_peak(self._peak_cost, cost)
            self._too_large = b""
        measured = GasReport(cost, min(cap * MODEL_COST // max(self._peak_cost, 1), MODEL_CEILING))
        self.says = f"settling takes {cost / 10:g} % of the model's gas; a batch may have {measured.ceiling:,} of it"
        if self._is_news(measured, standing):
            await self._member.submit_tx(Kind.GAS, measured)

    async def _estimate(self, batch: BatchRecord, proof: ReceiptProof, earlier_block: int | None) -> int | None:
        """Return the gas that settling takes. If the batch has just been paid, ask what it took in `earlier_block`."""
        for block in (None,) if earlier_block is None else (None, earlier_block):
            try:
                return await self._chain.settle_gas(batch.id, batch.task_root, batch.payload, proof, block)
            except RuleRefused as error:
                if error.rule != "SettlementOutOfOrder":
                    raise
        return None

    def _is_news(self, measured: GasReport, standing: GasReport) -> bool:
        """Whether a report is worth a transaction. Changes for the worse count sooner: validators would bear them."""
        cost_changed = not 90 * standing.cost <= 100 * measured.cost <= 102 * standing.cost
        ceiling_changed = not 95 * standing.ceiling <= 100 * measured.ceiling <= 110 * standing.ceiling
        return ceiling_changed or (cost_changed and self._member.genesis.market.gas_price > 0)
