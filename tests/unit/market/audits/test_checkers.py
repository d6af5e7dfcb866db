"""A verified task's checkers run it beside its executor. They can only confirm, and an audit decides all else."""

import pytest
from msgspec.structs import replace

from edgora.market.duties import audits_owed, checks_owed
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AuditDrawn
from edgora.wire.market.transactions import Absent, OfferFlag, ResultCode, TaskState, code_name
from unit.market.cores import CORES_PARAMS, Cores, M

VERIFY = OfferFlag.AUDITABLE | OfferFlag.VERIFY
RUN = {"fuel_used": 100 * M}


def started(**world):
    w = Cores(**world)
    w.start(flags=VERIFY)
    return w, w.checkers(w.id)


def check(w, server, **filing):
    assert code_name(w.file_audit(w.id, server, proven=True, **RUN | filing).code) == "OK"


def draws(w):
    return [event.number for event in w.events if isinstance(event, AuditDrawn)]


def used(w):
    return [server.id for server in w.market.servers() if server.used]


@pytest.mark.parametrize(("servers", "f"), [(4, 1), (7, 2)])
@pytest.mark.parametrize("early", [0, 1, 2])
def test_f_confirmations_make_a_result_final_in_any_order(servers, f, early):
    w, checkers = started(servers=servers)
    assert len(checkers) == f
    assert used(w) == [0, *sorted(checkers)]
    assert [server for server in range(servers) if checks_owed(w.market, server)] == sorted(checkers)
    for server in checkers[:early]:
        check(w, server)
    w.ends(**RUN)
    for server in checkers[early:]:
        assert w.state() == TaskState.DONE
        check(w, server)
    assert (w.state(), draws(w), used(w)) == (TaskState.FINAL, [0], [])
    assert w.market.auditor_payments(w.task(w.id)) == dict.fromkeys(checkers, 100 * M * 100)
    assert w.bill() == (f + 1) * 100 * M * 100


@pytest.mark.parametrize(
    ("version", "flags"), [(10, VERIFY), (11, OfferFlag.AUDITABLE), (11, VERIFY | OfferFlag.CHANNEL)]
)
def test_other_tasks_get_no_checker(version, flags):
    w = Cores(version=version)
    w.start(flags=flags)
    assert (w.checkers(w.id), used(w)) == ([], [0])


@pytest.mark.parametrize("advert", [{"fine_ask": 10**6}, {"memory_mib": 1}], ids=["too dear", "too small"])
@pytest.mark.parametrize("suited", [1, 2, 3])
def test_the_checker_is_a_server_that_can_run_the_task_at_its_price(advert, suited):
    w = Cores()
    w.sell(*({1, 2, 3} - {suited}), **advert)
    w.start(flags=VERIFY)
    assert w.checkers(w.id) == [suited]


def test_if_nobody_has_room_the_check_follows_the_run():
    w = Cores()
    w.sell(1, 2, 3, slots=1)
    for source in (1, 2, 3):
        w.start(source=source, flags=OfferFlag.AUDITABLE | OfferFlag.AT_SOURCE)
    w.start(flags=VERIFY)
    assert w.checkers(w.id) == []
    w.ends(**RUN)
    assert draws(w) == [1]


@pytest.mark.parametrize("difference", [{"output": b"other"}, {"fuel_used": 7}, {"code": ResultCode.TRAP}])
def test_a_checker_that_differs_causes_an_audit_at_once_and_is_not_fined(difference):
    w, [checker] = started()
    w.ends(**RUN)
    check(w, checker, **difference)
    assert (w.state(), draws(w)) == (TaskState.DONE, [0, 1])
    assert w.confirm(**RUN) != checker
    assert (w.state(), w.penalties(), w.faults()) == (TaskState.FINAL, [], [])


def test_one_dissent_does_not_wait_for_the_other_checker():
    w, [checker, _] = started(servers=7)
    w.ends(**RUN)
    check(w, checker, output=b"other")
    assert draws(w) == [0, 1]


def test_a_checker_that_copies_the_digest_confirms_nothing():
    w, [checker] = started()
    w.ends(**RUN)
    seller = w.seller(checker)
    right = seller.audit(w.id, **RUN)

    def file(*proofs):
        return code_name(w.send(seller.key, Kind.RESULT_HASH, replace(right, held=proofs)).code)

    assert file() == "AUDIT_FORM"
    assert file(w.seller(0).run_proof(w.id, b"output")) == "AUDIT_FORM"
    assert file(seller.run_proof(w.id, b"a guess")) == "OK"
    assert (w.state(), draws(w)) == (TaskState.DONE, [0, 1])


def test_a_silent_checker_is_awaited_for_a_second_and_half_of_the_run_and_still_counts_later():
    w, [checker] = started()
    w.run(2_000)
    w.ends(**RUN)
    ran_ms = w.task(w.id).result.done_ms - w.task(w.id).assigned_ms
    w.run(1_000 + ran_ms // 2)
    assert draws(w) == [0]
    w.run(1)
    assert draws(w) == [0, 1]
    assert not audits_owed(w.market, checker)
    check(w, checker)
    assert (w.state(), used(w), w.faults()) == (TaskState.FINAL, [], [])


@pytest.mark.parametrize(("version", "answer"), [(10, "NOTHING_TO_MOVE"), (11, "OK")])
def test_a_user_does_not_wait_for_an_auditor_that_is_reported_absent(version, answer):
    w, checkers = started(version=version)
    for server in checkers:
        check(w, server, fuel_used=1)
    w.ends(**RUN)
    (dead,) = (server for server in range(4) if audits_owed(w.market, server))
    reporters = [server for server in range(4) if server != dead][:2]
    assert [code_name(w.send(w.seller(each).key, Kind.ABSENT, Absent(dead)).code) for each in reporters] == [answer] * 2
    owing = {server for server in range(4) if audits_owed(w.market, server)}
    assert owing == ({dead} if version == 10 else {1, 2, 3} - {dead})
    check(w, min(owing))
    assert (w.state(), used(w)) == (TaskState.FINAL, [])


def test_a_liar_with_one_accomplice_among_seven_is_convicted():
    w, [accomplice, honest] = started(servers=7)
    check(w, accomplice, output=b"lie")
    w.ends(**RUN, output=b"lie")
    check(w, honest)
    while w.state() == TaskState.DONE:
        w.confirm(**RUN)
    assert (w.state(), w.faults(), used(w)) == (TaskState.DISPUTED, [0, accomplice], [])


@pytest.mark.parametrize("has_filed", [False, True])
def test_a_cancel_ends_the_check_but_keeps_a_confirmation(has_filed):
    w, [checker] = started()
    if has_filed:
        check(w, checker)
    w.cancel(after_ms=1)
    assert (checks_owed(w.market, checker), used(w)) == ([], [0])
    w.ends(**RUN)
    assert (w.state(), draws(w)) == ((TaskState.FINAL, [0]) if has_filed else (TaskState.DONE, [1]))


def test_a_task_that_runs_again_forgets_the_confirmations_of_its_first_run():
    w, [checker] = started()
    check(w, checker)
    w.ends(code=ResultCode.BAD_INPUT, fuel_used=0)
    w.until_state(w.id, TaskState.ASSIGNED)
    assert 0 not in w.checkers(w.id), "it is the source, but has failed this task"
    w.ends(**RUN)
    assert w.state() == TaskState.DONE
    w.confirm(**RUN)
    assert (w.state(), used(w)) == (TaskState.FINAL, [])


@pytest.mark.parametrize(
    ("version", "flags", "is_fined"),
    [(11, VERIFY, False), (11, VERIFY | OfferFlag.CHANNEL, False), (11, OfferFlag.AUDITABLE, True), (10, VERIFY, True)],
)
def test_an_executor_that_is_down_at_its_audit_is_fined_only_where_silence_could_hide_a_lie(version, flags, is_fined):
    w = Cores(replace(CORES_PARAMS, audit_bps=500), version=version)
    w.start(flags=flags)
    w.ends(**RUN)
    if w.checkers(w.id):
        w.miss_checkers()
    elif not flags & OfferFlag.VERIFY:
        w.dispute()
    while w.state() == TaskState.DONE:
        w.run(max(0, w.task(w.id).audit.grace_ends_ms - w.now_ms))
        w.confirm(code=ResultCode.NO_KEY, fuel_used=0)
    assert (w.ending().reason.code, w.faults()) == ("NO_KEY", [0])
    assert (0 in w.market.execution.state.recent_fines) == is_fined


@pytest.mark.parametrize(("version", "gains"), [(10, True), (11, False)])
def test_on_a_slow_host_a_lost_audit_gains_no_reputation(version, gains):
    w = Cores(version=version)

    def reputation():
        return w.server(0).desired_ms / w.server(0).actual_ms

    w.start(flags=0, desired_ms=100)
    w.run(2_000)
    w.ends(**RUN)
    before = reputation()
    w.start(flags=VERIFY | OfferFlag.AT_SOURCE, desired_ms=100)
    w.ends(**RUN, output=b"lie")
    while w.state() == TaskState.DONE:
        w.confirm(**RUN)
    assert w.state() == TaskState.DISPUTED
    assert (reputation() > before, reputation() < before) == (gains, not gains)


@pytest.mark.parametrize("version", [11, 12])
@pytest.mark.parametrize(("late_ms", "is_last"), [(0, False), (500, True)])
def test_a_late_checker_comes_last(late_ms, is_last, version):
    w = Cores(version=version)

    def next_checker(late_ms=0):
        w.start(flags=VERIFY)
        (checker,) = w.checkers(w.id)
        w.ends(**RUN)
        if late_ms:
            w.block(after_ms=late_ms)
        check(w, checker)
        return checker

    first = next_checker(late_ms)
    assert {next_checker() for _ in range(16)} == {1, 2, 3} - {first if is_last else None}
