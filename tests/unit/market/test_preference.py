"""A quorum changes the preferred policies, and a sole policy needs no server 0 (market.md 4)."""

import pytest
from msgspec.structs import replace

from edgora.wire.ledger.blocks import BlockContext, Kind
from edgora.wire.market.transactions import TaskState
from edgora.wire.market.votes import Preference
from edgora.wire.market.work import WorkParams
from unit.market.audited import code
from unit.market.tasks.test_market_rounds import propose
from unit.market.world import TEST_PARAMS, World

MINE = Preference("mine", 0)


def vote(w, preference, by=(0, 1, 2)):
    return {code(w.send(w.seller(i).key, Kind.PREFER, preference)) for i in by}


def open_round(w):
    """Return the only task of a round. A server with a higher number asks less."""
    for server in range(4):
        w.advertise(server, ask=50 - 10 * server)
    return w.submit(w.funded_ue())


def test_equal_votes_of_a_quorum_change_it_on_every_replica():
    w, wanted = World(work=WorkParams()), Preference("mine", 5, "grants")
    vote(w, wanted, by=[0, 1, 1])
    vote(w, MINE, by=[2])
    assert w.market.params.prefer == ""
    follower, restored = w.consortium.market(), w.consortium.market()
    follower.restore(w.market.snapshot())
    vote(w, wanted, by=[2])
    follower.follow(BlockContext(w.height, w.now_ms, bytes(32), bytes(20), w.version), w.applied.writes)
    restored.restore(w.market.snapshot())
    for market in w.market, follower, restored:
        assert Preference(market.params.prefer, market.params.floor_bps, market.execution.work_params.prefer) == wanted


def test_votes_that_are_refused():
    w = World()
    assert vote(w, Preference("é" * 33, 0)) == {"POLICY_NAME"}
    assert vote(w, Preference("", 10_001)) == {"FLOOR_RANGE"}
    assert vote(w, Preference("", 0, "grants")) == {"NO_WORK_ROUNDS"}
    assert vote(w, MINE, by=w.register(1)) == {"NOT_A_VALIDATOR"}
    assert vote(World(version=6), MINE) == {"KIND_UNSUPPORTED"}


@pytest.mark.parametrize(("version", "executor"), [(6, None), (7, 2)])
@pytest.mark.parametrize("first_choice", [1, 2], ids=["a faulty validator picks itself", "equal plans"])
def test_two_validators_close_a_round_without_server_0(version, executor, first_choice):
    w = World(params=replace(TEST_PARAMS, prefer="mine", floor_bps=0), version=version)
    task = open_round(w)
    propose(w, 1, [(0, first_choice)], policy="mine")
    assert w.task(task).executor is None
    propose(w, 3, [(0, 2)], policy="mine")
    assert w.task(task).executor == executor


@pytest.mark.parametrize("faulty", [0, 1])
@pytest.mark.parametrize("pairs", [[], [(0, 0)]])
def test_after_a_vote_no_single_validator_stops_the_market_or_takes_the_work(faulty, pairs):
    w = World()
    vote(w, MINE)
    task = open_round(w)
    assert code(propose(w, faulty, pairs, policy="mine")) == "OK"
    assigned = w.until_state(task, TaskState.ASSIGNED)
    assert (assigned.executor, assigned.round) == (3, 1)
