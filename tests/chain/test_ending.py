"""How a consortium ends, who can make it end, and what a quorum can take of a stake until then (contracts.md 16)."""

import pytest

from chain.certify import Quorum
from chain.evm_world import AMOUNT, EXIT_DELAY_S, OFFER, PLACES, RICH, ROWS, STAKE, UNBOND_DELAY_S, World, refusal_of
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.settlement import BURN, Payload, Penalty
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Phase, Vote

DAY_S = 86_400
MONTH_S = 30 * DAY_S
SELLER, OWNER = SigningKey.derived("seller"), SigningKey.derived("owner")


@pytest.fixture(params=PLACES)
def world(request: pytest.FixtureRequest) -> World:
    """Four validators, and a seller as server 4."""
    made = World(region=request.param == "region")
    made.register(SELLER)
    return made


def refused(world: World, sender: SigningKey, name: str, *arguments: object, wei: int = 0) -> str | None:
    found = refusal_of(lambda: world.send(sender, name, *arguments, wei=wei))
    return found and found.rule


def vote(world: World, *ids: int) -> None:
    for id in ids:
        world.send(world.quorum.keys[id], "requestEnd", id)


def ends_at(world: World) -> int:
    return world.view("ending")[3]


def double_vote(world: World, key: SigningKey) -> tuple[object, ...]:
    votes = [(block, key.sign(Vote(2, 0, 1, 9, block).digest(world.quorum.domain))) for block in (OFFER, keccak(OFFER))]
    return (2, 0, 1, 9, *votes[0], *votes[1])


def fine(world: World, id: int, wei: int = STAKE) -> None:
    world.settle(Payload(ROWS, penalties=(Penalty(id, BURN, wei),)))


def stake(world: World, id: int) -> int:
    return world.view("server", id)[1]


# ---- the end


@pytest.mark.parametrize("way", ["ordered", "unanswered"])
def test_after_the_end_every_wei_is_with_its_owner_or_burnt(world: World, way: str) -> None:
    ue, locker, servers = world.ue("ue", STAKE), SigningKey.derived("locker"), [*world.quorum.keys, SELLER]
    if way == "ordered":
        vote(world, 0, 1, 3)
    else:
        world.send(SELLER, "requestEnd", 4)
        world.pass_time(MONTH_S)
    world.lock(locker, OFFER, 7 * AMOUNT)
    world.pass_time(UNBOND_DELAY_S - 1)  # in the notice's last second, work is still paid and lies still cost
    world.settle(world.one_section(ue, valid_until=world.now)._replace(penalties=(Penalty(4, BURN, 123),)))
    world.send(RICH, "slash", *double_vote(world, servers[2]))
    assert refused(world, servers[0], "withdrawStake", 0) == "ConsortiumStakeLocked"

    world.pass_time(1)
    before = {key: world.balance(key.address) for key in (ue, locker, *servers)}
    for id in (0, 1, 3, 4):
        world.send(servers[id], "withdrawStake", id)
    for id in (0, 1):
        world.send(servers[id], "withdraw", id, servers[id].address)
    world.send(RICH, "refund", locker.address, OFFER)
    world.send(ue, "requestExit")
    world.pass_time(EXIT_DELAY_S)
    world.send(RICH, "finishExit", ue.address)
    gained = [world.balance(key.address) - wei for key, wei in before.items()]
    fee = AMOUNT // 10
    assert gained == [STAKE - AMOUNT, 7 * AMOUNT, STAKE + fee, STAKE + AMOUNT - fee, 0, STAKE, STAKE - 123]
    assert world.balance(world.market) == world.view("counters")[1] == 123 + STAKE - STAKE // 10


def test_an_ended_consortium_takes_no_money_and_touches_no_stake(world: World) -> None:
    ue = world.ue("ue")
    vote(world, 0, 1, 2)
    world.pass_time(UNBOND_DELAY_S)
    for call in (
        lambda: world.ue("late"),
        lambda: world.lock(ue, OFFER, 1),
        lambda: world.register(OWNER),
        lambda: world.settle(world.one_section(ue)),
        lambda: fine(world, 4),
        lambda: world.send(RICH, "slash", *double_vote(world, SELLER)),
        lambda: world.advance([*world.quorum.keys[:3], SELLER]),
    ):
        assert refusal_of(call).rule == "ConsortiumEnded"


def test_validators_that_all_unbond_and_stop_get_their_stakes(world: World) -> None:
    for id, key in enumerate(world.quorum.keys):
        world.send(key, "unbond", id)
    world.pass_time(MONTH_S + UNBOND_DELAY_S - 1)
    assert refused(world, world.quorum.keys[0], "withdrawStake", 0) == "ConsortiumStakeLocked"
    world.pass_time(1)
    for id, key in enumerate(world.quorum.keys):
        world.send(key, "withdrawStake", id)
    assert world.balance(world.market) == STAKE


def test_a_notice_cannot_be_cancelled_or_moved(world: World) -> None:
    vote(world, 0, 1, 2)
    assert ends_at(world) == world.now + UNBOND_DELAY_S
    assert refused(world, RICH, "answerEnd", *world.answer()) == "EndingDecided"
    world.pass_time(5)
    assert refused(world, world.quorum.keys[3], "requestEnd", 3) == "EndingDecided"
    world.send(world.quorum.keys[3], "unbond", 3)
    assert ends_at(world) == world.now - 5 + UNBOND_DELAY_S


# ---- who can end it


@pytest.mark.parametrize("size", [4, pytest.param(7, marks=pytest.mark.slow)])
def test_sellers_f_validators_and_a_leaver_neither_end_it_nor_cost_more_than_an_answer_a_month(size: int) -> None:
    world = World(validators=size)
    keys, f = world.quorum.keys, (size - 1) // 3
    sellers = {world.register(key): key for key in (SigningKey.derived(f"seller {n}") for n in range(size))}
    world.send(keys[f], "unbond", f)
    opponents = {**sellers, **dict(enumerate(keys[: f + 1]))}  # the leaver even votes
    honest = range(f, size)[: 2 * f + 1]
    answers = 0
    for _ in range(24):
        for id, key in opponents.items():
            refused(world, key, "requestEnd", id)
        if ends_at(world):
            world.send(RICH, "answerEnd", *world.answer(signers=honest))
            answers += 1
        world.pass_time(MONTH_S // 4)
    assert (answers, ends_at(world)) == (6, 0)


def test_who_may_ask(world: World) -> None:
    owned = world.register(key := SigningKey.derived("owned"), owner=OWNER.address)
    world.send(RICH, "slash", *double_vote(world, SELLER))
    assert refused(world, RICH, "requestEnd", owned) == "ConsortiumNotOwner"
    assert refused(world, SELLER, "requestEnd", 4) == "ConsortiumBadStake"
    world.send(OWNER, "requestEnd", owned)
    assert world.named("EndScheduled") == [(1, world.now + MONTH_S + UNBOND_DELAY_S)]
    world.send(RICH, "answerEnd", *world.answer())
    assert world.named("EndScheduled") == [(2, 0)]
    world.pass_time(MONTH_S - 1)
    assert refused(world, key, "requestEnd", owned) == "ConsortiumTooEarly"
    world.pass_time(1)
    assert refused(world, key, "requestEnd", owned) is None


def test_only_recent_votes_of_the_current_validators_own_keys_count() -> None:
    world = World(registered=3)
    keys = world.quorum.keys
    world.register(keys[3], owner=OWNER.address)
    world.register(SELLER)
    world.send(OWNER, "requestEnd", 3)
    world.send(RICH, "answerEnd", *world.answer())
    vote(world, 0, 0)
    assert refused(world, OWNER, "requestEnd", 3) == "ConsortiumTooEarly"
    world.pass_time(MONTH_S - 1)
    vote(world, 1)
    assert world.view("ending")[4] == 2
    world.pass_time(1)
    vote(world, 2)
    assert world.view("ending")[4] == 2, "the first has lapsed"
    world.advance([keys[0], SELLER, keys[2], keys[3]])
    vote(world, 3)
    assert (world.view("ending")[4], ends_at(world)) == (2, world.now + MONTH_S + UNBOND_DELAY_S)
    world.send(SELLER, "requestEnd", 4)
    assert ends_at(world) == world.now + UNBOND_DELAY_S


def test_only_a_quorum_that_works_after_the_request_answers_it(world: World) -> None:
    """Else whoever wants a dead consortium's stakes to stay locked could keep it from ending."""
    assert refused(world, RICH, "answerEnd", *world.answer()) == "EndingNotRequested"
    former = world.quorum
    world.advance([*former.keys[1:], SELLER])
    world.send(former.keys[0], "requestEnd", 0)
    requested_ms = 1000 * world.now
    world.pass_time(MONTH_S - 1)
    strangers = Quorum(tuple(SigningKey.derived(f"stranger {n}") for n in range(4)), former.domain, 1)
    for answer, rule in (
        (world.answer(requested_ms - 1), "EndingStaleAnswer"),
        (world.answer(signers=(0, 1)), "LedgerProofBadQuorum"),
        (world.answer(phase=Phase.PREPARE), "LedgerProofBadSigner"),
        (world.answer(quorum=strangers), "LedgerProofBadSigner"),
        (world.answer(quorum=former), "ConsortiumWrongEpoch"),
    ):
        assert refused(world, RICH, "answerEnd", *answer) == rule
    answer = world.answer(requested_ms)
    assert refused(world, RICH, "answerEnd", *answer) is None
    world.pass_time(1)
    world.send(former.keys[0], "requestEnd", 0)
    assert refused(world, RICH, "answerEnd", *answer) == "EndingStaleAnswer"
    world.pass_time(MONTH_S)
    assert refused(world, RICH, "answerEnd", *world.answer()) == "EndingDecided"


# ---- stakes until then


def test_a_removed_validator_can_be_slashed_for_a_whole_delay(world: World) -> None:
    leaver, stayer = world.quorum.keys[:2]
    world.send(leaver, "unbond", 0)
    world.send(stayer, "unbond", 1)
    asked = world.view("server", 1)[3]
    world.pass_time(DAY_S)
    world.advance([SELLER, *world.quorum.keys[1:]])
    assert world.named("ServerUnbonding") == [(0, world.now + UNBOND_DELAY_S)]
    assert world.view("server", 1)[3] == asked
    world.pass_time(UNBOND_DELAY_S - 1)
    assert refused(world, leaver, "withdrawStake", 0) == "ConsortiumTooEarly"
    world.pass_time(1)
    assert refused(world, leaver, "withdrawStake", 0) is None


@pytest.mark.slow
def test_a_lying_quorum_fines_a_tenth_at_once_and_a_tenth_a_day(world: World) -> None:
    for _ in range(44):
        fine(world, 4)
    assert stake(world, 4) == STAKE - STAKE // 10
    for hours in range(1, 49):
        world.pass_time(3_600)
        fine(world, 4)
        assert STAKE - stake(world, 4) <= STAKE // 10 + STAKE // 10 * hours // 24
    left = stake(world, 4)
    world.pass_time(DAY_S)
    fine(world, 4)
    assert stake(world, 4) == left - left // 10, "after a day without a fine, the whole limit is back"


def test_nothing_is_paid_to_the_zero_address(world: World) -> None:
    world.settle(world.one_section(world.ue("ue")))
    assert refused(world, RICH, "depositFor", bytes(20), wei=1) == "TaskMarketZeroAddress"
    assert refused(world, world.quorum.keys[1], "withdraw", 1, bytes(20)) == "TaskMarketZeroAddress"
