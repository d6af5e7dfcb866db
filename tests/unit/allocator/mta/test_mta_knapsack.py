"""A server's knapsack: the optimum where it is claimed, a bound always, and a solution that fits."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.allocator.mta.knapsack import solve_knapsack, workspace


def packed(profit, weight, room: float, *, whole: bool = False, quick: bool = False) -> tuple[float, float]:
    """Value and bound of `solve_knapsack`, after its solution has been checked."""
    count, work = len(profit), workspace(len(profit), room if whole else 0.0)
    work.profit[:count], work.weight[:count] = profit, weight
    value, bound = solve_knapsack(count, float(room), whole, quick, work)
    take = work.take[:count]
    assert np.array(weight)[take].sum() <= room * (1 + 1e-12)
    assert np.array(profit)[take].sum() == pytest.approx(value, rel=1e-12, abs=1e-12)
    assert value <= bound
    return value, bound


def best_subset(profit, weight, room: float) -> float:
    chosen = (np.arange(1 << len(profit))[:, None] >> np.arange(len(profit)) & 1).astype(np.float64)
    return float((chosen @ np.array(profit))[chosen @ np.array(weight) <= room].max())


def best_sum(profit: list[float], weight: list[int], room: int) -> float:
    """By dynamic programming over the room."""
    best = np.zeros(room + 1)
    for p, w in zip(profit, weight, strict=True):
        if w <= room:
            best[w:] = np.maximum(best[w:], best[: room + 1 - w] + p)
    return float(best[-1])


@given(
    st.lists(st.tuples(st.floats(0.015625, 100, width=32), st.integers(1, 30)), min_size=1, max_size=11),
    st.integers(0, 90),
)
def test_small_integers_are_solved_exactly(items: list[tuple[float, int]], room: int) -> None:
    profit, weight = zip(*items, strict=True)
    best = best_subset(profit, weight, room)
    for whole, quick in ((True, False), (False, False), (True, True)):
        assert packed(profit, weight, room, whole=whole, quick=quick)[0] == pytest.approx(best, rel=1e-11)
    assert packed(profit, weight, room)[1] == pytest.approx(best, rel=1e-11)


@given(st.integers(1, 17), st.integers(0, 10**6), st.floats(0.5, 40))
def test_reals_are_solved_exactly_and_quick_plans_are_allowed(count: int, seed: int, room: float) -> None:
    """Ties in profit and weight are common, and often few of many items fit: the needless ones are left out."""
    rng = np.random.default_rng(seed)
    profit, weight = rng.integers(1, 9, count) / 2.0, rng.choice([1.5, 2.0, 2.5, 3.25, 6.0], count)
    best = best_subset(profit, weight, room)
    value, bound = packed(profit, weight, room)
    assert value == pytest.approx(best, rel=1e-11)
    assert bound == pytest.approx(best, rel=1e-11)
    assert packed(profit, weight, room, quick=True)[0] <= best * (1 + 1e-12)


@given(st.lists(st.integers(30, 99), min_size=30, max_size=60), st.floats(0.2, 0.8), st.integers(0, 2))
@pytest.mark.slow
def test_what_takes_too_long_to_search_is_exact_in_whole_numbers_and_bounded_in_others(
    weight: list[int], share: float, kind: int
) -> None:
    """Profits that follow weights: thousands of subsets come close to the bound."""
    room = int(share * sum(weight))
    profit = [float((w + 10, 2 * w - w % 2, w + w % 3)[kind]) for w in weight]
    best = best_sum(profit, weight, room)
    value, bound = packed(profit, weight, room, whole=True)
    assert value == best
    assert bound == pytest.approx(best, rel=1e-11)
    value, bound = packed(profit, weight, room)
    assert value <= best <= bound * (1 + 1e-12)


def test_many_equal_weights() -> None:
    rng = np.random.default_rng(4)
    weight, profit = rng.integers(10, 21, 400), rng.uniform(1, 9, 400)
    for room in (5, 27, 64, 151):
        best = best_sum(profit.tolist(), weight.tolist(), room)
        assert packed(profit, weight, room, whole=True)[0] == pytest.approx(best, rel=1e-11)


def test_huge_integers_take_the_exact_sum() -> None:
    """Fuel of live rounds: a difference of one unit in 2^47 decides."""
    huge = 2**47
    assert packed([3.0, 2.0, 2.0], [huge, huge // 2 + 1, huge // 2], huge, whole=True)[0] == 3.0
    assert packed([3.0, 2.0, 2.0], [huge, huge // 2, huge // 2], huge, whole=True)[0] == 4.0


@pytest.mark.parametrize("quick", [False, True])
def test_thousands_of_items_that_are_all_as_good_end_near_their_bound(quick: bool) -> None:
    rng = np.random.default_rng(1)
    weight = rng.uniform(1.0, 2.0, 6_000)
    value, bound = packed(weight * rng.uniform(1.0, 1.0 + 1e-6, 6_000), weight, 4_000.0, quick=quick)
    assert 0.999 * bound <= value
    assert bound <= 4_000.0 * (1 + 1e-6)
