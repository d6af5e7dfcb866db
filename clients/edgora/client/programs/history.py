"""What the journal knows about earlier runs of programs: what they needed.

A run is one call of `run`, and each of its attempts is a task. An attempt's entry has these fields beside a map's:

    module, job    `Program.lineage`, which for WASM is the module's digest, and `Program.fingerprint`
    run, total     the run's id, and the wei that it may cost
    needs, ended   once it is delivered: the first four of its `Needs`, and whether the program came to its own end
    certified      the next two

A task of a native function's map has `module`, and the `needs` of one call.
A task of a model's map has a `module` of its own, and `needs` only if its output was large: that of one item.
"""

from collections.abc import Mapping
from itertools import islice
from typing import Any, NamedTuple

from edgora.client.programs.ladder import NATIVE_MARGIN, Needs
from edgora.client.tasks.records import Entries, Record, newest_with
from edgora.wire.market.transactions import Offer

__all__ = ["Entries", "Known", "believed", "known_needs", "largest_output", "needs_fields"]

_RECALLED_TASKS = 64
"""How many attempts of a job or module are looked at, so that a run does not get slower as the journal grows."""


class Known(NamedTuple):
    needs: Needs
    ended: bool
    """Whether the program came to its own end. Otherwise it needs more than `needs`."""
    same_input: bool


def needs_fields(needs: Needs, *, ended: bool) -> Mapping[str, Any]:
    return {"needs": list(needs[:4]), "certified": list(needs[4:6]), "ended": ended}


def believed(needs: Needs, offer: Offer) -> Needs:
    """The next native limit is NATIVE_MARGIN times the use, and a server's word must not raise it."""
    return needs._replace(fuel=min(needs.fuel, offer.fuel_limit // NATIVE_MARGIN))


def known_needs(entries: Entries, module: str, job: str) -> Known | None:
    """Return what the same job needed last time, or else what the module needed with another input."""
    for _, fields in islice(newest_with(entries, "job", job), _RECALLED_TASKS):
        if fields.get("module") == module and fields.get("ended"):
            return _known(fields, job)
    attempts = islice(newest_with(entries, "module", module), _RECALLED_TASKS)
    return next((_known(fields, job) for _, fields in attempts if "needs" in fields), None)


def largest_output(entries: Entries, module: str) -> int:
    """Return the most bytes that a recent run of the module has given."""
    attempts = islice(newest_with(entries, "module", module), _RECALLED_TASKS)
    return max((_known(fields, "").needs.output_bytes for _, fields in attempts if fields.get("ended")), default=0)


def _known(fields: Record, job: str) -> Known:
    needs = Needs(*fields["needs"], *fields.get("certified", ()))
    return Known(needs, fields["ended"], fields.get("job") == job)
