"""The order of a user's nodes, and when a new client knows its nearest."""

import pytest

from edgora.client.network.nearness import FirstSurvey, ranked, takes_first_place

URLS = ["a", "b", "c", "d"]


@pytest.mark.parametrize(
    ("round_trips", "order"),
    [
        ((155, 130, 105, 5), "dabc"),
        ((155, 130, 100, 5), "dbca"),
        ((34, 5, 5, 5), "abcd"),
        ((35, 5, 5, 5), "bcda"),
        ((300, 210, 205, 201), "abcd"),
        ((300, 210, 205, 200), "bcda"),
        ((None, 900, None, 5), "dbac"),
    ],
)
def test_a_node_passes_one_listed_before_it_if_it_saves_30_ms_and_a_third(round_trips, order):
    measured = {url: ms for url, ms in zip(URLS, round_trips, strict=True) if ms is not None}
    assert "".join(ranked(URLS, measured)) == order


@pytest.mark.parametrize(("listed_ms", "leaves", "returns"), [(20, False, True), (21, False, False), (35, True, False)])
def test_between_leaving_the_users_first_node_and_returning_to_it_lies_a_gap(listed_ms, leaves, returns):
    assert takes_first_place(5, listed_ms, is_listed_earlier=False) is leaves
    assert takes_first_place(listed_ms, 5, is_listed_earlier=True) is returns


def test_a_first_node_gets_a_second_chance_before_a_new_client_passes_it():
    survey = FirstSurvey(URLS, 0, samples={"c": [5]}, asked_ms={"a": 0, "b": 0, "d": 0})
    assert survey.nearest(100) is None
    survey.samples |= {"a": [120], "b": [120]}
    survey.asked_ms |= {"a": 120, "b": 120}
    assert survey.nearest(154) is None
    assert survey.nearest(155) == "c", "nobody waits for d, which is listed later"
    survey.samples["a"].append(3)
    assert survey.nearest(123) == "a", "it had only stalled"


def test_a_silent_first_node_is_passed_after_a_quarter_of_a_second():
    survey = FirstSurvey(URLS, 0, samples={"b": [5]}, asked_ms={"a": 0})
    assert [survey.nearest(254), survey.nearest(255)] == [None, "b"]
    assert FirstSurvey(URLS, 0, ended=set(URLS)).nearest(1) == "a"
