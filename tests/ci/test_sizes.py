"""The quick size leaves out numbers and combinations, and never a kind."""

from http import HTTPStatus

import pytest

from support.plugins.sizes import covering, sampled


@pytest.mark.parametrize("kind", ["reset", True, HTTPStatus.OK, (1, 2), print, None], ids=repr)
def test_a_kind_cannot_be_sampled(kind: object) -> None:
    with pytest.raises(TypeError, match="only numbers"):
        sampled([kind, 1])


@pytest.mark.parametrize(("size", "numbers", "count"), [("", [1, 3], 3), ("full", [0, 1, 2, 3], 6)])
def test_each_size_has_the_last_number_and_every_kind(monkeypatch, size: str, numbers: list[int], count: int) -> None:
    monkeypatch.setenv("TEST_SIZE", size)
    pairs = covering("ab", "xyz")
    assert (sampled(range(4)), len(set(pairs))) == (numbers, count)
    assert {kind for pair in pairs for kind in pair} == set("abxyz")
