"""Whose turn it is to lie, and when only a reset helps."""

from types import SimpleNamespace
from typing import Any

import pytest

from edgora.board.lie_show import whose_turn


def server(number: int, hindrance: str = "", *, live: bool = True) -> Any:
    sentence = f"it comes last until 2030-01-01 00:00:0{number} UTC"
    return SimpleNamespace(id=number, live=live, hindrance=hindrance, hindrance_sentence=sentence)


CAUGHT = server(0, "LAST_LOST_AUDIT")


def test_a_late_server_lies_after_the_others() -> None:
    servers = [CAUGHT, server(1, "LAST_LATE"), server(2)]
    assert [whose_turn(servers, asked).server for asked in (set(), {2})] == [2, 1]


@pytest.mark.parametrize(
    ("servers", "asked"),
    [([CAUGHT, server(1, "ADVERT_EXPIRED", live=False)], set()), ([CAUGHT, server(1)], {1}), ([], set())],
)
def test_a_server_that_is_away_or_awaits_its_verdict_is_not_caught(servers: list[Any], asked: set[int]) -> None:
    turn = whose_turn(servers, asked)
    assert (turn.server, turn.are_all_caught, turn.returns_ms) == (None, False, None)
    assert turn.refusal


def test_when_all_are_caught_the_first_penalty_ends_the_wait() -> None:
    turn = whose_turn([CAUGHT, server(1, "FINED_OUT", live=False)], {1})
    assert (turn.server, turn.are_all_caught, turn.returns_ms) == (None, True, 1_893_456_000_000)
