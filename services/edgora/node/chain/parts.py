"""Builds the parts of a server that read from the contract and write to it."""

from edgora.node.chain.contract_use import ContractUse
from edgora.node.chain.creation import CreationSearch
from edgora.node.chain.ending import EndDuty
from edgora.node.chain.epochs import EpochDuty
from edgora.node.chain.evidence import EvidenceDuty
from edgora.node.chain.exits import MIN_DEPOSIT_WEI, ExitRelay
from edgora.node.chain.facts import ChainFacts
from edgora.node.chain.gas_meter import GasMeter
from edgora.node.chain.gas_money import GasMoney
from edgora.node.chain.receipts import Receipts
from edgora.node.chain.registration import Registration
from edgora.node.chain.review import ChainReview
from edgora.node.chain.reward_pool import RewardPool
from edgora.node.chain.settling import Settle
from edgora.node.data.records import NodeKeys
from edgora.node.duties.duty import Duty
from edgora.node.host.settings import NodeSettings
from edgora.node.view.member import Member
from edgora.node.view.parts import create_outbox
from edgora.node.view.proofs import Proofs
from edgora.ports.chain import Chain
from edgora.ports.consensus import Consensus
from edgora.ports.journal import Journal
from edgora.wire.consortium.genesis import work_params


class ChainParts:
    def __init__(
        self,
        member: Member,
        keys: NodeKeys,
        settings: NodeSettings,
        document_hash: bytes,
        chain: Chain,
        consensus: Consensus,
        journal: Journal,
    ) -> None:
        development = member.genesis.is_development if settings.development is None else settings.development
        self.chain, self.journal = chain, journal
        self.is_development = development
        self.faucet_key = keys.faucet if development else None
        """The key that hands out test money and funds the reward pool, on a development chain."""
        self.creation = CreationSearch(member.genesis, chain, journal, settings.contract_block)
        self.registration = Registration(
            member,
            chain,
            document_hash,
            settings.code_hash,
            settings.accept_code,
            settings.contract_block,
            self.creation,
        )
        self.facts = ChainFacts(member, chain, journal, settings.confirmations, settings.contract_block)
        member.follower.listen(self.facts.observe_block)
        self.review = ChainReview(member, chain, journal, self.facts, settings.contract_block)
        self.settle = Settle(member, chain, Proofs(member.follower), self.facts)
        self.receipts = Receipts(member, chain)
        self.contract_use = ContractUse(member, chain, self.facts)
        self.ending = EndDuty(member, chain, self.facts)
        min_exit_wei = 0 if development else MIN_DEPOSIT_WEI  # gas is free on a development chain
        self.exits = ExitRelay(chain, member.signer, min_exit_wei, member.clock_s)
        self.duties: list[Duty] = [
            self.registration,
            self.facts,
            self.review,
            self.settle,
            self.receipts,
            self.contract_use,
            GasMeter(member, chain, Proofs(member.follower), self.facts, self.settle),
            EvidenceDuty(member, consensus, chain),
            EpochDuty(member, chain),
            self.ending,
            GasMoney(member, chain),
            self.creation,
        ]
        params = work_params(member.genesis)
        if params is None or params.fixed_gwei + params.line_gwei == 0:  # no reward, per batch or per task in it
            return
        if self.faucet_key is not None and member.index == 0:  # one server funds the pool for all
            outbox = create_outbox(self.faucet_key, member.genesis, member.follower, consensus)
            self.duties.append(RewardPool(member, chain, outbox, params))
