"""The checks that an offer must pass to become a task: limits, a possible executor, and money (market.md 3 and 8).

As in `checks`, no check changes the state, and signatures are verified last. A seller is a live server with its
advert, and `core.f` is the number of faulty validators that the ledger tolerates. The source is the server that stores
the input, and signs `Stored` to say so. A UE pays by a voucher, a signed cap on all payments from its deposit, or by a
lock, money set aside for one task. `margin_ms` allows for the difference between ledger time and chain time.
"""

from typing import NamedTuple

from edgora.crypto.sign import recover
from edgora.market import gas
from edgora.market.costs import MAX_WEI, auditable, gwei_down, gwei_up, is_paid_by_lock, max_fuel_cost
from edgora.market.execution import Execution
from edgora.market.rules import Refusal, ceil_div, require, run_ms
from edgora.wire.codec import from_u96
from edgora.wire.market import (
    MAX_DEADLINE_MS,
    MAX_DESIRED_MS,
    MAX_FUEL,
    MAX_INPUT,
    MAX_OPEN,
    MAX_OPEN_PER_UE,
    MAX_OUTPUT,
    MAX_PAGES,
    Code,
    Offer,
    OfferFlag,
    Stored,
    TaskPayload,
    VoucherPart,
)
from edgora.wire.round_instance import LiveServer
from edgora.wire.settlement import Voucher, lock_key

__all__ = ["CheckedOffer", "task"]

_ALL_FLAGS = int(OfferFlag.AUDITABLE | OfferFlag.BY_LOCK)


class CheckedOffer(NamedTuple):
    offer_id: bytes
    offer: Offer
    voucher: VoucherPart | None


def task(core: Execution, sender: bytes, payload: TaskPayload) -> CheckedOffer:
    """Check a TASK. Raises Refusal for the first broken rule."""
    offer = payload.offer
    require(sender == offer.ue, Code.WRONG_UE)
    _check_limits(core, offer)
    offer_id = offer.digest(core.market_domain)
    require(offer_id not in core.state.tasks, Code.OFFER_SEEN)
    source = core.state.servers.get(offer.source)
    if source is None or not source.registered:
        raise Refusal(Code.SOURCE_UNKNOWN, offer.source)
    require(len(core.state.open) < MAX_OPEN, Code.TASKS_FULL, len(core.state.open))
    if (open_tasks := core.state.open_of.get(offer.ue, 0)) >= MAX_OPEN_PER_UE:
        raise Refusal(Code.UE_TASKS_FULL, open_tasks)
    _check_settlement_lag(core)
    _check_placeable(core, offer)
    gas.check_offer(core, offer)
    if auditable(offer):
        _check_auditable(core, offer)
    if is_paid_by_lock(offer):
        _check_lock(core, offer, offer_id, payload.voucher)
    else:
        _check_voucher(core, offer, payload.voucher)
    stored_by = recover(Stored(offer_id).digest(core.ledger_domain), payload.stored)
    require(stored_by == source.signer, Code.STORED_INVALID, offer.source)
    if payload.voucher is not None:
        signed = Voucher(from_u96(payload.voucher.cap), payload.voucher.valid_until_s)
        signer = recover(signed.digest(core.market_domain), payload.voucher.signature)
        require(signer == offer.ue, Code.VOUCHER_SIGNATURE)
    return CheckedOffer(offer_id, offer, payload.voucher)


def _check_limits(core: Execution, offer: Offer) -> None:
    require(1 <= offer.fuel_limit <= MAX_FUEL, Code.FUEL_LIMIT, offer.fuel_limit, MAX_FUEL)
    require(1 <= offer.desired_ms <= MAX_DESIRED_MS, Code.DESIRED_TIME, offer.desired_ms)
    require(1 <= offer.input_octets <= MAX_INPUT, Code.INPUT_SIZE, offer.input_octets)
    require(offer.output_octets <= MAX_OUTPUT, Code.OUTPUT_SIZE, offer.output_octets)
    require(offer.memory_pages <= MAX_PAGES, Code.MEMORY, offer.memory_pages)
    require(not offer.flags & ~_ALL_FLAGS, Code.FLAGS, offer.flags)
    if offer.deadline_ms > core.now_ms + MAX_DEADLINE_MS:
        raise Refusal(Code.DEADLINE_TOO_FAR, offer.deadline_ms, core.now_ms + MAX_DEADLINE_MS)
    fastest_ms = core.shortest_ms(offer.fuel_limit, offer.input_octets, offer.output_octets, offer.source)
    earliest_ms = core.now_ms + core.params.slack_ms + fastest_ms
    if offer.deadline_ms < earliest_ms:  # it would be EXPIRED at once
        raise Refusal(Code.DEADLINE_TOO_SOON, offer.deadline_ms, earliest_ms)


def _check_settlement_lag(core: Execution) -> None:
    """Refuse new tasks while some task has been FINAL, and so waiting to be paid, for too long."""
    oldest_final_ms = core.state.finals.next_ms()
    max_lag_ms = core.params.margin_ms // 2 + core.params.batch_ms
    if oldest_final_ms is not None and core.now_ms - oldest_final_ms > max_lag_ms:
        raise Refusal(Code.SETTLEMENT_BEHIND, core.now_ms - oldest_final_ms)


def _check_placeable(core: Execution, offer: Offer) -> None:
    """Require that some live server accepts the price and that some can hold the fuel limit.

    If no server is live, the offer passes and the task waits for one.
    """
    sellers = core.sellers()
    if not sellers:
        return
    if all(seller.ask > offer.price for seller in sellers):
        raise Refusal(Code.PRICE_TOO_LOW, offer.price, _min_price(offer, sellers))
    largest = max(min(seller.capacity, seller.credit) for seller in sellers)
    require(offer.fuel_limit <= largest, Code.FUEL_TOO_LARGE, offer.fuel_limit, largest)


def _min_price(offer: Offer, sellers: list[LiveServer]) -> int:
    """The lowest price at which a server would take the task: its ask, plus the source's forwarding fee per Mfuel."""
    source = next((seller for seller in sellers if seller.id == offer.source), None)
    if source is None:
        return min(seller.ask for seller in sellers)
    fee_wei = source.forward * ceil_div(offer.input_octets, 1024)  # `forward` is per KiB
    surcharge = ceil_div(fee_wei, 1000 * offer.fuel_limit)  # 1 gwei per Mfuel is 1000 wei per fuel
    return min(seller.ask + (surcharge if seller is not source else 0) for seller in sellers)


def _check_auditable(core: Execution, offer: Offer) -> None:
    """Require f+1 servers that could run the task within the time limit of an audit."""
    adverts = (server.advert for server in core.state.servers.values() if not server.leaving)
    fast_servers = sum(a is not None and run_ms(offer.fuel_limit, a.speed) <= core.params.audit_max_ms for a in adverts)
    require(fast_servers > core.f, Code.NOT_AUDITABLE, fast_servers, core.f + 1)


def _check_lock(core: Execution, offer: Offer, offer_id: bytes, voucher: VoucherPart | None) -> None:
    require(voucher is None, Code.VOUCHER_UNEXPECTED)
    lock = core.state.locks.get(lock_key(offer.ue, offer_id))
    if lock is None:
        raise Refusal(Code.LOCK_UNKNOWN)
    require(lock.wei >= max_fuel_cost(offer), Code.LOCK_SHORT, gwei_down(lock.wei), gwei_up(max_fuel_cost(offer)))
    min_expiry_ms = core.payable_by_ms(offer.deadline_ms) + core.params.margin_ms
    require(lock.deadline_s * 1000 >= min_expiry_ms, Code.LOCK_DEADLINE, lock.deadline_s, ceil_div(min_expiry_ms, 1000))


def _check_voucher(core: Execution, offer: Offer, voucher: VoucherPart | None) -> None:
    """Require that deposit and voucher cover this task in addition to the UE's unfinished ones.

    The voucher must stay valid beyond the latest time at which the task can become payable.
    """
    if voucher is None:
        raise Refusal(Code.VOUCHER_MISSING)
    require(core.chain_seen(), Code.CHAIN_NOT_SEEN, core.now_ms - core.chain_seen_ms())
    account = core.state.accounts.get(offer.ue)
    max_cost = gas.max_task_cost(core, offer)
    if account is None:
        raise Refusal(Code.DEPOSIT_SHORT, 0, gwei_up(max_cost))
    require(not account.exit_at_s, Code.EXIT_PENDING, account.exit_at_s)
    needed = account.reserved + max_cost
    require(account.spent + needed <= MAX_WEI, Code.OVERFLOW)
    require(account.balance >= needed, Code.DEPOSIT_SHORT, gwei_down(account.balance), gwei_up(needed))
    cap = from_u96(voucher.cap)
    until_s = voucher.valid_until_s
    # This voucher replaces the one that pays the unfinished tasks, so it must not expire earlier.
    previous_until_s = account.voucher.valid_until_s if account.voucher is not None and account.unfinished else 0
    require(
        cap >= account.spent + needed and until_s >= previous_until_s,
        Code.VOUCHER_SHORT,
        gwei_down(cap),
        until_s,
        gwei_up(account.spent + needed),
        previous_until_s,
    )
    min_expiry_ms = core.payable_by_ms(offer.deadline_ms) + core.params.margin_ms
    require(until_s * 1000 >= min_expiry_ms, Code.VOUCHER_TOO_EARLY, until_s, ceil_div(min_expiry_ms, 1000))
    # The voucher must expire before the UE could get its deposit back by an exit that it requests now.
    max_expiry_ms = core.now_ms + core.params.exit_delay_s * 1000 - core.params.margin_ms
    require(until_s * 1000 <= max_expiry_ms, Code.VOUCHER_TOO_LATE, until_s, max_expiry_ms // 1000)
