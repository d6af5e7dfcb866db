"""The reward for publishing a batch, in a consortium with work rounds (market.md 11).

A reward has a fixed part and a part for each task that the batch pays. It comes from the pool, which is the deposit of
the contract's deployer, with a voucher on it. A batch has one section per paying UE. A reward is just one more section,
so the contract needs no rule for it. It goes to the server that won the last work round, a race by proof of work. If
the pool cannot cover the reward, the batch pays none.
"""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.market.mining import work_rounds
from edgora.market.mining.reputation import miner_of
from edgora.market.model.costs import MAX_WEI, gwei_down, gwei_up
from edgora.market.model.execution import Execution
from edgora.market.model.records import Account
from edgora.market.model.rules import Refusal, require
from edgora.wire.chain.settlement import Line, Section, Voucher
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.market.transactions import Code, VoucherPart
from edgora.wire.market.work import RewardPaid

_GWEI_PER_FUEL_PRICE = 10**6
"""The price, in gwei per Mfuel, at which one unit of fuel costs one gwei. A line's fuel field then holds gwei."""


class Reward(NamedTuple):
    server: int
    gwei: int

    @property
    def wei(self) -> int:
        return self.gwei * 10**9


def _pool_account(execution: Execution) -> Account:
    return execution.state.accounts.get(execution.deployer) or Account(execution.deployer)


def set_pool_voucher(execution: Execution, sender: bytes, voucher: VoucherPart, *, dry: bool) -> None:
    """Execute POOL: store the voucher that caps the total paid from the deployer's deposit. With `dry`, only check.

    The voucher replaces the account's current one, so it must also cover the deployer's own unfinished tasks.
    """
    require(execution.has_work_rounds, Code.NO_WORK_ROUND)
    require(sender == execution.deployer, Code.NOT_THE_POOL)
    pool = _pool_account(execution)
    cap = from_u96(voucher.cap)
    committed = pool.spent + pool.reserved
    require(cap >= committed, Code.POOL_SPENT, gwei_down(cap), gwei_up(committed))
    previous_until_s = pool.voucher.valid_until_s if pool.voucher is not None and pool.unfinished else 0
    require(voucher.valid_until_s >= previous_until_s, Code.VOUCHER_TOO_EARLY, voucher.valid_until_s, previous_until_s)
    digest = Voucher(cap, voucher.valid_until_s).digest(execution.market_domain)
    require(execution.recover(digest, voucher.signature) == sender, Code.VOUCHER_SIGNATURE)
    if not dry:
        execution.put_account(pool._replace(voucher=voucher))


def next_reward(execution: Execution, task_count: int) -> Reward | None:
    """The reward for a batch of `task_count` tasks whose content is fixed now; None without a winner or money."""
    params = execution.work_params
    winner = work_rounds.next_publisher(execution)
    pool = _pool_account(execution)
    if params is None or winner is None or pool.voucher is None or pool.exit_at_s:
        return None
    reward = Reward(winner, params.fixed_gwei + params.line_gwei * task_count)
    needed = pool.reserved + reward.wei
    is_funded = pool.balance >= needed and min(from_u96(pool.voucher.cap), MAX_WEI) >= pool.spent + needed
    is_unexpired = pool.voucher.valid_until_s * 1_000 >= execution.now_ms + execution.params.margin_ms
    return reward if reward.gwei and is_funded and is_unexpired else None


def pool_section(execution: Execution, reward: Reward, row: int) -> Section:
    """The batch section that pays the reward. `row` is the winner's index in the batch's table of servers."""
    voucher = _pool_account(execution).voucher
    if voucher is None:
        raise Refusal(Code.VOUCHER_MISSING)
    line = Line(receiver=row, executor=row, fuel=reward.gwei, price=_GWEI_PER_FUEL_PRICE)
    return Section(voucher.signature, from_u96(voucher.cap), voucher.valid_until_s, (line,))


def is_reward(execution: Execution, line: Line) -> bool:
    """Whether the first line of the deployer's section is a reward, and no task of its own."""
    return execution.has_work_rounds and line.price == _GWEI_PER_FUEL_PRICE and line.receiver == line.executor


def add_reward(execution: Execution, sections: Sequence[Section], reward: Reward, row: int) -> tuple[Section, ...]:
    """Return a batch's sections with the reward.

    The chain reports skipped sections by their payer. So from version 3 on, the reward joins a section in which the
    deployer pays for tasks of its own. Its line comes first, because the last one pays for gas.
    """
    pool = pool_section(execution, reward, row)
    if not execution.rules.exact_pool or all(section.signature != pool.signature for section in sections):
        return (*sections, pool)
    return tuple(s._replace(lines=(*pool.lines, *s.lines)) if s.signature == pool.signature else s for s in sections)


def book_payment(execution: Execution, batch_id: int, skipped_ues: frozenset[bytes]) -> None:
    """Book the reward of a batch that the chain has settled, unless the chain skipped the pool's section."""
    publisher = execution.state.publisher
    if publisher is None or publisher.batch != batch_id or not from_u96(publisher.reward):
        return
    wei = from_u96(publisher.reward)
    pool = _pool_account(execution)
    if pool.ue in skipped_ues:
        return
    if execution.rules.exact_pool:  # the deposit that funded the reward may be attested later
        pool = pool._replace(shortfall=pool.shortfall + max(wei - pool.balance, 0))
    execution.put_account(pool._replace(balance=max(pool.balance - wei, 0), spent=pool.spent + wei))
    miner = miner_of(execution, publisher.server)
    execution.state.miners.put(publisher.server, miner._replace(reward=miner.reward + wei))
    execution.emit(RewardPaid(batch_id, publisher.server, to_u96(wei)))
