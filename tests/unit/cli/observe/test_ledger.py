"""`edgora ledger`: can blocks be ordered, and if not, who is missing and what helps? Without a platform."""

from typing import Any

import pytest

from edgora.cli.observe import ledger_model
from edgora.cli.observe.top_model import StatusProbe
from edgora.wire import rest
from edgora.wire.troubles import Trouble
from unit.cli import top_world as world


def node(number: int, sees: set[int], **changes: Any) -> StatusProbe:
    """A node that answers and is connected with these."""
    voters = [
        rest.Voter(
            index=i,
            address="0x" + f"{i:02x}" * 20,
            connected=i in sees,
            last_heard_ms=40 if i in sees else 12_500,
            committed_height=41,
            view=2,
            voted=False,
        )
        for i in range(4)
    ]
    status = world.status(number, **({"voters": voters, "pool_txs": 3, "waiting_since_ms": 12_000} | changes))
    return StatusProbe(url=f"http://node{number}", server=number, status=status, problem=None)


def gone(number: int) -> StatusProbe:
    return StatusProbe(url=f"http://node{number}", server=number, status=None, problem="does not answer (ConnectError)")


def diagnose(probes: list[StatusProbe]) -> ledger_model.Diagnosis:
    statuses = {probe.status.server: probe.status for probe in probes if probe.status}
    return ledger_model.diagnose(probes, rest.tolerance_of(statuses))


def test_two_of_four_away() -> None:
    found = diagnose([node(0, {0, 3}, waiting="NO_QUORUM"), gone(1), gone(2), node(3, {0, 3}, waiting="NO_QUORUM")])
    assert not found.commits
    assert "2 of 4 validators can vote, 3 are needed" in found.sentence
    assert "transactions have been waiting for 12 s" in found.sentence
    assert [cause.partition(": ")[0] for cause in found.causes] == [
        "validator 1 (http://node1)",
        "validator 2 (http://node2)",
    ]
    assert "last heard 12.5 s ago" in found.causes[0]
    assert found.fix is not None
    assert "start 1 of the validators 1, 2 again" in found.fix


def test_one_of_four_away_holds_nothing_up() -> None:
    voting = {"waiting": "PREPARING", "sentence": "2 of 3 votes", "waiting_since_ms": 50}
    found = diagnose([gone(0), *(node(i, {1, 2, 3}, **voting) for i in (1, 2, 3))])
    assert found.commits
    assert found.sentence.endswith("Now: 2 of 3 votes")
    assert [cause.partition(" (")[0] for cause in found.causes] == ["validator 0"]
    assert found.fix is None


def test_a_node_whose_rest_alone_is_out_of_reach_is_not_relied_on() -> None:
    found = diagnose([node(0, {0, 1, 2}), gone(1), node(2, {0, 1, 2}), gone(3)])
    assert not found.commits
    assert found.sentence.startswith("It is not known whether the ledger runs")
    assert [row.votes for row in found.validators] == [True, True, True, False]


def test_all_run_but_their_links_are_cut() -> None:
    found = diagnose([node(i, {i, i ^ 1}, waiting="NO_QUORUM") for i in range(4)])
    assert not found.commits
    assert "none of them is connected with 3" in found.sentence
    assert found.fix is not None
    assert "network" in found.fix


@pytest.mark.parametrize(
    ("change", "helps"),
    [
        ({"alarm": "results differ", "troubles": {"alarm": Trouble("results differ")}}, "results differ"),
        ({"waiting": "OBSERVING"}, "consortium restart"),
    ],
)
def test_those_that_run_and_do_not_vote(change: dict[str, Any], helps: str) -> None:
    everybody = {0, 1, 2, 3}
    found = diagnose(
        [node(0, everybody), node(1, everybody), node(2, everybody, **change), node(3, everybody, **change)]
    )
    assert not found.commits
    assert found.fix is not None
    assert helps in found.fix


def test_two_of_four_without_their_logs() -> None:
    every = {0, 1, 2, 3}
    lost = {"waiting": "LOST_LOG", "sentence": "this validator has voted before and its log is gone"}
    found = diagnose(
        [*(node(i, every, **lost) for i in (0, 1)), *(node(i, every, waiting="PREPARING") for i in (2, 3))]
    )
    assert not found.commits
    assert "2 of 4 validators can vote, 3 are needed" in found.sentence
    assert all("its log is gone" in cause for cause in found.causes)
    assert found.fix is not None
    assert "edgora consortium restart" in found.fix
