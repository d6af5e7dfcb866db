"""With one bad node of four, each step of a task takes a second more at most, whatever the node does."""

from dataclasses import replace
from typing import Any

import pytest

from edgora.client.account.session import Session
from edgora.client.network.steps import Http, Reply
from edgora.client.tasks.delivery import deliver
from edgora.client.tasks.flow import submit
from edgora.wire import rest
from unit.client.account.test_quote import ORDER, WALLET
from unit.client.honest import NODES, Platform
from unit.client.js_vectors import OUTPUT
from unit.client.scripted import DEAD, SILENT, Late, play
from unit.client.tasks.test_watch import OPEN, whole

OLD_MS = 3_600_000
SPIN = replace(ORDER, label="spin")


def stale(answer: Any, step: Http) -> Any:
    """What a node says that stands still since an hour ago; it takes tasks, and keeps them to itself."""
    match answer:
        case rest.Info():
            return replace(answer, time_ms=answer.time_ms - OLD_MS, height=1)
        case rest.ServerList():
            return replace(answer, height=1)
        case rest.TaskDelivery():
            return replace(answer, result=None)
    unknown = isinstance(answer, Reply) and answer.status == 404
    return (
        rest.TaskDelivery(task=OPEN, proofs=rest.TaskProofs(task="0x", validators=[], items=[]), result=None)
        if unknown
        else answer
    )


def unproven(answer: Any, step: Http) -> Any:
    """Results and proofs that are none."""
    if not isinstance(answer, rest.TaskDelivery) or answer.result is None:
        return answer
    return replace(answer, proofs=replace(answer.proofs, items=answer.proofs.items[:1]))


WAYS = {
    "is dead": lambda answer, step: DEAD,
    "hangs or drips": lambda answer, step: SILENT,
    "talks nonsense": lambda answer, step: Reply(200, b"<html>"),
    "refuses all": lambda answer, step: Reply(422, b'{"code":"refused"}'),
    "fails": lambda answer, step: Reply(500, b""),
    "stands still": stale,
    "proves nothing": unproven,
}
STEPS = {"all": "", "input": "PUT", "order": "POST", "result": "GET"}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("known", [False, True], ids=["first task", "later task"])
def test_one_bad_node_costs_a_second_at_most(way: str, step: str, known: bool) -> None:
    platform, session = Platform(), Session(list(NODES), WALLET)
    bad = not known

    def nodes(request: Http) -> Any:
        if not (bad and request.url.startswith(NODES[0]) and request.method.startswith(STEPS[step])):
            return platform(request)
        kept = way == "stands still" and request.method == "POST"
        return WAYS[way](
            rest.TaskAccepted(task=OPEN, tx_hash="", height=5, location="") if kept else platform(request), request
        )

    clock_ms = 1_000
    if known:
        clock_ms = play(submit(session, SPIN), nodes, clock_ms).clock_ms
        bad = True
    ordered = play(submit(session, SPIN), nodes, clock_ms)
    ticket = ordered.value()
    assert ordered.clock_ms - clock_ms <= 1_000
    delivered = play(deliver(session, ticket), nodes, ordered.clock_ms)
    assert delivered.value().output == OUTPUT
    assert delivered.clock_ms - ordered.clock_ms <= 1_000


def test_a_usual_task_is_three_requests() -> None:
    platform, session = Platform(), Session(list(NODES), WALLET)
    first = play(submit(session, SPIN), platform, 1_000)
    later = play(submit(session, SPIN), platform, first.clock_ms)
    delivered = play(deliver(session, later.value()), platform, later.clock_ms)
    assert [asked.split()[0] for asked in (*later.asked, *delivered.asked)] == ["PUT", "POST", "GET"]


def test_while_a_task_runs_one_node_is_asked_at_a_time() -> None:
    """Each holds its answer back for as long as it was told to."""
    platform, session = Platform(), Session(list(NODES), WALLET)
    ordered = play(submit(session, SPIN), platform, 1_000)
    left = 5

    def nodes(request: Http) -> Any:
        nonlocal left
        left -= 1
        return platform(request) if left < 0 else Late(int(request.url.partition("timeout_ms=")[2]) + 50, whole(OPEN))

    seen = play(deliver(session, ordered.value()), nodes, ordered.clock_ms)
    assert seen.value().output == OUTPUT
    assert [asked.split()[0] for asked in seen.asked] == ["GET"] * 6


def test_of_two_known_nodes_one_may_be_silent() -> None:
    platform, session = Platform(), Session(NODES[:2], WALLET)
    nodes = lambda request: SILENT if request.url.startswith(NODES[0]) else platform(request)
    ordered = play(submit(session, SPIN), nodes, 1_000)
    assert play(deliver(session, ordered.value()), nodes, ordered.clock_ms).value().output == OUTPUT
    assert ordered.clock_ms <= 3_000
