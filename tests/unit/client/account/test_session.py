"""Asking nodes in turn: driven by hand, since a flow opens no socket."""

from itertools import count

import msgspec
import pytest

from edgora.client.account.session import Session, ask, require_quorum, retry_unavailable
from edgora.client.keys.trust import Trust
from edgora.client.keys.wallet import Wallet
from edgora.client.network.steps import Reply, Unreachable
from edgora.client.tasks.flow import post_submission
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire import rest
from edgora.wire.errors import Conflict, NotFound, RuleRefused, TooMany, Unavailable
from unit.client import scripted
from unit.client.certified import WORLD

WALLET = Wallet(SigningKey.derived("asker"), SealingKey.generate())
NODES = ["http://a", "http://b", "http://c"]


def problem(status: int, code: str, **more) -> Reply:
    return Reply(
        status, msgspec.json.encode(rest.Problem(type="t", title="t", status=status, code=code, detail="why", **more))
    )


def play(session: Session, answers, method: str = "GET", **options):
    """Run one ask against scripted answers by node; returns (requests, pauses, result or error)."""
    number = count(1)
    nodes = lambda step: answers(step.url.removesuffix("/v1/info"), next(number))
    seen = scripted.play(ask(session, method, "/v1/info", **options), nodes)
    return [asked.removeprefix("GET ") for asked in seen.asked], seen.pauses, seen.error or seen.result


def test_a_dead_node_is_passed_over_and_the_one_that_answered_is_asked_first_next_time() -> None:
    session = Session(NODES, WALLET)
    ok = Reply(200, b"{}")
    answers = lambda node, _: ok if node == "http://b" else Unreachable("refused")
    assert play(session, answers)[0] == ["http://a/v1/info", "http://b/v1/info"]
    assert play(session, answers)[0] == ["http://b/v1/info"]


def test_all_nodes_dead_gives_up_after_bounded_rounds_with_the_last_reason() -> None:
    requests, pauses, error = play(Session(NODES, WALLET), lambda *_: Unreachable("refused"))
    assert isinstance(error, Unavailable)
    assert "refused" in error.detail
    assert len(requests) == 3 * (len(pauses) + 1)
    assert len(pauses) < 10


@pytest.mark.parametrize(("status", "code", "kind"), [(409, "conflict", Conflict), (422, "rule_refused", RuleRefused)])
def test_a_refusal_is_raised_and_typed_once_no_node_knows_better(status, code, kind) -> None:
    more = {"rule": "VOUCHER_SHORT"} if code == "rule_refused" else {}
    requests, pauses, error = play(
        Session(NODES, WALLET), lambda *_: problem(status, code, field="x", fix="do", **more)
    )
    assert type(error) is kind
    assert (error.detail, error.field, error.fix) == ("why", "x", "do")
    assert len(requests) == len(NODES)
    assert pauses == []
    one = lambda node, _: problem(status, code, **more) if node == "http://a" else Reply(200, b"{}")
    assert play(Session(NODES, WALLET), one)[2].status == 200


def test_what_a_node_that_is_behind_does_not_know_another_tells() -> None:
    session = Session(NODES, WALLET)
    behind = lambda node, _: Reply(200, b"{}") if node == "http://c" else problem(404, "not_found", field="id")
    requests, pauses, reply = play(session, behind)
    assert requests == [f"{node}/v1/info" for node in NODES]
    assert (reply.status, pauses) == (200, [])
    assert play(session, behind)[0] == requests, "one miss does not drive the client from its nearest node"


@pytest.mark.parametrize("silent", [(), ("http://a",), ("http://b", "http://c")])
def test_what_nobody_who_answers_knows_is_not_there(silent) -> None:
    answers = lambda node, _: Unreachable("refused") if node in silent else problem(404, "not_found", field="id")
    requests, pauses, error = play(Session(NODES, WALLET), answers)
    assert type(error) is NotFound
    assert (len(requests), pauses) == (3, [])


def test_too_many_waits_as_long_as_the_node_said_then_asks_again() -> None:
    def answers(node: str, number: int) -> Reply:
        return problem(429, "too_many", retry_after_s=2) if number == 1 else Reply(200, b"{}")

    requests, pauses, reply = play(Session(["http://a"], WALLET), answers)
    assert reply.status == 200
    assert pauses[0] == 2000
    assert len(requests) == 2


def test_too_many_for_ever_ends_as_too_many() -> None:
    *_, error = play(Session(["http://a"], WALLET), lambda *_: problem(429, "too_many", retry_after_s=1))
    assert isinstance(error, TooMany)


def test_a_node_that_was_named_is_the_only_one_asked() -> None:
    requests, _, error = play(Session(NODES, WALLET), lambda *_: Unreachable("refused"), node="http://z")
    assert set(requests) == {"http://z/v1/info"}
    assert isinstance(error, Unavailable)


def test_an_empty_body_of_a_head_request_still_has_a_type() -> None:
    *_, error = play(Session(["http://a"], WALLET), lambda *_: Reply(404, b""), "HEAD")
    assert type(error) is NotFound


def test_a_silent_node_costs_less_than_a_second_and_is_then_asked_last() -> None:
    session = Session(NODES, WALLET)
    nodes = lambda step: scripted.SILENT if step.url.startswith("http://a") else Reply(200, b"{}")
    first = scripted.play(ask(session, "GET", "/v1/info"), nodes)
    again = scripted.play(ask(session, "GET", "/v1/info"), nodes)
    assert first.clock_ms < 1_000
    assert (again.clock_ms, again.asked) == (0, ["GET http://b/v1/info"])


def test_that_the_only_known_node_hangs_is_told_within_seconds() -> None:
    session, left = Session(["http://a"], WALLET), iter(range(2))
    hangs = lambda _: scripted.SILENT if next(left, None) == 0 else scripted.Late(5_000, Reply(200, b"{}"))
    seen = scripted.play(ask(session, "GET", "/v1/info"), hangs)
    seen.value()
    assert seen.told == ["no node answers; it goes on by itself once one does"]
    assert seen.clock_ms < 10_000, "told after 4 s; then the slow answer is waited for"
    slow = scripted.play(ask(session, "GET", "/v1/info"), lambda _: scripted.Late(9_000, Reply(200, b"{}")))
    assert slow.told == [], "a node that is slow for everybody gets more time"


def test_one_node_without_a_quorum_is_cut_off_and_all_of_them_are_the_cause() -> None:
    words = "2 of 4 validators are connected, 3 are needed"
    stopped = scripted.status("NO_QUORUM", words + "; since 7 ms")
    session = Session(NODES, WALLET, trust=Trust(WORLD.genesis))
    scripted.play(
        require_quorum(session), lambda step: stopped if step.url.startswith("http://a") else scripted.status()
    ).value()
    assert session.ask_order()[0] != 0, "another node gets the work"
    seen = scripted.play(retry_unavailable(session, lambda: require_quorum(session), 5_000), lambda _: stopped)
    assert seen.told == [words]
    with pytest.raises(Unavailable, match=words):
        seen.value()


def test_nodes_that_are_all_slow_are_waited_for_instead_of_asked_again_and_again() -> None:
    session = Session(NODES, WALLET)
    seen = scripted.play(ask(session, "GET", "/v1/info"), lambda _: scripted.Late(3_000, Reply(200, b"{}")))
    assert (len(seen.asked), seen.clock_ms) == (len(NODES), 3_000)


def test_a_node_that_is_slower_than_another_keeps_its_turn() -> None:
    session = Session(NODES, WALLET)
    slow = lambda step: scripted.Late(400 if step.url.startswith("http://a") else 20, Reply(200, b"{}"))
    scripted.play(ask(session, "GET", "/v1/info"), slow).value()
    assert sorted(session.ask_order()) == [0, 1, 2]
    assert not session.demoted


def test_what_some_refuse_is_not_held_back_by_a_busy_node() -> None:
    busy = lambda node, _: (
        problem(429, "too_many", retry_after_s=60) if node == "http://a" else problem(404, "not_found", field="id")
    )
    _, pauses, error = play(Session(NODES, WALLET), busy)
    assert type(error) is NotFound
    assert sum(pauses) <= 5_000, "it is asked once more: it may know better"


def test_an_order_that_ran_under_an_earlier_signature_is_accepted() -> None:
    """Its answer was lost, and a node that was behind had it signed again. It will be paid, so it must not be given up."""
    answers = lambda step: problem(422, "rule_refused", rule="OFFER_SEEN")
    seen = scripted.play(post_submission(Session(NODES, WALLET), bytes(32), b"{}"), answers)
    assert seen.error is None
    assert seen.told == ["on the ledger by an earlier signature, whose answer was lost"]
    refused = scripted.play(
        post_submission(Session(NODES, WALLET), bytes(32), b"{}"),
        lambda _: problem(422, "rule_refused", rule="TASKS_FULL"),
    )
    assert isinstance(refused.error, RuleRefused)


def test_while_no_node_answers_a_person_reads_that_it_goes_on() -> None:
    session, left = Session(NODES, WALLET, trust=Trust(WORLD.genesis)), iter(range(40))
    restarting = lambda step: scripted.status() if next(left, None) is None else scripted.DEAD
    seen = scripted.play(retry_unavailable(session, lambda: require_quorum(session), 60_000), restarting)
    seen.value()
    assert seen.told == ["no node answers; it goes on by itself once one does"]
