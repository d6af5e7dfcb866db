"""A server with a recent fault comes last, under any policy, and no user or source can bring that about."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from edgora.deploy.scenario import load
from edgora.market.tasks.standing import why_last
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Absent, Code, OfferFlag, ResultCode, ResultHash, TaskState
from unit.market.cores import CORES_PARAMS, Cores
from unit.market.tasks.test_market_rounds import propose
from unit.market.tasks.test_packs_in_turns import beside_a_restarted_replica

COMPOSE = load(Path(__file__).parents[4] / "deploy/scenarios/compose.toml").market_params()
LONG = {"fuel_limit": 10**10}


class Undercut(Cores):
    """The strangers 4 and 5 ask least."""

    def __init__(self, prefer):
        super().__init__(replace(CORES_PARAMS, margin_ms=10**7 // 4, prefer=prefer, floor_bps=COMPOSE.floor_bps))
        self.register(2)
        self.undercut()
        beside_a_restarted_replica(self)

    def undercut(self):
        self.sell(4, fine_ask=10)
        self.sell(5, fine_ask=20)

    def place(self, ue=None, **fields):
        self.id = self.assigned(ue or self.funded_ue(), **{"fuel_limit": 10**7} | fields)
        return self.task(self.id).executor

    def hang(self):
        """The next task goes to server 4, which files nothing, and advertises again."""
        assert self.place() == 4
        self.run_until(lambda: self.task(self.id).executor not in {4, None})
        assert self.task(self.id).executor < 4
        self.ends()
        self.bill()
        self.undercut()

    def last(self):
        return {i: reason.code for i in range(6) if (reason := why_last(self.market.execution, i))}

    def ms_left(self):
        return why_last(self.market.execution, 4).numbers[0] - self.now_ms


@pytest.fixture(params=["", COMPOSE.prefer])
def w(request):
    return Undercut(request.param)


def test_a_late_seller_is_last_for_ever_longer_and_recovers_by_itself(w):
    for minutes in 1, 2, 4:
        w.hang()
        assert w.last() == {4: "LAST_LATE", 5: "LAST_UNPROVEN"}
        assert 60_000 * minutes - 10_000 < w.ms_left() <= 60_000 * minutes
        assert w.place() < 4
        w.ends()
        w.bill()
        w.run(w.ms_left())


def test_a_new_key_clears_nothing_but_a_proven_seller_is_spared(w):
    w.sell(5, fine_ask=1)
    assert w.place() == 5
    w.undercut()
    w.ends()
    w.bill()
    w.run(600_000)
    w.hang()
    w.sell(*w.register(1), fine_ask=1)
    assert w.place() == 5


def test_a_seller_cannot_win_tasks_with_an_advert_that_excuses_a_long_silence(w):
    w.sell(4, fine_ask=10, slots=64)
    assert w.place(fuel_limit=10**9) == 5


def test_such_a_seller_cannot_keep_what_overflows_until_its_deadline(w):
    w.sell(4, 5, fine_ask=10, cores=10)
    busy = [(w.place(**LONG, flags=0), w.id) for _ in range(4)]
    assert w.place(**LONG) == 4
    for _, task in busy:
        w.file(task)
    w.run_until(lambda: w.task(w.id).executor in range(4))
    assert w.last()[4] == "LAST_LATE"


def test_a_tasks_last_attempt_goes_to_a_seller_only_if_no_member_can_hold_it(w):
    w.sell(1, fine_ask=1)
    assert w.place() == 1
    for validator in 0, 2:
        w.accepted(w.seller(validator).key, Kind.ABSENT, Absent(1))
    assert w.until_state(w.id, TaskState.ASSIGNED).executor in {0, 2, 3}
    w.ends()
    w.sell(capacity=10**9)
    assert w.place(**LONG) == 4
    w.run_until(lambda: w.task(w.id).executor == 5)


def test_last_is_not_excluded(w):
    w.hang()
    assert [w.place(**LONG) >= 4 for _ in range(5)] == [False] * 4 + [True]


def test_a_task_that_a_seller_has_failed_waits_for_a_member(w):
    for validator in range(4):
        w.place(source=validator, flags=OfferFlag.AT_SOURCE, fuel_limit=10**11, run_ms=100_000)
    busy = w.id
    assert w.place(**LONG) == 4
    w.until_state(w.id, TaskState.OPEN)
    w.run(2_000)
    w.file(busy)
    assert w.until_state(w.id, TaskState.ASSIGNED).executor == 3


def test_a_convicted_seller_gets_only_what_nobody_else_would_run(w):
    assert w.place(w.ue) == 4
    w.ends(output=b"a lie")
    w.dispute()
    while w.state() == TaskState.DONE:
        w.confirm()
    assert (w.last()[4], w.ms_left()) == ("LAST_LOST_AUDIT", 3_600_000)
    assert 4 not in [w.place(**LONG) for _ in range(5)]
    waiting = w.submit(w.ue, **LONG)
    assert (w.place(fine_price=11), w.task(waiting).state) == (4, TaskState.OPEN)


def test_an_idle_seller_that_enough_validators_miss_gets_no_task(w):
    for validator, last in (0, {}), (1, {4: "LAST_ABSENT"}):
        w.accepted(w.seller(validator).key, Kind.ABSENT, Absent(4))
        assert w.last() == last
    w.undercut()
    assert w.place() == 5


@pytest.mark.parametrize("code", [ResultCode.BAD_INPUT, ResultCode.UNAVAILABLE, ResultCode.WALL])
def test_a_failure_that_a_user_or_source_can_cause_counts_only_for_that_user(w, code):
    assert w.place(w.ue) == 4
    w.accepted(w.seller(4).key, Kind.RESULT_HASH, ResultHash(w.id, code, bytes(32), 0, None, ()))
    assert w.until_state(w.id, TaskState.ASSIGNED).executor < 4
    w.ends()
    w.undercut()
    assert (w.last(), w.place(w.ue), w.place()) == ({}, 5, 4)


def test_neither_an_early_cancel_nor_a_near_deadline_is_a_fault(w):
    assert w.place(w.ue, **LONG, module_bytes=10**7) == 4
    assert w.cancel(after_ms=10) == "OK"
    assert w.place(**LONG, module_bytes=10**7, deadline_ms=w.now_ms + 15_000) == 5
    w.run(60_000)
    assert (w.state(), w.last()) == (TaskState.LATE, {})


def test_the_preferred_policy_cannot_choose_a_server_that_is_last_or_outside_the_users_limit():
    late, limited = Undercut(COMPOSE.prefer), Undercut(COMPOSE.prefer)
    late.hang()
    for w, flags in (late, 0), (limited, OfferFlag.MEMBERS):
        w.submit(w.funded_ue(), flags=flags)
        w.run_until(w.market.round_state)
        assert propose(w, 0, ((0, 4),), worth=1, policy=COMPOSE.prefer).code == Code.PAIR_NOT_OK
