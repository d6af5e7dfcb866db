"""Finds a user's locks on the chain, and takes back those that have ended. This needs no node and no journal."""

import re

from edgora.cli.output import CommandResult
from edgora.cli.use.payments import ContractSession, format_time
from edgora.wire.chain.coins import format_ether
from edgora.wire.chain.settlement import lock_key
from edgora.wire.errors import EdgoraError, Refused, RuleRefused
from edgora.wire.market.transactions import OfferOpened


def refund_locks(contract: ContractSession, task: str | None, *, yes: bool) -> CommandResult:
    """Refund the lock of `task`, or without one all locks of the session's key. Raises if none has ended."""
    ue = contract.address
    offers = _offers_in_logs(contract) if task is None else [_offer_id(task)]
    locks = {offer: contract.run(contract.chain.lock_of(lock_key(ue, offer))) for offer in offers}
    refunded: dict[bytes, int] = {}
    ends_s: list[int] = []
    for offer, lock in locks.items():
        if not lock.amount:
            continue
        try:
            payment = contract.transact(f"refund {format_ether(lock.amount)}", "refund", ue, offer, yes=yes)
        except RuleRefused as refused:
            if refused.rule == "TaskMarketTooEarly":
                ends_s.append(lock.deadline_s + 1)
            elif refused.rule != "TaskMarketOfferUnknown":  # otherwise a server was faster
                raise
        else:
            refunded[offer] = payment.received
    if not refunded and ends_s:
        raise contract.locked_error("the money", min(ends_s), "task")
    if not refunded:
        detail = f"0x{ue.hex()} has no lock{f' for {task}' if task else ''} in 0x{contract.chain.market.hex()}"
        raise Refused(detail, field="task", fix="name an earlier consortium with --contract or --genesis-id")
    document = {
        "tasks": [f"0x{offer.hex()}" for offer in refunded],
        "gained_wei": str(sum(refunded.values())),
        "locked_until_s": ends_s,
    }
    later = [f"another lock ends at {format_time(end_s)}" for end_s in ends_s]
    return CommandResult(document, f"{format_ether(sum(refunded.values()))} is back at 0x{ue.hex()}", *later)


def _offer_id(task: str) -> bytes:
    if not re.fullmatch("(0x)?[0-9a-fA-F]{64}", task):
        raise Refused(f"{task!r} is not a task's whole id", field="task", fix="give its 64 hex digits, or leave it out")
    return bytes.fromhex(task.removeprefix("0x"))


def _offers_in_logs(contract: ContractSession) -> list[bytes]:
    chain = contract.chain
    try:
        first = contract.run(chain.creation_block(chain.market, contract.block_hint))
        last = contract.run(chain.latest()).number
        facts = [found.fact.fact for found in contract.run(chain.events(first, last))]
    except EdgoraError as error:
        error.fix = "give the task's id, which needs no logs, or use another provider"
        raise
    return [bytes(fact.offer) for fact in facts if isinstance(fact, OfferOpened) and fact.ue == contract.address]
