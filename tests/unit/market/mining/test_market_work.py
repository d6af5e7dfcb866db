"""Work rounds: proof of work within granted hash power finds who may publish the next batch (market.md 11)."""

import pytest
from msgspec.structs import asdict, replace

from edgora.crypto.sign import SigningKey
from edgora.market.duties import settlement_duty
from edgora.market.machine import Market
from edgora.market.mining import grants, work_rounds
from edgora.market.model.work_records import WorkRound
from edgora.wire.consortium.genesis import Genesis, with_work_rounds, work_params
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import SettlerPaid, TaskSettled
from edgora.wire.market.gas import PricedParams
from edgora.wire.market.transactions import Code, code_name, refusal_numbers
from edgora.wire.market.work import (
    BatchPublisher,
    GrantsPayload,
    RewardPaid,
    WorkOrphaned,
    WorkParams,
    WorkPayload,
    WorkRoundOpened,
    WorkWon,
)
from unit.market.world import TEST_PARAMS, World

QUICK = WorkParams(pace_ms=1_000, tries_per_s=100, best_ppm=1_500_000)
PAST = 60_000
"""Enough time for every try that a test needs."""


@pytest.fixture
def world():
    w = World(work=QUICK)
    w.ue = w.funded_ue(10**19)
    w.advertise()
    return w


def batch(w: World) -> int:
    """One more task is paid; returns the batch's number."""
    w.see_chain()
    w.finish(w.assigned(w.ue, flags=0))
    number = w.market.batch().record.id
    w.first = settlement_duty(w.market).first
    w.settle()
    return number


def opened(w: World) -> WorkRound:
    return w.market.execution.state.work_round


def tries(w: World, server: int, wins: bool = True, start: int = 0) -> WorkPayload:
    """The server's first proof from this try on that is below its target, or the first that is not."""
    round_ = opened(w)
    empty = WorkPayload(round_.number, round_.previous, round_.batch, server, 0)
    allowed = work_rounds.target(round_, server)
    return next(
        proof
        for nonce in range(start, 1_000_000)
        if (int.from_bytes((proof := replace(empty, nonce=nonce)).digest, "big") < allowed) == wins
    )


def send(w: World, server: int, proof: WorkPayload, after_ms: int = PAST) -> tuple[str, tuple[int, ...]]:
    outcome = w.send(w.consortium.keys[server], Kind.WORK, proof, after_ms)
    return code_name(outcome.code), refusal_numbers(outcome.output)


def of(w: World, kind: type) -> list:
    return [event for event in w.events if isinstance(event, kind)]


# ---- a round -----------------------------------------------------------------------------------------------------------


def test_the_first_valid_proof_wins_and_its_server_publishes_the_next_batch(world):
    assert opened(world) is None, "no batch, no race"
    assert batch(world) == 1
    assert world.first == 1 % 4, "nobody has won, so the number decides"
    winner = 3  # the number of batch 2 names server 2
    assert send(world, winner, tries(world, winner)) == ("OK", ())
    assert batch(world) == 2
    assert world.first == winner
    assert opened(world).number == 2
    assert opened(world).previous == of(world, WorkWon)[0].proof
    batch(world)
    assert world.first == 3 % 4
    assert opened(world).number == 2, "the race goes on until somebody wins"


def test_later_valid_proofs_are_counted_as_orphans(world):
    batch(world)
    late = tries(world, 2)
    send(world, 1, tries(world, 1))
    assert send(world, 2, late) == ("WORK_ORPHANED", (1, 1))
    assert send(world, 2, late) == ("WORK_GIVEN", (2, 1)), "counted once"
    assert send(world, 1, tries(world, 1)) == ("WORK_GIVEN", (1, 1))
    assert of(world, WorkOrphaned) == [WorkOrphaned(1, 2, 1)]
    miners = world.market.execution.state.miners
    assert [(miners[i].wins, miners[i].orphans) for i in (1, 2)] == [(1, 0), (0, 1)]


def test_a_proof_holds_for_one_server_round_and_batch(world):
    batch(world)
    good = tries(world, 1)
    assert send(world, 2, good)[0] == "WRONG_WORK_ROUND", "somebody else's"
    for change in ({"round": 2}, {"previous": bytes(32)}, {"batch": bytes(32)}, {"server": 2}):
        assert send(world, 1, replace(good, **change))[0] == "WRONG_WORK_ROUND"
    assert send(world, 1, tries(world, 1, wins=False))[0] == "WORK_WEAK"
    assert send(world, 1, good)[0] == "OK"


def test_more_hardware_wins_nothing_because_tries_are_equally_fast(world):
    batch(world)
    proof = tries(world, 1, start=500)
    due = opened(world).opened_ms + proof.nonce * 1_000 // QUICK.tries_per_s
    assert send(world, 1, proof, after_ms=due - world.now_ms - 1) == ("TOO_MANY_HASHES", (proof.nonce, 1))
    assert send(world, 1, proof, after_ms=1)[0] == "OK"


def test_a_servers_target_is_the_base_times_its_grant(world):
    batch(world)
    round_ = opened(world)
    base = int.from_bytes(round_.base_target, "big")
    assert dict(round_.grants).keys() == {0, 1, 2, 3}
    assert [work_rounds.target(round_, server) for server in range(5)] == [
        base * power for _, power in round_.grants
    ] + [0]


def test_a_winner_that_does_not_publish_delays_a_batch_no_more_than_any_other():
    """Its turn is the first one; the others follow as without work rounds."""
    plain, racing = World(), World(work=QUICK)
    for w in (plain, racing):
        w.ue = w.funded_ue(10**19)
        w.advertise()
        batch(w)
        if w is racing:
            send(w, 3, tries(w, 3))
        else:
            w.block(after_ms=PAST)
    assert plain.now_ms == racing.now_ms
    batch(plain), batch(racing)
    assert plain.now_ms == racing.now_ms, "no batch waited for the race"
    assert (plain.first, racing.first) == (2, 3)


# ---- the base target ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("took", "factor"), [(10_000, 1.0), (5_000, 0.5), (20_000, 2.0), (1, 0.25), (10**9, 4.0)])
def test_the_base_target_follows_the_stated_pace(took, factor):
    params = WorkParams()
    base = work_rounds.initial_base_target(params, 4)
    assert work_rounds.adjusted_base_target(params, base, work_rounds.RETARGET_ROUNDS * took) / base == pytest.approx(
        factor
    )


def test_the_base_target_is_set_anew_after_64_rounds(world):
    batch(world)
    before = opened(world).base_target
    state = world.market.execution.state
    state.work_round = replace(
        opened(world), number=work_rounds.RETARGET_ROUNDS, spent_ms=work_rounds.RETARGET_ROUNDS * 500
    )
    state.drain()
    assert send(world, 0, tries(world, 0), after_ms=30_000) == ("OK", ())  # time for the tries that this genesis needs
    batch(world)
    after = opened(world)
    assert after.number == work_rounds.RETARGET_ROUNDS + 1
    assert after.spent_ms == 0
    assert int.from_bytes(after.base_target, "big") < int.from_bytes(before, "big"), "they were faster than the pace"


# ---- grants ------------------------------------------------------------------------------------------------------------


def grant(w: World, server: int, powers, policy: str = "mine", round_: int = 2) -> tuple[str, tuple[int, ...]]:
    payload = GrantsPayload(round_, tuple(enumerate(powers)), policy)
    outcome = w.send(w.consortium.keys[server], Kind.GRANTS, payload)
    return code_name(outcome.code), refusal_numbers(outcome.output)


def with_trust(w: World, **fields) -> None:
    """Round 1 has opened with reputations of 1.5, 1, 1 and 0.5."""
    batch(w)
    state = w.market.execution.state
    state.work_round = replace(
        opened(w), next_miners=((0, 1_500_000), (1, 1_000_000), (2, 1_000_000), (3, 500_000)), **fields
    )
    state.drain()


def test_the_best_valid_grants_count_in_the_next_round(world):
    with_trust(world)
    assert grant(world, 1, (60, 60, 60, 46)) == ("OK", ())
    assert grant(world, 2, (100, 60, 60, 20)) == ("OK", ()), "what a knapsack by reputation finds"
    assert grant(world, 2, (100, 60, 60, 20)) == ("GRANTS_GIVEN", (2,))
    assert grant(world, 3, (20, 20, 20, 20)) == ("OK", ())
    send(world, 0, tries(world, 0))
    batch(world)
    found = of(world, WorkRoundOpened)[-1]
    assert (found.proposer, found.policy, found.grants) == (2, "mine", ((0, 100), (1, 60), (2, 60), (3, 20)))
    assert int.from_bytes(found.score, "big") == 100 * 1_500_000 + 120 * 1_000_000 + 20 * 500_000


def test_without_proposals_grants_are_in_proportion_to_reputation(world):
    with_trust(world)
    send(world, 0, tries(world, 0))
    batch(world)
    found = of(world, WorkRoundOpened)[-1]
    assert (found.proposer, found.policy) == (None, grants.BUILT_IN_POLICY)
    assert found.grants == ((0, 80), (1, 60), (2, 60), (3, 40))


@pytest.mark.parametrize(
    ("powers", "refusal"),
    [
        ((101, 20, 20, 20), ("GRANT_LIMIT", (0, 20, 100, 101))),
        ((20, 20, 20, 47), ("GRANT_LIMIT", (3, 20, 46, 47))),
        ((19, 20, 20, 20), ("GRANT_LIMIT", (0, 20, 100, 19))),
        ((100, 73, 48, 20), ("GRANTS_BUDGET", (241, 240))),
        ((60, 60, 60), ("GRANTS_MINERS", (4,))),
    ],
)
def test_grants_that_break_a_rule_are_refused(world, powers, refusal):
    with_trust(world)
    assert grant(world, 1, powers) == refusal
    assert grant(world, 1, (100, 73, 47, 20)) == ("OK", ()), "at the very limits"


def test_grants_are_for_the_next_round(world):
    assert grant(world, 1, (60, 60, 60, 60), round_=1)[0] == "NO_WORK_ROUND"
    batch(world)
    assert grant(world, 1, (60, 60, 60, 60), round_=1) == ("GRANTS_ROUND", (1, 2))


def test_the_race_goes_on_if_all_validators_were_replaced_since_the_last_one():
    w = World(servers=8, params=replace(TEST_PARAMS, file_ms=30_000), work=QUICK)
    w.ue = w.funded_ue(10**19)
    w.advertise()
    addresses = tuple(key.address for key in w.consortium.keys)
    w.validators = addresses[:4]
    batch(w)
    assert [server for server, _ in opened(w).grants] == [0, 1, 2, 3]
    assert send(w, 1, tries(w, 1)) == ("OK", ())
    w.validators = addresses[4:]
    w.see_chain()
    w.finish(w.assigned(w.ue, flags=0))
    assert opened(w).number == 2
    assert [server for server, _ in opened(w).grants] == [4, 5, 6, 7]
    assert send(w, 5, tries(w, 5)) == ("OK", ())


def test_grants_of_a_preferred_policy_win_over_better_ones():
    w = World(work=replace(QUICK, prefer="learned"))
    w.ue = w.funded_ue(10**19)
    w.advertise()
    with_trust(w)
    grant(w, 1, (20, 20, 20, 20), "learned")
    grant(w, 2, (100, 60, 60, 20), "exact")
    send(w, 0, tries(w, 0))
    batch(w)
    assert of(w, WorkRoundOpened)[-1].policy == "learned"


# ---- without work rounds -------------------------------------------------------------------------------------------------


def test_they_are_off_by_default_and_under_version_1():
    for w in (World(), World(work=QUICK, version=1)):
        w.ue = w.funded_ue(10**19)
        w.advertise()
        if w.version >= 2:
            batch(w)
        assert not any(key[:4] in {b"m/w/", b"m/y/", b"m/u/", b"m/n/"} for key in w.market.snapshot())
        outcome = w.send(w.consortium.keys[1], Kind.WORK, WorkPayload(1, bytes(32), bytes(32), 1, 0))
        assert outcome.code == (Code.NO_WORK_ROUND if w.version >= 2 else Code.KIND_UNSUPPORTED)


def test_genesis_documents_without_work_rounds_stay_as_they_are():
    plain = World().genesis
    assert type(Genesis.from_bytes(encode(plain))) is Genesis
    assert Genesis.from_bytes(encode(plain)) == plain
    assert work_params(plain) is None
    racing = with_work_rounds(plain, QUICK)
    assert Genesis.from_bytes(encode(racing)) == racing
    assert work_params(racing) == QUICK
    assert racing.id != plain.id
    assert racing.params_hash != plain.params_hash


def test_a_restored_market_goes_on_with_the_same_race(world):
    batch(world)
    again = Market(world.genesis, world.consortium.ledger_domain)
    again.restore(world.market.snapshot())
    assert again.execution.state.work_round == opened(world)
    assert again.snapshot() == world.market.snapshot()


# ---- rewards -----------------------------------------------------------------------------------------------------------

PAYING = replace(QUICK, fixed_gwei=1_000_000, line_gwei=50_000)


@pytest.fixture
def paying():
    w = World(work=PAYING)
    w.ue = w.funded_ue(10**19)
    w.advertise()
    w.pool = w.consortium.ue(0)
    w.pool.key = SigningKey.derived("market deployer")
    w.pool.address = w.pool.key.address
    return w


def fund(w: World, wei: int, cap: int | None = None, key=None):
    w.attest(w.chain.deposit(w.pool.address, wei))
    voucher = w.pool.voucher(wei if cap is None else cap, w.now_s() + 10**7)
    return code_name(w.send(key or w.pool.key, Kind.POOL, voucher).code)


def won_batch(w: World) -> None:
    """A batch that the winner of a work round publishes."""
    if opened(w) is None:
        batch(w)
    send(w, 3, tries(w, 3))
    batch(w)


def test_the_pool_pays_a_fixed_part_and_one_for_each_task(paying):
    assert fund(paying, 10**18) == "OK"
    earned = paying.chain.earned
    won_batch(paying)
    reward = 1_050_000 * 10**9
    tasks = sum(int.from_bytes(event.paid, "big") for event in of(paying, TaskSettled))
    assert paying.chain.earned - earned == tasks + reward, "to the wei"
    assert [(e.server, int.from_bytes(e.wei, "big")) for e in of(paying, RewardPaid)] == [(3, reward)]
    assert paying.market.execution.state.miners[3].reward == reward
    pool = paying.market.account(paying.pool.address)
    assert (pool.balance, pool.spent) == (10**18 - reward, reward)
    won_batch(paying)
    assert len(of(paying, RewardPaid)) == 2


def test_an_empty_pool_pays_nothing_and_holds_up_nothing(paying):
    won_batch(paying)
    assert fund(paying, 1_050_000 * 10**9 - 1) == "OK"
    won_batch(paying)
    assert not of(paying, RewardPaid)
    assert of(paying, BatchPublisher)[-1].reward == bytes(12), "the batch does not even try"
    assert fund(paying, 1, cap=1_050_000 * 10**9) == "OK"
    won_batch(paying)
    assert len(of(paying, RewardPaid)) == 1
    won_batch(paying)
    assert len(of(paying, RewardPaid)) == 1, "it is spent"
    assert len(of(paying, TaskSettled)) == 5


def test_only_the_deployer_funds_rewards(paying):
    assert fund(paying, 10**18, key=paying.ue.key) == "NOT_THE_POOL"
    forged = paying.ue.voucher(10**18, paying.now_s() + 10**7)
    assert code_name(paying.send(paying.pool.key, Kind.POOL, forged).code) == "VOUCHER_SIGNATURE"
    assert fund(paying, 10**18) == "OK"
    won_batch(paying)
    assert fund(paying, 10**18, cap=1) == "POOL_SPENT"


def test_a_new_voucher_for_rewards_still_covers_the_deployers_own_tasks(paying):
    assert fund(paying, 10**18) == "OK"
    task = paying.assigned(paying.pool, flags=0)
    account = paying.market.account(paying.pool.address)
    assert fund(paying, 1, cap=account.reserved - 1) == "POOL_SPENT"
    early = paying.pool.voucher(10**18, account.voucher.valid_until_s - 1)
    assert code_name(paying.send(paying.pool.key, Kind.POOL, early).code) == "VOUCHER_TOO_EARLY"
    assert fund(paying, 1, cap=account.reserved) == "OK"
    paying.finish(task)
    paying.settle()
    assert [event.offer_id for event in of(paying, TaskSettled)] == [task]


def won_and_frozen(w: World, ue):
    """The certified batch with a reward and one task of this UE."""
    batch(w)
    send(w, 3, tries(w, 3))
    offer_id = w.assigned(ue, flags=0)
    assert fund(w, 2 * 10**15) == "OK"
    w.finish(offer_id)
    assert w.certify().code == 0
    return w.market.batch().record


def test_the_chain_pays_or_skips_the_reward_and_the_deployers_own_tasks_together(paying):
    w = paying
    assert fund(w, 10**18) == "OK"
    record = won_and_frozen(w, w.pool)
    w.chain.accounts[w.pool.address].balance = 10**12  # enough for the task alone
    earned = w.chain.earned
    w.attest(w.chain.settle(record.id, record.task_root, record.payload, w.now_s()))
    assert (w.chain.earned - earned, w.market.account(w.pool.address).spent) == (0, 0)
    w.chain.accounts[w.pool.address].balance = 10**18
    w.settle()
    assert w.market.account(w.pool.address).spent == w.chain.accounts[w.pool.address].spent >= 5 * 10**11


def test_the_pool_adds_up_if_its_exit_is_attested_before_a_payment_and_a_deposit(paying):
    w = paying
    record = won_and_frozen(w, w.ue)
    deposit = w.chain.deposit(w.pool.address, 10**16)
    payment = w.chain.settle(record.id, record.task_root, record.payload, w.now_s())
    request = w.chain.request_exit(w.pool.address, now_s=0)
    for fact in (request, w.chain.finish_exit(w.pool.address, w.now_s()), payment, deposit):
        w.attest(fact)
    pool = w.market.account(w.pool.address)
    assert (pool.balance, pool.shortfall, pool.spent) == (0, 0, 1_050_000 * 10**9)


def test_where_gas_costs_money_the_winner_gets_the_users_gas_and_the_reward():
    params = PricedParams(**{**asdict(TEST_PARAMS), "credit0": 10**12}, gas_price=10**6)
    w = World(params=params, work=PAYING)
    w.ue, w.pool = w.funded_ue(10**19), w.consortium.ue(0)
    w.pool.key = SigningKey.derived("market deployer")
    w.pool.address = w.pool.key.address
    w.advertise(capacity=10**12)
    assert Genesis.from_bytes(encode(w.genesis)) == w.genesis
    assert fund(w, 10**18) == "OK"

    def paid_batch() -> None:
        w.see_chain()
        w.finish(w.assigned(w.ue, flags=0, price=100_000))
        w.run_until(lambda: w.market.batch() is not None)
        w.settle()

    paid_batch()
    send(w, 3, tries(w, 3))
    earned = w.chain.earned
    paid_batch()
    gas, reward = of(w, SettlerPaid)[-1], of(w, RewardPaid)[-1]
    assert gas.server == reward.server == 3
    task = int.from_bytes(of(w, TaskSettled)[-1].paid, "big")
    assert w.chain.earned - earned == task + int.from_bytes(reward.wei, "big"), "to the wei"
