"""Servers that cheat their users: a result does not open, an input is not forwarded."""

from dataclasses import replace
from typing import Any

import pytest

from edgora.client.account.session import Session
from edgora.client.keys.trust import hex0x
from edgora.client.network.steps import Http
from edgora.client.tasks.delivery import deliver
from edgora.client.tasks.flow import submit
from edgora.wire import rest
from edgora.wire.errors import Refused
from unit.client.account.test_quote import WALLET
from unit.client.account.test_session import problem
from unit.client.honest import NODES, Platform
from unit.client.js_vectors import OUTPUT
from unit.client.network.test_one_bad_node import SPIN
from unit.client.scripted import DEAD, Late, play
from unit.client.tasks.test_watch import OPEN, whole


@pytest.mark.parametrize(
    ("state", "said"), [("DISPUTED", "ended without a result: two auditors"), ("FINAL", "it cannot be disputed")]
)
def test_a_result_that_does_not_open_may_be_under_dispute_already(state: str, said: str) -> None:
    """By a second process with the same keys, or by an auditor."""
    platform, session = Platform(right=False), Session(list(NODES), WALLET)
    ended = replace(OPEN, state=state, why="two auditors found another result")
    disputed = False

    def nodes(step: Http) -> Any:
        nonlocal disputed
        if "/dispute" in step.url:
            disputed = True
            return problem(422, "rule_refused", rule="NOT_DISPUTABLE")
        if not disputed or "/tasks/" not in step.url:
            return platform(step)
        if state == "FINAL":
            return platform(step) if "/delivery" in step.url else ended
        return whole(ended) if "/delivery" in step.url else ended

    ordered = play(submit(session, SPIN), nodes, 1_000)
    with pytest.raises(Refused, match=said):
        play(deliver(session, ordered.value()), nodes, ordered.clock_ms).value()


def test_an_input_is_kept_until_the_executor_has_it() -> None:
    """The source does not forward it, and the executor is not reached at first."""
    platform, session = Platform(), Session(list(NODES), WALLET)
    ordered = play(submit(session, SPIN), platform, 1_000)
    ticket = ordered.value()
    waiting = rest.ReasonBody(code="UNAVAILABLE", subject="", numbers=[], sentence="")
    lacks = replace(OPEN, id=hex0x(ticket.task), state="ASSIGNED", executor=2, reason=waiting)
    asked: list[str] = []

    def nodes(step: Http) -> Any:
        if step.method == "PUT":
            asked.append(step.url)
            return DEAD if len(asked) < 6 else platform(step)
        if "/delivery" in step.url and len(asked) < 6:
            return Late(1_000, whole(lacks))
        return platform(step)

    seen = play(deliver(session, ticket), nodes, ordered.clock_ms)
    assert seen.value().output == OUTPUT
    assert all(url.startswith(NODES[2]) for url in asked)
    assert len(asked) == 6
