"""What a whole lying quorum gets from the real contract, with everything that the real client has signed."""

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from functools import partial

import pytest

from api.lying_quorum import DEPOSIT, LyingQuorum
from api.test_cheated_users import ORDER
from api.world import Platform
from chain.evm_world import RICH, ROWS, refusal_of
from edgora import Budget, Program, Refused, Untrusted
from edgora.deploy.scenario import load
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.wire.chain.settlement import BURN, Payload, Penalty
from edgora.wire.errors import OverBudget, RuleRefused

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def lying(platform: Platform, rules: Iterable[str] = ()) -> LyingQuorum:
    user = platform.user()
    await user.fund(DEPOSIT)
    return LyingQuorum(platform, user.wallet, rules)


@pytest.mark.slow
@pytest.mark.parametrize("work", ["task", "program", "shared", "map", "channel"])
async def test_a_quorum_that_invents_spending_gets_nothing(platform: Platform, work: str) -> None:
    quorum = await lying(platform)
    quorum.invents_spending = True
    user, program = quorum.client(), Program(WASM)

    async def use() -> None:
        match work:
            case "task":
                await user.compute(ORDER)
            case "program":
                await user.run(program)
            case "shared":
                for error in await asyncio.gather(*(user.run(program) for _ in range(8)), return_exceptions=True):
                    assert isinstance(error, Untrusted)
                raise error
            case "map":
                [result async for result in user.map(program, [b"a", b"b", b"c"])]
            case "channel":
                async with user.channel(program) as near:
                    await near(b"a")

    with pytest.raises(Untrusted, match="certifies that your account has spent and reserved 1 ether"):
        await use()
    assert quorum.take_all() == 0


@pytest.mark.slow
@pytest.mark.parametrize("other_rule", ["VOUCHER_SHORT", "DUPLICATE", "SETTLEMENT_BEHIND", "DEADLINE_TOO_SOON"])
async def test_a_quorum_that_shows_refused_vouchers_again_gets_the_highest_cost_once(
    platform: Platform, other_rule: str
) -> None:
    quorum = await lying(platform, ["VOUCHER_SHORT", other_rule])
    with pytest.raises(Untrusted, match="refuse this task, yet a quorum certifies its voucher"):
        await quorum.client().submit(ORDER, patience_ms=6_000)
    assert len(quorum.vouchers) > 4
    assert (len(quorum.highest_costs) > 1) == (other_rule == "DEADLINE_TOO_SOON"), "this rule asks for new offers"
    assert quorum.take_all() == max(quorum.highest_costs.values())


@pytest.mark.slow
async def test_a_quorum_that_plays_two_processes_off_gets_each_highest_cost_at_most_four_times(
    platform: Platform,
) -> None:
    quorum = await lying(platform, ["VOUCHER_SHORT"])
    orders = [quorum.client().submit(ORDER, patience_ms=30_000) for _ in range(2)]
    errors = await asyncio.gather(*orders, return_exceptions=True)
    assert [error.field for error in errors] == ["voucher"] * 2
    both = sum(quorum.highest_costs.values())
    assert both < quorum.take_all() <= 4 * both


async def test_a_budget_and_max_cost_bound_each_task_but_a_quorum_can_take_every_reserve(platform: Platform) -> None:
    quorum = await lying(platform)
    most = (await quorum.client().quote(ORDER)).maximum
    for bounded in (quorum.client(budget=Budget(most - 1)), quorum.client().limited(max_cost=most - 1)):
        with pytest.raises(OverBudget):
            await bounded.compute(ORDER)
    assert quorum.take_all() == 0
    user = quorum.client(budget=(budget := Budget(2 * most)))
    for _ in range(3):
        await user.compute(ORDER)
    assert budget.spent + budget.held <= budget.limit < quorum.take_all() == 3 * most


async def test_a_quorum_stops_no_exit_and_gets_nothing_after_it(platform: Platform) -> None:
    quorum = await lying(platform)
    await quorum.client().compute(ORDER)
    chain, user = quorum.chain, quorum.wallet
    chain.send(user.signing, "requestExit")
    taken = quorum.take_all()
    await quorum.client().compute(ORDER)
    chain.pass_time(platform.genesis.market.exit_delay_s)
    chain.send(RICH, "finishExit", user.address)
    assert chain.balance(user.address) == DEPOSIT - taken
    chain.send(RICH, "depositFor", user.address, wei=DEPOSIT)
    assert quorum.take_all() == 0, "the vouchers have expired"


async def test_a_quorum_moves_no_earnings(platform: Platform) -> None:
    quorum = await lying(platform)
    await quorum.client().compute(ORDER)
    chain, earned = quorum.chain, quorum.take_all()
    for row in ROWS:
        others = [key for number, key in enumerate(chain.quorum.keys) if number != row.id]
        assert all(refusal_of(partial(chain.send, key, "withdraw", row.id, key.address)) for key in others)
        chain.settle(Payload(ROWS, penalties=(Penalty(row.id, BURN, 2**95),)))
    for row in ROWS:
        chain.send(chain.quorum.keys[row.id], "withdraw", row.id, b"payee".ljust(20))
    assert chain.balance(b"payee".ljust(20)) == earned > 0


@pytest.mark.slow
async def test_a_quorum_gets_no_more_for_gas_than_the_quote_shows() -> None:
    async with Platform(params=load(None, ["market.gas_price=1000000000"]).market_params()) as platform:
        quorum = await lying(platform, ["VOUCHER_SHORT"])
        quote = await (user := quorum.client()).quote(ORDER)
        with pytest.raises(Untrusted):
            await user.submit(ORDER, quote, patience_ms=2_000)
        assert max(quorum.highest_costs.values()) < quorum.take_all() == quote.maximum


@pytest.mark.parametrize("is_late", [False, True])
async def test_a_quorum_gets_a_lock_only_before_its_deadline_and_stops_no_refund(
    platform: Platform, is_late: bool
) -> None:
    quorum = await lying(platform, ["LOCK_UNKNOWN"])
    with pytest.raises(RuleRefused):
        await quorum.client(open_lock=quorum.open_lock).submit(replace(ORDER, lock=True), patience_ms=2_000)
    chain, (lock,), address = quorum.chain, quorum.locks, quorum.wallet.address
    chain.pass_time(lock.deadline_s + is_late - chain.now)
    assert quorum.take_all() == (0 if is_late else max(quorum.highest_costs.values()))
    if is_late:
        before = chain.balance(address)
        chain.send(RICH, "refund", address, lock.offer)
        assert chain.balance(address) == before + lock.wei


async def test_a_quorum_that_asks_for_new_offers_gets_at_most_four_locks(platform: Platform) -> None:
    quorum = await lying(platform, ["EXPIRED"])

    async def open_across_an_outage(step: object) -> None:
        await quorum.open_lock(step)
        user.session.link.outages += 1  # as if all nodes had been silent for a while

    user = quorum.client(open_lock=open_across_an_outage)
    with pytest.raises(Refused, match="refused 4 offers"):
        await asyncio.wait_for(user.submit(replace(ORDER, lock=True)), 60)
    assert quorum.take_all() == 4 * max(quorum.highest_costs.values())
