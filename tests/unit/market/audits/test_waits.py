"""A server that keeps a user waiting comes last for that user at that source, without a fine, and for a while."""

import pytest

from edgora.market.machine import Market
from edgora.market.model.execution import BAN_MS
from edgora.market.tasks.bans import banned
from edgora.wire.market.transactions import OfferFlag, ResultCode, TaskState, code_name
from unit.market.cores import Cores, M

VERIFY = OfferFlag.AUDITABLE | OfferFlag.VERIFY
RUN = {"fuel_used": 100 * M}


def check(world, server, **filing):
    assert code_name(world.file_audit(world.id, server, proven=True, **RUN | filing).code) == "OK"


def begin(world, ue=None, source=0):
    world.id = world.assigned(ue or world.ue, flags=VERIFY, source=source)
    return world.task(world.id).executor, *world.checkers(world.id)


def call(world, ue=None, source=0, *, liar=None, slow=None, slow_ms=9_000):
    """Run a task that takes two seconds. Return its executor and its checker."""
    executor, checker = servers = begin(world, ue, source)
    filings = {executor: lambda: world.ends(**RUN), checker: lambda: check(world, checker)}
    if checker == liar:
        filings[checker] = lambda: check(world, checker, output=b"lie")
    world.run(2_000)
    for server in sorted(servers, key=lambda server: (server == slow, server == executor)):
        world.run((slow_ms - 2_000) * (server == slow))
        filings[server]()
    while world.state() == TaskState.DONE:
        world.confirm(**RUN)
    assert world.state() == TaskState.FINAL
    world.bill()
    return servers


def bans(world):
    return banned(world.market.execution, world.task(world.id).offer)


def until_it_checks(world, server, **how):
    assert any(call(world, **how)[1] == server for _ in range(40))


def test_a_lying_checker_is_avoided_by_that_user_at_that_source_until_its_next_chance():
    world = Cores()
    other = world.funded_ue()
    until_it_checks(world, 2, liar=2)
    began_ms = world.now_ms
    assert (bans(world), world.penalties(), world.faults()) == ({2: "DIFFERED"}, [], [])
    assert {server for _ in range(12) for server in call(world)} == {0, 1, 3}
    until_it_checks(world, 2, ue=other)
    until_it_checks(world, 2, source=1)
    world.run(began_ms + BAN_MS - world.now_ms)
    until_it_checks(world, 2)


def test_under_version_11_a_lying_checker_is_chosen_again():
    world = Cores(version=11)
    for _ in range(3):
        until_it_checks(world, 2, liar=2)
        assert bans(world) == {}


def test_an_executor_is_avoided_after_its_second_slow_run():
    world = Cores()
    assert [call(world, slow=0)[0] for _ in range(2)] == [0, 0]
    assert (bans(world), world.penalties(), world.faults()) == ({0: "SLOW"}, [], [])
    assert 0 not in {server for _ in range(6) for server in call(world, slow=0)}
    assert call(world, world.funded_ue())[0] == 0


def test_an_executor_that_takes_less_than_twice_as_long_keeps_its_work():
    world = Cores()
    assert [call(world, slow=0, slow_ms=3_900)[0] for _ in range(4)] == [0] * 4


def test_slow_runs_that_were_under_way_together_count_once():
    world = Cores(cores=8_000)
    tasks = [(begin(world), world.id) for _ in range(3)]
    for (_, checker), world.id in tasks:
        check(world, checker)
    world.run(20_000)
    for (executor, _), world.id in tasks:
        assert executor == 0
        world.ends(**RUN)
    assert bans(world) == {}


@pytest.mark.parametrize(("load_ms", "is_noted"), [(8_500, False), (0, True)])
def test_another_users_load_excuses_a_slow_run_for_as_long_as_it_has_lasted(load_ms, is_noted):
    world = Cores(cores=1_000)
    other = world.funded_ue()
    own = world.assigned(world.ue, flags=VERIFY | OfferFlag.AT_SOURCE)
    load = [world.assigned(other, flags=OfferFlag.AT_SOURCE) for _ in range(3)]
    world.id = own
    world.run(min(load_ms, 2_000))
    check(world, *world.checkers(own))
    world.run(max(0, load_ms - 2_000))
    for world.id in load:
        world.ends(**RUN)
    world.id = own
    world.run(9_000 - load_ms)
    world.ends(**RUN)
    assert (0 in world.market.execution.state.setbacks(world.ue.address, 0)) == is_noted


@pytest.mark.parametrize("advert", [{"uplink": 1_000}, {"cores": 0}])
def test_no_advert_excuses_a_slow_source(advert):
    world = Cores()
    world.sell(0, **advert)
    for _ in range(2):
        world.id = world.assigned(world.ue, flags=VERIFY | OfferFlag.AT_SOURCE, input_octets=10_000, output_octets=10)
        check(world, *world.checkers(world.id))
        world.run(9_000)
        world.ends(**RUN)
        world.bill()
    assert bans(world) == {0: "SLOW"}


def test_an_executor_that_lies_at_once_makes_no_checker_look_slow():
    world = Cores()
    _, checker = begin(world)
    world.ends(**RUN, output=b"lie")
    world.run(900)
    check(world, checker)
    while world.state() == TaskState.DONE:
        world.confirm(**RUN)
    assert (world.state(), world.market.execution.state.setbacks(world.ue.address, 0)) == (TaskState.DISPUTED, {})


def test_no_other_user_prolongs_a_ban():
    world = Cores()
    other = world.funded_ue()

    def fail(ue):
        world.id = world.assigned(ue, flags=OfferFlag.AUDITABLE, source=0)
        executor = world.task(world.id).executor
        world.ends(code=ResultCode.UNAVAILABLE, fuel_used=0)
        return executor, world.task(world.id).offer

    server, own = fail(world.ue)
    world.run(BAN_MS // 2)
    world.sell()
    again, others = fail(other)
    world.run(BAN_MS // 2)
    execution = world.market.execution
    assert (again, server in banned(execution, own), server in banned(execution, others)) == (server, False, True)


@pytest.mark.parametrize("after_ms", [0, BAN_MS])
def test_a_restored_market_has_the_bans_and_ends_them(after_ms):
    world = Cores()
    until_it_checks(world, 2, liar=2)
    _, checker = begin(world)
    check(world, checker)
    offer, restored = world.task(world.id).offer, Market(world.market.execution.genesis)
    restored.restore(world.market.snapshot())
    assert restored.execution.state.checkers.get(world.id) == world.market.execution.state.checkers.get(world.id)
    restored.execution.state.delete_setbacks(world.now_ms + after_ms)
    assert banned(restored.execution, offer) == ({} if after_ms else {2: "DIFFERED"})
