"""A faulty validator that forgets nothing, and tempts those that have.

Its own replica is a correct one that is never taken back. Beside what that sends, or instead of it, it plays tricks:

- `replay`: it sends old messages again, and the certificates in them.
- `old_blocks`: it serves blocks, certificates and handovers of any branch, also of those that a restart drops.
- `old_proposals`: it claims to be where a peer is, suspects that peer's primary, and proposes other blocks for old heights.
- `false_signed`: it answers the search for signs with nothing, with stale signatures, or with forged ones.
- `echo_votes`: it signs whatever a peer signs, also a restart block, and shows that to this peer alone.
- `returns`: it keeps asking for new epochs.
"""

import random
from collections.abc import Callable

from msgspec.structs import replace

from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.rollbacks.plans import Plan
from edgora.lab.protocol_sim.rollbacks.records import Blocks, Signatures
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Block, Kind, Phase, SignedTx, Tx, Vote
from edgora.wire.ledger.members import Handover, Member, Return, epoch_hash

_TICK_MS = 300
_SILENCE_MS = 1_700


class Adversary:
    def __init__(
        self,
        world: Environment,
        plan: Plan,
        host: Host,
        blocks: Blocks,
        signatures: dict[int, Signatures],
        post: Callable[[int, int, pbft.Message], None],
        next_members: tuple[Member, ...] = (),
    ) -> None:
        """`post` takes the sender, the receiver and a message. `next_members` is the set that may get approved."""
        self._world, self._plan, self.host, self._blocks, self._signatures = world, plan, host, blocks, signatures
        self._post = post
        founders = tuple(Member(address, index, b"") for index, address in enumerate(world.validators))
        self._member_sets = (founders, next_members)
        self._rng = random.Random(f"adversary:{plan.schedule.seed}")
        self._archive: list[pbft.Message] = []
        self._statuses: dict[int, pbft.Status] = {}
        self._echoed: set[bytes] = set()
        self.has_seen_blow = False

    @property
    def is_silent(self) -> bool:
        if self._plan.silence == "at_times":
            return self.has_seen_blow and self._world.now // _SILENCE_MS % 2 == 1
        return self.has_seen_blow and self._plan.silence == "after_blow"

    def passes(self, message: pbft.Message) -> bool:
        """Whether it sends what its replica wants to send."""
        if not isinstance(message, (pbft.Status, pbft.TxGossip)):
            self._archive.append(message)
        return not self.is_silent and not (isinstance(message, pbft.Signed) and "false_signed" in self._plan.tricks)

    def _send(self, peer: int, message: pbft.Message) -> None:
        self._post(self.host.index, peer, message)

    def _sign(self, struct: Typed) -> bytes:
        return self.host.signer.sign(struct.digest(self._world.domain))

    def tick(self) -> None:
        world, rng, tricks = self._world, self._rng, self._plan.tricks
        world.at(world.now + _TICK_MS, self.tick)
        if "replay" in tricks and self._archive and self.has_seen_blow:
            for peer in world.correct:
                self._send(peer.index, rng.choice(self._archive))
        if "returns" in tricks and rng.random() < 0.6:
            request = Return(rng.getrandbits(63), self.host.status().epoch)
            tx = Tx(Kind.RECONFIG, self.host.address, 1_000 + world.now, 0, 1_000, encode(request))
            rng.choice(world.correct).submit(SignedTx(tx, self._sign(tx)), tx.digest(world.domain))

    def overhear(self, peer: int, message: pbft.Message) -> None:
        tricks = self._plan.tricks if self.has_seen_blow else ()
        match message:
            case pbft.Status():
                self._statuses[peer] = message
                if "false_signed" in tricks and message.nonce & pbft.ASKS_FOR_SIGNED:
                    self._answer_falsely(peer, message)
                if "old_blocks" in tricks and self._rng.random() < 0.4:
                    self._show_branch(peer, message)
                if "old_proposals" in tricks and self._rng.random() < 0.4:
                    self._tempt(peer, message)
            case pbft.GetBlocks() if "old_blocks" in tricks and peer in self._statuses:
                self._serve_branch(peer, message.epoch, self._statuses[peer].block_hash)
            case pbft.Prepare() | pbft.Commit() if "echo_votes" in tricks and message.signature not in self._echoed:
                self._echoed.add(message.signature)
                self._send(peer, replace(message, signature=self._sign(message.vote())))
            case pbft.NewView() | pbft.PutCertificate() | pbft.PutHandovers():
                self._archive.append(message)
            case _:
                pass

    def _answer_falsely(self, peer: int, status: pbft.Status) -> None:
        rng, old = self._rng, list(self._signatures[peer].items.values())
        items: list[pbft.SignedItem] = []
        if (choice := rng.randrange(4)) == 0:
            items = rng.sample(old, min(len(old), 8))
        elif choice == 1:
            vote = Vote(Phase.COMMIT, status.epoch, status.view + 1, status.height + 9, bytes(32))
            items = [pbft.SignedVote(vote, rng.choice(old).signature if old else self._sign(vote))]
        self._send(peer, pbft.Signed(status.epoch, status.nonce, rng.choice((0, status.height)), tuple(items)))

    def _branch(self, block_hash: bytes) -> list[bytes]:
        """Return the blocks above this one, up to the last certified one of their epoch. It prefers dropped ones."""
        blocks = self._blocks
        path: list[bytes] = []
        while (children := blocks.children.get(block_hash)) and len(path) < pbft.MAX_ANSWER:
            block_hash = next((child for child in children if blocks.is_dropped(child)), children[0])
            path.append(block_hash)
            if any(blocks.header(block_hash).next_epoch):
                break
        while path and path[-1] not in blocks.certificates:
            path.pop()
        return path

    def _show_branch(self, peer: int, status: pbft.Status) -> None:
        if not (path := self._branch(status.block_hash)):
            return
        header, certificate = self._blocks.header(path[-1]), self._blocks.certificates[path[-1]]
        self._send(peer, replace(status, height=header.height, block_hash=path[-1], nonce=1))
        self._send(peer, pbft.PutCertificate(status.epoch, certificate))
        for members in self._member_sets:
            if header.next_epoch == epoch_hash(header.epoch + 1, header.height + 1, members):
                self._send(peer, pbft.PutHandovers(status.epoch, (Handover(header, certificate, members),)))

    def _serve_branch(self, peer: int, epoch: int, head: bytes) -> None:
        if path := self._branch(head):
            blocks = tuple(self._blocks.records[block_hash].block for block_hash in path)
            self._send(peer, pbft.PutBlocks(epoch, blocks, (), self._blocks.certificates[path[-1]]))

    def _tempt(self, peer: int, status: pbft.Status) -> None:
        children = self._blocks.children.get(status.block_hash)
        if not children:
            return
        is_primary = (status.view + status.epoch) % self._plan.schedule.n == self.host.index
        self._send(peer, replace(status, nonce=1, suspects=not is_primary))
        if is_primary:
            old: Block = self._blocks.records[children[0]].block
            header = replace(old.header, time_ms=self.host.local_ms(), proposer=self.host.address)
            signature = self._sign(Vote(Phase.PREPARE, status.epoch, status.view, header.height, header.hash))
            self._send(peer, pbft.PrePrepare(status.epoch, status.view, header, old.txs, (), signature, None))
