"""A primary that proposes two blocks for one place is convicted, though each replica was shown only one (ledger.md 14)."""

import pytest
from msgspec.structs import replace

from edgora.ledger.effects import Effects, Recv
from edgora.wire.ledger.blocks import Block, Phase
from edgora.wire.ledger.pbft import Evidence, GetBlocks, PrimaryVote, PutBlocks, PutCertificate
from unit.ledger.forge import Forge
from unit.ledger.harness import START, Cluster, Solo, peer_status, sent


def two_blocks(solo):
    return solo.forge.header(), solo.forge.header(time_ms=START + 3)


@pytest.mark.parametrize("late", [False, True])
def test_replicas_that_vote_for_different_blocks_show_each_other_the_primarys_signatures(late):
    """late: the proposal comes after the other replica's vote."""
    one, other = Solo(1), Solo(2)
    first, second = two_blocks(one)
    steps = [lambda: one.recv(0, one.forge.pre_prepare(0, first)), lambda: one.recv(2, one.forge.prepare(2, 0, second))]
    effects = [step() for step in (steps[::-1] if late else steps)]
    [shown] = [send for each in effects for send in each.send if isinstance(send.message, PrimaryVote)]
    assert shown.dest == 2

    other.recv(0, other.forge.pre_prepare(0, second))
    found = other.recv(1, shown.message)
    [item] = found.evidence
    assert item.accused == 0
    assert sent(found, Evidence) == [item]
    assert not other.recv(1, shown.message).send, "once"


def test_a_primary_that_shows_a_lagging_replica_another_block_long_after_is_convicted():
    cluster = Cluster(4, window=2, block_txs=1)
    cluster.lose = lambda src, dest, _message: 3 in (src, dest)
    for number in range(10):
        cluster.submit(1, cluster.tx(0, b"r0=%d" % number))
    assert cluster.run(900, lambda: min(cluster.heights()[:3]) >= 10)
    cluster.lose = lambda _src, _dest, _message: False
    forge = Forge(cluster)
    cluster.step(3, Recv(0, forge.pre_prepare(0, forge.header(time_ms=cluster.now))))
    assert cluster.run(5_000, lambda: all(cluster.nodes[index].evidence for index in (1, 2, 3)))
    assert [item.accused for item in cluster.nodes[1].evidence] == [0]


@pytest.mark.parametrize(("view", "shown_to"), [(0, [2, 3]), (1, [])])
def test_a_replica_that_heard_no_vote_shows_its_proposal_when_that_view_commits_another_block(view, shown_to):
    solo = Solo(1)
    first, second = two_blocks(solo)
    solo.recv(0, solo.forge.pre_prepare(0, first))
    certificate = solo.forge.certificate(Phase.COMMIT, view, second, signers=(0, 2, 3))
    solo.recv(2, PutCertificate(0, certificate))
    [asked] = [send.dest for send in solo.fire("fetch").send if isinstance(send.message, GetBlocks)]
    effects = solo.recv(asked, PutBlocks(0, (Block(second, ()),), (), certificate))
    assert solo.status.height == 1
    assert [send.dest for send in effects.send if isinstance(send.message, PrimaryVote)] == shown_to


def test_a_vote_is_answered_only_if_it_contradicts_a_proposal():
    solo = Solo(1)
    first, second = two_blocks(solo)
    assert not sent(solo.recv(2, solo.forge.prepare(2, 0, second)), PrimaryVote)
    solo = Solo(1)
    solo.recv(0, solo.forge.pre_prepare(0, first))
    assert not sent(solo.recv(2, solo.forge.prepare(2, 0, first)), PrimaryVote)


def test_a_signature_that_is_not_the_primarys_convicts_nobody_but_costs_who_shows_it():
    solo = Solo(1)
    first, second = two_blocks(solo)
    solo.recv(0, solo.forge.pre_prepare(0, first))
    vote = solo.forge.prepare(2, 0, second)
    effects = solo.recv(2, PrimaryVote(0, 0, 1, vote.block_hash, vote.signature))
    assert not effects.evidence
    assert [fault.peer for fault in effects.faults] == [2]
    effects = solo.recv(2, PrimaryVote(0, 0, 2, vote.block_hash, vote.signature))
    assert effects == Effects(), "nothing is kept of other places"


def test_what_was_shown_is_shown_again_until_the_primary_stands_convicted():
    one, other = Solo(1), Solo(2)
    first, second = two_blocks(one)
    one.recv(0, one.forge.pre_prepare(0, first))
    one.recv(2, one.forge.prepare(2, 0, second))
    assert not sent(one.recv(2, peer_status(), at=400), PrimaryVote), "older releases forgive one a second"
    [shown] = sent(one.recv(2, peer_status(), at=1_100), PrimaryVote)
    other.recv(0, other.forge.pre_prepare(0, second))
    [item] = other.recv(1, shown).evidence
    one.recv(2, item)
    assert not sent(one.recv(2, peer_status(), at=2_200), PrimaryVote)


@pytest.mark.parametrize("phase", [Phase.PREPARE, Phase.COMMIT])
def test_a_certificate_convicts_who_voted_otherwise_here(phase):
    """It is in a VIEW_CHANGE, or comes alone."""
    solo = Solo(3)
    first, second = two_blocks(solo)
    solo.recv(1, (solo.forge.prepare if phase == Phase.PREPARE else solo.forge.commit)(1, 0, first))
    certificate = solo.forge.certificate(phase, 0, second)
    news = PutCertificate(0, certificate)
    if phase == Phase.PREPARE:
        news = solo.forge.view_change(2, 1, tip=certificate, headers=[second])
    assert [item.accused for item in solo.recv(2, news).evidence] == [1]


def test_good_evidence_is_no_fault_where_no_more_is_kept(monkeypatch):
    finder, full = Solo(2), Solo(1)
    first, second = two_blocks(finder)
    finder.recv(3, finder.forge.prepare(3, 0, first))
    [item] = finder.recv(3, finder.forge.prepare(3, 0, second)).evidence
    monkeypatch.setattr("edgora.ledger.agreement.evidence._MAX_EVIDENCE", 0)
    assert full.recv(2, item) == Effects()
    assert [fault.peer for fault in full.recv(2, replace(item, second=item.first)).faults] == [2]
