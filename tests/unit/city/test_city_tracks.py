"""Files of positions, as people save them."""

import gzip
import random
from pathlib import Path

import numpy as np
import pytest

from edgora.city.tracks import read_tracks
from edgora.deploy.scenario import load
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.wire.errors import Refused

CLEAN = "user,time,x,y\nann,0,1.5,2\nbob,5,7,8\nann,10,3,4\n"
SAME = {
    "excel": "\ufeffUser;Time (s);X [m];Y [m]\r\nann;0;1,5;2\r\nbob;5;7;8\r\nann;10;3;4\r\n;;;\r\n".encode(),
    "title and gaps": f"Walks, May\n\n{CLEAN}ann,12,,\n# end\n".encode(),
    "pandas, unsorted": b',y,x,"id",timestamp\n0,4,3,"a, b",10\n1,8,7,c,5\n2,2,1.5,"a, b",0\n',
    "spaces": b"id  t  x  y\n1  0  1.5  2\n2  5  7  8\n1  10  3  4\n",
    "sumo": b"timestep_time;vehicle_id;vehicle_x;vehicle_y\n0.00;v0;1.5;2\n5.00;v1;7;8\n10.00;v0;3;4\n11.00;;;\n",
    "iso": b"id,time,x,y\n1,2024-05-17T10:00:00Z,1.5,2\n2,2024-05-17T12:00:05+02:00,7,8\n1,2024-05-17 10:00:10,3,4\n",
    "date and time": b"id,date,time,x,y\n1,7.5.2024,9:00:00,1.5,2\n2,7.5.2024,9:00:05,7,8\n1,7.5.2024,9:00:10,3,4\n",
    "midnight": b"id,time,x,y\n1,23:59:57,1.5,2\n2,00:00:02,7,8\n1,00:00:07,3,4\n",
    "epoch ms": b"id,time,x,y\n1,1715940000000,1.5,2\n2,1715940005000,7,8\n1,1715940010000,3,4\n",
    "ns since 1970": b"uid,time,x,y\n1,1715940000e9,1.5,2\n2,1715940005e9,7,8\n1,1715940010e9,3,4\n",
    "km": b"id,time_s,x_km,Y (kilometres)\n1,0,.0015,.002\n2,5,.007,.008\n1,10,.003,.004\n",
    "sumo's persons": b"timestep_time;vehicle_id;vehicle_x;vehicle_y;person_id;person_x;person_y\n"
    b"0;0;1.5;2;;;\n5;;;;0;7;8\n10;0;3;4;;;\n",
    "sumo's xml": b'<fcd-export><timestep time="0"><vehicle id="0" x="1.5" y="2"/></timestep><timestep time="5">'
    b'<person id="0" x="7" y="8"/></timestep><timestep time="10"><vehicle id="0" x="3" y="4"/></timestep></fcd-export>',
    "sumo's own csv": b"timestep_time;vehicle_id;vehicle_x;vehicle_y;vehicle_edge\n0;0;1.5;2;\n5;0;7;8;A\n10;0;3;4;\n",
    "numpy": b"# id t x y\n1 0 1.5 2\n2 5 7 8\n1 10 3 4\n",
    "ms": b"id,time (ms),x,y\n1,0,1.5,2\n2,5000,7,8\n1,10000,3,4\n",
}
GPX = """<?xml version="1.0" encoding="UTF-8"?>
<gpx version="1.1" xmlns="http://www.topografix.com/GPX/1/1"><metadata><time>2020-01-01T00:00:00Z</time></metadata>
<wpt lat="10" lon="10"/>
<trk><trkseg><trkpt lat="60" lon="10"><ele>3</ele><time>2024-05-17T10:00:00Z</time></trkpt>
<trkpt lat="60.0005" lon="10"/></trkseg>
<trkseg><trkpt lat="60.001" lon="10"><time>2024-05-17T10:01:00.000Z</time></trkpt></trkseg></trk>
<rte><rtept lat="60" lon="10"/><rtept lat="60" lon="10.002"/></rte></gpx>"""
MILLIDEGREE_M = 111.195
TWO_PLATES = b"time (min),x,y,plate,note\n0,0,0,A,\n1,900,0,B,\n2,60,0,A,\n3,900,240,B,\n4,,,B,\n"


def read(tmp_path: Path, data: bytes, origin: tuple[float, float] | None = None) -> list[list[list[float]]]:
    (tmp_path / "positions").write_bytes(data)
    return [track.tolist() for track in read_tracks(tmp_path / "positions", origin, speed_m_s=2).tracks]


@pytest.mark.parametrize("data", SAME.values(), ids=SAME)
def test_a_table_as_people_save_it_is_the_clean_one(tmp_path: Path, data: bytes) -> None:
    assert read(tmp_path, data) == [[[0, 1.5, 2], [10, 3, 4]], [[5, 7, 8]]]


def test_an_id_that_counts_rows_makes_one_track_and_without_times_one_phone_each(tmp_path: Path) -> None:
    assert read(tmp_path, b"id,time,x,y\n1,0,0,0\n2,5,1,1\n") == [[[0, 0, 0], [5, 1, 1]]]
    assert read(tmp_path, b"id,time,x,y\nann,0,0,0\nbob,5,1,1\n") == [[[0, 0, 0]], [[5, 1, 1]]]
    assert read(tmp_path, b"id,x,y\n1,0,0\n2,1,1\n") == [[[0, 0, 0]], [[0, 1, 1]]]


def test_a_spreadsheets_error_is_no_comment(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="line 2: x is '#DIV/0!'"):
        read(tmp_path, b"x,y\n#DIV/0!,5\n300,400\n")


def test_scattered_places_are_not_taken_for_one_walk_unless_the_scenario_says_so(tmp_path: Path) -> None:
    draw = random.Random(1)
    places = "x,y\n" + "".join(f"{draw.uniform(0, 900)},{draw.uniform(0, 900)}\n" for _ in range(40))
    assert [len(track) for track in read(tmp_path, places.encode())] == 40 * [1]
    assert len(read_tracks(tmp_path / "positions", None, 2, {"who": ""}).tracks) == 1
    towns = "x,y\n90000,90000\n" + "".join(f"{9_000 * (n % 2)},{n}\n" for n in range(199))
    assert len(read(tmp_path, towns.encode())) == 200
    way = "x,y\n" + "".join(f"{20 * step},{draw.uniform(0, 30)}\n" for step in range(40))
    assert len(read(tmp_path, way.encode())) == 1


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (
            b"date,start time,x,y\n1,2014-06-01 10:00:00,0,0\n2,2014-06-02 09:00:00,500,0\n",
            "'start time' may be the time",
        ),
        (b"date,x,y\n20140601,0,0\n20140602,500,0\n", "line 2: the date is '20140601'"),
    ],
)
def test_a_date_that_is_a_bare_number_is_not_read_as_seconds(tmp_path: Path, data: bytes, says: str) -> None:
    with pytest.raises(Refused, match=says):
        read(tmp_path, data)


@pytest.mark.parametrize("data", [GPX.encode(), f"\ufeff\n{GPX}".encode(), GPX.encode("utf-16")])
def test_gpx_has_a_track_for_each_outing_in_metres(tmp_path: Path, data: bytes) -> None:
    """At 60 degrees north, a degree of longitude is half as long as one of latitude."""
    north, east = map(np.array, read(tmp_path, data, origin=(60, 10)))
    assert north == pytest.approx(np.array([[0, 0, 0], [30, 0, MILLIDEGREE_M / 2], [60, 0, MILLIDEGREE_M]]), abs=0.01)
    assert east == pytest.approx(np.array([[0, 0, 0], [MILLIDEGREE_M / 2, MILLIDEGREE_M, 0]]), abs=0.01)


def test_degrees_are_centred_also_across_the_date_line(tmp_path: Path) -> None:
    [track] = read(tmp_path, b"Time,Lat,Lng\n0,0,179.999\n9,0,-179.999\n")
    assert np.array(track) == pytest.approx(np.array([[0, -MILLIDEGREE_M, 0], [9, MILLIDEGREE_M, 0]]), abs=0.01)


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"", "no line that names columns"),
        (b"0,1,2\n", "no line that names columns"),
        (b"time,x,y\n", "has no positions"),
        (b"time,x,y\n0,1,2\n1,east,2\n", "line 3: x is 'east'"),
        (b"time,lat,lon\n0,151.2,-33.8\n", "line 2: lat is '151.2'"),
        (b"time,x,y\n05/06/2024 10:00,1,2\n", "line 2: time is '05/06/2024 10:00'"),
        (b"time,x,y\n0,11.5,48.1\n1,11.5002,48.1\n", "change too little for metres"),
        (b"time,x (px),y (px)\n0,1,2\n", "gives x in 'px'"),
        (b"time (ticks),x,y\n0,1,2\n", "the time is in 'ticks'"),
        (b"time,x,y\n0,1,5,2,5\n", "line 2 has 5 cells, and the first row 3"),
        (b"id,recorded_at,x,y\n1,0,1,2\n", "'recorded_at' may be the time"),
        (f"{CLEAN}ann.,20,3,4\n".encode(), "'ann' and 'ann.' may be one person"),
        (b"time,x,y\n45429.5,0,0\n45429.501,120,0\n", "a spreadsheet's days"),
        (TWO_PLATES, "'plate' seems to tell people apart"),
        (b"t,x,y\n0,0,0\n0,900,0\n1,1,0\n1,901,0\n", "no column that says who is where"),
        (b"$node_(0) set X_ 1\n$node_(0) random-motion 1\n", "line 2: '$node_(0) random-motion 1' is no movement"),
        (GPX[:-30].encode(), "line 7: the GPX is damaged or cut off"),
        (b"<kml></kml>", "<kml>"),
        (b'<!DOCTYPE gpx [<!ENTITY a "b">]><gpx/>', "entities"),
    ],
)
def test_a_file_that_cannot_be_followed_is_refused_with_the_cause(tmp_path: Path, data: bytes, words: str) -> None:
    with pytest.raises(Refused) as refusal:
        read(tmp_path, data)
    assert words in refusal.value.detail


def test_a_study_names_columns_by_hand_and_says_once_how_the_file_was_read(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    Path("p.csv").write_bytes(TWO_PLATES)
    Path("s.toml").write_text('[city]\nmobility = { file = "p.csv", columns = { who = "Plate" } }\n')
    work = ScenarioWork("s.toml")
    for ues in (2, 3):
        work.checked_inputs({"fleet.ues": ues})
    (line,) = capsys.readouterr().err.splitlines()
    assert line.endswith(
        "p.csv is read as a table in m: 2 people, 180 s, 900 x 240 m, up to 2 m/s; "
        "rows without a position: 1; columns not read: 'note'"
    )


def test_columns_by_number_and_a_unit_by_hand(tmp_path) -> None:
    (tmp_path / "p").write_text("60 10 0\n60.001 10 30\n")
    (track,) = read_tracks(tmp_path / "p", (60, 10), 1, {"y": 1, "x": 2, "time": 3}, "degrees").tracks
    assert track == pytest.approx(np.array([[0, 0, 0], [30, 0, MILLIDEGREE_M]]), abs=0.01)


def test_a_node_of_ns2_turns_where_it_is_and_waits_where_it_arrives(tmp_path) -> None:
    moves = (2, "110 0 10"), (5, "40 8 4"), (9, "0 8 20")
    text = "".join(f'$ns_ at {at_s} "$node_(0) setdest {to}"\n' for at_s, to in moves)
    text += "$god_ set-dist 0 1 1\n$node_(0) set X_ 10\n$node_(0) set Y_ 0\n"
    assert read(tmp_path, text.encode()) == [[[0, 10, 0], [2, 10, 0], [5, 40, 0], [7, 40, 8], [9, 40, 8], [11, 0, 8]]]


@pytest.mark.parametrize("text", ["0 1 2 10 3 4\n0 7 8\n", "#3D\n0 1 2 9 10 3 4 9\n0 7 8 9\n"])
def test_bonnmotion_has_a_line_for_each_node(tmp_path, text) -> None:
    (path := tmp_path / "walk.movements.gz").write_bytes(gzip.compress(text.encode()))
    assert [track.tolist() for track in read_tracks(path, None, 1).tracks] == [[[0, 1, 2], [10, 3, 4]], [[0, 7, 8]]]


@pytest.mark.parametrize(
    ("suffix", "title", "row", "second_starts_s"),
    [
        ("plt", "Geolife trajectory\n" + "-\n" * 5, "{0},0,9,39000.5,2008-10-23,02:0{1}:{2}\n", 0),
        ("txt", "", "{1},2008-02-02 15:0{1}:{2},{0}\n", 60),
    ],
)
def test_folders_of_geolife_and_t_drive(tmp_path, suffix, title, row, second_starts_s) -> None:
    places = ("60,10", "0,0", "60.001,10") if title else ("10,60", "0,0", "10,60.001")
    for who in (1, 2):
        rows = (row.format(place, who, 10 + 15 * step) for step, place in enumerate(places))
        (tmp_path / f"{who}.{suffix}").write_text(title + "".join(rows))
    first, second = read_tracks(tmp_path, (60, 10), 1).tracks
    assert first == pytest.approx(np.array([[0, 0, 0], [30, 0, MILLIDEGREE_M]]), abs=0.01)
    assert second[0, 0] == second_starts_s


@pytest.mark.parametrize(
    ("text", "expected_ms"),
    [
        ("0.5\n1\n3.25\n9\n", [500, 1000, 3250]),
        ("Calls in May\nArrival time (s)\n1\n0,5\n", [500, 1000]),
        ("time_ms\n500\n1000\n", [500, 1000]),
        ("timestamp\n1715940000000\n1715940001500\n", [0, 1500]),
        ("2024-05-17T10:00:00\n2024-05-17 10:00:02\n", [0, 2000]),
    ],
)
def test_a_list_of_arrival_times_is_played_once(tmp_path, monkeypatch, text, expected_ms) -> None:
    monkeypatch.chdir(tmp_path)
    Path("a.csv").write_text(text)
    Path("s.toml").write_text('[city]\nseconds = 4\n[[workloads]]\narrivals = "a.csv"\n')
    assert [job.at_ms for job in load(Path("s.toml"), []).build_city().jobs] == expected_ms
