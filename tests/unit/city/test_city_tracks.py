"""Files of positions, as people save them."""

import gzip
from pathlib import Path

import numpy as np
import pytest

from edgora.city.tracks import read_tracks
from edgora.wire.errors import Refused

CLEAN = "user,time,x,y\nann,0,1.5,2\nbob,5,7,8\nann,10,3,4\n"
SAME = {
    "excel": "\ufeffUser;Time (s);X [m];Y [m]\r\nann;0;1,5;2\r\nbob;5;7;8\r\nann;10;3;4\r\n;;;\r\n".encode(),
    "excel's hint": b"sep=;\nuser;time;x;y\nann;0;1,5;2\nbob;5;7;8\nann;10;3;4\n",
    "unicode text": CLEAN.replace(",", "\t").encode("utf-16"),
    "code page": CLEAN.replace("ann", "änn").encode("cp1252"),
    "old mac": CLEAN.replace("\n", "\r").encode(),
    "gzip": gzip.compress(CLEAN.encode(), mtime=0),
    "title and gaps": f"Walks, May\n\n{CLEAN}ann,12,,\n# end\n".encode(),
    "joined": b"user,time,x,y\nann,0,1.5,2\nann,10,3,4\nuser,time,x,y\nbob,5,7,8\n",
    "pandas, unsorted": b',y,x,"id",timestamp\n0,4,3,"a, b",10\n1,8,7,c,5\n2,2,1.5,"a, b",0\n',
    "spaces": b"id  t  x  y\n1  0  1.5  2\n2  5  7  8\n1  10  3  4\n",
    "sumo": b"timestep_time;vehicle_id;vehicle_x;vehicle_y\n0.00;v0;1.5;2\n5.00;v1;7;8\n10.00;v0;3;4\n11.00;;;\n",
    "iso": b"id,time,x,y\n1,2024-05-17T10:00:00Z,1.5,2\n2,2024-05-17T12:00:05+02:00,7,8\n1,2024-05-17 10:00:10,3,4\n",
    "date and time": b"id,date,time,x,y\n1,7.5.2024,9:00:00,1.5,2\n2,7.5.2024,9:00:05,7,8\n1,7.5.2024,9:00:10,3,4\n",
    "midnight": b"id,time,x,y\n1,23:59:57,1.5,2\n2,00:00:02,7,8\n1,00:00:07,3,4\n",
    "epoch ms": b"id,time,x,y\n1,1715940000000,1.5,2\n2,1715940005000,7,8\n1,1715940010000,3,4\n",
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


def read(tmp_path: Path, data: bytes, origin: tuple[float, float] | None = None) -> list[list[list[float]]]:
    (tmp_path / "positions").write_bytes(data)
    return [track.tolist() for track in read_tracks(tmp_path / "positions", origin, speed_m_s=2).tracks]


@pytest.mark.parametrize("data", SAME.values(), ids=SAME)
def test_a_table_as_people_save_it_is_the_clean_one(tmp_path: Path, data: bytes) -> None:
    assert read(tmp_path, data) == [[[0, 1.5, 2], [10, 3, 4]], [[5, 7, 8]]]


def test_an_id_that_counts_rows_makes_one_track_and_without_times_one_phone_each(tmp_path: Path) -> None:
    assert read(tmp_path, b"id,time,x,y\n1,0,0,0\n2,5,1,1\n") == [[[0, 0, 0], [5, 1, 1]]]
    assert read(tmp_path, b"id,x,y\n1,0,0\n2,1,1\n") == [[[0, 0, 0]], [[0, 1, 1]]]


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
        (b"time,lat,lon\n0,151.2,-33.8\n", "line 2: latitude is '151.2'"),
        (b"time,x,y\n05/06/2024 10:00,1,2\n", "line 2: the time is '05/06/2024 10:00'"),
        (b"PK\x03\x04", "workbook"),
        (gzip.compress(CLEAN.encode(), mtime=0)[:-9], "cannot be read"),
        (GPX[:-30].encode(), "line 7: the GPX is damaged or cut off"),
        (b"<kml></kml>", "<kml>"),
        (b'<!DOCTYPE gpx [<!ENTITY a "b">]><gpx/>', "entities"),
    ],
)
def test_a_file_that_cannot_be_followed_is_refused_with_the_cause(tmp_path: Path, data: bytes, words: str) -> None:
    with pytest.raises(Refused) as refusal:
        read(tmp_path, data)
    assert words in refusal.value.detail
