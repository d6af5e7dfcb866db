"""Joins a table of tasks with the files of positions: senders with tracks by name, and both on one clock."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.city.tracks.points import LEAST_UNIX_S
from edgora.reading.names import check_spellings, name_key
from edgora.wire.errors import Refused

NOBODY = -1
"""The sender of a task whose person has a track, but none of the workload's phones."""
_FIELD = "workloads.arrivals.sender"


class Recording(NamedTuple):
    """A file of positions, as a run follows it."""

    file: str
    phones: Sequence[int]
    people: Sequence[tuple[str, int | None]]
    """Each track's name, and the first phone that follows it."""
    span_s: tuple[float, float] | None
    """Its first and last time, as it writes them. None if it has no clock."""
    from_s: float
    own_spans_s: Sequence[tuple[int, tuple[float, float]]] = ()
    """If all tracks set out at once whatever their dates, as in GPX: each phone with the span of its own track."""


def recordings_of(phones: range, recordings: Sequence[Recording]) -> list[Recording]:
    """Return the files that a workload's phones follow, with those phones counted from 0."""
    own: dict[int | None, int] = {ue: member for member, ue in enumerate(phones)}
    return [
        recording._replace(
            phones=members,
            people=[(name, own.get(ue)) for name, ue in recording.people],
            own_spans_s=[(own[ue], span_s) for ue, span_s in recording.own_spans_s if ue in own],
        )
        for recording in recordings
        if (members := [own[ue] for ue in recording.phones if ue in own])
    ]


def find_senders(cells: Sequence[str], ues: int, recordings: Sequence[Recording], file: str) -> Ints | None:
    """Return each task's phone, or None if no sender is a track's name. Raises Refused."""
    exact: dict[str, list[int]] = {}
    alike: dict[str, list[int]] = {}
    for name, ue in (person for recording in recordings for person in recording.people if person[0]):
        for known, key in ((exact, name), (alike, name_key(name))):
            known.setdefault(key, []).append(NOBODY if ue is None else ue)
    matches = {cell: exact.get(cell) or alike.get(name_key(cell), []) for cell in dict.fromkeys(cells)}
    if not any(matches.values()):
        return None
    # If tracks are named as their phones are numbered, the phones without a track of their own have names too.
    is_numbered = all(name == str(found[0]) for name, found in alike.items())
    numbers = {str(ue): [ue] for ue in range(ues) if is_numbered}
    phones, spellings = {}, {name_key(name): name for name in exact}
    for cell, named in matches.items():
        if named and cell not in exact:
            check_spellings(spellings[name_key(cell)], cell, file, _FIELD)
        if len(found := named or numbers.get(name_key(cell), [])) != 1:
            files = " and ".join(recording.file for recording in recordings)
            fix = (
                "rename one, or give the workload a group"
                if found
                else f"name all senders as the tracks, such as {next(iter(exact))!r}"
            )
            detail = f"{file}: the sender {cell!r:.40} is the name of {len(found) or 'no'} tracks in {files}"
            raise Refused(detail, field=_FIELD, fix=fix)
        phones[cell] = found[0]
    return np.array([phones[cell] for cell in cells])


def on_tracks_clock(
    times: Floats, senders: Ints | None, seconds: float, recordings: Sequence[Recording], file: str
) -> tuple[Floats | None, str]:
    """Return the times as seconds of the run, or None if they have a clock of their own, and a sentence on that.

    The files share a clock if their times overlap. Without senders, only dates show that they belong together.
    """
    first_s, last_s = float(times.min()), float(times.max())
    has_dates = first_s >= LEAST_UNIX_S
    if senders is not None:
        alone = (each._replace(phones=[ue], span_s=span_s) for each in recordings for ue, span_s in each.own_spans_s)
        recordings = [*recordings, *alone]
    timed = [(each, *each.span_s) for each in recordings if each.span_s and (has_dates or senders is not None)]
    shared = [
        (each, begin_s + each.from_s)
        for each, begin_s, end_s in timed
        if begin_s <= last_s and first_s <= max(end_s, begin_s + each.from_s + seconds)
    ]
    if shared:
        starts = np.full(len(times), shared[0][1])
        if senders is not None:
            # Beside dated tasks, a dated track keeps its clock even if none of them falls within it.
            dated = [
                (each, begin_s + each.from_s) for each, begin_s, _ in timed if has_dates and begin_s >= LEAST_UNIX_S
            ]
            by_phone = {ue: start_s for each, start_s in (*dated, *shared) for ue in each.phones}
            starts = np.array([by_phone.get(ue, shared[0][1]) for ue in senders.tolist()])
        files = dict.fromkeys(each.file for each, _ in shared)
        return (times - starts).round(6), f"It has the clock of {' and '.join(files)}"
    if not timed or senders is None:
        return None, ""
    recording, begin_s, _ = timed[0]
    if has_dates and begin_s >= LEAST_UNIX_S:
        detail = f"no task of {file} falls within the times of {recording.file}: they begin {abs(first_s - begin_s) / 3600:,.1f} hours apart"
        raise Refused(detail, field="workloads.arrivals.column", fix="check the dates and the time zones of both")
    if begin_s >= LEAST_UNIX_S and first_s >= seconds:  # such as times of day, or a spreadsheet's days
        detail = f"{recording.file} has dates, and {file} has times such as second {first_s:g}, which is after the run"
        raise Refused(detail, field="workloads.arrivals.column", fix="write dates in both, or seconds of the run")
    return None, f"Its times lie outside those of {recording.file}, so each file has its own clock"
