"""What the journal knows about earlier runs of programs: what they needed, and which were interrupted.

A run is one call of `run`, and each of its attempts is a task. An attempt's entry has these fields beside a ticket's:

    module, job    `Program.lineage`, which for WASM is the module's digest, and `Program.fingerprint`
    request        the job with its limits; only an equal request takes up an interrupted run
    run, attempt   the run's id, and the attempt's number from 1
    total, spent   the wei that the run may cost, and that the attempts before this one may have cost
    needs, ended   once it is delivered: the first four of its `Needs`, and whether the program came to its own end
    certified      the other two. Released clients that share the journal take no more than four in `needs`
    closed         set on the last attempt once its result is safe with the caller
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, NamedTuple

from edgora.client.programs.ladder import Needs

__all__ = ["Entries", "Known", "known_needs", "needs_fields", "newest_attempt"]

Entries = dict[bytes, Mapping[str, Any]]

_RECALLED_TASKS = 10_000
"""How far back the journal is searched, so that a run does not get slower as the journal grows."""


class Known(NamedTuple):
    needs: Needs
    ended: bool
    """Whether the program came to its own end. Otherwise it needs more than `needs`."""
    same_input: bool


def needs_fields(needs: Needs, *, ended: bool) -> Mapping[str, Any]:
    return {"needs": list(needs[:4]), "certified": list(needs[4:]), "ended": ended}


def known_needs(entries: Entries, module: str, job: str) -> Known | None:
    """Return what the same job needed last time, or else what the module needed with another input."""
    newest = None
    for _, fields in _newest_first(entries):
        if fields.get("module") == module and "needs" in fields:
            known = Known(Needs(*fields["needs"], *fields.get("certified", ())), fields["ended"], fields["job"] == job)
            if known.same_input and known.ended:
                return known
            newest = newest or known
    return newest


def newest_attempt(entries: Entries, field: str, value: str) -> tuple[bytes, Mapping[str, Any]] | None:
    """Return the task and the entry of the newest attempt that has this value."""
    return next(((task, fields) for task, fields in _newest_first(entries) if fields.get(field) == value), None)


def _newest_first(entries: Entries) -> Iterator[tuple[bytes, Mapping[str, Any]]]:
    return islice(reversed(entries.items()), _RECALLED_TASKS)
