"""Keeps the contract's validator set in step with the ledger's (contracts.md 7).

An epoch is the period with one set of validators, and a handover is the proof of who came next. Anyone may send a
handover to the contract, so the validators take turns. While the contract is in the ledger's epoch, this duty makes no
calls to the chain.
"""

import asyncio
import logging

from edgora.node.duties.turns import Turns
from edgora.node.view.member import Member
from edgora.ports.chain import Chain
from edgora.wire.errors import RuleRefused, Unavailable, Unknown

_log = logging.getLogger("edgora.duty.epochs")
TURN_MS = 4_000
"""The minimum length of each validator's turn."""
POLL_S = 1.0
"""The polling interval while the ledger makes no blocks."""


class EpochDuty:
    """Sends handovers to the contract when it is this validator's turn."""

    name = "epochs"

    def __init__(self, member: Member, chain: Chain) -> None:
        self._member, self._chain = member, chain
        self.says = "the contract has the ledger's validators"  # the duty's line in /v1/status
        self._turns = Turns(member, TURN_MS)

    async def run(self) -> None:
        """Check whether the contract is behind the ledger, until cancelled."""
        while True:
            await self.advance_if_due()
            await asyncio.sleep(POLL_S)

    async def advance_if_due(self) -> None:
        """Advance the contract by one epoch, if it is behind and our turn has come."""
        member = self._member
        epoch = member.market.meta.chain_epoch  # the contract's, as far as the ledger knows
        ledger_epoch = member.follower.executor.members.epoch
        if ledger_epoch <= epoch:
            self._turns.clear()
            return
        handover = member.follower.handover(epoch)
        if not self._turns.is_our_turn(epoch, block_ms=self._chain.block_ms) or handover is None:
            return
        self._turns.postpone(epoch)  # the ledger sees the effect only later, so do not send again at once
        try:
            if (await self._chain.head()).epoch == epoch:
                await self._chain.advance_epoch(member.signer, handover)
                _log.info("the contract has new validators", extra={"epoch": epoch + 1})
        except (RuleRefused, Unavailable, Unknown) as error:
            self.says = f"the contract does not take the validators of epoch {epoch + 1}: {error.detail}"
            _log.warning("advanceEpoch failed", extra={"epoch": epoch + 1, "detail": error.detail})
        else:
            self.says = f"the contract has the validators of epoch {epoch + 1}"
