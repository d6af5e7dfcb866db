"""What both clients need to cancel a map's tasks in the background, so that no caller waits for the network."""

import logging
from contextlib import closing
from typing import Any

from edgora.client.account.session import Session
from edgora.client.keys.trust import hex0x
from edgora.client.network.steps import AcquireMutex, Flow, Http, Pause, Race, Step, Together

_log = logging.getLogger("edgora.client")
CLOSE_S = 2.0
"""How long closing waits for cancellations."""


def until_first_wait(flow: Flow[None]) -> Flow[Flow[None] | None]:
    """Run a flow up to its first step that depends on the network. Return the rest of it, or None if it has ended."""
    try:
        step = next(flow)
        while not isinstance(step, Http | Race | Pause | AcquireMutex | Together):
            step = flow.send((yield step))
    except StopIteration:
        return None
    return _resumed(flow, step)


def _resumed(flow: Flow[None], step: Step) -> Flow[None]:
    with closing(flow):
        while True:
            answer: Any = yield step
            try:
                step = flow.send(answer)
            except StopIteration:
                return


def warn_of_uncancelled(session: Session) -> None:
    tasks, session.cancelling = sorted(session.cancelling), set()
    if tasks:
        names = ", ".join(map(hex0x, tasks))
        _log.warning("edgora: could not cancel %s; each may run on and be paid, within its limits", names)
