"""What f + 1 validators say about a task, where there is no proof and the word of one node could cost money."""

from collections.abc import Callable

from edgora.client.account.reports import agreed_report
from edgora.client.account.session import Session
from edgora.client.network.steps import Flow
from edgora.wire import rest


def validators_agree(
    session: Session, task: bytes, holds: Callable[[rest.Task], bool], *, or_unknown: bool = False
) -> Flow[bool]:
    """With `or_unknown`, one that does not have the task agrees."""
    report = yield from agreed_report(session, task, lambda state: holds(state) or None, if_unknown=or_unknown or None)
    return report is not None
