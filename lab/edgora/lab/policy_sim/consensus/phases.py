"""PBFT's normal case as events: gossip, the proposal, two rounds of votes, and execution (ledger.md 6).

Server 0 is the primary. All backups do the same work, so one processor stands for them, and a block takes the same
number of events among 64 validators as among 4. A follower is a server that does not validate. It gets proposals and
votes, but no gossip (ledger.md 17).
"""

import math
from collections.abc import Callable
from functools import partial

from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.consensus.blocks import VOTE_BYTES, Block, Transaction
from edgora.lab.policy_sim.consensus.links import PRIMARY, Links
from edgora.lab.policy_sim.consensus.pacing import Pacing
from edgora.lab.policy_sim.consensus.processor import Processor
from edgora.lab.policy_sim.timeline import Timeline
from edgora.ledger.config import params_of
from edgora.wire.ledger.blocks import quorum

_GOSSIP_GAP_MS = 5
"""A server broadcasts its new transactions at most this often, as in `ledger.agreement.gossip`."""


class Consensus:
    """Orders transactions. It calls `execute` with each block as that is proposed, and the block's actions later."""

    def __init__(self, scenario: Scenario, timeline: Timeline, execute: Callable[[Block], None]) -> None:
        self._timeline, self._execute = timeline, execute
        costs = self._costs = scenario.virtual
        self._servers, self._validators = scenario.consortium.nodes, scenario.virtual_validators
        self._peers, self._quorum = self._validators - 1, quorum(self._validators)
        self._audience = self._servers - 1
        """The receivers of a proposal or a vote."""
        self.links = Links(scenario)
        self._pacing = Pacing(params_of(scenario.consensus_params()), costs.commit_ms)
        self._primary, self._backup = Processor(timeline, self._propose_due), Processor(timeline)
        self._vote_ms = costs.sign_ms + self._audience * costs.message_ms
        """Signing a vote, and sending it to all."""
        self._tally_ms = self._peers * costs.message_ms + (self._quorum - 1) * costs.verify_ms
        """Receiving the others' votes, and verifying as many as a quorum needs."""
        self._unsent: list[list[Transaction]] = [[] for _ in range(self._servers)]
        self._gossiped_ms = [-math.inf] * self._servers
        self._timer_ms = math.inf
        self._progress_ms = -math.inf
        self.blocks = 0
        self.longest_stall_ms = 0.0
        """The longest time without a commit while a block was in flight."""
        self.finality_ms: list[tuple[float, float]] = []
        """For each transaction, when it was submitted, and how much later its server had executed it."""

    def wake_at(self, wake_ms: float) -> None:
        """Ask for a first block, even an empty one. Each block then says when the next is needed."""
        self._pacing.wake_ms = wake_ms
        self._set_timer(wake_ms)

    # ---- gossip

    def submit(self, tx: Transaction) -> None:
        if tx.server == PRIMARY:
            self._primary.offer(partial(self._pool, [tx], 0.0))
        if not self._unsent[tx.server]:
            at_ms, gossip = self._gossiped_ms[tx.server] + _GOSSIP_GAP_MS, partial(self._gossip, tx.server)
            self._timeline.at(at_ms, (self._backup if tx.server else self._primary).offer, gossip)
        self._unsent[tx.server].append(tx)

    def _gossip(self, server: int) -> None:
        txs, self._unsent[server] = self._unsent[server], []
        self._gossiped_ms[server] = self._timeline.now_ms
        send, message_ms = partial(self._send_gossip, server, txs), self._costs.message_ms
        if server == PRIMARY:
            self._primary.spend(self._peers * message_ms, send)
        else:  # one backup sends to all, which is one message for the mean backup
            self._backup.spend(message_ms, send)

    def _send_gossip(self, server: int, txs: list[Transaction]) -> None:
        timeline, links = self._timeline, self.links
        is_follower, size = server >= self._validators, sum(tx.size for tx in txs)
        left_ms = links.send(server, (self._peers + is_follower) * size, timeline.now_ms)
        there_ms = left_ms + (links.delay_ms[server][PRIMARY] if server else links.proposal_ms)
        work_ms = self._costs.message_ms + len(txs) * self._costs.verify_ms
        if is_follower:
            work_ms += 2 * self._peers * self._costs.message_ms
            timeline.at(there_ms, self._gossip_again, size)
        if server != PRIMARY:
            timeline.at(there_ms, self._primary.offer, partial(self._pool, txs, work_ms))
        share = 1 if is_follower or server == PRIMARY else 1 - 1 / self._peers  # of the backups that receive it
        timeline.at(there_ms, self._backup.offer, partial(self._backup.spend, share * work_ms))

    def _gossip_again(self, size: int) -> None:
        """Have each validator broadcast a follower's transactions."""
        for validator in range(self._validators):
            self.links.send(validator, self._peers * size, self._timeline.now_ms)

    def _pool(self, txs: list[Transaction], work_ms: float) -> None:
        self._primary.spend(work_ms)
        self._pacing.add(txs, self._timeline.now_ms)

    # ---- the proposal

    def _propose_due(self) -> None:
        now_ms = self._timeline.now_ms
        while (due_ms := self._pacing.due_ms(now_ms)) <= now_ms:
            block = self._pacing.propose(now_ms)
            self._execute(block)
            self.blocks += 1
            self._primary.spend(self._vote_ms, partial(self._send_proposal, block))
        self._set_timer(due_ms)

    def _set_timer(self, due_ms: float) -> None:
        if due_ms != self._timer_ms and due_ms < math.inf:
            self._timeline.at(due_ms, self._on_timer, due_ms)
        self._timer_ms = due_ms

    def _on_timer(self, due_ms: float) -> None:
        if due_ms == self._timer_ms:
            self._primary.offer(self._propose_due)

    def _send_proposal(self, block: Block) -> None:
        left_ms = self.links.send(PRIMARY, self._audience * block.size(self._quorum), self._timeline.now_ms)
        work_ms = self._costs.message_ms + self._costs.verify_ms + self._vote_ms
        accept = partial(self._backup.spend, work_ms, partial(self._send_prepares, block))
        self._timeline.at(left_ms + self.links.proposal_ms, self._backup.offer, accept)

    # ---- votes

    def _send_prepares(self, block: Block) -> None:
        left_ms = self.links.send_votes(self._audience * VOTE_BYTES, self._timeline.now_ms)
        self._timeline.at(left_ms + self.links.prepare_ms, self._on_prepares, block)

    def _on_prepares(self, block: Block) -> None:
        work_ms = self._tally_ms + self._vote_ms
        self._primary.offer(partial(self._primary.spend, work_ms, self._send_primary_commit))
        work_ms -= self._costs.message_ms + self._costs.verify_ms  # the proposal was the primary's vote
        self._backup.offer(partial(self._backup.spend, work_ms, partial(self._send_commits, block)))

    def _send_primary_commit(self) -> None:
        self.links.send(PRIMARY, self._audience * VOTE_BYTES, self._timeline.now_ms)

    def _send_commits(self, block: Block) -> None:
        timeline, costs = self._timeline, self._costs
        left_ms = self.links.send_votes(self._audience * VOTE_BYTES, timeline.now_ms) + costs.commit_ms
        work_ms = self._tally_ms + costs.block_ms + len(block.txs) * costs.execute_ms + block.checks * costs.verify_ms
        to_primary_ms, to_backup_ms = self.links.commit_ms
        timeline.at(left_ms + to_primary_ms, self._primary.offer, partial(self._commit, block, work_ms))
        execute = partial(self._backup.spend, work_ms, partial(self._publish, block, self.links.lags_ms))
        timeline.at(left_ms + to_backup_ms, self._backup.offer, execute)

    # ---- execution

    def _commit(self, block: Block, work_ms: float) -> None:
        now_ms = self._timeline.now_ms
        self.longest_stall_ms = max(self.longest_stall_ms, now_ms - max(block.proposed_ms, self._progress_ms))
        self._progress_ms = now_ms
        self._pacing.commit(block, now_ms)
        self._primary.spend(work_ms, partial(self._publish, block, {PRIMARY: 0.0}))

    def _publish(self, block: Block, lags_ms: dict[int, float]) -> None:
        """Let each of these servers see the block, so long from now."""
        now_ms = self._timeline.now_ms
        for tx in block.txs:
            if tx.server in lags_ms:
                self.finality_ms.append((tx.submitted_ms, now_ms + lags_ms[tx.server] - tx.submitted_ms))
        for server, wait_ms, action in block.on_seen:
            if server in lags_ms:
                self._timeline.after(lags_ms[server] + wait_ms, action)
