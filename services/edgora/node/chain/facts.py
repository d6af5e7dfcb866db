"""Files CHAIN_FACT transactions, which attest chain events and that this validator sees the chain (contracts.md 9).

Rule 1: facts are attested in chain order and in one lane (a numbered sequence of our transactions), once their block is
        deep enough. Deep enough means that `confirmations` blocks follow it. Without that setting the block must be
        final. If the chain has never reported finality, it must be 12 blocks deep. On a
        development chain it must have stood for two seconds, by when the chain has saved it. Only deposits do not wait
        there if the faucet or another validator announces them: a user waits for those, and a lost one is retracted
        (rule 5).
Rule 2: the read cursor advances only after the attestations have their receipts. A fact that the ledger already has
        from us is not attested again.
Rule 3: a Head is a heartbeat that says that we see the chain. We file one at once when a task waits for one, and
        whenever `market.duties.head_due` says so: periodically while the market is busy, and when another validator's
        Head is much newer than ours.
Rule 4: nothing is attested if the chain is not the one that the ledger knows (`node.chain.memory`).
Rule 5: facts that a chain rollback has undone are retracted once the replacing blocks are deep enough.
Rule 6: a list of logs is checked against the contract's state: that of new blocks before the cursor passes them
        (`node.chain.reader`), and that of old ones afterwards (`node.chain.review`).
Rule 7: providers charge for each call. While nobody waits for a real chain, it is polled seldom, and its blocks are left
        unread for a while if the contract's storage stays the same.
"""

import asyncio
import logging
from collections.abc import Sequence
from itertools import batched

from edgora.market.duties import head_due
from edgora.market.payments.facts import is_known_kind
from edgora.node.chain.memory import ChainMemory
from edgora.node.chain.reader import FactReader
from edgora.node.chain.rollback import cancelling_fact, describe_fatal_loss, fatal_loss_fix
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.chain import Chain, ChainBlock, FoundFact, HistoryExpired, LogsMissing, check_development
from edgora.ports.journal import Journal
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import Kind, LedgerCode, Receipt
from edgora.wire.market.transactions import ChainFact, Code, Deposited, Head, code_name
from edgora.wire.troubles import Trouble

_log = logging.getLogger("edgora.duty.chain")
CONFIRM_AGE_MS = 2_000
"""On a development chain, how long after we first see a block its facts are attested."""
DEFAULT_CONFIRMATIONS = 12
"""The default number of confirmations on a chain that does not report finality."""
IDLE_POLL_MS = 20_000
"""The polling interval while nobody waits for the chain."""
IDLE_READ_MS = 300_000
"""The interval at which blocks are read although the contract has not changed."""
BLOCK_S = 2.0
"""The polling interval, equal to a development chain's block interval. A slower chain is polled twice per block."""
MAX_BACKOFF_S = 15.0
"""The cap of the exponential backoff while the chain is unreachable. The node is not ready until its next poll."""
PASSING_FAILURES = 2
"""So many polls in a row may fail before the chain counts as not seen."""
SILENCE_MS = 10_000
"""A chain that owes an answer for so long is reported, although its requests have not timed out yet."""
STALLED_S = 60
"""A chain has stalled if its newest block is older than this plus ten block intervals."""
RECENT_BLOCKS = 128
"""No Ethereum client lets blocks this young expire."""
TASK_WAIT_MS = 15_000
"""Roughly how long a task waits for Heads. We may have to file several Heads in that time."""
MIN_HEAD_GAP_MS = 1_000
"""The minimum interval between Heads filed for waiting tasks. It gives the other validators time to answer."""
MAX_POLL_S = 15.0
"""The cap of the polling interval on a slow chain."""
BLOCKS_PER_QUERY = 1_000
"""The maximum number of blocks in one query for events."""
MAX_IN_FLIGHT = 32
"""The maximum number of attestations in flight. It is smaller than the gap that the ledger allows in a lane."""
_RPC_FIX = "check the Ethereum node, and the --rpc that this node was given"
LOGS_DISAGREE = "the chain's logs disagree with the contract"
LOGS_FIX = "the node reads them again. If this lasts, give it the --rpc of another provider"


class _LedgerFailed(EdgoraError):
    """A fact could not be filed, which says nothing about the chain."""


class ChainFacts:
    """Watches the chain for this validator."""

    name = "chain_facts"

    def __init__(
        self, member: Member, chain: Chain, journal: Journal, confirmations: int | None, first_block: int = 0
    ) -> None:
        """`confirmations=None` selects the default of rule 1. The contract was deployed in `first_block`."""
        self._member, self._chain = member, chain
        self.says = "the chain was not looked at yet"
        """The duty's status line in /v1/status."""
        self.latest: ChainBlock | None = None
        """The chain's newest block; None before the first poll, and while the chain is not trusted (rule 4)."""
        self.unseen: Trouble | None = None
        """Why this node does not see the chain. None while it does."""
        self._failures = 0
        """The number of polls in a row that the chain has failed."""
        self._asked_ms: int | None = None
        """Since when the chain has not said what its newest block is."""
        self._first_seen: dict[int, tuple[bytes, int]] = {}
        """For each block number, the block's hash and when we first saw it. Unused where blocks become final."""
        self._head_requested_ms = 0
        """When a task last asked for a Head."""
        self._wake = asyncio.Event()
        self._expects_deposit = False
        self._confirms_by_age = confirmations is None and member.genesis.is_development
        """Whether a block is attested by its age, as on a development chain, instead of by its depth."""
        self.memory = ChainMemory(journal, first_block, tolerates_rollback=self._confirms_by_age)
        self._confirmations = confirmations
        self._is_development = member.genesis.is_development
        self._reader = FactReader(chain, forgets_blocks=self._is_development)
        self.review_wanted = asyncio.Event()
        """Set when blocks behind the cursor may have facts that the ledger lacks."""
        self.is_catching_up = False
        """Whether more than one query's blocks are deep enough and unread."""
        self._has_skipped_facts = False
        """Whether this server has read facts while it had no vote. Some may still need it once it has one."""
        self._depth = 0
        """The number of blocks that were not deep enough at the last reading."""
        self._next_read_ms = 0
        """Until then, an unchanged contract needs no reading."""

    @property
    def lag_s(self) -> int:
        """How long a fact is on the chain before it is attested."""
        if self._confirms_by_age:
            return CONFIRM_AGE_MS // 1000
        if self._confirmations is None and not self.memory.has_finality:
            return DEFAULT_CONFIRMATIONS * self._chain.block_ms // 1000
        return self._depth * self._chain.block_ms // 1000

    @property
    def distrust(self) -> Trouble | None:
        """How the chain differs from the one that the ledger knows. None if it does not."""
        return Trouble(self.memory.trouble, self.memory.fix) if self.memory.trouble else None

    def silence(self) -> Trouble | None:
        """Return that the chain does not answer, or None if it does."""
        if self._asked_ms is None or self._member.clock.now_ms() - self._asked_ms < SILENCE_MS:
            return None
        return Trouble("the chain does not answer, so nobody is paid", _RPC_FIX)

    async def look(self) -> None:
        """Wake the duty to file a Head now, because a task is waiting until the validators see the chain."""
        self._head_requested_ms = self._member.clock.now_ms()
        self._wake.set()

    def expect_deposit(self) -> None:
        """On a development chain, look for new deposits now."""
        if self._confirms_by_age:
            self._expects_deposit = True
            self._wake.set()

    def observe_block(self, applied: AppliedBlock) -> None:
        """Look at the chain as soon as another validator has attested a deposit, or filed a Head that a task waits for."""
        for signed, receipt in zip(applied.stored.block.txs, applied.stored.receipts, strict=True):
            if signed.tx.kind == Kind.CHAIN_FACT and not receipt.code:
                fact = decode(signed.tx.payload, ChainFact)
                if isinstance(fact.fact, Deposited) and not self._member.market.has_fact(fact, self._member.index):
                    self.expect_deposit()
                elif isinstance(fact.fact, Head) and not self._member.market.chain_seen() and self._is_head_due():
                    self._wake.set()

    async def run(self) -> None:
        """Poll the chain and attest new facts, until cancelled."""
        delay_s = BLOCK_S
        while True:
            self._wake.clear()
            has_worked = await self.try_poll()
            idle_until_ms = self._member.clock.now_ms() + IDLE_POLL_MS
            delay_s = self._poll_delay_s() if has_worked else min(2 * delay_s, MAX_BACKOFF_S)
            await wait_at_most(delay_s, self._wake.wait())
            while has_worked and self._member.clock.now_ms() < idle_until_ms and not self._is_awaited():
                await wait_at_most(BLOCK_S, self._wake.wait())

    def _is_awaited(self) -> bool:
        """Whether somebody may be waiting for news of the chain (rule 7). This makes no call."""
        member = self._member
        if self._is_development or self._wake.is_set() or self.latest is None:
            return True
        is_registered = (own := member.own_record) is not None and own.registered
        is_paying = member.market.execution.state.batch is not None
        return (
            not is_registered
            or is_paying
            or self._reader.has_change(self.memory.last_read_block)
            or self._is_head_due()
        )

    async def try_poll(self) -> bool:
        """Poll once, and return whether that worked. If not, `says` has the cause, and so has `unseen` if it lasts."""
        try:
            await self.poll_once()
        except _LedgerFailed as error:
            self.says = f"the ledger takes no facts: {error.detail}"
            return False
        except HistoryExpired:
            first = self.memory.last_read_block + 1
            self.unseen = Trouble(
                f"the Ethereum node has dropped the history from block {first} on, which this node has yet to read",
                "give it an --rpc that has those blocks. If other validators have attested them, you can set "
                "EDGORA_CONTRACT_BLOCK to a later block instead",
            )
            self.says = str(self.unseen)
            return False
        except EdgoraError as error:
            self._failures += 1
            cause, fix = "the chain is unreachable", _RPC_FIX
            if isinstance(error, LogsMissing):
                cause, fix = LOGS_DISAGREE, LOGS_FIX
            self.says = f"{cause}: {error.detail}"
            if self._failures > PASSING_FAILURES or self.latest is None:
                self.unseen = Trouble(self.says, error.fix or fix)
            return False
        self._failures, self.unseen = 0, None
        return True

    async def poll_once(self) -> None:
        """Poll the chain once and attest new facts. Raises Unavailable if the chain is unreachable."""
        expects_deposit, self._expects_deposit = self._expects_deposit, False
        if self._has_skipped_facts and self._member.market.execution.validator_index(self._member.index) is not None:
            self._has_skipped_facts = False
            self.review_wanted.set()
        self._asked_ms = self._asked_ms or self._member.clock.now_ms()
        latest = await self._chain.latest()
        self._asked_ms = None
        await check_development(self._chain, self._member.genesis)
        if not self._is_development:  # there each poll has a block or two to read, so roots would save nothing
            await self._reader.watch(latest, self.memory.last_read_block)
        now = self._member.clock.now_ms()
        if now < self._next_read_ms and self._reader.is_unchanged(self.memory.last_read_block, latest):
            self.latest = latest
            await self._file_head_if_due(latest)
            self.says = self._describe(latest)
            return
        self._next_read_ms = 0
        await self.memory.check_chain(self._chain, latest)
        if self.memory.lost_fact_block:
            await self._retract(latest)
        if self.memory.trouble:  # a sentence that says why the chain is not trusted (rule 4)
            self.latest = None
            self.says = str(self.distrust)
            return
        self.latest = latest
        await self._file_head_if_due(latest)
        await self._attest_new_facts(latest, expects_deposit=expects_deposit)
        self._next_read_ms, self.says = now + IDLE_READ_MS, self._describe(latest)

    def _describe(self, latest: ChainBlock) -> str:
        says = f"attested up to chain block {self.memory.last_read_block} of {latest.number}"
        age_s = self._member.clock.now_ms() // 1000 - latest.time_s
        if not self._is_development:  # such a chain makes blocks only for transactions
            if age_s > STALLED_S + 10 * self._chain.block_ms // 1000:
                says += f"; the chain has made no block for {age_s} s: it has stalled, or makes no empty blocks"
                says += " (without finality, such a chain needs EDGORA_CONFIRMATIONS=0)"
            if not self._reader.has_roots:
                says += "; the provider does not answer eth_getProof, so each block costs a request"
        missing = self.memory.fact_log.lost_deposits_message
        return f"{says}; {missing}" if missing else says

    def _poll_delay_s(self) -> float:
        """Return the seconds until the next poll: the usual interval, or less if a block gets old enough sooner."""
        now = self._member.clock.now_ms()
        waits_ms = [seen_ms + CONFIRM_AGE_MS - now for _, seen_ms in self._first_seen.values()]
        half_block_s = self._chain.block_ms / 2000
        interval_s = min(max(BLOCK_S, half_block_s), MAX_POLL_S)
        interval_s -= now / 1000 % interval_s  # all validators look at the same moment, so their facts share a block
        return min([interval_s, *(wait_ms / 1000 for wait_ms in waits_ms if wait_ms > 0)])

    # ---- Head

    def _is_head_due(self) -> bool:
        """Whether rule 3 asks for a Head."""
        member = self._member
        if member.market.execution.validator_index(member.index) is None:
            return False  # it would be refused, and so be due again at every poll
        now = member.ledger_ms()
        task_waits = self._member.clock.now_ms() - self._head_requested_ms < TASK_WAIT_MS
        heads = member.market.heads()
        own_head_ms = heads[member.index].filed_ms if member.index in heads else 0
        urgent = task_waits and not member.follower.chain_seen(now) and now - own_head_ms >= MIN_HEAD_GAP_MS
        return urgent or head_due(member.market, member.index, now, posted_ms=self._head_requested_ms)

    async def _file_head_if_due(self, latest: ChainBlock) -> None:
        if self._is_head_due():
            # A Head is no event of the chain, so its two indices are placeholders.
            fact = ChainFact(latest.hash, tx_index=0, log_index=0, fact=Head(latest.number, latest.time_s))
            await self._file(fact)

    async def _file(self, fact: ChainFact) -> Receipt:
        try:
            return await self._member.submit_tx(Kind.CHAIN_FACT, fact)
        except EdgoraError as error:
            raise _LedgerFailed(error.detail) from error

    # ---- facts

    async def _retract(self, latest: ChainBlock) -> None:
        """Retract the facts that a chain rollback has undone.

        If the rollback goes beyond this node's log, or lost state that the contract needs to make payments, only set
        `memory.trouble`. A development chain may go back beyond the log, and is then read again.
        """
        memory = self.memory
        if not self._confirms_by_age and await self._deep_enough(latest) < memory.lost_fact_block:
            return  # the replacing blocks are not deep enough yet
        rollback = await memory.fact_log.find_rollback(self._chain)
        lost = () if rollback is None else rollback.lost
        lost_state = await describe_fatal_loss(self._chain, lost)
        if lost_state or (rollback is None and not self._confirms_by_age):
            memory.trouble = f"the chain was rolled back and lost {lost_state or 'more than this node remembers'}"
            memory.fix = fatal_loss_fix(is_development=self._is_development)
            return
        retractions = [fact for fact in map(cancelling_fact, lost) if fact is not None]
        await self.attest(retractions)
        memory.rewind(rollback)
        self.review_wanted.set()  # one that is under way may hold lost facts
        _log.warning(
            "the chain was rolled back", extra={"lost": len(lost), "missing": memory.fact_log.lost_deposits_message}
        )

    async def _attest_new_facts(self, latest: ChainBlock, *, expects_deposit: bool) -> None:
        """Attest the facts of all unread blocks that are now deep enough."""
        confirmed = await self._deep_enough(latest)
        self._depth = max(0, latest.number - confirmed)
        while self.memory.last_read_block < confirmed:
            last = min(self.memory.last_read_block + BLOCKS_PER_QUERY, confirmed)
            self.is_catching_up = last < confirmed
            await self._require_history(self.memory.last_read_block + 1, latest)
            reading = await self._reader.read(self.memory.last_read_block + 1, last, confirmed)
            await self._attest_unknown(reading.facts)
            await self.memory.mark_read(self._chain, reading.last, reading.facts)
            if not reading.is_checked:
                self.review_wanted.set()
        if expects_deposit and self.memory.last_read_block < latest.number:
            await self._attest_deposits(latest)

    async def _require_history(self, number: int, latest: ChainBlock) -> None:
        """Raise HistoryExpired if the Ethereum node silently lacks an old block. It then lists no events for it either."""
        if self._confirms_by_age or latest.number - number < RECENT_BLOCKS:
            return
        try:
            if await self._chain.block(number) is not None:
                return
        except HistoryExpired:
            return  # a client that says so would have said it of the events, too
        raise HistoryExpired(f"block {number} is gone")

    async def _attest_deposits(self, latest: ChainBlock) -> None:
        """Attest the deposits of young blocks, up to the first block with any other fact."""
        facts = await self._chain.events(self.memory.last_read_block + 1, latest.number)
        others = (item.block_number for item in facts if not isinstance(item.fact.fact, Deposited))
        end = min(others, default=latest.number + 1)
        if deposits := [item for item in facts if item.block_number < end]:
            await self._attest_unknown(deposits)
            await self.memory.mark_read(self._chain, deposits[-1].block_number, deposits)

    async def _attest_unknown(self, found: Sequence[FoundFact]) -> None:
        if Code.FACT_UNFIT in await self.attest([item.fact for item in found]):
            self.review_wanted.set()  # the ledger may lack an earlier fact

    async def attest(self, facts: Sequence[ChainFact]) -> list[int]:
        """Attest, in this order, those facts that the ledger does not have from us. Return the receipts' codes."""
        if self._member.market.execution.validator_index(self._member.index) is None:
            self._has_skipped_facts |= bool(facts)
            return []  # the ledger would refuse each, from each seller
        market = self._member.market
        facts = [fact for fact in facts if is_known_kind(market.execution, fact.fact)]
        facts = [fact for fact in facts if not market.has_fact(fact, self._member.index)]
        codes: list[int] = []
        for batch in batched(facts, MAX_IN_FLIGHT, strict=False):
            codes += await asyncio.gather(*map(self._attest, batch))
        return codes

    async def _attest(self, fact: ChainFact) -> int:
        receipt = await self._file(fact)
        if receipt.code not in {LedgerCode.OK, Code.FACT_GIVEN}:  # FACT_GIVEN: we have attested it before
            extra = {"fact": type(fact.fact).__name__, "rule": code_name(receipt.code), "block": fact.block_hash}
            _log.warning("fact refused", extra=extra)
        return receipt.code

    async def _deep_enough(self, latest: ChainBlock) -> int:
        """Return the number of the highest block whose facts may be attested now."""
        if self._confirms_by_age:
            return await self._old_enough(latest, CONFIRM_AGE_MS)
        if self._confirmations is not None:
            return latest.number - self._confirmations
        final = await self._chain.finalised_block()
        if final is not None:
            self.memory.remember_finality()
            return final
        if self.memory.has_finality:  # geth names no finalised block for a while after it has started
            fix = "wait for its consensus client; if it will never report finality again, set EDGORA_CONFIRMATIONS"
            raise Unavailable("the Ethereum node names no finalised block, as it did before", fix=fix)
        return latest.number - DEFAULT_CONFIRMATIONS

    async def _old_enough(self, latest: ChainBlock, age_ms: int) -> int:
        """Return the number of the highest block that we saw at least `age_ms` ago and is still canonical."""
        now = self._member.clock.now_ms()
        self._first_seen = {n: seen for n, seen in self._first_seen.items() if n > self.memory.last_read_block}
        earlier_hash, _ = self._first_seen.get(latest.number, (None, 0))
        if latest.number > self.memory.last_read_block and earlier_hash != latest.hash:
            self._first_seen[latest.number] = (latest.hash, now)
        old_blocks = sorted(number for number, (_, seen) in self._first_seen.items() if now - seen >= age_ms)
        confirmed = 0
        known_hashes = {latest.number: latest.hash, latest.number - 1: latest.parent}  # known without a query
        for number in reversed(old_blocks):
            seen_hash, _ = self._first_seen[number]
            is_known = seen_hash == known_hashes.get(number)
            if is_known or ((block := await self._chain.block(number)) and seen_hash == block.hash):
                confirmed = number
                break
            del self._first_seen[number]  # the chain has replaced this block
        return min(confirmed, latest.number)
