"""A Byzantine replica: a real replica whose outgoing messages an adversary controls (ledger.md 19).

`rewrite` may drop a message, send it to only a few peers, or replace it with a false one that is signed with the
replica's key. `tick` sends messages that no correct replica would send. Each behaviour is a known attack on PBFT
implementations that validate too little. The adversary cannot forge the signatures of other replicas.

A replica's tip is its highest prepared block.
"""

import random
from collections import deque
from collections.abc import Container

from msgspec.structs import replace

from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import Signer
from edgora.ledger.effects import ALL, Send
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import merkle_root
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import (
    Block,
    Certificate,
    CheckpointBody,
    Header,
    Phase,
    SignedTx,
    Vote,
    quorum,
    tx_leaves,
)
from edgora.wire.units import Digest

Letter = tuple[int, bytes, int]
"""A message to send, as (receiver, encoded message, extra delay in ms)."""

Letters = list[Letter] | None
"""The letters that a behaviour sends instead of a message, or None if it leaves the message unchanged."""

_REWRITE_RULES = (
    ("silent_primary", pbft.PrePrepare | pbft.NewView),
    ("equivocate", pbft.PrePrepare | pbft.Prepare | pbft.Commit),
    ("bad_blocks", pbft.PrePrepare),
    ("few_backups", pbft.PrePrepare | pbft.NewView),
    ("slow_drip", pbft.PrePrepare),
    ("selective_commit", pbft.Commit | pbft.PutCertificate),
    ("stale_view_change", pbft.ViewChange),
    ("forged_view_change", pbft.ViewChange),
    ("lying_sync", pbft.PutBlocks | pbft.PutBody | pbft.PutChunk),
    ("withhold", pbft.PutBlocks | pbft.PutBody | pbft.PutChunk | pbft.SnapshotOffer | pbft.TxGossip),
    ("malleate", pbft.Prepare | pbft.Commit),
)
"""Pairs of a behaviour and the message types that it may rewrite.

`rewrite` looks up the method `_<behaviour>` by name. The first behaviour that does not return None wins.
"""

TICK_MS = 250
"""The interval between calls of `Byzantine.tick`."""
_HUGE_VIEWS = (2**20, 2**40, 2**63, 2**64 - 1)
_BLOCK_FLAWS = ("signature", "double_tx", "old_tx", "state_root", "receipt_root", "parent", "time", "exec", "epoch")
"""The ways in which `_bad_blocks` spoils a proposal."""
_MAX_RECEIVED = 400
"""The number of received messages that are kept for replay."""


def _suspecting_status(epoch: int, view: int, height: int, head: bytes) -> pbft.Status:
    """Return the STATUS of a replica that has committed the block with the hash `head`, and suspects the primary."""
    return pbft.Status(
        epoch,
        view,
        active=True,
        accepted=height,
        height=height,
        block_hash=head,
        checkpoint=0,
        pool=0,
        nonce=1,
        suspects=True,
    )


class Byzantine:
    def __init__(self, options: Schedule, index: int, signer: Signer, domain: Domain, genesis_hash: bytes) -> None:
        self._rng = random.Random(f"byzantine:{options.seed}")
        self._signer, self._domain, self._genesis_hash = signer, domain, genesis_hash
        self._n, self._index, self._timeout_ms = options.n, index, options.timeout_ms
        self._others = [i for i in range(options.n) if i != index]
        self._behaviours = frozenset(options.behaviours)
        self._favourite_flaw = _BLOCK_FLAWS[options.seed % len(_BLOCK_FLAWS)]
        self._false_headers: dict[tuple[int, int], Header] = {}
        """The conflicting header that this replica proposed, by (view, height)."""
        self._fooled_peers: frozenset[int] = frozenset()
        """The peers that get the conflicting headers, and votes for them."""
        self._old_view_changes: list[pbft.ViewChange] = []
        self._received: list[pbft.Message] = []
        self._fabricated_blocks: dict[bytes, Block] = {}
        self._recent_txs: deque[SignedTx] = deque(maxlen=200)
        """The transactions that this replica proposed recently."""

    # ---- hooks that `Transport` calls --------------------------------------------------------------------------------

    def rewrite(self, send: Send) -> list[Letter]:
        """Return the letters to send in place of `send`, the message of the real replica."""
        targets = self._others if send.dest == ALL else [send.dest]
        for name, kinds in _REWRITE_RULES:
            if name in self._behaviours and isinstance(send.message, kinds):
                letters: Letters = getattr(self, f"_{name}")(send.message, targets)
                if letters is not None:
                    return letters
        return self._make_letters(send.message, targets)

    def overhear(self, peer: int, message: pbft.Message) -> list[Letter]:
        """Record a received message for later replay. If it requests a fabricated block, return the reply."""
        if len(self._received) < _MAX_RECEIVED or self._rng.random() < 0.1:
            self._received.append(message)
            del self._received[: len(self._received) - _MAX_RECEIVED]
        if isinstance(message, pbft.GetBody) and message.block_hash in self._fabricated_blocks:
            return self._make_letters(pbft.PutBody(message.epoch, self._fabricated_blocks[message.block_hash]), [peer])
        return []

    def tick(self, host: Host) -> list[Letter]:
        """Return the unsolicited letters to send now, including replays. `host` is the machine of this replica."""
        if not host.up:
            return []
        status = host.status()
        letters: list[Letter] = []
        if "huge_views" in self._behaviours:
            letters += self._huge_views(status.epoch, status.height)
        if "garbage" in self._behaviours:
            letters += self._garbage()
        if "foreign" in self._behaviours:
            letters += self._foreign(status.epoch, status.view, status.height)
        if "stale_view_change" in self._behaviours and self._old_view_changes:
            letters += self._make_letters(self._rng.choice(self._old_view_changes), self._others)
        if "lying_sync" in self._behaviours:
            letters += self._false_status(status.epoch, status.view, status.height)
        if self._received and self._rng.random() < 0.3:
            letters += self._make_letters(self._rng.choice(self._received), [self._rng.choice(self._others)])
        return letters

    # ---- tools -------------------------------------------------------------------------------------------------------

    def _make_letters(self, message: pbft.Message, targets: list[int], delay_ms: int = 0) -> list[Letter]:
        data = pbft.encode_message(message)
        return [(target, data, delay_ms) for target in targets]

    def _sign(self, body: Vote | pbft.ViewChangeBody | pbft.NewViewBody | CheckpointBody) -> bytes:
        return self._signer.sign(body.digest(self._domain))

    def _sample_peers(self) -> list[int]:
        return self._rng.sample(self._others, self._rng.randint(1, len(self._others) - 1))

    def _with_txs(self, header: Header, txs: tuple[SignedTx, ...]) -> Header:
        """Return a copy of `header` whose transaction count and root match `txs`."""
        root = merkle_root(tx_leaves(txs, [signed.tx.digest(self._domain) for signed in txs]))
        return replace(header, tx_count=len(txs), tx_root=root)

    def _lie_to_some(
        self, lie: pbft.Message, truth: pbft.Message, targets: list[int], fooled: Container[int]
    ) -> list[Letter]:
        """Send `lie` to the targets in `fooled` and `truth` to the other targets."""
        letters = self._make_letters(lie, [t for t in targets if t in fooled])
        return letters + self._make_letters(truth, [t for t in targets if t not in fooled])

    def _sign_proposal(self, original: pbft.PrePrepare, header: Header, txs: tuple[SignedTx, ...]) -> pbft.PrePrepare:
        vote = Vote(Phase.PREPARE, original.epoch, original.view, header.height, header.struct_hash())
        return replace(original, header=header, txs=txs, hashes=(), signature=self._sign(vote))

    # ---- as primary --------------------------------------------------------------------------------------------------

    def _silent_primary(self, message: pbft.PrePrepare | pbft.NewView, targets: list[int]) -> Letters:
        if isinstance(message, pbft.PrePrepare):
            return [] if self._rng.random() < 0.7 else None
        if self._rng.random() < 0.3:
            return self._make_letters(message, self._rng.sample(targets, len(targets) // 2))
        return None

    def _equivocate(self, message: pbft.PrePrepare | pbft.Prepare | pbft.Commit, targets: list[int]) -> Letters:
        """Show some peers another branch: blocks that lack their first transaction, and votes for these blocks."""
        if isinstance(message, pbft.PrePrepare):
            header = message.header
            txs = message.txs[1:]
            parent_lie = self._false_headers.get((message.view, header.height - 1))
            if parent_lie is None:  # a new branch starts here
                self._fooled_peers = frozenset(self._sample_peers())
            parent = header.parent if parent_lie is None else parent_lie.struct_hash()
            lie = self._with_txs(replace(header, time_ms=header.time_ms + 1, parent=parent), txs)
            self._false_headers[message.view, header.height] = lie
            return self._lie_to_some(self._sign_proposal(message, lie, txs), message, targets, self._fooled_peers)
        false_header = self._false_headers.get((message.view, message.height))
        if false_header is None:
            return None
        false_vote = replace(message, block_hash=false_header.struct_hash())
        false_vote = replace(false_vote, signature=self._sign(false_vote.vote()))
        return self._lie_to_some(false_vote, message, targets, self._fooled_peers)

    def _bad_blocks(self, message: pbft.PrePrepare, targets: list[int]) -> Letters:
        header, txs, rng = message.header, message.txs, self._rng
        old_txs = tuple(self._recent_txs)
        self._recent_txs.extend(txs)
        roll = rng.random()
        # Most invalid blocks cause a view change. Repeating an old transaction does not, so it is the most
        # frequent flaw. Otherwise the seed picks a favourite, so that each flaw is well covered by some seeds.
        if roll < 0.6:
            flaw = "old_tx"
        elif roll < 0.9:
            flaw = self._favourite_flaw
        else:
            flaw = rng.choice(_BLOCK_FLAWS)
        stays_honest = roll < 0.3  # half of the rolls for "old_tx"
        lacks_txs = (flaw in {"signature", "double_tx"} and not txs) or (flaw == "old_tx" and not old_txs)
        if stays_honest or lacks_txs:
            return None
        match flaw:
            case "signature":  # a transaction whose signature does not match
                body = replace(txs[0].tx, seq=txs[0].tx.seq + 1)
                txs = (SignedTx(body, txs[0].signature), *txs[1:])
            case "double_tx":
                txs = (*txs, txs[0])
            case "old_tx":
                txs = (*txs, rng.choice(old_txs))
            case "state_root":
                header = replace(header, state_root=rng.randbytes(32))
            case "receipt_root":
                header = replace(header, receipt_root=rng.randbytes(32))
            case "parent":
                header = replace(header, parent=rng.randbytes(32))
            case "time":
                leap_ms = rng.choice((10_000, 10**9))
                header = replace(header, time_ms=header.time_ms + leap_ms)
            case "exec":  # claims that this very block has already been executed
                header = replace(header, exec_height=header.height)
            case _:  # "epoch"
                header = replace(header, next_epoch=rng.randbytes(32))
        return self._make_letters(self._sign_proposal(message, self._with_txs(header, txs), txs), targets)

    def _few_backups(self, message: pbft.Message, targets: list[int]) -> Letters:
        """Send the message to only quorum - 1 or quorum - 2 backups."""
        count = quorum(self._n) - 1 - self._rng.randrange(2)
        start = self._rng.randrange(2)
        return self._make_letters(message, targets[start : start + count])

    def _slow_drip(self, message: pbft.Message, targets: list[int]) -> Letters:
        """Delay the proposal until shortly before the backups time out."""
        return self._make_letters(message, targets, self._timeout_ms * 8 // 10)

    # ---- as voter ----------------------------------------------------------------------------------------------------

    def _selective_commit(self, message: pbft.Message, targets: list[int]) -> Letters:
        return self._make_letters(message, [self._rng.choice(targets)]) if self._rng.random() < 0.5 else []

    def _stale_view_change(self, message: pbft.ViewChange, targets: list[int]) -> Letters:
        """Send some peers a VIEW_CHANGE that omits the prepared tip and may name an old commit."""
        if message.signer != self._index:
            return None
        self._old_view_changes.append(message)
        base = self._rng.choice(self._old_view_changes)
        body = replace(base.body, new_view=message.body.new_view, tip_view=0, tip_height=0, tip_hash=bytes(32))
        stale = replace(base, body=body, tip=None, headers=(), signature=self._sign(body))
        return self._lie_to_some(stale, message, targets, self._sample_peers())

    def _forged_view_change(self, message: pbft.ViewChange, targets: list[int]) -> Letters:
        """Claim a tip that no quorum prepared."""
        if message.signer != self._index:
            return None
        rng, body = self._rng, message.body
        real_tip, headers = message.tip, message.headers
        # The forged tip is a variant of the last proposal received, or the real tip with a later view.
        donor = next((m for m in reversed(self._received) if isinstance(m, pbft.PrePrepare)), None)
        if donor is not None and (real_tip is None or rng.random() < 0.7):
            header = replace(donor.header, parent=body.commit_hash, height=body.commit_height + 1)
            headers, height, block_hash = (header,), header.height, header.struct_hash()
            self._fabricated_blocks[block_hash] = Block(header, donor.txs)
        elif real_tip is not None:
            height, block_hash = real_tip.vote.height, Digest(real_tip.vote.block_hash)
        else:
            return None
        false_vote = Vote(Phase.PREPARE, body.epoch, body.new_view - 1, height, block_hash)
        signer_mask = (1 << quorum(self._n)) - 1  # names a quorum, but all signatures are this replica's
        forged = Certificate(false_vote, signer_mask, tuple(self._sign(false_vote) for _ in range(quorum(self._n))))
        false_body = replace(body, tip_view=false_vote.view, tip_height=height, tip_hash=block_hash)
        lie = replace(message, body=false_body, tip=forged, headers=headers, signature=self._sign(false_body))
        return self._make_letters(lie, targets)

    def _malleate(self, message: pbft.Prepare | pbft.Commit, targets: list[int]) -> Letters:
        """Corrupt the signature of a vote: flip its v, use its high-s form, or send random or zero bytes."""
        if self._rng.random() < 0.5:
            return None
        rng = self._rng
        original = message.signature  # r (32 bytes), s (32 bytes), v (1 byte)
        curve_order = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
        high_s = (curve_order - int.from_bytes(original[32:64], "big")) % curve_order
        flipped_v = bytes((original[64] ^ 7,))  # swaps 27 and 28
        signature = rng.choice(
            (
                original[:64] + flipped_v,
                original[:32] + high_s.to_bytes(32, "big") + flipped_v,
                rng.randbytes(65),
                bytes(65),
            )
        )
        return self._make_letters(replace(message, signature=signature), targets)

    # ---- as a source of blocks ---------------------------------------------------------------------------------------

    def _withhold(self, _message: pbft.Message, _targets: list[int]) -> Letters:
        return []

    def _lying_sync(self, message: pbft.PutBlocks | pbft.PutBody | pbft.PutChunk, targets: list[int]) -> Letters:
        rng = self._rng
        if isinstance(message, pbft.PutBlocks) and message.blocks:
            blocks = list(message.blocks)
            index = rng.randrange(len(blocks))
            false_header = replace(blocks[index].header, state_root=rng.randbytes(32))
            blocks[index] = replace(blocks[index], header=false_header)
            return self._make_letters(replace(message, blocks=tuple(blocks)), targets)
        if isinstance(message, pbft.PutBody):
            header = replace(message.block.header, time_ms=message.block.header.time_ms + 1)
            block = replace(message.block, header=header)
            return self._make_letters(replace(message, block=block), targets)
        if isinstance(message, pbft.PutChunk) and message.buckets:
            false_bucket = ((b"n/x", rng.randbytes(8)),)  # one (key, value) pair: a counter with a random value
            buckets = (*message.buckets[:-1], false_bucket)
            return self._make_letters(replace(message, buckets=buckets), targets)
        return None

    def _false_status(self, epoch: int, view: int, height: int) -> list[Letter]:
        """Claim to be ahead, so that a peer requests blocks from this replica."""
        rng = self._rng
        false_height = height + rng.choice((1, 100, 2**40))
        status = _suspecting_status(epoch, view, false_height, rng.randbytes(32))
        status = replace(status, checkpoint=false_height // 2, nonce=rng.getrandbits(60))
        return self._make_letters(status, [rng.choice(self._others)])

    # ---- noise -------------------------------------------------------------------------------------------------------

    def _huge_views(self, epoch: int, height: int) -> list[Letter]:
        """Send a VIEW_CHANGE, a vote, a STATUS and a NEW_VIEW for a view far in the future."""
        rng = self._rng
        view = rng.choice(_HUGE_VIEWS)
        zero_hash = bytes(32)
        genesis_commit, no_tip = (0, 0, self._genesis_hash), (0, 0, zero_hash)  # each is (view, height, hash)
        body = pbft.ViewChangeBody(epoch, view, *genesis_commit, *no_tip)
        view_change = pbft.ViewChange(
            epoch, self._index, body, commit=None, tip=None, headers=(), signature=self._sign(body)
        )
        vote = Vote(rng.choice((Phase.PREPARE, Phase.COMMIT)), epoch, view, height + 1, rng.randbytes(32))
        kind = pbft.Prepare if vote.phase == Phase.PREPARE else pbft.Commit
        new_view_body = pbft.NewViewBody(epoch, view, pbft.view_changes_hash((view_change,), self._domain))
        messages: list[pbft.Message] = [
            view_change,
            kind(epoch, view, height + 1, vote.block_hash, self._sign(vote)),
            _suspecting_status(epoch, view, height, zero_hash),
            pbft.NewView(epoch, view, (view_change,), self._sign(new_view_body)),
        ]
        return [letter for message in messages for letter in self._make_letters(message, self._others)]

    def _garbage(self) -> list[Letter]:
        """Send random or corrupted bytes, and a well-formed message with nonsensical content."""
        rng = self._rng
        data = rng.randbytes(rng.randint(0, 60))
        if self._received and rng.random() < 0.7:
            corrupted = bytearray(pbft.encode_message(rng.choice(self._received)))
            for _ in range(rng.randint(1, 3)):
                corrupted[rng.randrange(len(corrupted))] ^= 1 << rng.randrange(8)
            data = bytes(corrupted[: rng.randint(1, len(corrupted))]) if rng.random() < 0.3 else bytes(corrupted)
        letters = [(target, data, 0) for target in self._sample_peers()]
        epoch = 0
        body = CheckpointBody(epoch, rng.choice((8, 16, 128, 2**50)), rng.randbytes(32), rng.randbytes(32))
        nonsense: list[pbft.Message] = [
            pbft.GetBlocks(epoch, first=rng.choice((0, 1, 2**60))),
            pbft.GetBody(epoch, block_hash=rng.randbytes(32)),
            pbft.GetChunk(epoch, height=rng.choice((0, 8, 2**60)), first=rng.choice((0, 4095, 65535))),
            pbft.CheckpointVote(epoch, body, self._sign(body)),
        ]
        return letters + self._make_letters(rng.choice(nonsense), [rng.choice(self._others)])

    def _foreign(self, epoch: int, view: int, height: int) -> list[Letter]:
        """Send votes that belong to another epoch or another chain."""
        rng = self._rng
        block_hash = rng.randbytes(32)
        vote = Vote(Phase.COMMIT, epoch, view, height + 1, block_hash)
        foreign_signature = self._signer.sign(vote.digest(Domain.ledger(99, bytes(32))))
        next_epoch_vote = Vote(Phase.COMMIT, epoch + 1, view, height + 1, block_hash)
        other_chain = pbft.Commit(epoch, view, height + 1, block_hash, foreign_signature)
        other_epoch = pbft.Commit(epoch + 1, view, height + 1, block_hash, self._sign(next_epoch_vote))
        return self._make_letters(other_chain, self._others) + self._make_letters(other_epoch, self._others)
