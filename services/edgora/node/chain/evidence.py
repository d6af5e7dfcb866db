"""Files EVIDENCE against a validator that contradicted itself, and has its stake slashed (ledger.md 14).

Replicas detect evidence and share it, so every node has it. The validators take turns: usually one of them
files the evidence, and the others see that it is filed. The contract slashes a stake only for a double vote.
"""

import asyncio
import logging
from functools import lru_cache

from edgora.crypto.sign import recover
from edgora.node.duties.turns import Turns
from edgora.node.view.member import Member
from edgora.ports.chain import Chain
from edgora.ports.consensus import Consensus
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import RuleRefused
from edgora.wire.ledger.blocks import Kind
from edgora.wire.ledger.pbft import Evidence, Offence, SignedVote, find_offender
from edgora.wire.market.transactions import code_name

_log = logging.getLogger("edgora.duty.evidence")
POLL_S = 2.0
"""The polling interval."""
TURN_MS = 4_000
"""The length of each validator's turn. A turn to slash lasts at least two chain blocks."""
_CACHE_SIZE = 64
"""The size of the cache of verified evidence. A replica holds no more evidence than this."""


class EvidenceDuty:
    """Files evidence and slashes stakes when it is this validator's turn."""

    name = "evidence"

    def __init__(self, member: Member, consensus: Consensus, chain: Chain) -> None:
        self._member, self._consensus, self._chain = member, consensus, chain
        self.says = "no evidence is known"
        """The duty's status line in /v1/status."""
        self._turns = Turns(member, TURN_MS)
        self._slashed: set[bytes] = set()
        """The addresses of the offenders that have no stake left."""
        self._cached_offender = lru_cache(_CACHE_SIZE)(self._find_offender)

    async def run(self) -> None:
        """Poll the replica for evidence, file it and slash the offender, until cancelled."""
        while True:
            for evidence in (await self._consensus.status()).evidence:
                accused = self._cached_offender(evidence.proof)
                if accused is not None and accused != self._member.signer.address:
                    await self._file_or_slash(decode(evidence.proof, Evidence), accused)
            await asyncio.sleep(POLL_S)

    def _find_offender(self, proof: bytes) -> bytes | None:
        """Return the address of the validator that the evidence convicts, or None if the evidence is invalid."""
        return find_offender(decode(proof, Evidence), self._member.genesis.ledger_domain(), recover)

    async def _file_or_slash(self, evidence: Evidence, accused: bytes) -> None:
        """File the evidence if the ledger has not convicted the accused yet. Otherwise slash for a double vote."""
        accused_hex = f"0x{accused.hex()}"
        first_turn = accused[-1]  # picks who goes first; any number will do on which all validators agree
        if self._member.market.conviction(accused) is None:
            if self._turns.is_our_turn((accused, "file"), first_turn):
                receipt = await self._member.submit_tx(Kind.EVIDENCE, evidence)
                _log.warning("evidence filed", extra={"accused": accused_hex, "rule": code_name(receipt.code)})
        elif (
            isinstance(evidence.first, SignedVote)
            and isinstance(evidence.second, SignedVote)
            and accused not in self._slashed
        ):
            self.says = f"validator {accused_hex} stands convicted"
            can_slash = evidence.offence == Offence.DOUBLE_VOTE and not self._validator_change_pending
            if can_slash and self._turns.is_our_turn((accused, "fine"), first_turn, self._chain.block_ms):
                await self._slash(accused, evidence.first, evidence.second)

    @property
    def _validator_change_pending(self) -> bool:
        """Whether a change of validators is decided but has not reached the contract yet.

        Slashing waits during that time, because the contract of the first release rejects the change if one of the new
        set has no stake.
        """
        members = self._member.follower.executor.members
        return members.next_term is not None or members.epoch > self._member.market.meta.chain_epoch

    async def _slash(self, accused: bytes, first: SignedVote, second: SignedVote) -> None:
        server = await self._chain.server_of(accused)
        record = None if server is None else await self._chain.server(server)
        if record is None:
            return  # the accused may register later
        if record.stake:
            try:
                await self._chain.slash(self._member.signer, first, second)
            except RuleRefused as error:
                _log.warning("slash reverted", extra={"server": server, "rule": error.rule})
                return
            _log.warning("stake slashed", extra={"server": server, "wei": record.stake})
        self._slashed.add(accused)
