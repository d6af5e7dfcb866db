"""Builds the services behind the REST routes."""

from collections.abc import Sequence

from edgora.node.chain.parts import ChainParts
from edgora.node.data.deliveries import Deliveries
from edgora.node.data.parts import DataParts
from edgora.node.data.uploads import Uploads
from edgora.node.duties.decisions import DecisionLog
from edgora.node.duties.duty import Duty
from edgora.node.host.settings import LimitSettings
from edgora.node.limits.load_shedding import LoadShedder
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.runs.builds import Builds
from edgora.node.runs.environments import Environments
from edgora.node.runs.runs import Runs
from edgora.node.serving.development import Faucet
from edgora.node.serving.earnings import Earnings
from edgora.node.serving.gateway import Gateway
from edgora.node.serving.head_requests import HeadRequests
from edgora.node.serving.health import Health
from edgora.node.serving.progress import Progresses
from edgora.node.serving.roll_call import RollCall
from edgora.node.serving.stream import EventStreams
from edgora.node.serving.submissions import Submissions
from edgora.node.view.member import Member
from edgora.node.view.proofs import Proofs
from edgora.node.view.queries import Queries
from edgora.ports.consensus import Consensus


class Services:
    def __init__(
        self,
        member: Member,
        limits: LimitSettings,
        consensus: Consensus,
        data: DataParts,
        chain: ChainParts,
        runs: Runs,
        duties: Sequence[Duty],
        shedder: LoadShedder,
        tx_limits: TokenBuckets,
        earnings: Earnings | None = None,
    ) -> None:
        follower = member.follower
        follower.ask_for_block = member.ask_for_block
        self.queries = Queries(member, runs.progress)
        self.progresses = Progresses(member, self.queries, data.peers, runs.progress_of)
        self.proofs = Proofs(follower)
        self.runs = runs
        self.installers = [duty.request for duty in duties if isinstance(duty, Builds | Environments)]
        self.decisions = next(duty for duty in duties if isinstance(duty, DecisionLog))
        self.gateway = Gateway(member.genesis, follower, consensus, tx_limits)
        data.peer_answers.file_head = chain.facts.look
        heads = HeadRequests(member, chain.facts, data.peers)
        self.submissions = Submissions(member, self.gateway, heads, self.queries, shedder, chain.journal)
        self.submissions.start_ahead = runs.start_ahead
        self.health = Health(member, consensus, duties, lambda: runs.running, earnings)
        self.roll_call = RollCall(member, self.health, data.directory, data.peer_api)
        self.streams = EventStreams(follower, limits.streams)
        key = chain.faucet_key
        self.faucet = (
            None
            if key is None
            else Faucet(chain.chain, key, limits.faucet_wei, member.clock_s, chain.facts.expect_deposit, chain.journal)
        )
        self.deliveries = Deliveries(follower, self.queries, self.proofs, data.bulk, data.attestations)
        self.uploads = Uploads(member, data.bulk, data.content_keys, shedder)
