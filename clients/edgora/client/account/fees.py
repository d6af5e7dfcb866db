"""What tasks pay for the gas of their batch, on top of their cost: at most, and in the end."""

from collections.abc import Callable, Iterable
from itertools import islice
from typing import NamedTuple

from edgora.client.account.reports import agreed_report
from edgora.client.account.session import Session
from edgora.client.network.steps import Flow, Together
from edgora.wire import rest
from edgora.wire.market.gas import max_settlement_fee

_FIRST_GROUP, _LARGEST_GROUP = 2, 16


class Payment(NamedTuple):
    """The wei that a task has taken from the deposit, for computing and for gas."""

    amount: int
    settling: int


_UNPAID: Payment | str = "unpaid"
_UNKNOWN: Payment | str = "unknown"


def highest_fee(session: Session, flags: int) -> int:
    genesis = session.known()[0].genesis
    return max_settlement_fee(genesis.market, len(genesis.validators), flags)


def look_up_payments(
    session: Session, tasks: Iterable[bytes], note: Callable[[bytes, Payment | None], None]
) -> Flow[None]:
    """Call `note` with each payment that f + 1 validators report alike, and with None for a task that so many lack.

    Give the oldest task first. Batches pay tasks in about that order, so the search ends at a group of unpaid ones.
    Thousands of tasks that wait for their batch then cost only a few requests.
    """

    def is_decided(task: bytes) -> Flow[bool]:
        report = yield from agreed_report(session, task, _payment_of, if_unknown=_UNKNOWN)
        if report is None or report == _UNPAID:
            return False
        note(task, report if isinstance(report, Payment) else None)
        return True

    rest_of_tasks, size = iter(tasks), _FIRST_GROUP
    while (group := list(islice(rest_of_tasks, size))) and any((yield Together([is_decided(one) for one in group]))):
        size = min(2 * size, _LARGEST_GROUP)


def _payment_of(state: rest.Task) -> Payment | str:
    if state.state == "SETTLED":
        return Payment(int(state.amount), int(state.settling))
    return Payment(0, 0) if state.state == "REFUNDED" else _UNPAID
