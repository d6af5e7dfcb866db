"""The preconditions of each operation (market.md 3 and 8, contracts.md 9).

A check never changes the state. It raises Refusal for the first broken rule. Signatures are verified last, because that
is the most expensive step.

Each check is named after its transaction kind and returns what the execution needs. A filing is a server's report of
its run of a task. The task's executor files first. Then its witness, a server, reveals a random number in a DRAW. That
decides whether auditors run the task again. `execution.f` is the number of faulty validators that the ledger tolerates.

A seller is a live server with its advert. A UE pays by a voucher, a signed cap on all payments from its deposit, or by
a lock, money set aside for one task. `margin_ms` allows for the difference between ledger time and chain time.
"""

from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from edgora.market.model import gas
from edgora.market.model.costs import MAX_WEI, auditable, gwei_down, gwei_up, is_paid_by_lock
from edgora.market.model.execution import U48_MAX, Execution
from edgora.market.model.records import Auditor, Checker, Confirmation, Server, Task
from edgora.market.model.rules import Refusal, ceil_div, require, run_ms
from edgora.market.tasks import ending, full_table
from edgora.market.tasks.permits import may_sell
from edgora.wire.chain.settlement import Voucher, lock_key
from edgora.wire.encoding.codec import from_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import WireError
from edgora.wire.ledger.pbft import Evidence, find_offender
from edgora.wire.market import times
from edgora.wire.market.terms import LongAdvert, Terms
from edgora.wire.market.transactions import (
    AUDITOR_CODES,
    EXECUTOR_CODES,
    MAX_DEADLINE_MS,
    MAX_DESIRED_MS,
    MAX_FILES,
    MAX_INPUT,
    MAX_OPEN_PER_UE,
    MAX_OUTPUT,
    MAX_PACK_BYTES,
    MAX_PAGES,
    MAX_RUN_MS,
    MAX_SERVERS,
    PAID_CODES,
    SEALED_CODES,
    STOPPED_CODES,
    Advert,
    Cancel,
    Code,
    Computed,
    Dispute,
    Draw,
    Held,
    LiveServer,
    LongOffer,
    Offer,
    OfferFlag,
    ResultCode,
    ResultHash,
    SettlementPayload,
    Stored,
    TaskPayload,
    TaskState,
    VoucherPart,
)
from edgora.wire.tasks.environments import FUEL_PER_MS, MAX_CORES, servers_to_verify, signed_ms
from edgora.wire.tasks.runtimes import CLASSIC, RUNTIMES
from edgora.wire.units import ZERO_ADDRESS, whole_price

_ALL_FLAGS = int(OfferFlag.AUDITABLE | OfferFlag.BY_LOCK)


class CheckedOffer(NamedTuple):
    offer_id: bytes
    offer: Offer
    voucher: VoucherPart | None


def task(execution: Execution, sender: bytes, payload: TaskPayload) -> CheckedOffer:
    """Check a TASK. Raises Refusal for the first broken rule."""
    offer = payload.offer
    if isinstance(offer, LongOffer) and not execution.rules.long_forms:
        raise WireError("a long offer needs version 3 of the rules")  # earlier releases cannot decode it
    require(sender == offer.ue, Code.WRONG_UE)
    _check_limits(execution, offer)
    offer_id = offer.digest(execution.market_domain)
    require(offer_id not in execution.state.tasks, Code.OFFER_SEEN)
    ending.check_end(execution, offer)
    source = execution.state.servers.get(offer.source)
    if source is None or not source.registered:
        raise Refusal(Code.SOURCE_UNKNOWN, offer.source)
    require(may_sell(execution, source.id), Code.SOURCE_BARRED, source.id)
    require(not offer.flags & OfferFlag.MEMBERS.value or execution.counts(source.id), Code.FLAGS, offer.flags)
    require(full_table.has_room(execution, offer.ue), Code.TASKS_FULL, len(execution.state.open))
    if (open_tasks := execution.state.open_of.get(offer.ue, 0)) >= MAX_OPEN_PER_UE:
        raise Refusal(Code.UE_TASKS_FULL, open_tasks)
    _check_settlement_lag(execution)
    _check_placeable(execution, offer)
    gas.check_offer(execution, offer)
    if auditable(offer):
        _check_auditable(execution, offer)
    if is_paid_by_lock(offer):
        _check_lock(execution, offer, offer_id, payload.voucher)
    else:
        _check_voucher(execution, offer, payload.voucher)
    stored_by = execution.recover(Stored(offer_id).digest(execution.ledger_domain), payload.stored)
    require(stored_by == source.signer, Code.STORED_INVALID, offer.source)
    if payload.voucher is not None:
        signed = Voucher(from_u96(payload.voucher.cap), payload.voucher.valid_until_s)
        signer = execution.recover(signed.digest(execution.market_domain), payload.voucher.signature)
        require(signer == offer.ue, Code.VOUCHER_SIGNATURE)
    return CheckedOffer(offer_id, offer, payload.voucher)


def _check_limits(execution: Execution, offer: Offer) -> None:
    max_fuel = offer.runtime_kind.limits.fuel
    require(1 <= offer.fuel_limit <= max_fuel, Code.FUEL_LIMIT, offer.fuel_limit, max_fuel)
    require(1 <= offer.desired_ms <= MAX_DESIRED_MS, Code.DESIRED_TIME, offer.desired_ms)
    require(1 <= offer.input_octets <= MAX_INPUT, Code.INPUT_SIZE, offer.input_octets)
    if isinstance(offer, LongOffer):
        _check_long_offer(execution, offer)
    else:
        require(offer.output_octets <= MAX_OUTPUT, Code.OUTPUT_SIZE, offer.output_octets)
        require(offer.memory_pages <= MAX_PAGES, Code.MEMORY, offer.memory_pages)
        dear_gas = int(OfferFlag.DEAR_GAS) if execution.rules.measured_gas else 0
        members = int(OfferFlag.MEMBERS) if execution.rules.members_only else 0
        require(not offer.flags & ~(_ALL_FLAGS | dear_gas | members), Code.FLAGS, offer.flags)
    if offer.deadline_ms > execution.now_ms + MAX_DEADLINE_MS:
        raise Refusal(Code.DEADLINE_TOO_FAR, offer.deadline_ms, execution.now_ms + MAX_DEADLINE_MS)
    earliest_ms = execution.now_ms + execution.params.slack_ms + execution.quickest_ms(offer)
    if offer.deadline_ms < earliest_ms:  # it would be EXPIRED at once
        raise Refusal(Code.DEADLINE_TOO_SOON, offer.deadline_ms, earliest_ms)


def _check_long_offer(execution: Execution, offer: LongOffer) -> None:
    kind = execution.kind_of(offer)
    limits = kind.limits
    require(offer.output_octets <= limits.output_bytes, Code.OUTPUT_ABOVE, offer.output_octets, limits.output_bytes)
    require(offer.memory_pages <= limits.memory_pages, Code.MEMORY_ABOVE, offer.memory_pages, limits.memory_pages)
    require(offer.module_bytes <= limits.module_bytes, Code.MODULE_SIZE, offer.module_bytes, limits.module_bytes)
    require(len(offer.files) <= MAX_FILES, Code.FILE_COUNT, len(offer.files), MAX_FILES)
    # The sum of sizes may be too wide for a receipt.
    require(offer.file_bytes <= limits.file_bytes, Code.FILES_SIZE, min(offer.file_bytes, 2**63), limits.file_bytes)
    require(1 <= offer.run_ms <= MAX_RUN_MS, Code.RUN_TIME, offer.run_ms, MAX_RUN_MS)
    require(offer.price == whole_price(offer.fine_price), Code.PRICE_FORM, offer.price, whole_price(offer.fine_price))
    long_flags = OfferFlag.VERIFY | OfferFlag.DEAR_GAS | OfferFlag.AT_SOURCE
    long_flags |= OfferFlag.MEMBERS * execution.rules.members_only
    long_flags |= OfferFlag.CHANNEL * execution.rules.channels
    long_flags |= OfferFlag.SHARED * (execution.rules.shared_tasks and kind.is_sandboxed and not offer.is_channel)
    require(not offer.flags & ~(_ALL_FLAGS | int(long_flags)), Code.FLAGS, offer.flags)
    pays_auditors = auditable(offer) and not is_paid_by_lock(offer)
    require(pays_auditors or not offer.flags & OfferFlag.VERIFY, Code.VERIFY_FLAGS)
    if offer.is_channel:  # a classic run cannot be stopped where another was
        has_flags = pays_auditors if kind.is_repeatable else not (auditable(offer) or is_paid_by_lock(offer))
        is_pack = has_flags and not kind.has_plain_streams and offer.output_octets <= MAX_PACK_BYTES
        require(is_pack, Code.CHANNEL_FORM, MAX_PACK_BYTES)
    # Any run may turn out slow and is then audited. With a smaller reserve, a UE could have auditors work for nothing.
    min_runs = execution.f + 1 if pays_auditors else 1
    require(offer.runs >= min_runs, Code.RUNS, offer.runs, min_runs)
    if kind.is_paid_by_time:
        _check_signed_time(execution, offer)
    elif offer.runtime != CLASSIC and offer.runtime not in execution.engines():
        listed = [terms for terms in execution.validator_terms() if terms is not None]
        is_known = any(terms.engine(offer.runtime) for terms in listed)
        require(is_known or (not listed and offer.runtime in RUNTIMES), Code.RUNTIME_UNKNOWN)


def _check_signed_time(execution: Execution, offer: LongOffer) -> None:
    require(execution.engines().get(offer.runtime) == offer.runtime, Code.RUNTIME_UNKNOWN)
    cores = 1 if offer.is_channel or offer.cores > MAX_CORES else execution.cores_of(offer)
    is_verified, time_ms = bool(offer.flags & OfferFlag.VERIFY), signed_ms(offer.fuel_limit, cores)
    is_in_form = offer.run_ms == time_ms and offer.fuel_limit >= FUEL_PER_MS and auditable(offer) == is_verified
    require(is_in_form, Code.NATIVE_FORM, FUEL_PER_MS, time_ms)
    if is_verified:
        able = sum(execution.can_run(server, offer, offer.runtime) for server in execution.live())
        needed = servers_to_verify(execution.rules, execution.f)
        require(able >= needed, Code.NATIVE_FEW, able, needed)


def _check_settlement_lag(execution: Execution) -> None:
    """Refuse new tasks while some task has been FINAL, and so waiting to be paid, for too long, or after a restart."""
    if (restart := execution.state.restart) is not None:  # clients of all releases wait for this code to pass
        raise Refusal(Code.SETTLEMENT_BEHIND, execution.now_ms - restart.began_ms)
    oldest_final_ms = execution.state.finals.next_ms()
    max_lag_ms = execution.params.margin_ms // 2 + execution.params.batch_ms
    if oldest_final_ms is not None and execution.now_ms - oldest_final_ms > max_lag_ms:
        raise Refusal(Code.SETTLEMENT_BEHIND, execution.now_ms - oldest_final_ms)


def _check_placeable(execution: Execution, offer: Offer) -> None:
    """Require that some live server accepts the price and that some can hold the fuel limit.

    If no server is live, the offer passes and the task waits for one.
    """
    sellers = execution.sellers()
    if offer.flags & (OfferFlag.VERIFY | OfferFlag.MEMBERS).value:
        sellers = [seller for seller in sellers if execution.counts(seller.id)]
    if not sellers:
        return
    if all(seller.fine_ask > offer.fine_price for seller in sellers):
        if isinstance(offer, LongOffer):
            raise Refusal(Code.FINE_PRICE_TOO_LOW, offer.fine_price, _min_fine_price(offer, sellers))
        raise Refusal(Code.PRICE_TOO_LOW, offer.price, whole_price(_min_fine_price(offer, sellers)))
    largest = max(min(seller.capacity, seller.credit) for seller in sellers)
    require(offer.fuel_limit <= largest, Code.FUEL_TOO_LARGE, offer.fuel_limit, largest)
    if execution.state.terms:
        servers = (server for server in execution.state.servers.values() if server.advert and not server.leaving)
        if auditable(offer):
            servers = (server for server in servers if execution.counts(server.id))
        holding = sum(execution.holds(server, offer) for server in servers)
        needed = execution.f + 1 if auditable(offer) and len(sellers) > execution.f else 1
        require(holding >= needed, Code.NO_SERVER_FITS, holding, needed)


def _min_fine_price(offer: Offer, sellers: list[LiveServer]) -> int:
    """The lowest price at which a server would take the task: its ask, plus the source's forwarding fee per fuel."""
    source = next((seller for seller in sellers if seller.id == offer.source), None)
    if source is None:
        return min(seller.fine_ask for seller in sellers)
    fee_wei = source.forward * ceil_div(offer.input_octets, 1024)  # `forward` is per KiB
    surcharge = ceil_div(fee_wei, offer.fuel_limit)
    return min(seller.fine_ask + (surcharge if seller is not source else 0) for seller in sellers)


def _check_auditable(execution: Execution, offer: Offer) -> None:
    """Require f+1 servers that could run the task within the time limit of an audit."""
    servers = (
        server for server in execution.state.servers.values() if not server.leaving and execution.counts(server.id)
    )
    fast = (server for server in servers if can_audit_in_time(execution, server, offer))
    fast_servers = len(list(islice(fast, execution.f + 1)))
    require(fast_servers > execution.f, Code.NOT_AUDITABLE, fast_servers, execution.f + 1)


def can_audit_in_time(execution: Execution, server: Server, offer: Offer) -> bool:
    if server.advert is None:
        return False
    cores = execution.terms_of(server).cores
    run_time_ms = times.promised_ms(offer.fuel_limit, offer.run_ms, server.advert.speed, cores)
    return run_time_ms <= times.audit_max_ms(execution.params, offer.run_ms)


def _min_expiry_ms(execution: Execution, offer: Offer) -> int:
    return execution.payable_by_ms(offer.deadline_ms, offer.run_ms, offer.file_bytes) + execution.params.margin_ms


def _check_lock(execution: Execution, offer: Offer, offer_id: bytes, voucher: VoucherPart | None) -> None:
    require(voucher is None, Code.VOUCHER_UNEXPECTED)
    lock = execution.state.locks.get(lock_key(offer.ue, offer_id))
    if lock is None:
        raise Refusal(Code.LOCK_UNKNOWN)
    require(lock.wei >= offer.max_cost, Code.LOCK_SHORT, gwei_down(lock.wei), gwei_up(offer.max_cost))
    min_expiry_ms = _min_expiry_ms(execution, offer)
    require(lock.deadline_s * 1000 >= min_expiry_ms, Code.LOCK_DEADLINE, lock.deadline_s, ceil_div(min_expiry_ms, 1000))
    ending.check_notice(execution, offer)


def _check_voucher(execution: Execution, offer: Offer, voucher: VoucherPart | None) -> None:
    """Require that deposit and voucher cover this task in addition to the UE's unfinished ones.

    The voucher must stay valid beyond the latest time at which the task can become payable.
    """
    if voucher is None:
        raise Refusal(Code.VOUCHER_MISSING)
    require(execution.chain_seen(), Code.CHAIN_NOT_SEEN, execution.now_ms - execution.chain_seen_ms())
    account = execution.state.accounts.get(offer.ue)
    max_cost = gas.max_task_cost(execution, offer)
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
    min_expiry_ms = _min_expiry_ms(execution, offer)
    require(until_s * 1000 >= min_expiry_ms, Code.VOUCHER_TOO_EARLY, until_s, ceil_div(min_expiry_ms, 1000))
    # The voucher must expire before the UE could get its deposit back by an exit that it requests now.
    max_expiry_ms = execution.now_ms + execution.params.exit_delay_s * 1000 - execution.params.margin_ms
    require(until_s * 1000 <= max_expiry_ms, Code.VOUCHER_TOO_LATE, until_s, max_expiry_ms // 1000)


ADVERT_GAP_MS = 100
"""The minimum time between two adverts of one server."""
AUDIT_RUN_FACTOR = 4
AUDIT_EXTRA_MS = 5_000
"""An auditor gets `AUDIT_RUN_FACTOR` times the duration of its run, plus this."""


class ExecutorFiling(NamedTuple):
    """An executor's RESULT_HASH that passed its checks."""

    task: Task
    filing: ResultHash
    done_ms: int
    holders: tuple[int, ...]
    """The other servers that signed that they hold the sealed result."""
    run_key: bytes | None = None
    """The address of a key that only running the task yields; None under rules version 1 or for an unpaid code."""
    spent: int = 0
    """What the server says that the run's processor time is worth, in fuel."""


class AuditFiling(NamedTuple):
    """An auditor's RESULT_HASH that passed its checks."""

    task: Task
    filing: ResultHash
    auditor: Auditor
    run_key: bytes | None = None
    spent: int = 0


class CheckerFiling(NamedTuple):
    """A checker's RESULT_HASH that passed its checks."""

    task: Task
    checker: Checker
    confirmation: Confirmation


def sender_server(execution: Execution, sender: bytes) -> Server:
    server = execution.server_of(sender)
    if server is None:
        raise Refusal(Code.NOT_A_SERVER)
    return server


def sender_validator(execution: Execution, sender: bytes) -> Server:
    server = execution.validator_of(sender)
    if server is None:
        raise Refusal(Code.NOT_A_VALIDATOR)
    return server


# ---- EVIDENCE --------------------------------------------------------------------------------------------------------


def evidence(execution: Execution, sender: bytes, item: Evidence) -> Server:
    """Check EVIDENCE that a server signed conflicting messages. Return that server."""
    sender_server(execution, sender)
    offender = find_offender(item, execution.ledger_domain, execution.recover)
    server = execution.server_of(offender or b"")
    if server is None:
        raise Refusal(Code.EVIDENCE_WEAK)
    conviction = execution.state.convictions.get(server.signer)
    if conviction is not None:
        raise Refusal(Code.GUILTY_ALREADY, server.id, conviction.height)
    return server


# ---- ADVERT ----------------------------------------------------------------------------------------------------------


def advert(execution: Execution, sender: bytes, advert: Advert) -> Server:
    if isinstance(advert, LongAdvert) and not execution.rules.long_forms:
        raise WireError("a long advert needs version 3 of the rules")  # earlier releases cannot decode it
    server = sender_server(execution, sender)
    require(server.registered, Code.SERVER_UNREGISTERED, server.id)
    require(not server.leaving, Code.SERVER_UNBONDING, server.id)
    require(not advert.capacity or may_sell(execution, server.id), Code.MAY_NOT_SELL, server.id)
    require(min(advert.speed, advert.slots, advert.ask, advert.uplink) > 0, Code.ADVERT_ZERO)
    require(
        execution.now_ms < advert.until_ms <= execution.now_ms + MAX_DEADLINE_MS,
        Code.ADVERT_UNTIL,
        advert.until_ms,
        execution.now_ms,
    )
    if server.advert is not None and execution.now_ms - server.advert_ms < ADVERT_GAP_MS:
        raise Refusal(Code.ADVERT_TOO_SOON, execution.now_ms - server.advert_ms)
    # The first advert must commit to a hash chain's tip (`draws`). A later one may replace it if no DRAW is awaited.
    if advert.tip is None:
        if server.tip is None:
            raise Refusal(Code.TIP_MISSING)
    elif server.tip is not None and (waiting := tasks_awaiting_draw(execution, server.id)):
        raise Refusal(Code.TIP_BUSY, len(waiting))
    if execution.rules.any_server_ids and advert.capacity:  # a capacity of 0 withdraws the server
        _check_server_limit(execution, server)
    if execution.rules.long_forms:
        _check_terms(execution, server, advert)
    return server


def _check_terms(execution: Execution, server: Server, advert: Advert) -> None:
    terms = advert.terms if isinstance(advert, LongAdvert) else Terms.of_released(advert, execution.genesis_engine)
    ask = whole_price(terms.fine_ask)
    require(advert.ask == ask and len(dict(terms.runtimes)) == len(terms.runtimes), Code.ADVERT_TERMS, ask)
    dropped = execution.state.dropped_engines.get(server.id)
    if dropped is not None and dropped.until_ms > execution.now_ms:
        is_back = any(engine in dropped.engines for _, engine in terms.runtimes)
        require(not is_back, Code.ENGINE_DROPPED, dropped.until_ms - execution.now_ms)


def _check_server_limit(execution: Execution, server: Server) -> None:
    """Refuse a non-validator that would exceed MAX_SERVERS live servers. Each validator has a reserved place."""
    if execution.validator_index(server.id) is None and not execution.is_live(server):
        non_validators = sum(execution.validator_index(other.id) is None for other in execution.live())
        require(non_validators + execution.validators < MAX_SERVERS, Code.SERVERS_FULL, non_validators)


def tasks_awaiting_draw(execution: Execution, server_id: int) -> list[Task]:
    """DONE tasks whose result waits for this witness's DRAW, in ledger order."""
    waiting = (execution.state.tasks[offer_id] for offer_id in execution.state.awaiting_draw.get(server_id, ()))
    return sorted(waiting, key=lambda task: task.result.order if task.result else 0)


# ---- RESULT_HASH -----------------------------------------------------------------------------------------------------


def result(execution: Execution, sender: bytes, filing: ResultHash) -> ExecutorFiling | AuditFiling | CheckerFiling:
    """Check a RESULT_HASH. The executor may file while the task is ASSIGNED, an auditor until its own deadline."""
    server = sender_server(execution, sender)
    task = execution.state.tasks.get(filing.offer_id)
    if task is None:
        raise Refusal(Code.TASK_UNKNOWN)
    require(filing.fuel_used <= task.offer.fuel_limit, Code.FUEL_OVER, filing.fuel_used, task.offer.fuel_limit)
    pays_limit = execution.kind_of(task.offer).is_paid_by_time and not execution.rules.measured_time
    if pays_limit and filing.code in PAID_CODES:  # clients read the cost here
        require(filing.fuel_used == task.offer.fuel_limit, Code.NATIVE_FUEL, filing.fuel_used, task.offer.fuel_limit)
    spent = 0
    if task.run.speed:  # it was assigned under version 3
        own_parts = [part for part in filing.held if part.server == server.id]
        spent = min(own_parts[0].seen_ms, U48_MAX) if own_parts else 0
        if filing.code == ResultCode.WALL and own_parts and not isinstance(task.offer, LongOffer):
            filing = replace(filing, code=ResultCode.SLOW)  # see `filed_code`
    if task.executor == server.id:
        return _check_executor_filing(execution, server, task, filing)._replace(spent=spent)
    if execution.rules.compared_prints and len(filing.held) == 2 and not execution.kind_of(task.offer).is_repeatable:
        filing = replace(filing, held=filing.held[:1])  # only the user can judge the digests of its prints
    unheard = (each for each in execution.state.checkers_of(task.offer_id) if each.confirmation is None)
    checker = next((each for each in unheard if each.server == server.id), None)
    if checker is not None and filing.code in PAID_CODES:
        run_key = _recover_run_key(execution, server, filing)
        if run_key is None or filing.cipher_digest is not None or len(filing.held) != 1:
            raise Refusal(Code.AUDIT_FORM)
        return CheckerFiling(
            task, checker, Confirmation(filing.code, filing.result_digest, filing.fuel_used, run_key, spent)
        )
    return _check_audit_filing(execution, server, task, filing)._replace(spent=spent)


def may_hand_back(execution: Execution, offer: Offer) -> bool:
    """Whether an executor may file a stop that nobody asked for. Auditors must be able to check how far it got."""
    return execution.rules.hand_backs and offer.is_channel and offer.runtime_kind.stops_at_fuel


def _check_executor_filing(execution: Execution, server: Server, task: Task, filing: ResultHash) -> ExecutorFiling:
    require(task.result is None, Code.RESULT_GIVEN, server.id)
    may_cancel = task.run.cancel_ms or may_hand_back(execution, task.offer)
    may_stop = may_cancel if filing.code == ResultCode.CANCELLED else task.run.speed
    has_not_begun = filing.code == ResultCode.CANCELLED and filing.cipher_digest is None
    is_stop = (filing.code in STOPPED_CODES and bool(may_stop)) or (has_not_begun and task.offer.is_channel)
    lacks_input = filing.code == ResultCode.NO_KEY and execution.rules.second_fetches
    require(filing.code in EXECUTOR_CODES or is_stop or lacks_input, Code.RESULT_CODE, filing.code)
    closes_ms = task.offer.deadline_ms + execution.params.file_ms
    require(task.state == TaskState.ASSIGNED and execution.now_ms <= closes_ms, Code.FILING_CLOSED, closes_ms)
    if filing.code not in SEALED_CODES or has_not_begun:  # there is no result that others could hold
        return ExecutorFiling(task, filing, done_ms=execution.now_ms, holders=())
    if filing.cipher_digest is None:
        raise Refusal(Code.AUDIT_FORM)
    holder_times = _holder_times(execution, server, filing, filing.cipher_digest)
    require(len(holder_times) > execution.f, Code.HELD_SHORT, len(holder_times), execution.f + 1)
    done_ms = min(execution.now_ms, max(holder_times.values()))
    run_key = None
    if execution.rules.proofs_of_runs:
        run_key = _recover_run_key(execution, server, filing)
        require(run_key is not None, Code.AUDIT_FORM)
    return ExecutorFiling(task, filing, done_ms, tuple(sorted(holder_times)), run_key)


def _recover_run_key(execution: Execution, server: Server, filing: ResultHash) -> bytes | None:
    """Recover the address of the key with which the server proves its run; None unless there is exactly one proof."""
    digest = Computed(filing.offer_id, server.id).digest(execution.ledger_domain)
    # The proof travels in `held`, as the entry under the server's own id.
    proofs = [execution.recover(digest, part.signature) for part in filing.held if part.server == server.id]
    return proofs[0] if len(proofs) == 1 and proofs[0] != ZERO_ADDRESS else None


def _holder_times(execution: Execution, executor: Server, filing: ResultHash, cipher_digest: bytes) -> dict[int, int]:
    """Map each other server with a valid Held signature to the time at which it received the result.

    Only the first Held of each server counts.
    """
    seen_ms: dict[int, int] = {}
    checked = {executor.id}
    for part in filing.held:
        holder = execution.state.servers.get(part.server)
        if holder is None or holder.id in checked or not holder.registered or not execution.counts(holder.id):
            continue
        checked.add(holder.id)
        held = Held(filing.offer_id, filing.result_digest, cipher_digest, part.seen_ms)
        if execution.recover(held.digest(execution.ledger_domain), part.signature) == holder.signer:
            seen_ms[holder.id] = part.seen_ms
    return seen_ms


def _check_audit_filing(execution: Execution, server: Server, task: Task, filing: ResultHash) -> AuditFiling:
    drawn = [a for a in task.audit.auditors if a.server == server.id] if task.audit is not None else []
    require(bool(drawn), Code.NOT_YOURS, server.id)
    require(drawn[-1].filing is None, Code.RESULT_GIVEN, server.id)  # a later draw may pick it again
    confirms_stop = filing.code in STOPPED_CODES and filing.code == task.code
    require(filing.code in AUDITOR_CODES or confirms_stop, Code.RESULT_CODE, filing.code)
    grace_ends_ms = task.audit.grace_ends_ms if task.audit is not None else 0
    require(filing.code != ResultCode.NO_KEY or execution.now_ms >= grace_ends_ms, Code.GRACE_RUNS, grace_ends_ms)
    needs_proof = filing.code in SEALED_CODES and task.offer_id in execution.state.run_proofs
    run_key = _recover_run_key(execution, server, filing) if needs_proof else None
    # In an auditor's filing, `held` carries the proof of its run if one is needed, and nothing else.
    held_ok = (len(filing.held) == 1 and run_key is not None) if needs_proof else not filing.held
    require(filing.cipher_digest is None and held_ok, Code.AUDIT_FORM)
    for auditor in drawn:
        if not auditor.closed and execution.now_ms <= auditor.by_ms:
            return AuditFiling(task, filing, auditor, run_key)
    raise Refusal(Code.AUDIT_CLOSED)


def audit_time_ms(execution: Execution, fuel: int, speed: int) -> int:
    """The time that an auditor of this speed gets for a task of `fuel`."""
    return min(AUDIT_RUN_FACTOR * run_ms(fuel, speed) + AUDIT_EXTRA_MS, execution.params.audit_max_ms)


# ---- DRAW, CANCEL, DISPUTE, SETTLEMENT -------------------------------------------------------------------------------


def draw(execution: Execution, sender: bytes, payload: Draw, height: int) -> Server:
    """Check a DRAW: the preimage must hash to the sender's tip, the last known number of its hash chain (`draws`).

    A DRAW is accepted even if no result waits for it, because its number is now public and must not be used later.
    It covers the results filed up to the block `up_to`, which must precede the DRAW's own block, at `height`.
    """
    server = sender_server(execution, sender)
    if server.tip is None or keccak(payload.preimage) != server.tip:
        raise Refusal(Code.BAD_PREIMAGE)
    require(payload.up_to < height, Code.UP_TO, payload.up_to, height)
    return server


def cancel(execution: Execution, sender: bytes, payload: Cancel) -> Task:
    task = _sender_task(execution, sender, payload.offer_id)
    # Clients that sign short offers count on a CANCEL being free.
    is_running = task.state == TaskState.ASSIGNED and isinstance(task.offer, LongOffer)
    require(task.state == TaskState.OPEN or is_running, Code.NOT_OPEN, task.state)
    require(not task.run.cancel_ms, Code.CANCEL_GIVEN)
    return task


def dispute(execution: Execution, sender: bytes, payload: Dispute) -> Task:
    """Check a DISPUTE. It is refused while the state holds an earlier dispute in which this UE underpaid auditors."""
    task = _sender_task(execution, sender, payload.offer_id)
    require(task.state == TaskState.DONE, Code.NOT_DISPUTABLE, task.state)
    disputed_tasks = (execution.state.tasks[offer_id] for offer_id in execution.state.disputes.ordered())
    has_underpaid = any(
        other.offer.ue == sender and _has_underpaid_auditors(execution, other) for other in disputed_tasks
    )
    require(not has_underpaid, Code.DISPUTE_UNPAID)
    return task


def _has_underpaid_auditors(execution: Execution, task: Task) -> bool:
    """Whether auditors upheld a disputed result and got less than the price of their runs.

    The UE pays them only from the unused part of the task's reserve (`lifecycle.pay_auditors`).
    """
    if task.state not in {TaskState.FINAL, TaskState.CERTIFIED, TaskState.SETTLED} or task.result is None:
        return False
    paid_fuel = execution.state.disputes[task.offer_id].auditor_fuel
    return not paid_fuel or any(fuel < task.audited_fuel for _, fuel in paid_fuel)


def _sender_task(execution: Execution, sender: bytes, offer_id: bytes) -> Task:
    task = execution.state.tasks.get(offer_id)
    if task is None:
        raise Refusal(Code.TASK_UNKNOWN)
    require(task.offer.ue == sender, Code.NOT_YOUR_TASK)
    return task


def settlement(execution: Execution, sender: bytes, payload: SettlementPayload) -> None:
    """Check a SETTLEMENT: it must name the batch that awaits payment. It is certified only once per contract epoch."""
    sender_validator(execution, sender)
    batch = execution.state.batch
    if batch is None:
        raise Refusal(Code.NO_BATCH)
    require((payload.batch_id, payload.batch_hash) == (batch.id, batch.hash), Code.WRONG_BATCH, batch.id)
    if batch.certified_epoch is not None and batch.certified_epoch >= execution.state.meta.chain_epoch:
        raise Refusal(Code.BATCH_CERTIFIED, batch.id)
