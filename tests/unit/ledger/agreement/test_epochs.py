"""Validators decide on other validators, and certificates count for their own epoch only (ledger.md 13)."""

import pytest

from edgora.ledger.config import params_of
from edgora.ledger.execution.executor import Executor
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, LedgerCode, Phase, Tx
from edgora.wire.ledger.members import Handover, Member, NextMembers, epoch_hash
from edgora.wire.ledger.pbft import GetBlocks, PutCertificate, PutHandovers
from unit.ledger.execution.test_execution import Bench
from unit.ledger.harness import KEYS, Solo
from unit.market.world import World

ADDRESSES = [key.address for key in KEYS]


def members(*indices):
    return tuple(Member(ADDRESSES[i], i, b"key of %d" % i, f"host{i}:7000" if i > 3 else "") for i in indices)


REPLACED = members(0, 1, 2, 4)


def approval(validator, wanted=REPLACED, epoch=1, lane=7):
    return Tx(Kind.RECONFIG, ADDRESSES[validator], lane, 0, 999, encode(NextMembers(epoch, wanted)))


def bench(version=2, **params):
    return Bench(version=version, **({"checkpoint_interval": 8, "window": 2} | params))


def test_a_set_that_a_quorum_approved_takes_over_at_the_next_checkpoint():
    ledger = bench()
    assert ledger.codes(approval(0), approval(1), approval(3, members(0, 1, 2, 5))) == [0, 0, 0]
    ledger.run()
    assert ledger.executor.members.next_term is None
    assert ledger.codes(approval(2)) == [0]
    decided, named = ledger.executor.members, epoch_hash(1, 8, REPLACED)
    assert [decided.next_epoch_hash(height) for height in (4, 6, 7, 8)] == [bytes(32), bytes(32), named, bytes(32)]
    assert ledger.codes(approval(3, lane=8)) == [LedgerCode.EPOCH_DECIDED]
    restored = bench()
    restored.headers = list(ledger.headers)
    restored.executor.restore(ledger.headers[-1], ledger.executor.freeze().merged(), ledger.executor.state_root)
    for each in (ledger, restored):
        each.run()
        each.run()
        assert each.executor.members.addresses == tuple(ADDRESSES[:4])
        each.run()
        assert (each.executor.members.epoch, each.executor.members.addresses) == (1, tuple(m.address for m in REPLACED))
        assert each.executor.knows(ADDRESSES[4])
    assert restored.executor.state_root == ledger.executor.state_root


@pytest.mark.parametrize(
    ("wanted", "epoch", "code"),
    [
        (REPLACED, 2, LedgerCode.EPOCH_OTHER),
        (members(0, 1, 2), 1, LedgerCode.SET_INVALID),
        (members(0, 1, 2, 2), 1, LedgerCode.SET_INVALID),
        ((*members(0, 1, 2), Member(ADDRESSES[3], 3, b"key of 2")), 1, LedgerCode.SET_INVALID),
        ((*members(0, 1, 2), Member(ADDRESSES[3], 4, b"key of 3")), 1, LedgerCode.SET_INVALID),
        (members(0, 1, 4, 5), 1, LedgerCode.SET_TOO_DIFFERENT),
        (members(0, 1, 2, 3, 4, 5), 1, LedgerCode.SET_TOO_DIFFERENT),
        *(
            ((*members(0, 1, 2), Member(ADDRESSES[4], 4, b"key of 4", endpoint)), 1, LedgerCode.ENDPOINT_UNKNOWN)
            for endpoint in ("", "host4", "host4:", ":7000", "host4:0", "host4:65536")
        ),
    ],
)
def test_a_set_that_could_not_work_is_refused(wanted, epoch, code):
    assert bench().codes(approval(0, wanted, epoch)) == [code]


@pytest.mark.parametrize(("version", "code"), [(8, LedgerCode.MEMBER_UNFIT), (9, LedgerCode.OK)])
def test_of_two_leavers_one_may_stay_while_the_other_goes(version, code):
    world = World(version=version)
    spares = [world.seller(number).key.address for number in world.register(2)]
    for leaver in (2, 3, 5):
        world.attest(world.chain.unbond(leaver, 1))
    founders = [Member(key.address, n, b"key of %d" % n, "") for n, key in enumerate(world.consortium.keys)]
    # A replica that has just loaded a snapshot has seen no block yet, and must decide like the others.
    restored = World(version=8, ready=False).market
    restored.restore(world.market.snapshot())

    def verdict(market, spare):
        executor = Executor(market, world.genesis.addresses, params_of(world.genesis.consensus), version)
        wanted = (*founders[:3], Member(spares[spare], 4 + spare, b"new key", "host:7000"))
        tx = Tx(Kind.RECONFIG, founders[0].address, 7, 0, 999, encode(NextMembers(1, wanted)))
        return executor.members.approve(tx, version, {}).code

    assert verdict(world.market, 0) == verdict(restored, 0) == code
    assert verdict(world.market, 1) == LedgerCode.MEMBER_UNFIT, "no leaver may join"


def test_no_leaver_stays_where_the_contract_would_refuse_the_set():
    """That of the first release would, and could then pay no batch ever again."""
    world = World(version=1)
    world.version = 9
    world.attest(world.chain.unbond(2, 1))
    assert [world.market.may_stay(key.address, n) for n, key in enumerate(world.consortium.keys)] == [1, 1, 0, 1]
    assert not World(ready=False).market.may_stay(world.consortium.keys[0].address, 0), (
        "every contract wants it registered"
    )


def test_nobody_without_a_stake_is_approved():
    """The contract would refuse such a set, and all later ones with it."""
    ledger = bench()
    ledger.app.state[b"unfit/4"] = b""
    [receipt] = ledger.run(approval(0)).receipts
    assert (receipt.code, receipt.output[2:]) == (LedgerCode.MEMBER_UNFIT, encode((4,)))
    assert ledger.codes(approval(0, members(1, 0, 2, 3), lane=8)) == [0]


def test_under_the_first_version_the_ledger_answers_as_it_always_did():
    assert bench(version=1).codes(approval(0)) == [LedgerCode.BAD_PAYLOAD]


def test_only_validators_approve():
    assert bench().codes(approval(4), approval(0)) == [LedgerCode.UNKNOWN_SENDER, 0]


# ---- proofs ----------------------------------------------------------------------------------------------------------


def ended(solo, height=1, **changes):
    """The proof that the first epoch ended with this block."""
    last = solo.forge.header(height=height, next_epoch=epoch_hash(1, height + 1, REPLACED), **changes)
    return Handover(last, solo.forge.certificate(Phase.COMMIT, 0, last), REPLACED)


def test_a_node_that_is_behind_learns_how_its_epoch_ended_and_asks_the_new_validators():
    solo = Solo(1)
    handover = ended(solo, height=40)
    effects = solo.recv(0, PutHandovers(0, (handover,)))
    assert not effects.faults
    [question] = [send for send in effects.send if isinstance(send.message, GetBlocks)]
    assert question.message == GetBlocks(0, 1)
    assert question.dest in {0, 2, 4}  # 3 has left, 4 has come


def test_those_who_were_validators_once_certify_nothing_after_their_last_block():
    solo = Solo(1)
    handover = ended(solo)
    above = solo.forge.header(handover.header)
    certificate = solo.forge.certificate(Phase.COMMIT, 0, above)
    assert not solo.recv(2, PutCertificate(0, certificate)).faults  # nothing is wrong with it by itself
    solo = Solo(1)
    solo.recv(0, PutHandovers(0, (handover,)))
    assert solo.recv(2, PutCertificate(0, certificate)).faults


@pytest.mark.parametrize("lie", ["members", "header", "signers", "epoch"])
def test_a_false_proof_of_an_end_is_a_fault(lie):
    solo = Solo(1)
    true = ended(solo)
    other = ended(solo, time_ms=true.header.time_ms + 1)
    few = solo.forge.certificate(Phase.COMMIT, 0, true.header, signers=(0, 1))
    false = {
        "members": Handover(true.header, true.certificate, members(0, 1, 2, 5)),
        "header": Handover(other.header, true.certificate, REPLACED),
        "signers": Handover(true.header, few, REPLACED),
        "epoch": ended(solo, epoch=1),
    }[lie]
    assert solo.recv(0, PutHandovers(0, (false,))).faults
