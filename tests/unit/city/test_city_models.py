"""The city's models, through a scenario: movement, radio, handover, energy and workloads."""

import math
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from edgora.allocator.radio import Channel
from edgora.city.city import City
from edgora.city.energy import Cubic
from edgora.deploy.scenario import parse
from edgora.ue.radio import link_rates
from edgora.wire.errors import Refused

LINE = [{"x_m": 0.0}, {"x_m": 1000.0}, {"x_m": 500.0, "radio": False, "delay_ms": 40}, {"y_m": 9e3, "delay_ms": 2}]


def city_of(ues: int = 8, **tables: Any) -> City:
    return parse({"fleet": {"ues": ues}, **tables}).build_city()


def way(city: City, steps: int) -> np.ndarray:
    return np.array([city.positions(step * city.settings.step_ms) for step in range(steps)])


def crossing(tmp_path: Path, **settings: Any) -> City:
    """One phone goes from the first server to the second at 10 m/s."""
    (tmp_path / "way.csv").write_text("time,x,y\n0,0,0\n100,1000,0\n")
    return city_of(1, servers=LINE, city={"mobility": str(tmp_path / "way.csv"), "step_ms": 1000, **settings})


def test_phones_that_stand_have_the_rates_of_a_fleet_without_a_city() -> None:
    city = city_of()
    places = {index: site[:2] for index, site in enumerate(city.sites)}
    rates = link_rates(Channel(bandwidth_hz=20e6), 0.2, city.phones.starts, places)
    assert [city.rate(ue, 60_000) for ue in range(8)] == pytest.approx(rates)
    assert city.handovers(60_000) == 0


def test_walkers_keep_their_speed_and_the_area() -> None:
    places = way(city_of(city={"mobility": {"model": "walk", "speed_m_s": 30, "pause_s": 0}}), 100)
    steps_m = np.hypot(*np.diff(places, axis=0).T)
    assert 0 <= places.min() <= places.max() <= 400
    assert (np.median(steps_m), steps_m.max()) == pytest.approx((15, 15))  # shorter only around a corner


def test_cars_stay_on_the_streets_and_never_stop() -> None:
    places = way(city_of(city={"mobility": {"model": "drive", "speed_m_s": 20}}), 100)
    assert 0 <= places.min() <= places.max() <= 400
    assert np.isclose(places, 100 * np.round(places / 100)).any(axis=2).all()
    assert np.abs(np.diff(places, axis=0)).sum(axis=2) == pytest.approx(10)


def test_the_order_of_questions_changes_no_answer_and_the_seed_does() -> None:
    models = {"mobility": "drive", "shadowing": "log-normal", "fading": "rayleigh"}
    forwards, backwards = city_of(city=models), city_of(city=models)
    early, late = forwards.gains(1_000), forwards.gains(30_000)
    assert (backwards.gains(30_000) == late).all()
    assert (backwards.gains(1_000) == early).all()
    assert (city_of(city=models, seed=8).gains(1_000) != early).all()


@pytest.mark.parametrize(("handover", "at_s"), [({"margin_db": 0}, 51), ("strongest", 55), ("never", None)])
def test_a_phone_hands_over_where_the_margin_says(tmp_path: Path, handover: Any, at_s: int | None) -> None:
    """3 dB are a ratio of distances of 10^(3 / 37.6) = 1.2, which is reached at 546 m. The cloud is passed by."""
    city = crossing(tmp_path, handover=handover)
    serving = [city.serving(0, 1000 * second) for second in range(100)]
    assert serving == [int(at_s is not None and second >= at_s) for second in range(100)]
    assert city.handovers(100_000) == (at_s is not None)
    assert (city.delay_ms(2, 3), city.delay_ms(2, 2)) == (42, 0)


def test_a_transmission_goes_on_after_the_silence_of_a_handover(tmp_path: Path) -> None:
    city = crossing(tmp_path, handover_ms=300)
    bits = 0.1 * city.rate(0, 54_900) + 0.2 * city.rate(0, 55_000)
    assert city.air_ms(0, 54_900, bits) == pytest.approx(100 + 300 + 200)


def test_shadowing_has_its_spread_and_is_forgotten_along_the_way(tmp_path: Path) -> None:
    (tmp_path / "way.csv").write_text("time,x,y\n0,0,0\n1,0,0\n2,50,0\n")
    settings = {"mobility": str(tmp_path / "way.csv"), "step_ms": 1000}
    plain, shaded = city_of(500, city=settings), city_of(500, city={**settings, "shadowing": "log-normal"})
    first, stood, moved = (10 * np.log10(shaded.gains(ms) / plain.gains(ms)).ravel() for ms in (0, 1000, 2000))
    assert stood == pytest.approx(first)
    assert (first.std(), moved.std()) == pytest.approx((8, 8), rel=0.06)
    assert np.corrcoef(first, moved)[0, 1] == pytest.approx(1 / math.e, abs=0.06)


@pytest.mark.parametrize(("fading", "variance"), [("rayleigh", 1.0), ("rician", 9 / 25)])  # (2k + 1) / (k + 1)^2
def test_fading_keeps_the_mean_power_and_causes_no_handover(fading: str, variance: float) -> None:
    faded = city_of(1000, city={"fading": fading})
    factors = faded.gains(500) / city_of(1000).gains(0)
    assert (factors.mean(), factors.var()) == pytest.approx((1, variance), rel=0.1)
    assert faded.handovers(2_000) == 0


def test_half_the_clock_takes_a_quarter_of_the_energy() -> None:
    assert Cubic().compute_j(2e6, speed=1e6, full_speed=1e6, full_w=10) == pytest.approx(20)
    assert Cubic().compute_j(2e6, speed=5e5, full_speed=1e6, full_w=10) == pytest.approx(5)


def test_workloads_have_their_own_arrivals_phones_and_terms(tmp_path: Path) -> None:
    moments = "".join(f"2023-11-16 18:00:{second:02},1\n" for second in (0, 1, 4))
    (tmp_path / "trace.csv").write_text("TIMESTAMP,ContextTokens\n" + moments)
    workloads = [
        {"name": "poisson", "arrivals": {"rate_per_s": 50}, "fuel": [1000, 1002], "price": 7},
        {"name": "frames", "arrivals": {"model": "frames", "per_s": 10, "jitter_ms": 0}, "ues": [2, 3]},
        {"name": "bursts", "arrivals": {"model": "bursts", "size": 6, "every_s": 8, "within_s": 0.1}},
        {"name": "trace", "arrivals": str(tmp_path / "trace.csv")},
    ]
    jobs = city_of(workloads=workloads).jobs
    poisson, frames, bursts, trace = ([job for job in jobs if job.workload == each["name"]] for each in workloads)
    assert [job.number for job in sorted(jobs, key=lambda job: job.at_ms)] == list(range(len(jobs)))
    assert len(poisson) == pytest.approx(1000, abs=4 * math.sqrt(1000))
    assert {(job.fuel, job.price) for job in poisson} == {(1000, 7), (1001, 7), (1002, 7)}
    assert Counter(job.ue for job in frames) == {2: 200, 3: 200}
    assert np.diff([job.at_ms for job in frames if job.ue == 2]) == pytest.approx(100, abs=1)
    assert Counter(job.at_ms // 100 for job in bursts) == {0: 6, 80: 6, 160: 6}
    assert set(np.diff([job.at_ms for job in trace])) == {1000, 3000}
    alone = city_of(workloads=workloads[:1]).jobs
    assert [job[1:] for job in alone] == [job[1:] for job in poisson]


def test_a_poisson_rate_for_each_phone_grows_with_the_fleet() -> None:
    def jobs(ues: int, **arrivals: float) -> list[Any]:
        return list(city_of(ues, workloads=[{"arrivals": arrivals}]).jobs)

    assert jobs(4, per_s=0.5) == jobs(4, rate_per_s=2) == jobs(4)
    assert jobs(16, per_s=0.5) == jobs(16, rate_per_s=8) != jobs(16)
    with pytest.raises(Refused, match="not both"):
        jobs(4, per_s=1, rate_per_s=1)


OWN_MODELS = """
import numpy as np
class East:
    def __init__(self, speed): self.speed = speed
    def waypoints(self, ue, start, area_m, rng): return [(0, 0, ue), (10, 10 * self.speed, ue)]
class Flat:
    def gain(self, distance_m): return np.full(distance_m.shape, 1e-10)
    def decibels(self, before, moved_m, rng): return np.full(before.shape, 10.0)
    def factor(self, rng, shape): return np.full(shape, 0.5)
    def choose(self, serving, gain_db): return serving * 0 + 3
    def times(self, seconds, ues, rng): return [(2.0, 1), (1.0, 0), (99.0, 0)]
    send_j = receive_j = compute_j = idle_j = lambda *_: 1.0
class Wrong:
    def waypoints(self, ue, start, area_m, rng): return [(0, 0, 0), (-1, 0, 0)]
    def gain(self, distance_m): return 1.0
    def choose(self, serving, gain_db): return serving + 9
    def times(self, seconds, ues, rng): return [(1.0, ues)]
"""


@pytest.fixture
def own_models(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "own_city.py").write_text(OWN_MODELS)
    monkeypatch.syspath_prepend(tmp_path)


@pytest.mark.usefixtures("own_models")
def test_every_model_can_be_a_users_own() -> None:
    models = dict.fromkeys(("path_loss", "shadowing", "fading", "handover", "energy"), "own_city:Flat")
    mobility = {"model": "own_city:East", "speed": 3}
    city = city_of(city={"mobility": mobility, **models}, workloads=[{"arrivals": "own_city:Flat"}])
    assert (city.position(5, 4_000), city.position(5, 50_000), city.serving(5, 4_000)) == ((12, 5), (30, 5), 3)
    assert city.gains(0) == pytest.approx(5e-10)
    assert city.batteries().left_j(0, 0) == 39_999
    assert [(job.at_ms, job.ue) for job in city.jobs] == [(1000, 0), (2000, 1)]


@pytest.mark.usefixtures("own_models")
@pytest.mark.parametrize(
    ("tables", "field", "words"),
    [
        ({"city": {"mobility": "fly"}}, "city.mobility", "stand, walk, drive"),
        ({"city": {"mobility": {"model": "walk", "sped": 1}}}, "city.mobility", "speed_m_s, pause_s"),
        ({"city": {"mobility": {"model": "walk", "speed_m_s": [2, 1]}}}, "city.mobility", "[least, most]"),
        ({"city": {"mobility": "nowhere:Else"}}, "city.mobility", "No module named 'nowhere'"),
        ({"city": {"mobility": "own_city:Wrong"}}, "city.mobility", "in order of time"),
        ({"city": {"fading": "own_city:Wrong"}}, "city.fading", "no method factor"),
        ({"city": {"path_loss": "own_city:Wrong"}}, "city.path_loss", "(8, 4)"),
        ({"city": {"handover": "own_city:Wrong"}}, "city.handover", "has a radio"),
        ({"workloads": [{"arrivals": "own_city:Wrong"}]}, "workloads.0.arrivals", "phones 0 to 7"),
        ({"workloads": [{"ues": [0, 8]}]}, "workloads.0.ues", "fleet.ues is 8"),
        ({"workloads": [{"fuel": [2000, 3000, 4000]}]}, "workloads[0]", "[least, most]"),
        ({"workloads": [{"arrivals": {"rate_per_s": 1e12}}]}, "workloads.0.arrivals", "more than 1,000,000"),
        ({"workloads": [{}], "city": {"seconds": 86_400, "step_ms": 10}}, "city.step_ms", "20,000,000"),
        ({"servers": [{"radio": False}] * 4}, "servers", "no server has a radio"),
    ],
)
def test_a_wrong_model_is_refused_with_its_key(tables: dict[str, Any], field: str, words: str) -> None:
    def use() -> object:
        city = city_of(**tables)
        return city.jobs, city.positions(1_000)

    with pytest.raises(Refused) as refusal:
        use()
    assert (refusal.value.field or "").startswith(field)
    assert words in f"{refusal.value.detail} {refusal.value.fix}"
