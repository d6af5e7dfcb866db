"""Collect votes, and build and verify quorum certificates (ledger.md 2 and 6; PBFT 4.2).

A validator has one vote per slot, that is, per phase, view and height. A second vote for another block does not count,
and is evidence of misbehaviour. Signatures are verified lazily: only once a quorum has voted for one block, and only
until a quorum of them has proved valid.
"""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.crypto.proof import check_handover, check_signatures
from edgora.ledger.config import Recover
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Certificate, CheckpointBody, Phase, Vote, quorum
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.restarts import first_view_at, is_restart, split_checkpoint_epoch

_CACHE_SIZE = 1_024
"""How many valid certificates are cached. The same certificate arrives in proposals, view changes and responses."""


def _pack_signatures(signatures: Sequence[tuple[int, bytes]], count: int) -> tuple[int, tuple[bytes, ...]]:
    """Return the bitmap and the signatures of the `count` signers with the lowest indices."""
    chosen = sorted(signatures)[:count]
    return sum(1 << signer for signer, _ in chosen), tuple(signature for _, signature in chosen)


def certify(vote: Vote, signatures: Sequence[tuple[int, bytes]], need: int) -> Certificate:
    """Build a certificate from `need` of these (validator index, signature) pairs."""
    return Certificate(vote, *_pack_signatures(signatures, need))


def certify_checkpoint(
    body: CheckpointBody, signatures: Sequence[tuple[int, bytes]], need: int
) -> pbft.CheckpointCertificate:
    return pbft.CheckpointCertificate(body, *_pack_signatures(signatures, need))


class CertificateCheck:
    """Verifies certificates and caches the valid ones. Each epoch, a period with one validator set, signs its own."""

    def __init__(self, domain: Domain, epochs: dict[int, tuple[bytes, ...]], recover: Recover) -> None:
        self._domain = domain
        self._epochs = dict(epochs)
        """The validators' addresses, by epoch."""
        self._last_heights: dict[int, int] = {}
        """The highest height that each ended epoch may certify."""
        self._restart_hashes: dict[int, bytes] = {}
        """The last block of each epoch that a restart has ended."""
        self._first_views: dict[int, int] = {}
        """A view before which each epoch did not begin. Certificates of earlier views are of dropped blocks."""
        self._recover = recover
        self._good: dict[Certificate | pbft.CheckpointCertificate, None] = {}
        """The cache of valid certificates, oldest first."""

    def add_handover(self, handover: Handover) -> None:
        """Add the next epoch's validators from a handover, the proof of how an epoch ended and of who came next."""
        last_header = handover.header
        self._last_heights[last_header.epoch] = last_header.height
        self._epochs[last_header.epoch + 1] = tuple(member.address for member in handover.members)
        first_view = self._first_views.get(last_header.epoch, 0)
        if is_restart(last_header):
            first_view, self._restart_hashes[last_header.epoch] = first_view_at(last_header.time_ms), last_header.hash
        self._first_views[last_header.epoch + 1] = first_view

    def is_dropped(self, body: Vote | CheckpointBody) -> bool:
        """Whether a known restart has dropped the block that this names."""
        epoch, view = (body.epoch, body.view) if isinstance(body, Vote) else split_checkpoint_epoch(body.epoch)
        last_hash = self._restart_hashes.get(epoch)
        is_beyond = last_hash is not None and body.height >= self._last_heights[epoch] and body.block_hash != last_hash
        return is_beyond or view < self._first_views.get(epoch, 0)

    def forget_after(self, epoch: int) -> None:
        """Forget how this epoch ended and all that followed, because a restart has dropped it."""
        self._last_heights = {number: height for number, height in self._last_heights.items() if number < epoch}
        self._epochs = {number: validators for number, validators in self._epochs.items() if number <= epoch}
        self._restart_hashes = {number: last for number, last in self._restart_hashes.items() if number < epoch}

    def add_epoch(self, epoch: int, validators: tuple[bytes, ...], last_height: int, first_view: int = 0) -> None:
        """Add an epoch's validators from our own state. `last_height` is the last block of the previous epoch."""
        for old_epoch in self._epochs:
            if old_epoch < epoch:
                self._last_heights.setdefault(old_epoch, last_height)
        self._epochs[epoch], self._first_views[epoch] = validators, first_view

    def knows_epoch(self, epoch: int) -> bool:
        """Whether certificates of this epoch can be checked."""
        return epoch in self._epochs

    def trust(self, certificate: Certificate | pbft.CheckpointCertificate) -> None:
        """Cache a certificate as valid. The caller has verified it, or built it from verified signatures."""
        self._good[certificate] = None
        if len(self._good) > _CACHE_SIZE:
            del self._good[next(iter(self._good))]  # the oldest entry

    def is_valid(self, certificate: Certificate, phase: Phase) -> bool:
        """Whether the certificate is for this phase and is signed by a quorum."""
        vote = certificate.vote
        return vote.phase == phase and self._is_signed(certificate, vote, vote.epoch)

    def is_valid_handover(self, handover: Handover) -> bool:
        """Whether a quorum has certified it. A restart may contradict what we know of its epoch's end."""
        certificate, epoch = handover.certificate, handover.header.epoch
        if epoch not in self._epochs or certificate.vote.epoch != epoch or not handover.is_consistent():
            return False
        if not is_restart(handover.header):
            return self.is_valid(certificate, Phase.COMMIT)
        return check_handover(handover, self._epochs[epoch], self._domain, epoch, self._recover) is None

    def is_valid_checkpoint(self, certificate: pbft.CheckpointCertificate) -> bool:
        epoch, _ = split_checkpoint_epoch(certificate.body.epoch)
        return self._is_signed(certificate, certificate.body, epoch)

    def _is_signed(
        self, certificate: Certificate | pbft.CheckpointCertificate, body: Vote | CheckpointBody, epoch: int
    ) -> bool:
        if self.is_dropped(body):
            return False
        if certificate in self._good:
            return True
        if body.height > self._last_heights.get(epoch, body.height):
            return False  # an epoch that has ended certifies nothing above its last block
        validators = self._epochs.get(epoch, ())
        need = quorum(len(validators))
        if not validators:
            return False
        error = check_signatures(certificate, body.digest(self._domain), validators, need, self._recover)
        if error:
            return False
        self.trust(certificate)
        return True


class ReceivedVote(NamedTuple):
    """One validator's vote as received. Its signature may be unverified."""

    block_hash: bytes
    signature: bytes


VoteSlot = tuple[Phase, int, int]
"""(phase, view, height)."""


class VoteBook:
    """The votes that may still become a certificate."""

    def __init__(
        self, epoch: int, validators: Sequence[bytes], domain: Domain, recover: Recover, check: CertificateCheck
    ) -> None:
        self._epoch = epoch
        self._validators = validators
        self._domain = domain
        self._recover = recover
        self._check = check
        self._quorum_size = quorum(len(validators))
        self._slots: dict[VoteSlot, dict[int, ReceivedVote]] = {}
        self._verified: dict[VoteSlot, set[int]] = {}
        self._certified: set[VoteSlot] = set()
        self.ripe: dict[VoteSlot, bytes] = {}
        """The block hash of each slot in which a quorum has voted for one block, until `try_certify` checks it."""

    def cast(
        self, signer: int, slot: VoteSlot, block_hash: bytes, signature: bytes, verified: bool = False
    ) -> ReceivedVote | None:
        """Count a vote. If the signer already voted for another block in this slot, return the earlier vote."""
        votes = self._slots.setdefault(slot, {})
        earlier = votes.get(signer)
        if earlier is not None:
            return earlier if earlier.block_hash != block_hash else None
        votes[signer] = ReceivedVote(block_hash, signature)
        if verified:
            self._verified.setdefault(slot, set()).add(signer)
        if len(votes) >= self._quorum_size and slot not in self._certified:
            matching = [cast.block_hash for cast in votes.values()].count(block_hash)
            if matching >= self._quorum_size:
                self.ripe[slot] = block_hash
        return None

    def try_certify(self, slot: VoteSlot) -> tuple[Certificate | None, list[int]]:
        """Verify the signatures of a slot in `ripe`.

        Return the certificate (None if too few signatures are valid) and the signers of invalid signatures.
        """
        block_hash = self.ripe.pop(slot)
        votes = self._slots[slot]
        verified = self._verified.setdefault(slot, set())
        phase, view, height = slot
        vote = Vote(phase, self._epoch, view, height, block_hash)
        digest = vote.digest(self._domain)
        valid_votes: list[tuple[int, bytes]] = []
        bad_signers: list[int] = []
        for signer in sorted(votes):
            cast = votes[signer]
            if cast.block_hash != block_hash:
                continue
            if signer not in verified:
                if self._recover(digest, cast.signature) != self._validators[signer]:
                    bad_signers.append(signer)
                    continue
                verified.add(signer)
            valid_votes.append((signer, cast.signature))
            if len(valid_votes) == self._quorum_size:
                break
        for signer in bad_signers:
            del votes[signer]
        if len(valid_votes) < self._quorum_size:
            return None, bad_signers
        certificate = certify(vote, valid_votes, self._quorum_size)
        self._check.trust(certificate)
        self._certified.add(slot)
        return certificate, bad_signers

    def votes(self, slot: VoteSlot) -> dict[int, ReceivedVote]:
        """Votes of a slot by signer."""
        return self._slots.get(slot, {})

    def verified_vote(self, slot: VoteSlot, signer: int) -> ReceivedVote | None:
        """Return a signer's vote if its signature has been verified, or else None."""
        return self._slots[slot].get(signer) if signer in self._verified.get(slot, ()) else None

    def slots(self) -> int:
        """How many slots are kept."""
        return len(self._slots)

    def prune(self, lowest_height: int, lowest_view: int) -> None:
        """Forget slots below a height or a view."""
        obsolete = [
            (phase, view, height) for phase, view, height in self._slots if height < lowest_height or view < lowest_view
        ]
        for slot in obsolete:
            del self._slots[slot]
            self._verified.pop(slot, None)
            self._certified.discard(slot)
            self.ripe.pop(slot, None)
