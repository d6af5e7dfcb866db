"""Reads past blocks again until their facts add up to the contract's state, and attests those that the ledger lacks.

This covers the blocks that `node.chain.reader` has not checked: those of a long outage, and those that an earlier release
read. A review runs at each start and when `ChainFacts` asks for one, and begins where the last one ended. It compares
at the newest block, because providers prune older states. New facts do not wait for it (contracts.md 9).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched

import msgspec

from edgora.foundation.decoding import prepared
from edgora.node.chain.facts import BLOCK_S, BLOCKS_PER_QUERY, LOGS_DISAGREE, LOGS_FIX, ChainFacts
from edgora.node.chain.late_facts import LateFacts
from edgora.node.chain.rollback import kept_block
from edgora.node.chain.tally import Tally
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.chain import Chain, FoundFact, HistoryExpired
from edgora.ports.journal import Journal
from edgora.wire.chain.coins import format_money
from edgora.wire.errors import EdgoraError
from edgora.wire.troubles import Trouble

_log = logging.getLogger("edgora.duty.chain")
_TALLY_KEY = "chain.tally"
"""The journal key of the tally with which the last review ended."""
_FIRST_PAUSE_S = 10.0
_MAX_PAUSE_S = 3_600.0
"""The pause between two readings doubles up to this."""
_SURPLUS_READINGS = 10
"""Ether that so many readings do not explain, in about an hour and a half, counts as forced on the contract."""
_VIEWS_PER_BLOCK = 128
"""So many accounts or locks are compared at one block, well before its state is pruned."""
_TRIES = 3
"""How often the newest blocks are read before a difference is blamed on the older ones."""


class ChainReview:
    """The duty that checks what this node has read of the chain's past."""

    name = "chain_review"

    def __init__(self, member: Member, chain: Chain, journal: Journal, facts: ChainFacts, first_block: int) -> None:
        """The contract was deployed in `first_block`."""
        self._member, self._chain, self._journal, self._facts = member, chain, journal, facts
        self._empty = Tally(max(0, first_block - 1))
        self.says = "no blocks wait for a second reading"
        self.trouble: Trouble | None = None
        """What the logs lack. None unless two readings in a row have shown it."""
        self._surplus_wei = 0
        """The ether that the facts did not explain at the last comparison."""
        if facts.memory.last_read_block > self._empty.block:
            facts.review_wanted.set()

    async def run(self) -> None:
        while True:
            await self._facts.review_wanted.wait()
            while self._facts.latest is None or self._facts.is_catching_up:
                await self._member.wait_for_block(BLOCK_S)
            self._facts.review_wanted.clear()
            await self._review(self._facts.memory.last_read_block)
            await asyncio.sleep(_FIRST_PAUSE_S)

    def _stored_tally(self, end: int) -> Tally:
        with suppress(msgspec.DecodeError):  # there is none, or it is damaged and gets rebuilt
            tally = msgspec.json.decode(self._journal.get(_TALLY_KEY) or b"", type=prepared(Tally))
            if self._empty.block <= tally.block <= end:
                return tally
        return self._empty

    async def _review(self, end: int) -> None:
        """Review the blocks up to `end`. Return early if a new review is wanted."""
        stored = self._stored_tally(end)
        base = self._empty if stored.surplus_wei else stored  # today's provider may explain it
        found: dict[tuple[int, int, int], FoundFact] = {}  # of all readings, since each may lack something else
        read_to, readings, pause_s = base.block, 0, _FIRST_PAUSE_S
        while not self._facts.review_wanted.is_set():
            self.says = str(self.trouble or f"reads chain blocks {base.block + 1} to {end} again")
            try:
                while read_to < end:
                    last = min(read_to + BLOCKS_PER_QUERY, end)
                    with suppress(HistoryExpired):  # later blocks may still have facts that the ledger lacks
                        for item in await self._chain.events(read_to + 1, last):
                            found[item.block_number, item.fact.tx_index, item.fact.log_index] = item
                    read_to = last
                facts = [found[place] for place in sorted(found)]
                late = LateFacts(self._member, self._chain, self._facts, [item.fact for item in facts])
                await late.attest()
                tally = base.plus(facts, end)
                missing, verdict = await self._judge(tally, stored.surplus_wei, readings + 1)
                if not missing:
                    self.trouble = None
                    await self._finish(tally, late, verdict)
                    return
                if readings:
                    self.trouble = Trouble(f"{LOGS_DISAGREE}: they lack {missing}", LOGS_FIX)
                    self.says = str(self.trouble)
                    _log.warning(LOGS_DISAGREE, extra={"missing": missing})
                    base = self._empty
                read_to, readings = base.block, readings + 1
            except EdgoraError as error:
                self.says = f"past blocks could not be checked: {error.detail}"
            await wait_at_most(pause_s, self._facts.review_wanted.wait())
            pause_s = min(2 * pause_s, _MAX_PAUSE_S)

    async def _finish(self, tally: Tally, late: LateFacts, verdict: str) -> None:
        """Wait until the ledger has all facts, and only then store the tally: a restart must find them again."""
        were_late = False
        while waiting := await late.attest():
            were_late = True
            self.says = f"{verdict}; {waiting} of their facts wait for other validators, which find them at a restart"
            await wait_at_most(BLOCK_S, self._facts.review_wanted.wait())
            if self._facts.review_wanted.is_set():
                return
        tally.surplus_wei = max(0, self._surplus_wei)
        self._journal.put(_TALLY_KEY, msgspec.json.encode(tally))
        self.says = verdict
        if were_late:  # they may have overwritten what blocks after the tally have set
            self._facts.review_wanted.set()

    # ---- comparing

    async def _judge(self, tally: Tally, known_surplus_wei: int, readings: int) -> tuple[str, str]:
        """Return what the logs lack, or else "" and the duty's status line."""
        blocks = f"the logs up to chain block {tally.block}"
        if self._member.genesis.is_development:  # it forgets old blocks and their logs
            return "", f"{blocks} were read again"
        if missing := await self._difference(tally):
            if readings >= _TRIES and await self._has_lost_history(tally):
                self._surplus_wei = 0
                return "", f"{blocks} cannot be added up, because the oldest are dropped or skipped"
            return missing, ""
        if not self._surplus_wei:
            return "", f"{blocks} agree with the contract"
        surplus = format_money(self._surplus_wei)
        if self._surplus_wei != known_surplus_wei and readings < _SURPLUS_READINGS:
            return f"deposits of {surplus}, unless that was forced on the contract", ""
        return "", f"{blocks} agree with the contract, except for {surplus} that came without an event"

    async def _has_lost_history(self, tally: Tally) -> bool:
        """Whether the founders' registrations are in blocks that the provider drops, or before the first that is read."""
        founders = (tally.servers.get(server.id) for server in self._member.genesis.servers)
        found = [server is not None and server.is_registered for server in founders]
        if not any(found) and any(server.registered for server in self._member.market.servers()):
            return True
        return not all(found) and await kept_block(self._chain, 1) is None

    async def _difference(self, tally: Tally) -> str:
        checks: list[Callable[[Tally], Awaitable[str]]] = [self._compare_totals]
        for compare, keys in ((self._compare_accounts, [*tally.accounts]), (self._compare_locks, [*tally.locks])):
            checks += [partial(compare, batch) for batch in batched(keys, _VIEWS_PER_BLOCK, strict=False)]
        for check in checks:
            if missing := await self._at_newest_block(tally, check):
                return missing
        return ""

    async def _at_newest_block(self, tally: Tally, check: Callable[[Tally], Awaitable[str]]) -> str:
        newest = max(tally.block, (await self._chain.latest()).number)
        for _ in range(_TRIES):
            if not (missing := await check(tally.plus(await self._chain.events(tally.block + 1, newest), newest))):
                break
            await asyncio.sleep(2 * BLOCK_S)  # for a backend that lags to get that block
        return missing

    async def _compare_totals(self, tally: Tally) -> str:
        totals = await self._chain.totals(tally.block)
        self._surplus_wei = totals.users_wei - tally.users_wei
        return tally.difference(totals)

    async def _compare_accounts(self, ues: Sequence[bytes], tally: Tally) -> str:
        for ue in ues:
            if not tally.explains(ue, await self._chain.account(ue, tally.block)):
                return f"a deposit or an exit of 0x{ue.hex()}"
        return ""

    async def _compare_locks(self, keys: Sequence[bytes], tally: Tally) -> str:
        for key in keys:
            if key in tally.locks and not (await self._chain.lock_of(key, tally.block)).amount:
                return f"the refund of lock 0x{key.hex()}"
        return ""
