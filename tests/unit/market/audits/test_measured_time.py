"""Native work pays for its measured time, as far as the ledger's clock and its verifiers allow."""

import pytest

from edgora.market.model.records import LAST_DRAW
from edgora.wire.market.transactions import OfferFlag, ResultCode, TaskState, code_name
from edgora.wire.tasks.environments import FUEL_PER_MS
from unit.market.tasks.test_several_cores import CLASS, RUNTIMES, SCIENCE, market, task

MS = 100 * FUEL_PER_MS
"""The wei of one core's millisecond."""


def running(ms, cores=1, flags=0, version=6):
    w = market(version)
    w.start(runtime=CLASS, run_ms=10_000, fuel_limit=10_000 * cores * FUEL_PER_MS, flags=flags)
    w.block(after_ms=ms)
    return w


@pytest.mark.parametrize(("cores", "filed_ms", "paid_ms"), [(1, 700, 700), (1, 10_000, 3_050), (2, 20_000, 6_100)])
def test_a_run_pays_what_was_filed_and_at_most_what_the_clock_allows(cores, filed_ms, paid_ms):
    w = running(3_000, cores)
    w.ends(fuel_used=filed_ms * FUEL_PER_MS)  # 50 ms later
    assert w.bill() == pytest.approx(paid_ms * MS)


@pytest.mark.parametrize(("version", "ms", "code"), [(6, 10_001, "FUEL_OVER"), (5, 700, "NATIVE_FUEL")])
def test_no_filing_exceeds_the_limit_and_older_rules_take_nothing_else(version, ms, code):
    w = running(11_000, version=version)
    assert code_name(w.file(w.id, fuel_used=ms * FUEL_PER_MS).code) == code


def test_a_cancelled_task_pays_for_all_its_cores_until_half_a_second_later():
    w = running(1_000, cores=3)
    w.cancel(after_ms=1_000)
    w.block(after_ms=5_000)
    w.ends(code=ResultCode.CANCELLED, fuel_used=3 * 7_000 * FUEL_PER_MS)
    assert w.bill() == pytest.approx(3 * 2_500 * MS, rel=0.01)


@pytest.mark.parametrize(
    ("timings_ms", "paid_ms"),
    [([6_000], 8_000), ([100, 100], 400), ([0, 8_000], 8_000), ([10**6], 8_000)],
    ids=["backed", "dawdled", "one verifier understates", "one overstates"],
)
def test_verifiers_bound_the_time(timings_ms, paid_ms):
    w = running(9_000, flags=OfferFlag.AUDITABLE | OfferFlag.VERIFY)
    w.ends(fuel_used=8_000 * FUEL_PER_MS)
    for ms in timings_ms:
        assert w.state() == TaskState.DONE
        w.confirm(fuel_used=8_000 * FUEL_PER_MS, spent=ms * FUEL_PER_MS)
    assert w.bill() == pytest.approx(2 * paid_ms * MS, rel=0.001)
    assert not w.penalties()


@pytest.mark.parametrize(("others_return", "paid_ms"), [(True, 8_000), (False, 250)])
@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_one_low_time_counts_only_after_the_others_have_had_the_grace(others_return, paid_ms, is_withdrawn):
    w = running(9_000, flags=OfferFlag.AUDITABLE | OfferFlag.VERIFY)
    w.ends(fuel_used=8_000 * FUEL_PER_MS)
    for other in {1, 2, 3} - {*w.auditors(w.id)} if is_withdrawn else ():
        w.sell(other, capacity=0, cores=4000, runtimes=RUNTIMES)
    w.confirm(fuel_used=8_000 * FUEL_PER_MS, spent=0)
    w.run_until(lambda: w.task(w.id).audit.number == LAST_DRAW)
    w.block(after_ms=1_200_000)
    assert w.state() == TaskState.DONE
    if others_return:
        w.confirm(fuel_used=8_000 * FUEL_PER_MS, spent=8_000 * FUEL_PER_MS)
    w.run_until(lambda: w.state() != TaskState.DONE, most_ms=3_600_000)
    assert w.bill() == pytest.approx(2 * paid_ms * MS, rel=0.001)


VERIFY = OfferFlag.AUDITABLE | OfferFlag.VERIFY
FILED = {"fuel_used": 8_000 * FUEL_PER_MS}


@pytest.mark.parametrize(
    ("timings_ms", "paid_ms"),
    [([6_000], 8_000), ([100, 100], 400), ([0, 8_000], 8_000)],
    ids=["backed", "dawdled", "low"],
)
def test_a_checkers_time_bounds_the_charge_like_an_auditors(timings_ms, paid_ms):
    w = running(9_000, flags=VERIFY, version=11)
    (checker,) = w.checkers(w.id)
    w.ends(**FILED)
    w.file_audit(w.id, checker, proven=True, spent=timings_ms[0] * FUEL_PER_MS, **FILED)
    for ms in timings_ms[1:]:
        assert w.confirm(spent=ms * FUEL_PER_MS, **FILED) != checker
    assert w.state() == TaskState.FINAL
    assert w.bill() == pytest.approx(2 * paid_ms * MS, rel=0.001)


def test_a_silent_checker_is_followed_by_an_auditor():
    w = running(9_000, flags=VERIFY, version=11)
    w.ends(**FILED)
    w.miss_checkers()
    w.confirm(spent=8_000 * FUEL_PER_MS, **FILED)
    assert w.state() == TaskState.FINAL


def with_alike(servers, version):
    w = market(version)
    w.sell(*range(servers, 4), cores=4000, runtimes=tuple(sorted(SCIENCE.approval.items())))
    return w


@pytest.mark.parametrize(
    ("version", "servers", "answer"), [(10, 2, "NATIVE_FEW"), (10, 3, "OK"), (11, 1, "NATIVE_FEW"), (11, 2, "OK")]
)
def test_the_alike_servers_that_a_verified_task_needs(version, servers, answer):
    assert with_alike(servers, version).refusal(**task(1, VERIFY)) == answer


@pytest.mark.parametrize(
    ("code", "reason"), [(ResultCode.OK, "RESULTS_DIFFER"), (ResultCode.OUT_OF_FUEL, "NO_VERDICT")]
)
def test_two_servers_that_differ_end_the_task_at_once_and_free(code, reason):
    w = with_alike(2, 11)
    w.start(**task(1, VERIFY))
    w.ends(code=code, fuel_used=FUEL_PER_MS)
    for _ in ("as its checker", "as its auditor"):
        w.file_audit(w.id, 1, proven=True, output=b"other", fuel_used=FUEL_PER_MS)
    assert (w.state(), w.ending().reason.code, w.penalties(), w.faults()) == (TaskState.DISPUTED, reason, [], [])
