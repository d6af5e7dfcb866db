"""Answers requests to end the consortium, which shows that a quorum still works (contracts.md 16).

The answer is any certified header that is not older than the request. Anyone may send it, so the validators take turns.
A validator that is leaving answers too, or f faulty ones could end the consortium with its help.

The duty reads the contract when the ledger learns of a change, and once an hour in any case. A request waits for 30 days,
so it is answered even if its log was lost.
"""

import asyncio
import logging

from edgora.node.chain.facts import ChainFacts
from edgora.node.duties.turns import Turns
from edgora.node.view.member import Member
from edgora.ports.chain import Chain, EndView
from edgora.wire.chain.facts import ChainFact, EndScheduled
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Reason
from edgora.wire.reasons import reason_trouble
from edgora.wire.troubles import Trouble

_log = logging.getLogger("edgora.duty.ending")
_TURN_MS = 4_000
_POLL_S = 2.0
_READ_MS = 3_600_000
_RETRY_MS = 60_000


class EndDuty:
    """Follows the contract's end, and cancels a request for it when it is this validator's turn."""

    name = "ending"

    def __init__(self, member: Member, chain: Chain, facts: ChainFacts) -> None:
        self._member, self._chain, self._facts = member, chain, facts
        self.says = "not started"
        self.notice: Trouble | None = None
        """When the consortium ends, and what to do. None unless that can no longer be cancelled."""
        self._turns = Turns(member, _TURN_MS)
        self._request: EndView | None = None
        """The request that waits for an answer."""
        self._on_ledger: EndScheduled | None = None
        """What the ledger knew at the last reading."""
        self._read_at_ms = 0
        """When the contract is read next, unless the ledger learns of a change before."""

    async def run(self) -> None:
        while True:
            if self._facts.latest is not None:  # the chain is the one that the ledger knows
                try:
                    await self._step()
                except EdgoraError as error:
                    self._request, self._read_at_ms = None, self._member.clock.now_ms() + _RETRY_MS
                    self.says = f"a request to end the consortium could not be read or answered: {error.detail}"
                    _log.warning("the end could not be read or answered", extra={"detail": error.detail})
            await asyncio.sleep(_POLL_S)

    async def _step(self) -> None:
        on_ledger = self._member.market.execution.state.end
        has_news, self._on_ledger = on_ledger != self._on_ledger, on_ledger
        if has_news or self._member.clock.now_ms() >= self._read_at_ms:
            end = await self._read()
            if end is not None and not has_news:
                await self._correct_ledger(end)
        if (request := self._request) and self._turns.is_our_turn(request.serial, request.serial, self._chain.block_ms):
            self._turns.postpone(request.serial)
            await self._answer()

    async def _read(self) -> EndView | None:
        end = await self._chain.ending()
        self._request, self._read_at_ms = None, self._member.clock.now_ms() + _READ_MS
        self.notice = None
        if end is None:
            self.says = "this contract is of an earlier release, and cannot end"
        elif not end.ends_at_s:
            self.says = "nobody asks to end the consortium"
        elif await self._chain.time_s() >= end.notice_at_s:
            self.notice = reason_trouble(Reason("ENDS", "", (end.ends_at_s,)))
            self.says = str(self.notice)
        else:
            self.says = "a request to end the consortium waits for an answer"
            self._request = end
            self._turns.keep_only({end.serial})
        return end

    async def _answer(self) -> None:
        """Send the newest certified header, if the request still waits. If that is too old, have a newer one made."""
        member = self._member
        await self._chain.wait_for_pending(member.signer.address)  # an earlier answer may still be on its way
        await self._read()
        if self._request is None:
            return
        requested_ms = 1000 * self._request.requested_at_s
        if member.clock.now_ms() < requested_ms:  # the chain's clock is ahead, so no block can answer yet
            self._request, self._read_at_ms = None, min(requested_ms, self._read_at_ms)
            return
        if member.follower.header_time_ms < requested_ms:
            await member.outbox.send(Kind.NOOP, b"")
        certified = member.follower.certified_state()
        header = certified.headers[-1]
        if header.time_ms >= requested_ms and header.epoch == (await self._chain.head()).epoch:
            await self._chain.answer_end(member.signer, header, certified.certificate)
            _log.warning("a request to end the consortium is answered")
            await self._read()

    async def _correct_ledger(self, end: EndView) -> None:
        """Attest the contract's end if the ledger has another: it missed the fact, or a rollback has undone one."""
        known = self._on_ledger or EndScheduled(0, 0)
        if known.ends_at_s != end.ends_at_s:
            fact = EndScheduled(max(known.serial, end.serial), end.ends_at_s)
            await self._facts.attest([ChainFact(keccak(b"end" + encode((known, fact))), 0, 0, fact)])
