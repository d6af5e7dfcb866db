"""Pays batches: files SETTLEMENT on the ledger, then calls `settle` and `refund` on the chain (market.md 6).

A batch is first frozen (its tasks are fixed), then certified by a SETTLEMENT, and then paid. A lock is money that a UE
has put aside on the chain for one task.

Validators take turns. The ledger state determines the first validator (`duty.first`), and each further one follows two
chain blocks later. A dead validator therefore only delays the payment. If another validator was faster, the contract
reverts with SettlementOutOfOrder, which means that the batch is settled.

If users pay for gas, their payment goes to the validator whose turn is first. While gas costs more than users pay, the
batch waits. It waits at most half of `margin_ms`, the safety margin between ledger time and chain time, because a
longer wait would put the servers' money at risk.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress

from cachetools import FIFOCache

from edgora.market.duties import SettlementDuty, refundable_locks, settlement_duty
from edgora.market.model.records import BatchRecord, Lock
from edgora.node.chain.facts import ChainFacts
from edgora.node.chain.rollback import fatal_loss_fix
from edgora.node.duties.turns import Turns
from edgora.node.view.archive import CACHED_RECORDS
from edgora.node.view.member import Member, wait_at_most
from edgora.node.view.proofs import Proofs
from edgora.ports.chain import Chain, FeeAboveCap, NeverAccepted
from edgora.ports.tracing import Stage
from edgora.wire.chain.settlement import lock_key
from edgora.wire.errors import EdgoraError, NotFound, RuleRefused, TooLarge, Unavailable, Unknown
from edgora.wire.ledger.blocks import Kind, ReceiptProof
from edgora.wire.market.events import BatchCertified, BatchClosed, BatchFrozen
from edgora.wire.market.transactions import code_name
from edgora.wire.troubles import Trouble

_log = logging.getLogger("edgora.duty.settle")
TURN_MS = 2_000
"""The minimum length of each validator's turn."""
POLL_S = 0.5
"""The polling interval."""
GAS_POLL_MS = TURN_MS // 2
"""The interval between gas price queries. The first validator sees a lower price before the second one's turn."""
RESEND_MS = 10_000
"""The delay before a chain transaction that had no effect is sent again."""
_MAX_SENT_TIMES = 1_024
"""Beyond this many remembered send times, those older than RESEND_MS are dropped."""


class Settle:
    """Settles batches and refunds locks when it is this validator's turn."""

    name = "settle"

    def __init__(self, member: Member, chain: Chain, proofs: Proofs, chain_facts: ChainFacts) -> None:
        self._member, self._chain, self._proofs, self._chain_facts = member, chain, proofs, chain_facts
        self.says = "no batch waits"
        """What this duty is doing, for the node's health report."""
        self._alarm = member.follower.wakeup_on(BatchFrozen, BatchCertified, BatchClosed)
        self.gas_used = FIFOCache[int, int](CACHED_RECORDS)
        """The gas used by each recent settlement that this node sent, by batch id."""
        self.too_large = b""
        """The hash of the last batch that the Ethereum node refused to take. `GasMeter` acts on it."""
        self._turns = Turns(member, TURN_MS)
        self._refund_turns = Turns(member, TURN_MS)
        """Separate from the turns for batches, which restart whenever no batch waits."""
        self._last_paid_id = 0
        """The id of the last batch that we know the contract has paid.

        The settlement is still resent until the ledger has learnt of the payment, because the chain may drop the block.
        The contract is asked first whether it has the batch, so a duplicate costs no gas.
        """
        self._sent_ms: dict[bytes | int, int] = {}
        """When each batch (by id) and each refund (by lock key) was last sent to the chain."""
        self._gas_price = 0
        """The last known gas price in wei."""
        self._gas_queried_ms = 0
        self._obstacle: Trouble | None = None
        """Why the last attempt to settle could not succeed. None if it could."""

    @property
    def progress(self) -> Trouble:
        """The status line as the cause of a delay, with the fix if the line names an obstacle."""
        return self._obstacle if self._obstacle and self.says == str(self._obstacle) else Trouble(self.says)

    async def run(self) -> None:
        """File settlements, pay batches and refund locks, until cancelled."""
        while True:
            self._alarm.clear()
            duty = settlement_duty(self._member.market)
            if duty is None:
                self.says, self._obstacle = "no batch waits", None
                self._turns.clear()
            elif duty.certify:
                await self._certify(duty)
            else:
                await self._settle(duty)
            await self._refund_expired()
            await wait_at_most(POLL_S, self._alarm.wait())

    async def _certify(self, duty: SettlementDuty) -> None:
        batch_id, self._obstacle = duty.payload.batch_id, None
        self.says = f"batch {batch_id} is frozen and waits for its SETTLEMENT"
        if not self._turns.is_our_turn((duty.payload.batch_hash, "frozen"), duty.first):
            return
        receipt = await self._member.submit_tx(Kind.SETTLEMENT, duty.payload)
        _log.info("settlement filed", extra={"batch": batch_id, "rule": code_name(receipt.code)})

    async def _settle(self, duty: SettlementDuty) -> None:
        member, record = self._member, duty.record
        if self._chain_facts.memory.trouble:  # the chain was rolled back
            self.says = f"batch {record.id} is not paid: {self._chain_facts.memory.trouble}"
            return
        self.says = str(self._obstacle or f"batch {record.id} is certified and waits for the chain")
        if self._last_paid_id == record.id:
            self.says = f"batch {record.id} is paid, which the ledger learns when that block is deep enough"
        now = member.clock.now_ms()
        if await self._gas_too_expensive(record, now):
            self._turns.clear()  # restart the turns once gas is cheaper, or all validators would settle at once
            return
        our_turn = self._turns.is_our_turn((record.hash, "certified"), duty.first, self._chain.block_ms)
        if not our_turn or now - self._sent_ms.get(record.id, 0) < RESEND_MS:
            return
        archived = member.follower.archive.batches.get(record.id)
        if archived is None or archived.settlement_tx is None:
            self.says = f"batch {record.id}: its SETTLEMENT is older than this node's blocks; others settle it"
            return
        try:
            proof = self._proofs.for_contract(archived.settlement_tx)
        except NotFound, Unavailable:
            return  # the header that covers the receipt is not certified yet
        await self._send(record, archived.tasks, proof, now)

    async def _send(self, record: BatchRecord, tasks: Sequence[bytes], proof: ReceiptProof, now: int) -> None:
        """Call `settle` on the contract to pay a batch."""
        member = self._member
        is_repeated = record.id in self._sent_ms
        self._sent_ms[record.id], self._obstacle = now, None
        try:
            if is_repeated and (await self._chain.head()).batch_id >= record.id:
                self._last_paid_id = record.id
                return
            mined = await self._chain.settle(member.signer, record.id, record.task_root, record.payload, proof)
        except RuleRefused as error:
            if error.rule == "SettlementOutOfOrder":
                await self._learn_why_out_of_order(record.id)
            else:
                _log.warning("settle reverted", extra={"batch": record.id, "rule": error.rule})
        except (TooLarge, NeverAccepted) as error:  # pools have limits, and no common words for them
            self.too_large = record.hash
            _log.warning("settle refused", extra={"batch": record.id, "detail": error.detail})
        except Unknown as error:
            _log.warning("settle outcome unknown", extra={"batch": record.id, "detail": error.detail})
        except FeeAboveCap as error:
            self._obstacle = Trouble(f"fees are above this node's cap: {error.detail}", error.fix or "")
            self.says = str(self._obstacle)
        except Unavailable as error:
            del self._sent_ms[record.id]
            self.says = f"the chain is unreachable: {error.detail}"
        else:
            self._last_paid_id = record.id
            self.gas_used[record.id] = mined.gas_used
            span_key = (record.id, member.index)
            for task in tasks:
                member.record_span(
                    task, Stage.CHAIN, now, *span_key, batch=record.id, gas=mined.gas_used, lines=len(tasks)
                )
            _log.info("batch settled", extra={"batch": record.id, "gas": mined.gas_used, "chain_tx": mined.tx_hash})

    async def _learn_why_out_of_order(self, batch_id: int) -> None:
        """Usually another validator was faster. But the contract says the same if it lacks an earlier batch."""
        self._last_paid_id = batch_id
        with suppress(Unavailable):
            if (next_id := (await self._chain.head()).batch_id + 1) < batch_id:
                fix = fatal_loss_fix(is_development=self._member.genesis.is_development)
                self._obstacle = Trouble(f"the chain was rolled back and lost the payment of batch {next_id}", fix)
                self.says, self._last_paid_id = str(self._obstacle), 0

    async def _gas_too_expensive(self, batch: BatchRecord, now: int) -> bool:
        """Whether the batch should wait because gas costs more than users pay for it."""
        params = self._member.genesis.market
        user_price = 1_000 * params.gas_price  # from gwei per million gas to wei per gas
        if not user_price or self._last_paid_id == batch.id or now - batch.frozen_ms > params.margin_ms // 2:
            return False
        if now - self._gas_queried_ms >= GAS_POLL_MS:
            with suppress(Unavailable):  # `_send` reports an unreachable chain
                self._gas_price = await self._chain.gas_price()
            self._gas_queried_ms = now
        if self._gas_price > user_price:
            prices = f"it costs {self._gas_price:,} wei, users pay {user_price:,}"
            self.says = f"batch {batch.id} waits until gas is cheaper: {prices}"
        return self._gas_price > user_price

    # ---- refunds

    async def _refund_expired(self) -> None:
        """Refund expired locks that can no longer pay for a task. If users pay for gas, they refund their own."""
        latest = self._chain_facts.latest  # the chain's newest block
        if latest is None or self._member.genesis.market.gas_price:
            return
        member = self._member
        now = member.clock.now_ms()
        chain_s = max(latest.time_s, now // 1000 - 1)  # an idle chain's last block may be old, so use our clock, too
        locks = {bytes(lock_key(lock.ue, lock.offer)): lock for lock in refundable_locks(member.market, chain_s)}
        self._refund_turns.keep_only(locks)
        for key, lock in locks.items():
            first = int.from_bytes(key[:8], "big") % member.market.execution.validators  # the same on all validators
            our_turn = self._refund_turns.is_our_turn(key, first, self._chain.block_ms)
            if our_turn and now - self._sent_ms.get(key, 0) >= RESEND_MS:
                self._sent_ms[key] = now
                await self._refund_lock(lock)
        if len(self._sent_ms) > _MAX_SENT_TIMES:
            self._sent_ms = {
                sent_key: sent_ms for sent_key, sent_ms in self._sent_ms.items() if now - sent_ms < RESEND_MS
            }

    async def _refund_lock(self, lock: Lock) -> None:
        try:
            await self._chain.refund(self._member.signer, lock.ue, lock.offer)
            _log.info("lock refunded", extra={"task": lock.offer})
        except RuleRefused as error:
            # Another validator was faster, or the UE is a contract that must claim the refund with its own gas.
            _log.info("refund reverted", extra={"task": lock.offer, "rule": error.rule})
        except EdgoraError as error:
            self.says = f"a refund could not be sent: {error.detail}"
