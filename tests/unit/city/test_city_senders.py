"""A study joins its tasks with its tracks by name, and on one clock."""

from pathlib import Path

import pytest

from edgora.deploy.scenario import parse
from edgora.wire.errors import Refused

DAY = "2024-05-17 "


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def study(tasks, names="ab", times=(0, 50), ues=2, heading="time,user", **mobility):
    """Return each task's second and x, and the run's notes. The first person stands at 100 m, the second at 200 m."""
    rows = (f"{name},{time},{100 * place},0\n" for time in times for place, name in enumerate(names, 1))
    Path("tracks.csv").write_text("user,time,x,y\n" + "".join(rows))
    Path("tasks.csv").write_text(f"{heading}\n{tasks}")
    tables = {
        "platform": "ideal",
        "fleet": {"ues": ues},
        "city": {"seconds": 60, "mobility": {"file": "tracks.csv", **mobility}},
        "workloads": [{"arrivals": {"file": "tasks.csv", "column": "time", "sender": "user"}}],
    }
    city = parse(tables).build_city()
    [count] = city.row_counts
    assert count.read == count.used + sum(count.left_out.values())
    return [(job.at_ms / 1000, city.position(job.ue, 0)[0]) for job in city.jobs], " ".join(city.notes)


@pytest.mark.parametrize(
    ("names", "senders"),
    [("10", "10"), ("12", "12"), (["cab a", "cab b"], ["cab a ", "Cab B"]), (["01", "00"], ["1.0", "0"]), ("ab", "01")],
)
def test_a_task_leaves_from_its_senders_place(names, senders):
    tasks, notes = study(f"1,{senders[1]}\n2,{senders[0]}", names)
    assert tasks == [(1, 200), (2, 100)]
    assert ("No sender is a track's name" in notes) == (names == "ab")


@pytest.mark.parametrize(
    ("times", "time"),
    [
        ((5, 50), 25),
        ((f"{DAY}14:30:00", f"{DAY}14:31:00"), "17.05.2024 14:30:20"),
        ((f"{DAY}14:30:00", f"{DAY}14:31:00"), "2024-05-17T16:30:20+02:00"),
        ((f"{DAY}14:30:00", f"{DAY}14:31:00"), 1715956220000),
        (("23:59:50", "00:00:40"), "00:00:10"),
    ],
)
def test_both_files_have_one_clock(times, time):
    assert study(f"{time},b", times=times)[0] == [(20, 200)]


def test_beside_dated_tracks_other_clocks_are_joined_or_named_or_refused():
    times = f"{DAY}14:30:00", f"{DAY}14:31:00"
    assert study(f"{DAY},14:30:20,b", times=times, heading="date,time,user")[0] == [(20, 200)]
    tasks, notes = study("7,b", times=times)
    assert tasks == [(7, 200)]
    assert "each file has its own clock" in notes
    with pytest.raises(Refused, match="has dates"):
        study("45429.6044,b", times=times)
    with pytest.raises(Refused, match=r"2\.0 hours apart"):
        study(f"{DAY}16:30:20,b", times=times)


def test_rows_before_the_run_or_without_a_phone_are_counted():
    tasks, notes = study("5,a\n15,a\n16,b", ues=1, from_s=10)
    assert tasks == [(5, 100)]
    assert "1 left out because they lie before" in notes
    assert "1 left out because no phone" in notes


def test_phones_that_share_numbered_tracks_keep_their_numbers():
    assert study("1,0\n2,3", "01", ues=4)[0] == [(1, 100), (2, 200)]


def test_a_folders_tracks_have_the_names_of_their_files():
    Path("cabs").mkdir()
    for name, x in (("a", 300), ("b", 400)):
        Path(f"cabs/{name}.csv").write_text(f"time,x,y\n0,{x},0\n9,{x},9\n")
    assert study("1,b", file="cabs")[0] == [(1, 400)]


@pytest.mark.parametrize(("tasks", "said"), [("1,1\n2,0", "'0' is the name of no"), ("1,c", "'c'.* no track's name")])
def test_an_unknown_sender_is_refused(tasks, said):
    with pytest.raises(Refused, match=said):
        study(tasks, "12")


def test_a_task_counts_from_the_start_of_its_senders_own_gpx_track():
    def track(name, hour, east):
        points = (f'<trkpt lat="1" lon="{east}"><time>2024-05-17T{hour}:0{n}:00Z</time></trkpt>' for n in (0, 1))
        return f"<trk><name>{name}</name><trkseg>{''.join(points)}</trkseg></trk>"

    Path("walks.gpx").write_text(f"<gpx>{track(1, 10, 1.0)}{track(0, 15, 1.001)}</gpx>")
    (first_s, west_m), (second_s, east_m) = study(f"{DAY}10:00:20,1\n{DAY}15:00:30,0", file="walks.gpx")[0]
    assert (first_s, second_s, east_m - west_m) == (20, 30, pytest.approx(111, abs=1))
