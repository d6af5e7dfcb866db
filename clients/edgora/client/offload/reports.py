"""Reads what a server reports of a call's effects (`guest.effects`), and says whether its answer can be used."""

from typing import NamedTuple

from edgora.client.functions.calls import Outcome
from edgora.client.maps.calls import Call
from edgora.client.offload.versions import Version, Versions
from edgora.client.programs.findings import printable
from edgora.client.programs.records import Record, pieces_of

STATE_FIX = "pass what changes as an argument, and return its new value instead of changing it"
_WRITE_FIX = "return the data, and write it outside the function"
_RESULT_FIX = "return plain data, arrays or detached tensors instead of a library's objects"


class Cause(NamedTuple):
    """Why a call runs at home."""

    reason: str
    fix: str
    spoils: bool = False
    """Whether the server's pack differs from home ever since."""
    is_final: bool = False
    """Whether no later answer could be relied on."""


def flaw_of(outcome: Outcome, versions: Versions, version: Version, call: Call) -> Cause | None:
    """Return why an answer cannot stand for a run at home, if it cannot."""
    findings, causes = outcome.findings, []
    for kind, name, number in findings:
        match kind:
            # A load that ends otherwise than the first has taken something from its call.
            case "filled" if versions.is_loaded(name) and version.load_sums.setdefault(name, number) == number:
                pass
            case "filled" | "changed" | "changed cache":
                is_final = kind == "changed cache"
                causes.append(Cause(f"it changes {printable(name)}", STATE_FIX, spoils=True, is_final=is_final))
            case "wrote" | "made" | "left":
                causes.append(Cause(f"it writes {printable(name) or 'a scratch file'}", _WRITE_FIX, spoils=True))
            case "shared":
                reason = f"its result shares a changeable {printable(name)} with its arguments or variables, and a server would return a copy"
                causes.append(Cause(reason, "return an index, a key or a copy instead"))
            case "inexact":
                causes.append(Cause("a part of its result cannot come back as it is", _RESULT_FIX))
    is_watched, log = bool(findings) and not call.function.accepts_differences, outcome.stdout + outcome.stderr
    if is_watched and (difference := call.function.lookups([call.arguments]).difference(findings, log=log)):
        causes.append(Cause(f"it {difference.detail}", difference.fix, spoils=True))
    for record in pieces_of(outcome.stderr):
        if isinstance(record, Record) and record.may_mislead:
            reason = f"it logs an exception or an object to {printable(record.name)}, and a server would return only its text"
            causes.append(Cause(reason, "log plain data, such as text, numbers, lists and dicts"))
    if (error := outcome.error) is not None:
        fix = "name the files that it reads in files=; `edge.call` shows the server's traceback"
        if version.work.function.successor_after(error):
            fix = 'give runtime="native"'
        # Not str(error), which may run the user's code on a server's fields.
        words = next((each for each in error.args if type(each) is str), "")
        causes.append(Cause(printable(f"on a server it raises {type(error).__name__}: {words}"), fix))
    return max(causes, key=lambda cause: (cause.is_final, cause.spoils), default=None)
