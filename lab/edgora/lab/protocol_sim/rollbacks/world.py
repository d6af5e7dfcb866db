"""A consortium whose disks are taken back, beside a faulty validator that keeps all old votes (ledger.md 19: P13).

A run deals the blows of its plan under load, and may replace a validator meanwhile. At the end, all honest validators
must vote on one chain again, and the other nodes must follow it, unless the contract is ahead of all validators' ledgers.
No two signatures of an honest key may ever be evidence.

A start is *blind* if its home is an undeclared copy, and no reachable honest peer holds a signature that the home lacks.
Nothing can protect such a key, so evidence against it is excused until it returns. It counts as faulty, so anything else is excused only
if more than f validators are faulty or blind.
"""

import random

from msgspec.structs import replace

from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.machines.message_checks import MessageChecker
from edgora.lab.protocol_sim.rollbacks.adversary import Adversary
from edgora.lab.protocol_sim.rollbacks.homes import RestorableHost, own_signature
from edgora.lab.protocol_sim.rollbacks.operators import Contract, Operators
from edgora.lab.protocol_sim.rollbacks.plans import Blow, Plan
from edgora.lab.protocol_sim.rollbacks.records import COUNTER, BatchingApp, Blocks, Signatures, signed_item
from edgora.lab.protocol_sim.signatures import KeyRegistry, Signer
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.counter import CounterAction, CounterOp
from edgora.lab.protocol_sim.world import Report, World
from edgora.ledger.config import LedgerConfig, Params
from edgora.ledger.effects import ALL, Effects, Executed, Recv, Send, SnapshotImage, VotingStatus
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger import pbft
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX
from edgora.wire.ledger.blocks import Header, Kind, SignedTx, Tx, max_faulty, quorum
from edgora.wire.ledger.members import Member, NextMembers
from edgora.wire.ledger.restarts import Ticket, is_restart

_BACKUP_MS = 150
_RECOVERY_MS = 60_000
_SEARCH_MS = 2_000
"""How much later than without the search a validator may vote."""
_REACHABLE_MS = 1_000
"""A peer that has run for so long has heard a question, whatever the network loses."""
_ALLOWED_EPOCHS = 3
_NEXT_EPOCH_KEY = LEDGER_KEY_PREFIX + b"upcoming"


class RollbackWorld(World):
    def __init__(self, plan: Plan, registry: KeyRegistry) -> None:
        self.plan, self._client = plan, registry.key("client")
        self._homes: list[RestorableHost] = []
        self._known: list[bytes] = [self._client.address]
        super().__init__(plan.schedule, registry)
        faulty = plan.schedule.byzantine
        self._honest = [host for host in self._homes if host.index != faulty]
        self._blocks = Blocks(self._homes[0].config.genesis)
        self._signatures = {host.index: Signatures(registry) for host in self._honest}
        self._contract = Contract(self, plan, self._blocks)
        self._operators = Operators(self, plan, self._honest, self._contract, self._boot)
        members = [Member(address, index, address) for index, address in enumerate(self.validators)]
        if plan.replacement is not None:
            spare = self._homes[-1]
            members[plan.replacement.leaver] = Member(spare.address, spare.index, spare.address, "spare:7000")
            if plan.replacement.is_spare_known:
                self._known.append(spare.address)
        self._next_members = tuple(members)
        self._adversary = None
        if faulty is not None:
            self._adversary = Adversary(
                self, plan, self._homes[faulty], self._blocks, self._signatures, self._post, self._next_members
            )
        self._load_rng = random.Random(f"load:{plan.schedule.seed}")
        self._lanes = self._new_views = 0
        self._holders: dict[int, list[tuple[RestorableHost, int]]] = {}
        """For each undeclared copy that has not signed yet, the peers that held a lost signature, with their lives."""
        self._lost: dict[int, set[bytes]] = {}
        self._blind: set[int] = set()
        """Those that have started blind, until they return."""
        self._ever_blind: set[int] = set()
        self._was_taken_back, self._loses_proposals = False, plan.changes_views
        self._down_until: dict[int, int] = {}
        self._voted_ms: dict[int, int] = {}
        self._causes: dict[bytes, bytes] = {}
        """For each block that decides an epoch on one validator's word, that validator."""
        self._ending = ""

    def create_host(
        self, name: str, config: LedgerConfig, signer: Signer, checker: MessageChecker | None, index: int
    ) -> Host:
        del checker  # it takes a disk's past for granted
        host = RestorableHost(self, name, config, signer, self.registry, lambda: BatchingApp(self._known), None, index)
        host.found()
        self._homes.append(host)
        return host

    def parameters(self) -> Params:
        """Each operation has a lane of its own, so that none waits for one that a restart has dropped."""
        return replace(super().parameters(), lanes_per_sender=2**20, validity_window=5_000)

    @property
    def height(self) -> int:
        return len(self._blocks.chain) - 1

    @property
    def views(self) -> int:
        return self._new_views

    # ---- messages ----------------------------------------------------------------------------------------------------

    def transmit(self, host: Host, send: Send) -> None:
        message = send.message
        if self._adversary is not None and host is self._adversary.host:
            if not self._adversary.passes(message):
                return
        elif (signature := own_signature(message)) and signature not in self._signatures[host.index].items:
            self._check_signature(self._homes[host.index], message)
        if self._loses_proposals and isinstance(message, pbft.PrePrepare) and self._is_lost(message):
            return
        self._new_views += isinstance(message, pbft.NewView) and send.dest == ALL
        if isinstance(message, (pbft.Signed, pbft.PutHandovers, pbft.NewView)):
            message = pbft.decode_message(pbft.encode_message(message))
        for target in range(len(self._homes)) if send.dest == ALL else (send.dest,):
            if target != host.index:
                self._post(host.index, target, message)

    @staticmethod
    def _is_lost(proposal: pbft.PrePrepare) -> bool:
        """Each view makes a block or two."""
        return (proposal.header.height + proposal.view) % 3 == 0

    def _post(self, source: int, target: int, message: pbft.Message) -> None:
        for delay in self.network.draw_delays(self.now, source, target, message):
            self.at(self.now + delay, self._deliver, source, self._homes[target], message)

    def _deliver(self, source: int, host: RestorableHost, message: pbft.Message) -> None:
        if self.log is not None:
            self.log(f"{self.now:>7} {source} -> {host.name} {type(message).__name__} of epoch {message.epoch}")
        if self._adversary is not None and host is self._adversary.host:
            self._adversary.overhear(source, message)
        elif host.up and (signature := own_signature(message)):
            host.heard.add(signature)
        host.offer(Recv(source, message))

    # ---- signatures --------------------------------------------------------------------------------------------------

    def _check_signature(self, host: RestorableHost, message: pbft.Message) -> None:
        item = signed_item(message)
        assert item is not None
        self._voted_ms[host.index] = self.now
        if (holders := self._holders.pop(host.index, None)) is not None and not host.marks.observer:
            self._judge_copy(host, holders)
        evidence = self._signatures[host.index].add(item)
        if evidence is not None and host.index not in self._blind:
            raise Violation("P13", f"honest validator {host.name} can be slashed: {evidence}")
        if evidence is not None:
            self._ending = "excused"

    def _judge_copy(self, host: RestorableHost, holders: list[tuple[RestorableHost, int]]) -> None:
        """An undeclared copy signs. That is a fault if it could have known."""
        reachable = [peer.name for peer, life in holders if peer.boots == life]
        reachable += [
            peer.name
            for peer in self._honest
            if peer is not host and peer.up and peer.booted_ms <= self.now - _REACHABLE_MS
            if any(peer is holder for holder, _ in holders) and self._lost[host.index] & _certified(peer)
        ]
        if reachable:
            raise Violation("P13", f"the old copy {host.name} signs, although {reachable} hold what it has lost")
        if host.told_batch > host.status().last_batch:
            raise Violation("P13", f"the old copy {host.name} signs, although the contract has a later batch")
        self.note("blind", host.name)
        self._blind.add(host.index)
        self._ever_blind.add(host.index)

    def decided(self, host: Host, effects: Effects) -> None:
        self.note("decided", host.name, effects.why_observing, effects.voting_epoch)
        if (signatures := self._signatures.get(host.index)) is None:
            return
        if effects.voting_status is VotingStatus.VOTES:
            if effects.voting_epoch:
                signatures.harmless = set(signatures.items)
                self._holders.pop(host.index, None)
                self._blind.discard(host.index)
        elif not self._was_taken_back and "consented" not in effects.why_observing:
            raise Violation("P13", f"no disk was taken back, but {host.name} observes: {effects.why_observing}")
        elif (
            "its log lacks" in effects.why_observing
            and signatures.items.keys() <= self._homes[host.index].marks.signatures
        ):
            raise Violation("P13", f"{host.name} has lost no signature, but observes: {effects.why_observing}")

    # ---- blocks ------------------------------------------------------------------------------------------------------

    def published(self, host: Host, executed: Executed) -> None:
        header = executed.block.header
        self.note("committed", host.name, header.epoch, header.height, header.hash.hex()[:8])
        if not self._blocks.add(executed):
            return
        if is_restart(header):
            self._check_restart(header)
        elif executed.writes and executed.writes.get(_NEXT_EPOCH_KEY):
            senders = {signed.tx.sender for signed in executed.block.txs if signed.tx.kind == Kind.RECONFIG}
            if len(senders) == 1:
                self._causes[header.hash] = senders.pop()
        if self._adversary is not None and self._caused_epochs(self._adversary.host) > _ALLOWED_EPOCHS:
            raise Violation("P13", f"the faulty validator has caused more than {_ALLOWED_EPOCHS} epochs")

    def _caused_epochs(self, host: Host) -> int:
        return sum(key == host.address and not self._blocks.is_dropped(block) for block, key in self._causes.items())

    def _check_restart(self, header: Header) -> None:
        consents = self._operators.consents[Ticket.after(header.height - 1, header.parent, header.time_ms // 1000)]
        if len(consents) + (self._adversary is not None) < quorum(self.options.n):
            raise Violation("P13", f"only the operators {sorted(consents)} have restarted the ledger")

    def installed(self, host: Host, image: SnapshotImage) -> None:
        self.note("installed", host.name, image.height)
        self._blocks.check_state(image.block_hash, image.state_root)

    def releasing(self, host: Host, effects: Effects) -> None:
        """No nemesis waits here."""

    def alarmed(self, host: Host, text: str) -> None:
        self.note("halted", host.name, text)
        if host.index not in self._signatures:
            return
        if not text.startswith("a restart has dropped"):
            raise Violation("HALT", f"replica {host.name} stops for good: {text}")
        self.at(self.now + 300, self._wipe, self._homes[host.index], host.boots)

    def _wipe(self, host: RestorableHost, life: int) -> None:
        if host.boots == life:
            if not self._blocks.is_dropped(host.status().block_hash):
                raise Violation("HALT", f"replica {host.name} stops, but no restart has dropped its head")
            host.take_back("marked_keys")
            self._boot(host)

    # ---- the run -----------------------------------------------------------------------------------------------------

    def run(self) -> Report:
        report = super().run()
        operations = self._blocks.records[self._blocks.chain[-1]].operations
        ending = self._ending or ("restarted" if self._blocks.restarts else "went on")
        return replace(report, answered=operations, ending=f"{self.plan.kind}: {'failed' if report.rule else ending}")

    def _run(self) -> None:
        for host in self._homes:
            self.at(self.rng.randint(0, 20), self._boot, host)
        for act in (self._back_up, self._operate, self._contract.tick):
            self.at(100, act)
        if self.plan.kind != "crash":  # an ordinary start must need no operator
            self.at(100, self._operators.tick)
        if self._adversary is not None:
            self.at(100, self._adversary.tick)
        if self.plan.begins_epoch:
            self.at(400, self._approve_epoch)
        if self.plan.replacement is not None:
            self.at(self.plan.replacement.at_ms, self._approve_epoch)
        try:
            for blow in self.plan.blows:
                if blow.awaits_recovery and not self._recover():
                    return
                self.run_until(self.now + blow.after_ms)
                self._strike(blow)
            self._recover()
        except Violation as violation:
            faulty = len(self._ever_blind) + (self._adversary is not None)
            if violation.rule == "P13" or faulty <= max_faulty(self.options.n):
                raise
            self.note("excused", violation)
            self._ending = "excused"

    def _submit(self, signer: Signer, kind: Kind, payload: bytes, host: Host) -> None:
        self._lanes += 1
        tx = Tx(kind, signer.address, 100 + self._lanes, 0, 2_000, payload)
        digest = tx.digest(self.domain)
        host.submit(SignedTx(tx, signer.sign(digest)), digest)

    def _operate(self) -> None:
        rng = self._load_rng
        self._submit(
            self._client, Kind.TASK, encode(CounterOp(CounterAction.ADD, COUNTER, 1)), rng.choice(self._honest)
        )
        self.at(self.now + rng.randint(1, 2_000 // self.options.ops_per_s), self._operate)

    def _approve_epoch(self) -> None:
        for host in self._honest:
            if host.up and (status := host.status()).index >= 0:
                self._submit(
                    host.signer, Kind.RECONFIG, encode(NextMembers(status.epoch + 1, self._next_members)), host
                )

    def _back_up(self) -> None:
        for host in self._honest:
            host.back_up()
        self.at(self.now + _BACKUP_MS, self._back_up)

    def _strike(self, blow: Blow) -> None:
        self._loses_proposals = False
        if self._adversary is not None:
            self._adversary.has_seen_blow = True
        last = len(self._honest[0].copies) - 1
        oldest = last - last * blow.age // 100
        for index, way, down_ms in blow.victims:
            number = oldest if blow.is_one_moment else self.rng.randint(oldest, last)
            self.note("blow", index, way, "to", 100 + number * _BACKUP_MS)
            self._homes[index].take_back(way, number)
            self._was_taken_back |= way != "crash"
            self._down_until[index] = self.now + down_ms
            self.at(self.now + down_ms, self._boot, self._homes[index])

    def _boot(self, host: RestorableHost) -> None:
        if host.up or self.now < self._down_until.get(host.index, 0):
            return
        self.note("boot", host.name)
        self._holders.pop(host.index, None)
        if (signatures := self._signatures.get(host.index)) is not None:
            lost = self._lost[host.index] = signatures.items.keys() - host.marks.signatures
            if host.marks.voting_epoch and host.marks.signatures - signatures.harmless:
                lost -= signatures.harmless  # this home descends from its key's last return
            if lost and not host.is_declared and host.index not in self._blind:
                peers = (peer for peer in self._honest if peer is not host)
                self._holders[host.index] = [
                    (peer, peer.boots if peer.up else -1)
                    for peer in peers
                    if lost & _certified(peer) or (peer.up and lost & peer.heard)
                ]
        is_first_start = not host.disk.has_complete_log
        host.boot()
        # A start waits for the chain after it has replayed its log, however long that takes.
        replay_ms = 1_200 if self.plan.has_long_logs and self.now > _BACKUP_MS else 0
        answer_ms = self.now + replay_ms + self.rng.choice((5, 100, 600))
        if replay_ms:
            host.pause(self.now + replay_ms)
            host.booted_ms += replay_ms
        if self._contract.is_reachable_at(answer_ms):
            host.told_batch = self._contract.batch_id
        self.at(answer_ms, self._contract.report, host, host.boots)
        if is_first_start:
            self._submit(host.signer, Kind.NOOP, b"", host)
        if self.plan.kind == "crash":
            self.at(host.booted_ms + _SEARCH_MS, self._check_delay)

    def _check_delay(self) -> None:
        """Without the search, a quorum that runs would vote at once. A spare searches later, once it is a validator."""
        staying = {member.address for member in self._next_members}.intersection(self.validators)
        running = (host for host in self._honest if host.up and host.address in staying)
        settled = [host for host in running if host.booted_ms <= self.now - _SEARCH_MS]
        if len(settled) < quorum(self.options.n):
            return
        for host in settled:
            if host.disk.has_complete_log and not host.marks.observer and not host.status().may_vote:
                raise Violation("P13", f"{host.name} does not vote {_SEARCH_MS} ms after an ordinary start")

    def _recover(self) -> bool:
        """Run until all honest validators vote on one chain. Return False if the contract rules a restart out."""
        deadline = self.now + _RECOVERY_MS
        since_ms, since_height = self.now, self.height
        while self.now < deadline:
            self.run_until(self.now + 250)
            if self._operators.refusals >= 2:
                self._ending = self._ending or "refused"
                return False
            self._wipe_dropped_epochs()
            statuses = {host: host.status() for host in self._honest if host.up}
            voters = [h for h, status in statuses.items() if status.index >= 0 and not self._has_used_allowance(h)]
            if len(statuses) < len(self._honest) or not all(statuses[host].may_vote for host in voters):
                since_ms, since_height = self.now, self.height
            elif all(self._voted_ms.get(host.index, 0) > since_ms for host in voters) and all(
                status.height > since_height and self._blocks.is_kept(status.block_hash) for status in statuses.values()
            ):
                return True
        raise Violation("P5", f"the honest nodes do not all vote or follow again within {_RECOVERY_MS} ms")

    def _wipe_dropped_epochs(self) -> None:
        """A follower in an epoch that a restart has dropped does not notice. Its operator must (ledger.md 12)."""
        for host in self._honest:
            if not host.up or (status := host.status()).index >= 0 or status.block_hash not in self._blocks.records:
                continue
            if self._blocks.is_in_dropped_epoch(status.block_hash):
                self.note("in a dropped epoch", host.name)
                self._ending = self._ending or "dropped an epoch"
                self._wipe(host, host.boots)

    def _has_used_allowance(self, host: RestorableHost) -> bool:
        return bool(host.marks.observer) and self._caused_epochs(host) >= _ALLOWED_EPOCHS

    def _describe_host(self, host: Host) -> str:
        if not host.up:
            return super()._describe_host(host)
        status = host.status()
        dropped = " (dropped)" * (
            status.block_hash in self._blocks.records and self._blocks.is_dropped(status.block_hash)
        )
        return f"{super()._describe_host(host)}{dropped} {status.why_observing}"


def _certified(host: RestorableHost) -> set[bytes]:
    """Return the signatures in the commit and checkpoint certificates on this machine's disk."""
    _, records = host.disk.boot()
    certificates = (record.certificate for record in records if isinstance(record, (pbft.WalCommit, pbft.WalStable)))
    return {signature for certificate in certificates for signature in certificate.signatures}
