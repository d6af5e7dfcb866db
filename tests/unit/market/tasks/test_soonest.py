"""Within its price, a task goes where it ends soon. Server 1 has the lowest ask, and server 0 is the source."""

from collections import Counter

import pytest
from msgspec.structs import replace

from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Absent, ResultCode, ResultHash, TaskState, code_name
from unit.market.cores import CORES_PARAMS, Cores


def market(params=CORES_PARAMS, version=5, **cheapest):
    w = Cores(params)
    w.version = version
    w.sell(1, fine_ask=40, **cheapest)
    return w


def executor(w, **fields):
    return w.task(w.assigned(w.ue, **fields)).executor


@pytest.mark.parametrize(
    ("how", "price", "server"),
    [
        ({}, 100, 1),
        ({"speed": 8 * 10**8}, 100, 1),
        ({"speed": 5 * 10**8}, 100, 0),
        ({"speed": 5 * 10**8}, 45, 1),
        ({"speed": 5 * 10**8, "version": 4}, 100, 1),
        ({"speed": 5 * 10**8, "cores": 0}, 100, 0),
        ({"speed": 5 * 10**8, "params": replace(CORES_PARAMS, prefer="exact")}, 100, 1),
    ],
)
def test_a_slow_server_loses_unless_price_or_study_asks_for_it(how, price, server):
    assert executor(market(**how), fine_price=price) == server


def test_paced_servers_compete_by_price_alone():
    w = market(speed=10**8, cores=0)
    w.sell(0, 2, 3, cores=0)
    assert executor(w) == 1


@pytest.mark.parametrize(("version", "state"), [(4, TaskState.OPEN), (5, TaskState.ASSIGNED)])
def test_tasks_that_no_server_can_run_keep_no_other_user_out(version, state):
    w, failed_on = market(version=version), set()
    for _ in range(2):
        task = w.assigned(w.ue)
        while w.task(task).state == TaskState.ASSIGNED:
            failed_on.add(server := w.task(task).executor)
            w.accepted(w.seller(server).key, Kind.RESULT_HASH, ResultHash(task, ResultCode.UNAVAILABLE, bytes(32), 0))
            w.sell()
    assert (len(failed_on), w.task(w.submit(w.funded_ue())).state) == (4, state)


def test_a_server_that_could_not_run_a_task_comes_last_for_that_user_and_ten_minutes():
    w = market(cores=16_000)
    w.accepted(w.seller(1).key, Kind.RESULT_HASH, ResultHash(w.assigned(w.ue), ResultCode.UNAVAILABLE, bytes(32), 0))
    assert (executor(w), w.task(w.assigned(w.funded_ue())).executor) == (0, 1)
    w.run(700_000)
    w.sell()
    w.sell(1, fine_ask=40)
    assert executor(w) == 1


@pytest.mark.parametrize("cores", [500, 1000])
def test_a_server_wins_nothing_by_boasting(cores):
    w = market(cores=cores)
    w.sell(0, 2, cores=cores)
    w.sell(3, cores=64_000, speed=10**11, uplink=10**9)
    assert executor(w) == 1


@pytest.mark.parametrize("in_one_block", [False, True])
def test_every_core_gets_a_task_before_any_gets_two(in_one_block):
    w = market()
    w.sell(3, cores=4000)
    users = [w.funded_ue() for _ in range(7)]
    offers = [w.offer(ue) for ue in users]
    txs = [
        w.tx(ue.key, Kind.TASK, ue.task(o, ue.voucher_for(w.market, o))) for ue, o in zip(users, offers, strict=True)
    ]
    ids = [outcome.output for block in ([txs] if in_one_block else zip(txs)) for outcome in w.block(*block)]
    assert Counter(w.task(offer_id).executor for offer_id in ids) == {0: 1, 1: 1, 2: 1, 3: 4}


def test_a_server_that_two_validators_do_not_reach_comes_last_for_half_a_minute():
    w = market(cores=16_000)

    def report(validator, server=1):
        return code_name(w.send(w.seller(validator).key, Kind.UNREACHED, Absent(server)).code)

    assert (report(1), report(0, 9), report(0), report(0)) == (*["NOTHING_TO_MOVE"] * 2, "OK", "ABSENCE_TOLD")
    running = w.assigned(w.ue)
    assert (report(2), w.task(running).executor) == ("OK", 1)
    assert (executor(w), executor(w, fine_price=45), executor(w, source=1)) == (0, 1, 1)
    w.run(30_000)
    assert executor(w) == 1
