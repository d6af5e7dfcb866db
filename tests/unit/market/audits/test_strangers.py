"""Anybody can register servers, so only validators and admitted servers decide anything (market.md 5)."""

import pytest
from msgspec.structs import replace

from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AdmissionChanged
from edgora.wire.market.transactions import (
    FILING_COUNTS,
    FILING_OF_STRANGER,
    Admit,
    Draw,
    OfferFlag,
    ResultCode,
    TaskState,
)
from unit.market.audited import code
from unit.market.cores import CORES_PARAMS, Cores, M

RUN = {"fuel_used": 100 * M}
VERIFY = OfferFlag.AUDITABLE | OfferFlag.VERIFY


def world(audit_bps=10_000, stranger_ask=20):
    """Four validators, and the strangers 4 and 5, which ask less than they do."""
    w = Cores(replace(CORES_PARAMS, audit_bps=audit_bps), fine_ask=50)
    w.sell(*w.register(2), fine_ask=stranger_ask)
    return w


def vote(w, server, admitted, by=(0, 1, 2)):
    return [code(w.send(w.seller(i).key, Kind.ADMIT, Admit(server, admitted))) for i in by]


def run(w, **fields):
    w.id = w.assigned(w.ue, **fields)
    return w.task(w.id).executor


def drawn(w, tasks=16):
    """The servers that were witness or auditor of some task."""
    servers = set()
    for _ in range(tasks):
        run(w)
        w.ends(**RUN)
        servers.add(w.task(w.id).audit.witness)
        w.draw(w.id)
        servers.update(w.auditors(w.id))
        while w.state() == TaskState.DONE:
            w.confirm(**RUN)
        w.settle()
    return servers


def test_strangers_neither_witness_nor_audit_until_a_quorum_admits_them():
    w = world(stranger_ask=90)
    assert drawn(w) <= {0, 1, 2, 3}
    assert vote(w, 4, True) == ["OK"] * 3
    assert drawn(w) & {4, 5} == {4}
    vote(w, 4, False, by=(1, 2, 3))
    assert drawn(w) <= {0, 1, 2, 3}


def test_only_the_standing_votes_of_a_quorum_of_validators_admit():
    w = world()
    assert vote(w, 4, True, by=(4, 5, 0, 0, 1)) == ["NOT_A_VALIDATOR"] * 2 + ["OK"] * 3
    vote(w, 4, False, by=(0,))
    vote(w, 4, True, by=(2,))
    assert not [event for event in w.events if isinstance(event, AdmissionChanged)]
    vote(w, 4, True, by=(3,))
    assert [event for event in w.events if isinstance(event, AdmissionChanged)] == [AdmissionChanged(4, True)]
    assert vote(w, 9, True, by=(0,)) == ["ADMIT_UNKNOWN"]


def test_a_stranger_and_a_faulty_validator_make_no_verdict():
    w = world()
    assert run(w) == 4
    w.ends(output=b"lie", **RUN)
    w.draw(w.id)
    friend = w.confirm(output=b"lie", **RUN)
    while w.state() == TaskState.DONE:
        w.confirm(**RUN)
    assert (w.state(), w.faults()) == (TaskState.DISPUTED, sorted((friend, 4)))


def test_a_stranger_is_fined_although_its_friend_and_an_honest_auditor_miss_the_end_of_the_grace():
    w, no_key = world(), {"code": ResultCode.NO_KEY, "fuel_used": 0}
    liar = run(w)
    w.ends(**RUN)
    w.draw(w.id)
    for _ in range(2):
        w.confirm(**no_key)
    w.run(w.task(w.id).audit.grace_ends_ms - w.now_ms)
    for auditor in w.auditors(w.id)[2:]:
        w.file_audit(w.id, auditor, **no_key)
    w.run_until(lambda: w.state() != TaskState.DONE)
    assert (w.ending().reason.code, w.faults()) == ("NO_KEY", [liar])


def test_a_stranger_earns_once_f_plus_1_auditors_agree():
    w = world()
    assert run(w) == 4
    assert w.file(w.id, **RUN).output == FILING_OF_STRANGER
    w.draw(w.id)
    assert w.file_audit(w.id, w.auditors(w.id)[0], **RUN).output == FILING_COUNTS
    assert w.state() == TaskState.DONE
    w.confirm(**RUN)
    assert w.bill() == 100 * M * 100


@pytest.mark.parametrize(("admitted", "executor"), [(False, 0), (True, 4)])
def test_a_verified_task_goes_to_no_stranger(admitted, executor):
    w = world()
    vote(w, 4, admitted)
    assert run(w, flags=VERIFY) == executor


def test_a_waiting_verified_task_goes_to_a_server_as_soon_as_it_is_admitted():
    w = world()
    w.sell(0, 1, 2, 3, fine_ask=50, slots=1)
    for _ in range(2):  # each takes the slot of a checker too
        run(w, flags=VERIFY)
    waiting = w.submit(w.ue, flags=VERIFY)
    w.run(1_000)
    assert w.task(waiting).state == TaskState.OPEN
    vote(w, 5, True)
    assert w.until_state(waiting, TaskState.ASSIGNED).executor == 5


def test_an_executor_whose_admission_is_revoked_counts_no_longer_and_costs_the_user_no_more():
    w = world()
    vote(w, 4, True)
    assert run(w, flags=VERIFY) == 4
    vote(w, 4, False)
    w.ends(**RUN)
    w.confirm(**RUN)
    assert w.state() == TaskState.DONE
    w.confirm(**RUN)
    assert w.bill() == 2 * 100 * M * 100


def test_strangers_hold_no_result():
    w = world(stranger_ask=90)
    run(w)
    assert code(w.file(w.id, holders=[1, 5], **RUN)) == "HELD_SHORT"


def test_a_stranger_and_a_faulty_validator_cannot_make_a_run_slow():
    w = world(audit_bps=0)
    assert run(w) == 4
    w.ends(spent=900 * M, **RUN)
    w.confirm(spent=900 * M, **RUN)
    while w.state() == TaskState.DONE:
        w.confirm(spent=25 * M, **RUN)
    assert w.bill() == 3 * 33_333_000 * 100  # it shares the fuel's price with the two that refute it


def test_the_proposer_of_a_strangers_result_is_not_its_witness():
    """It would know the number that decides, and could choose the block's hash to suit it. Server 0 proposes here."""
    w, witnesses = world(audit_bps=0), set()
    for _ in range(16):
        assert run(w, source=1) == 4
        w.ends(**RUN)
        witnesses.add(w.task(w.id).audit.witness)
        w.bill()
    assert witnesses == {2, 3}


def test_a_witness_cannot_skip_the_numbers_that_select_a_strangers_result():
    """Half of the numbers select it. The witness knows which, and reveals those as if for earlier results."""
    w, audits = world(audit_bps=5_000), 0
    for _ in range(12):
        assert run(w) == 4
        w.ends(**RUN)
        task = w.task(w.id)
        witness = w.seller(task.audit.witness)
        while w.task(w.id).audit.witness is not None and not w.auditors(w.id):
            number = witness.draw(w.market, w.height).preimage
            selects = int.from_bytes(keccak(number + task.result.block_hash + w.id)) % 10_000 < 5_000
            w.accepted(witness.key, Kind.DRAW, Draw(number, up_to=0 if selects else w.height))
        audits += bool(w.auditors(w.id))
        while w.auditors(w.id):
            w.confirm(**RUN)
        w.run_until(lambda: w.market.batch() is not None)
        w.settle()
    assert 3 <= audits <= 9


@pytest.mark.parametrize(("small", "is_audited"), [((3,), False), ((2, 3), True)])
def test_what_too_few_validators_can_run_to_convict_a_liar_is_always_audited(small, is_audited):
    w = world(audit_bps=1, stranger_ask=90)
    w.sell(*small, memory_mib=512)
    w.start(memory_pages=16_384, runtime="wasi")
    w.ends(**RUN)
    w.draw(w.id)
    assert w.auditors(w.id) == ([1] if is_audited else [])
