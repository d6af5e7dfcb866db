"""Attests facts that the ledger has missed, although it has later ones (contracts.md 9).

Amounts add up in any order. But a late fact can overwrite a newer exit time or key document. Validators then attest the
newest value again, at a position derived from that of its fact. The ledger needs no rule for that.
"""

from collections.abc import Sequence

from edgora.market.payments.facts import MAX_PENDING, fact_key, is_known_kind
from edgora.node.chain.facts import ChainFacts
from edgora.node.view.member import Member
from edgora.ports.chain import Chain
from edgora.wire.chain.facts import ChainFact, Exited, ExitRequested, ServerMetaChanged, ServerRegistered
from edgora.wire.encoding.hashing import keccak

_Value = ExitRequested | ServerMetaChanged


def _value_set_by(placed: ChainFact) -> tuple[bytes | int, _Value] | None:
    """Return the user or server whose value a fact overwrites, and a fact that does only that."""
    match placed.fact:
        case ExitRequested(ue, when_s):
            return ue, ExitRequested(ue, when_s)
        case Exited(ue):
            return ue, ExitRequested(ue, 0)
        case ServerRegistered(id=server, meta_hash=meta_hash) | ServerMetaChanged(server, meta_hash):
            return server, ServerMetaChanged(server, meta_hash)
    return None


class LateFacts:
    """Those facts of past blocks that have not taken effect. Call `attest` until none is left."""

    def __init__(self, member: Member, chain: Chain, duty: ChainFacts, facts: Sequence[ChainFact]) -> None:
        """`facts` are all that were found, in chain order."""
        self._member, self._chain, self._duty = member, chain, duty
        self._waiting = [fact for fact in facts if is_known_kind(member.market.execution, fact.fact)]
        self._has_tried = False
        self._newest = {found[0]: (fact, found[1]) for fact in facts if (found := _value_set_by(fact))}

    async def attest(self) -> int:
        """Attest what can take effect now, and return the number of facts that still wait."""
        market, index = self._member.market, self._member.index
        if market.execution.validator_index(index) is None:
            return 0
        waiting = [fact for fact in self._waiting if not self._is_applied(fact)]
        is_chain_known = self._duty.latest is not None and not self._duty.review_wanted.is_set()
        if not is_chain_known:  # it may have lost these blocks
            return len(self._waiting)
        # A refused fact, such as a refund before its lock, may fit once another has taken effect.
        if not self._has_tried or len(waiting) < len(self._waiting):
            # The ledger drops a validator's oldest attestations if too many wait for a quorum.
            await self._duty.attest(waiting[: MAX_PENDING // 2])
            await self._restore_values(waiting)
        self._waiting, self._has_tried = waiting, True
        return len(waiting)

    def _is_applied(self, fact: ChainFact) -> bool:
        record = self._member.market.execution.state.facts.get(fact_key(fact))
        return record is not None and record.applied is not None

    async def _restore_values(self, waiting: Sequence[ChainFact]) -> None:
        unsettled = {found[0] for fact in waiting if (found := _value_set_by(fact))}
        for subject, (fact, value) in self._newest.items():
            if subject not in unsettled and await self._is_overwritten(value):
                again = ChainFact(keccak(b"again" + fact.block_hash), fact.tx_index, fact.log_index, value)
                await self._duty.attest([again])

    async def _is_overwritten(self, value: _Value) -> bool:
        """Whether the contract has this value, and the ledger another."""
        if isinstance(value, ExitRequested):
            account = self._member.market.account(value.ue)
            differs = account is not None and account.exit_at_s != value.when_s
            return differs and (await self._chain.account(value.ue)).exit_at_s == value.when_s
        server = self._member.market.server(value.id)
        if server is None or server.meta_hash == value.meta_hash:
            return False
        on_chain = await self._chain.server(value.id)
        return on_chain is not None and on_chain.meta_hash == value.meta_hash
