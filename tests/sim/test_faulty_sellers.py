"""Sellers that undercut and then fail, stop or die hold up no series of calls."""

from dataclasses import replace

import pytest

from edgora.lab.cheats.search import scene_plans
from edgora.lab.cheats.series import SERIES, SERIES_CASES, SeriesCase, check_series
from edgora.lab.platform_sim import SimulatedPlatform, run_in_virtual_time
from edgora.wire import versions
from edgora.wire.versions import NEWEST_VERSION, rules_of
from support.plugins.sizes import sized

HANG = SeriesCase("hang", 2, has_policy=True)
WAYS = dict.fromkeys(case.way for case in SERIES_CASES)
EACH_WAY = [SeriesCase(way, 8 if way == "are killed" else 2, turn % 2 == 0) for turn, way in enumerate(WAYS)]
"""Many sellers cost least to simulate when they are dead."""


@pytest.mark.slow
@pytest.mark.parametrize("case", sized(EACH_WAY, SERIES_CASES), ids=str)
def test_each_call_succeeds_in_bounded_time(case):
    assert check_series(case, 0) is None


@pytest.mark.slow
def test_the_check_finds_a_stall_if_faults_cost_no_standing(monkeypatch):
    monkeypatch.setitem(versions._RULES, NEWEST_VERSION, replace(rules_of(NEWEST_VERSION), standings=False))
    assert check_series(HANG, 0).startswith("call 1 ")


def test_a_search_of_all_scenes_has_the_series_and_other_pairs_in_each_scene():
    series, *plans = scene_plans(["all"], 0, full=False, pairs=3)
    pairs = {tuple(case for case in plan.cases if len(case) == 2) for plan in plans}
    assert (series.scene, list(map(len, pairs))) == (SERIES, [3] * len(plans))


def test_an_idle_server_withdraws_before_it_stops_and_sells_again_after_its_start():
    async def restart():
        async with SimulatedPlatform(strangers=1) as platform:
            market = platform.ledger.market
            await platform.nodes[4].drain()
            assert market.server(4).has_withdrawn
            await platform.reboot(4, seconds=10)
            await platform.until(lambda: market.is_live(market.server(4)))
            assert not market.execution.state.standings

    run_in_virtual_time(restart())
