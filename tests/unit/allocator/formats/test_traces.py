"""Public traces in their published layouts, with lines of our own: as people save them, or refused by line and column."""

import hashlib
import json
from pathlib import Path

import click.testing
import numpy as np
import pytest
from pyarrow import parquet
from typer.testing import CliRunner

from edgora.allocator import registry
from edgora.allocator.formats.traces import read_trace
from edgora.allocator.neighbourhoods import positions_from_traces
from edgora.allocator.radio import distances
from edgora.cli import app
from edgora.ue.plan import Fleet, Refunds, draw_arrivals
from edgora.wire.errors import Refused

SITES = """SITE_ID,LATITUDE,LONGITUDE,NAME,STATE,LICENSING_AREA_ID,POSTCODE,SITE_PRECISION,ELEVATION,HCIS_L2
1,-10.0,20.0,"Mast, north",VIC,2,,Within 10 meters,,KX3P
2,-10.001,20.001,Mast,VIC,2,,Within 10 meters,,KX3P
3,,,Mast without a place,VIC,2,,Within 10 meters,,KX3P
4,-10.002,20.0,Mast,VIC,2,,Within 10 meters,,KX3P
"""
USERS = "Latitude,Longitude\n" + "".join(f"{-10 - i / 10_000},{20 + i / 10_000}\n" for i in range(20))
CELLS = "LTE,1,2,3,4,0,20.0,-10.0,1000,9,1,0,0,0\nGSM,1,2,3,5,0,20.0,-10.001,1000,9,1,0,0,0\n"
CELL_NAMES = "radio,mcc,net,area,cell,unit,lon,lat,range,samples,changeable,created,updated,averageSignal\n"
REQUESTS = """TIMESTAMP,ContextTokens,GeneratedTokens
2023-11-16 18:17:03.9799600,4808,10
2023-11-16 18:17:04.9799600,3180,8
2023-11-16 18:17:07.9799600,110,27
"""
CALLS = "app,func,end_timestamp,duration\na,f,12.5,2.5\na,g,11.0,0.5\n"


def edgora(*words: object) -> click.testing.Result:
    ended = CliRunner().invoke(app, [str(word) for word in words])
    assert ended.exception is None or isinstance(ended.exception, SystemExit), ended.exception
    return ended


def written(folder: Path, text: str | bytes, name: str = "trace.csv") -> Path:
    path = folder / name
    path.write_bytes(text.encode() if isinstance(text, str) else text)
    return path


@pytest.mark.parametrize(
    ("text", "kind", "values"),
    [
        (SITES, "stations", [[-10, 20], [-10.001, 20.001], [-10.002, 20]]),
        (CELLS, "stations", [[-10, 20], [-10.001, 20]]),
        (CELL_NAMES + CELLS, "stations", [[-10, 20], [-10.001, 20]]),
        (
            "IP,Latitude,Longitude,PostCode,City,State,Country\n1.1.1.1,-30.5,151.6,1,Up,NSW,AU\n",
            "users",
            [[-30.5, 151.6]],
        ),
        ("Station ID,Lat,Lng\n1,31.2,121.4\n", "stations", [[31.2, 121.4]]),
        (REQUESTS, "arrivals", [1700158623.97996, 1700158624.97996, 1700158627.97996]),
        (CALLS, "arrivals", [10.0, 10.5]),
    ],
    ids=["sites", "cells", "named cells", "users", "other names", "requests", "calls"],
)
def test_each_layout_is_known_by_its_columns(tmp_path: Path, text: str, kind: str, values: list[float]) -> None:
    source, found = read_trace(written(tmp_path, text))
    assert (source.kind, source.rows) == (kind, len(values))
    assert np.allclose(found, values, rtol=0, atol=1e-6)


@pytest.mark.parametrize(
    ("times", "seconds"),
    [
        (["0.5", '"1,200.5"', '"1,300"'], [0.5, 1200.5, 1300]),
        ([*["0"] * 30, '"1,300"', "1400.5"], [*[0] * 30, 1300, 1400.5]),
        (["0,5", "1.200,5", "1.300"], [0.5, 1200.5, 1300]),
        (['"0,5"', '"1,300"'], [0.5, 1.3]),
        (["1,300", "7"], [1.3, 7]),
        (["1.300", "7"], [1.3, 7]),
    ],
)
def test_the_other_times_of_a_list_tell_thousands_from_decimals(tmp_path, times, seconds):
    assert read_trace(written(tmp_path, "\n".join(["time", *times]))).values.tolist() == seconds


def test_stations_without_site_id_are_known_by_their_files_name(tmp_path: Path) -> None:
    text = "id,latitude,longitude\n1,31.2,121.4\n"
    kinds = [read_trace(written(tmp_path, text, name)).source.kind for name in ("base_stations.csv", "site_users.csv")]
    assert kinds == ["stations", "users"]


@pytest.mark.parametrize(("place", "fix"), [("31.2,121.4", "same city"), ("20,-10", "swapped")])
def test_users_who_cannot_reach_any_station_are_questioned(tmp_path: Path, place: str, fix: str) -> None:
    users = read_trace(written(tmp_path, f"Latitude,Longitude\n{place}\n", "users.csv"))
    with pytest.raises(Refused, match="km or more from every station") as refused:
        positions_from_traces([read_trace(written(tmp_path, SITES)), users])
    assert fix in str(refused.value.fix)


@pytest.mark.parametrize(
    ("text", "told"),
    [
        (SITES.replace("20.001", "east"), "line 3: LONGITUDE is 'east', which is not a number within -180..180"),
        (SITES.replace("-10.002", "-100.2"), "line 5: LATITUDE is '-100.2'"),
        (SITES.replace("-10.002", ""), "line 5: LATITUDE is ''"),
        (REQUESTS.replace("18:17:04.9799600", "noon"), "line 3: TIMESTAMP is '2023-11-16 noon', which is not a time"),
        ('time\n7\n"1,300"\n', "line 3: time is '1,300', which may be 1300 or 1.300"),
        ("a,b\n1,2\n", "no known trace layout"),
        ("Latitude,Longitude\n", "no row"),
        ("", "is empty"),
    ],
    ids=range(8),
)
def test_a_line_that_is_wrong_is_named(tmp_path: Path, text: str | bytes, told: str) -> None:
    path = written(tmp_path, text)
    with pytest.raises(Refused) as refused:
        read_trace(path)
    assert told in refused.value.detail
    assert str(path) in refused.value.detail
    assert refused.value.fix


def test_a_seed_chooses_neighbours_in_metres(tmp_path: Path) -> None:
    sites, users = written(tmp_path, SITES), written(tmp_path, USERS, "users.csv")
    places = positions_from_traces([read_trace(sites), read_trace(users)])
    chosen = [places.sample_neighbourhood(np.random.default_rng(seed), 2, 5, 1000.0) for seed in range(20)]
    assert {round(float(distances(stations, stations).max())) for stations, _ in chosen} == {156, 222}
    assert all(distances(*both).max() < 1000.0 for both in chosen)
    again = places.sample_neighbourhood(np.random.default_rng(3), 2, 5, 1000.0)
    assert all((one == other).all() for one, other in zip(again, chosen[3], strict=True))

    sites.write_text(SITES + "5,50.0,-100.0,On another continent,X,2,,,,\n")
    more = positions_from_traces([read_trace(sites)])
    chosen = [more.sample_neighbourhood(np.random.default_rng(seed), 2, 5, 1000.0) for seed in range(20)]
    near = [distances(stations, stations).max() < 1000.0 for stations, _ in chosen]
    assert sum(near) > 10, "the far one takes part only where the seed begins with it"


@pytest.mark.slow
def test_an_experiment_on_real_places_says_which(tmp_path: Path) -> None:
    sites, users = written(tmp_path, SITES, "sites.csv"), written(tmp_path, USERS, "users.csv")
    run = ("experiment", "tcr", "--set", "solver=gucaa", "--set", "N=5", "--set", "M=2", "--seeds", "0..1")
    told = (*run, "--out", tmp_path / "out", "--data", sites, "--data", users, "--json")
    assert edgora(*told).exit_code == 0
    table = parquet.read_table(tmp_path / "out" / "results.parquet")
    about = json.loads(table.schema.metadata[b"edgora"])
    assert [(one["kind"], one["rows"]) for one in about["data"]] == [("stations", 3), ("users", 20)]
    assert about["data"][0]["sha256"] == hashlib.sha256(SITES.encode()).hexdigest()

    sites.write_text(SITES.replace("-10.002", "-10.003"))  # another file: nothing of before is used
    edgora(*told)
    assert len((tmp_path / "out" / "pieces.jsonl").read_text().splitlines()) == 4


def test_real_places_give_the_distances_of_an_instance(tmp_path: Path) -> None:
    places = positions_from_traces([read_trace(written(tmp_path, SITES))])
    instance = registry.draw(registry.problem("tcr"), 1, {"N": 4, "M": 3, "side": 500}, places)
    assert distances(instance.pos_s, instance.pos_s).max() == pytest.approx(222.4, abs=0.1)
    assert np.abs(instance.pos_u).max() <= 250.0


def test_farther_stations_are_heard_less(tmp_path: Path) -> None:
    users = read_trace(written(tmp_path, USERS, "users.csv"))
    gains = []
    for degrees in ("-10.001", "-10.1"):
        sites = read_trace(written(tmp_path, f"SITE_ID,LATITUDE,LONGITUDE\n1,{degrees},20.001\n"))
        settings = {"N": 20, "M": 1, "radius": 20_000}
        gains.append(registry.draw(registry.problem("dpe"), 1, settings, positions_from_traces([sites, users])).gain)
    assert (gains[0] > 100 * gains[1]).all()  # ten times as far and more, with equal fading


@pytest.mark.parametrize(
    ("words", "text", "told"),
    [
        (("draw", "mta"), SITES, "mta has no places"),
        (("draw", "tcr"), USERS, "has no column SITE_ID"),
        (("draw", "tcr"), REQUESTS, "has arrivals, and no places"),
        (("draw", "tcr", "--set", "M=4"), SITES, "4 stations are asked for: the trace has 3"),
        (("experiment", "demo", "--seeds", "1"), SITES, "a scenario takes one file with arrivals"),
        (("experiment", "baas", "--seeds", "1", "--set", "algo=pair-q"), SITES, "drawn slots"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, tuple) else "",
)
def test_data_that_does_not_fit_is_refused(tmp_path: Path, words: tuple[str, ...], text: str, told: str) -> None:
    ended = edgora(*words, "--data", written(tmp_path, text), "--out", tmp_path / "out", "--json")
    assert ended.exit_code == 2
    assert told in json.loads(ended.stdout)["error"]["detail"]


def test_a_fleet_follows_the_rhythm_of_a_trace(tmp_path: Path) -> None:
    fleet = Fleet(tasks=9, rate_per_s=4.0, arrivals=str(written(tmp_path, REQUESTS)))
    times = [arrival.at_ms for arrival in draw_arrivals(fleet, Refunds(), 5)]
    waits = np.diff(times)
    assert waits.tolist() == pytest.approx([125, 375] * 4, abs=1) or waits.tolist() == pytest.approx(
        [375, 125] * 4, abs=1
    )
    with pytest.raises(Refused) as refused:
        draw_arrivals(Fleet(arrivals=str(written(tmp_path, USERS))), Refunds(), 5)
    assert refused.value.field == "fleet.arrivals"
