"""Messages and certificates that validators can sign, made by hand."""

from collections.abc import Sequence

import msgspec

from edgora.ledger.execution.state_tree import StateTree
from edgora.wire.encoding.hashing import EMPTY_ROOT, merkle_root
from edgora.wire.ledger.blocks import Certificate, Header, Phase, SignedTx, Vote, quorum
from edgora.wire.ledger.pbft import (
    Commit,
    NewView,
    NewViewBody,
    Prepare,
    PrePrepare,
    ViewChange,
    ViewChangeBody,
    view_changes_hash,
)
from unit.ledger.machine import CLIENTS, DOMAIN, KEYS, Registers


class Forge:
    """Everything that n validators can sign, for tests that play all of them but one.

    `parent` headers default to the genesis; empty blocks execute to nothing but book-keeping, so results named by a
    forged header are those of the genesis (execHeight 0) unless a test says otherwise.
    """

    def __init__(self, cluster) -> None:
        self.cluster, self.n = cluster, cluster.n
        self.q = quorum(cluster.n)

    def header(
        self, above: Header | None = None, txs: Sequence[SignedTx] = (), view: int = 0, **changes: object
    ) -> Header:
        above = above or self.cluster.genesis
        replica = Registers([key.address for key in CLIENTS])
        fields = {
            "epoch": 0,
            "height": above.height + 1,
            "parent": above.hash,
            "tx_root": merkle_root([t.tx.digest(DOMAIN) + t.signature for t in txs]),
            "tx_count": len(txs),
            "exec_height": 0,
            "state_root": StateTree(replica.state).root,
            "receipt_root": EMPTY_ROOT,
            "receipt_count": 0,
            "next_epoch": bytes(32),
            "time_ms": max(above.time_ms + 1, self.cluster.now),
            "proposer": KEYS[view % self.n].address,
        }
        return Header(**(fields | changes))

    def chain(self, length: int, view: int = 0, salt: int = 0) -> list[Header]:
        headers: list[Header] = []
        for _ in range(length):
            above = headers[-1] if headers else self.cluster.genesis
            headers.append(self.header(above, view=view, time_ms=max(above.time_ms + 1, self.cluster.now) + salt))
        return headers

    def vote(self, phase: Phase, view: int, header: Header) -> Vote:
        return Vote(phase, header.epoch, view, header.height, header.hash)

    def certificate(self, phase: Phase, view: int, header: Header, signers: Sequence[int] | None = None) -> Certificate:
        vote = self.vote(phase, view, header)
        chosen = tuple(range(self.q)) if signers is None else signers
        return Certificate(vote, sum(1 << i for i in chosen), tuple(KEYS[i].sign(vote.digest(DOMAIN)) for i in chosen))

    def pre_prepare(
        self,
        view: int,
        header: Header,
        txs: Sequence[SignedTx] = (),
        executed: Certificate | None = None,
        **changes: object,
    ) -> PrePrepare:
        vote = self.vote(Phase.PREPARE, view, header)
        message = PrePrepare(0, view, header, tuple(txs), (), KEYS[view % self.n].sign(vote.digest(DOMAIN)), executed)
        return msgspec.structs.replace(message, **changes)

    def prepare(self, signer: int, view: int, header: Header) -> Prepare:
        vote = self.vote(Phase.PREPARE, view, header)
        return Prepare(0, view, header.height, header.hash, KEYS[signer].sign(vote.digest(DOMAIN)))

    def commit(self, signer: int, view: int, header: Header) -> Commit:
        vote = self.vote(Phase.COMMIT, view, header)
        return Commit(0, view, header.height, header.hash, KEYS[signer].sign(vote.digest(DOMAIN)))

    def view_change(
        self,
        signer: int,
        new_view: int,
        commit: Certificate | None = None,
        tip: Certificate | None = None,
        headers: Sequence[Header] = (),
        **changes: object,
    ) -> ViewChange:
        low = (0, 0, self.cluster.genesis.hash) if commit is None else _place(commit)
        high = (0, 0, bytes(32)) if tip is None else _place(tip)
        body = ViewChangeBody(0, new_view, *low, *high)
        body = msgspec.structs.replace(body, **changes)
        return ViewChange(0, signer, body, commit, tip, tuple(headers), KEYS[signer].sign(body.digest(DOMAIN)))

    def new_view(self, view: int, changes: Sequence[ViewChange], signer: int | None = None) -> NewView:
        body = NewViewBody(0, view, view_changes_hash(tuple(changes), DOMAIN))
        key = KEYS[view % self.n if signer is None else signer]
        return NewView(0, view, tuple(changes), key.sign(body.digest(DOMAIN)))


def _place(certificate: Certificate) -> tuple[int, int, bytes]:
    vote = certificate.vote
    return vote.view, vote.height, vote.block_hash
