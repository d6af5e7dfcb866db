"""Finds out whether the validators reach this server's REST port. A follower sells only if they do (market.md 4).

Holders and auditors fetch large results and files there. Behind a closed port, such tasks would end late.
"""

import asyncio
import logging

from edgora.node.data.directory import Directory
from edgora.node.data.peers import Peers
from edgora.ports.consensus import Consensus
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.troubles import Trouble, text_of

_log = logging.getLogger("edgora.duty.own_reach")
_CONFIRMED_PAUSE_S = 20.0
_PAUSE_S = 2.0
_MEMBER_PAUSE_S, _MEMBER_CONFIRMED_PAUSE_S = 20.0, 300.0
"""A validator only reports the outcome, so it asks less often."""


class OwnReach:
    """Asks the validators to call this server. It takes more than f of them to start its sales, or to stop them."""

    name = "own_reach"

    def __init__(self, consensus: Consensus, peers: Peers, directory: Directory, own_id: int | None = None) -> None:
        self._own_id = own_id
        self._consensus, self._peers, self._directory = consensus, peers, directory
        self._trouble: Trouble | None = Trouble("no validator has called this server yet", "wait for its links")
        self.says = str(self._trouble)
        self.unreached: Trouble | None = None
        """That the validators get no answer at this server's URL, and the cure. None unless they say so."""

    def trouble(self) -> Trouble | None:
        """Return why this server must not sell, and the cure; None if it may."""
        return self._trouble

    async def run(self) -> None:
        while (status := await self._consensus.status()).is_follower:
            answers = await asyncio.gather(*(self._is_reached_by(voter.index) for voter in status.voters))
            faulty = max_faulty(status.validators)
            if answers.count(False) > faulty:
                self.unreached = self._describe_unreached()
                self._note(self.unreached)
            elif answers.count(True) > faulty:
                self.unreached = None
                self._note(None)
            elif self._trouble and (voter := next((voter for voter in status.voters if voter.problem), None)):
                address = status.link_addresses.get(voter.index, "its address")
                self._note(Trouble(f"there is no link to validator {voter.index} at {address}: {voter.problem}"))
            await asyncio.sleep(_PAUSE_S if self._trouble else _CONFIRMED_PAUSE_S)
        self._trouble, self.says = None, "this server has a vote"
        await asyncio.sleep(_MEMBER_PAUSE_S)  # for the links
        while True:  # a member never becomes a follower
            is_confirmed = await self._check_member()
            await asyncio.sleep(_MEMBER_CONFIRMED_PAUSE_S if is_confirmed else _MEMBER_PAUSE_S)

    async def _check_member(self) -> bool:
        """Update `unreached`. Return whether enough validators have confirmed that they reach this one."""
        status = await self._consensus.status()
        answers = await asyncio.gather(
            *(self._is_reached_by(voter.index) for voter in status.voters if voter.index != self._own_id)
        )
        faulty = max_faulty(status.validators)
        self.unreached = self._describe_unreached() if answers.count(False) > faulty else None
        self.says = text_of(self.unreached) or "this server has a vote"
        return not self.unreached and answers.count(True) > faulty

    def _describe_unreached(self) -> Trouble:
        url = self._directory.own_document().endpoint
        return Trouble(f"the validators do not reach this server at {url}", "open that port, or give it another URL")

    def _note(self, trouble: Trouble | None) -> None:
        if trouble is None and self._trouble:
            _log.info("the validators reach this server")
        elif trouble != self._trouble:
            _log.warning("this server takes no tasks", extra={"detail": str(trouble)})
        self._trouble, self.says = trouble, text_of(trouble) or "the validators reach this server"

    async def _is_reached_by(self, validator: int) -> bool | None:
        try:
            return await self._peers.reaches_us(validator)
        except EdgoraError:  # it is away, or of a release that does not know the question
            return None
