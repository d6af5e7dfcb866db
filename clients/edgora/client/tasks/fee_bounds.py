"""The most that signed tasks can pay for gas, by their offers in the journal."""

from collections.abc import Iterable, Mapping
from typing import Any

from edgora.client.account.fees import highest_fee
from edgora.client.account.session import Session, connect
from edgora.client.network.steps import Flow, ReadJournal
from edgora.client.tasks.ticket import ticket_of
from edgora.wire.market.transactions import OfferFlag


def max_settling(session: Session, tasks: Iterable[bytes]) -> Flow[int]:
    """Return the most wei that gas can add to the cost of these tasks. `finish` tells what it has added to one.

    A task that the journal does not have counts with the highest fee that any task can have.
    """
    if session.trust is None:
        yield from connect(session)
    if not highest_fee(session, 0):
        return 0
    entries = yield ReadJournal()
    return sum(highest_fee(session, _flags_of(task, entries.get(task, {}))) for task in set(tasks))


def _flags_of(task: bytes, fields: Mapping[str, Any]) -> int:
    return ticket_of(task, dict(fields)).offer.flags if "submission" in fields else OfferFlag.DEAR_GAS
