"""Reads a task's result as what each of its calls returned, raised, printed and wrote."""

import functools
import io
import json
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn, TextIO

from edgora.client.files.caches import is_cache
from edgora.client.files.outputs import Unfinished
from edgora.client.files.places import Places, without_report
from edgora.client.functions.array_uses import lacks_numpy
from edgora.client.functions.guest.calls import OUT_OF_MEMORY
from edgora.client.functions.guest.timings import put_back
from edgora.client.functions.values import Sent, decode, malformed
from edgora.client.programs.findings import Difference, Finding, Lookups, printable, read_findings
from edgora.client.programs.program import Program
from edgora.client.programs.records import CONTROL, as_text, pieces_of, split_prints
from edgora.client.programs.results import ProgramFailed, Result, differences
from edgora.client.raising import add_note, fix_shown
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import COMPARED_STREAMS

CALL_MARK = re.compile(rb"\x1d(\d{5})\x1d")
"""On the standard error of a native pack: the place of a call that begins."""
_ADDRESS = re.compile(r" at 0x[0-9a-f]{6,}")


class RemoteTraceback(Exception):
    """The `__cause__` of an exception that a function raised on a server. Its text is the traceback there."""


class Outcome(NamedTuple):
    """What one call returned or raised, and what it printed."""

    value: Any
    error: Exception | None = None
    stdout: str = ""
    stderr: str = ""

    save: Callable[[], None] | None = None
    """Saves the files of its task, unless another call of that task has done so."""
    findings: Sequence[Finding] = ()
    refusal: Callable[[str], Refused | None] | None = None
    """Given what it has printed, returns why the call would have gone otherwise at home, if it would."""
    files: Mapping[str, bytes] = {}
    """Those that its task has written."""

    def with_printed(self, stdout: str, stderr: str) -> "Outcome":
        return self._replace(stdout=self.stdout + stdout, stderr=self.stderr + stderr)

    def show(self) -> None:
        """Print what the call printed, and log what it logged. A terminal gets no control characters."""
        if self.stdout:
            _write(sys.stdout, self.stdout)
        for piece in pieces_of(self.stderr) if self.stderr else ():
            if isinstance(piece, str):
                _write(sys.stderr, piece)
            else:
                piece.handle()

    def unwrap(self) -> Any:
        """Print what the call printed, save its files, and return its value or raise its exception."""
        self.show()
        if self.refusal is not None and (refusal := self.refusal(self.stdout + as_text(self.stderr))) is not None:
            _raise_with_result(refusal, self)
        if self.save is not None:
            self.save()
        if self.error is not None:
            raise self.error
        return self.value


def _raise_with_result(refusal: Refused, outcome: Outcome) -> NoReturn:
    vars(refusal).update(value=outcome.value, files=dict(outcome.files))
    add_note(refusal, "nothing is lost: this error has the call's `value` and its `files`")
    with fix_shown():
        raise refusal from outcome.error


def _write(stream: TextIO | None, text: str) -> None:
    if stream is not None:
        encoding = getattr(stream, "encoding", None) or "utf-8"
        text = text.encode(encoding, "backslashreplace").decode(encoding)
        stream.write(CONTROL.sub("\ufffd", text) if stream.isatty() else text)


class _WrittenFiles:
    """The files of one task. They are saved once, and each of its calls learns if that has failed."""

    def __init__(self, batch: "Batch", files: Mapping[str, bytes], *, has_raised: bool) -> None:
        self._places, self.files, self._name = batch.places or Places((), ()), files, batch.program.name
        self._may_drop = batch.lookups is None
        self._has_raised, self._is_tried = has_raised, False
        self._refusal: Refused | None = None

    def save(self, outcome: Outcome) -> None:
        if not self._is_tried:
            self._is_tried = True
            try:
                self._places.save(self.files, self._name, has_raised=self._has_raised, may_drop=self._may_drop)
            except Refused as refusal:
                self._refusal = refusal
        if isinstance(self._refusal, Unfinished) and outcome.error is not None:
            vars(outcome.error).setdefault("files", dict(outcome.files))  # it may be frozen
            add_note(outcome.error, f"{self._refusal.detail}, but they are in `files`")
        elif self._refusal is not None:
            _raise_with_result(Refused(self._refusal.detail, field="outputs", fix=self._refusal.fix), outcome)


def _sections(stdout: bytes) -> tuple[int, int, int]:
    """An output is: what bypassed `sys.stdout`, binary data, a JSON document, and the sizes of the last two."""
    end = len(stdout) - 8
    middle = end - int.from_bytes(stdout[-4:])
    start = middle - int.from_bytes(stdout[-8:-4])
    if start < 0:
        raise malformed("it ends too early; did the function call os._exit?")
    return start, middle, end


def _add_printed(outcomes: list[Outcome], result: Result) -> bytes:
    """Give a verified native task's calls their prints and timings, which are in its log. Return the rest of that."""
    rest, lines = split_prints(result.stderr)
    server, doubted = result.delivery.executor, result.delivery.doubted_prints
    texts = {name: defaultdict[int, str](str) for name in (*COMPARED_STREAMS, "timings")}
    for name, entries in lines.items():
        for index, text in entries:
            if 0 <= index < len(outcomes):
                texts[name][index] += text
    for index, timings in texts["timings"].items():
        put_back(outcomes[index].value, timings)
    if outcomes and any(not texts[name] for name in doubted):
        lack = f"edgora: another server says that the function has printed text, and server {server} has sent none\n"
        outcomes[0] = outcomes[0].with_printed("", lack)
    for name in COMPARED_STREAMS:
        for index, text in texts[name].items():
            if name not in doubted:
                streams = (text, "") if name == "stdout" else ("", text)
            elif name == "stdout" or str in map(type, pieces_of(text)):
                streams = "", f"edgora: only server {server} vouches for this {name}:\n{text.removesuffix('\n')}\n"
            else:  # log records alone, which go to their loggers
                streams = "", text
            outcomes[index] = outcomes[index].with_printed(*streams)
    return rest


class Batch(NamedTuple):
    """Calls of one function that run as one task, in order."""

    program: Program
    calls: int
    sent: Sent
    has_arrays: bool = False
    places: Places | None = None
    lookups: Callable[[Sequence[bytes]], Lookups] | None = None
    """Those of encoded calls. None if the caller accepts differences."""
    items: Sequence[bytes] = ()
    is_resident: bool = False
    native_repeat: "Callable[[Outcome], Batch | None] | None" = None
    """For a single call: returns the task that repeats it natively, if its outcome shows that it needs that."""

    def given(self, item: bytes) -> "Batch":
        """Return a channel's batch as it reads the answer to one call."""
        return self._replace(items=[item])

    def outcomes(self, result: Result) -> list[Outcome]:
        """Return an outcome for each call that was made. Raises ProgramFailed if a limit or a crash left no answer."""
        if result.delivery.has_differed:
            raise self.failures(result)[0]
        has_answered = result.code in {ResultCode.MEMORY, ResultCode.TRAP} and result.exit_status in {0, OUT_OF_MEMORY}
        outcomes = self.read((result if has_answered else result.check()).stdout)
        stderr = _add_printed(outcomes, result)
        if outcomes and stderr:  # it has bypassed `sys.stderr`, as by a logging handler that an import has made
            written = CALL_MARK.sub(b"", stderr)
            lines = (line for line in io.BytesIO(written) if not line.endswith((b"\x1e\n", b"\x1f\n")))
            outcomes[0] = outcomes[0].with_printed("", b"".join(lines).decode(errors="replace"))
        if result.files:
            has_raised = any(each.error is not None for each in outcomes)
            files = _WrittenFiles(self, result.files, has_raised=has_raised)
            shown = without_report(result.files)
            outcomes = [each._replace(files=shown) for each in outcomes]
            outcomes = [each._replace(save=functools.partial(files.save, each)) for each in outcomes]
        return outcomes

    def failures(self, result: Result) -> list[ProgramFailed]:
        """Return the error of each call that a task has made whose servers differ, with the executor's value if any."""
        outcomes: list[Outcome] = []
        if (unconfirmed := result.unconfirmed) is not None:
            with suppress(Refused, ProgramFailed):  # `unpickle` is meant for what several servers vouch for
                outcomes = self._replace(sent=self.sent._replace(unpickle=False)).outcomes(unconfirmed)
        errors = differences(result, len(outcomes) or self.calls)
        for error, outcome in zip(errors, outcomes, strict=False):
            vars(error).update(value=outcome.value, files=dict(outcome.files))
            error.__cause__ = outcome.error
            error.__notes__[-1] = (
                f"unconfirmed: this error has the `value` and `files` of server {result.servers[0]} alone"
            )
        return errors

    def compared(self, stdout: bytes) -> tuple[tuple[bytes, str], object]:
        """Return what two servers' outputs must have in common, and what was printed. Raises Refused."""
        start, middle, end = _sections(stdout)
        try:
            # Numbers stay text, since 1 == 1.0 and 0.0 == -0.0.
            values, errors, printed, *found = json.loads(
                stdout[middle:end], parse_int=str.encode, parse_float=str.encode, object_pairs_hook=tuple
            )
            texts = stdout[:start], [each[:3] for each in printed if any(each[1:3])]
        except (ValueError, TypeError, RecursionError) as error:
            raise malformed(error) from None
        document = _ADDRESS.sub("", repr((values, errors))) if errors else repr(values)
        return (stdout[start:middle], document + repr(found)), texts

    def read(self, stdout: bytes) -> list[Outcome]:
        """Return an outcome for each call, from the task's output. Raises Refused if that is not an answer."""
        start, middle, end = _sections(stdout)
        match decode(stdout[middle:end], memoryview(stdout)[start:middle], self.sent):
            case [list(values), list(errors), list(printed), *rest] if min(1, self.calls) <= len(values) <= self.calls:
                outcomes = list(map(Outcome, values))
            case _:
                raise malformed("it has too many values, or none")
        for index in errors:
            match outcomes[index].value if type(index) is int and 0 <= index < len(outcomes) else None:
                case list([Exception() as error, str(text)]):
                    cause = RemoteTraceback("on the server:\n" + CONTROL.sub("\ufffd", text.rstrip()))
                    object.__setattr__(error, "__cause__", cause)  # it may be frozen
                    outcomes[index] = Outcome(None, error)
                    if self.has_arrays and lacks_numpy(error):
                        add_note(error, 'fix: with edge.limited(runtime="native"), it has numpy')
                case _:
                    raise malformed("a failed call has no exception")
        for entry in [*printed, [0, stdout[:start].decode(errors="replace"), ""]] if start else printed:
            match entry:
                case list([int(index), str(out), str(err), *timings]) if 0 <= index < len(outcomes):
                    outcomes[index] = outcomes[index].with_printed(out, err)
                    if timings:
                        put_back(outcomes[index].value, str(timings[0]))
                case _:
                    raise malformed("what was printed is not text")
        for entry in rest[0] if rest and type(rest[0]) is list else ():
            match entry:
                case list([int(index), found]) if 0 <= index < len(outcomes):
                    findings = read_findings(found)
                    refusal = functools.partial(self._refusal, index, findings, has_failed=index in errors)
                    outcomes[index] = outcomes[index]._replace(findings=findings, refusal=refusal)
                case _:
                    raise malformed("its findings belong to no call")
        return outcomes

    def _refusal(self, place: int, findings: Sequence[Finding], log: str, *, has_failed: bool) -> Refused | None:
        if self.lookups is None:
            return None
        found = self.lookups(self.items[place : place + 1]).difference(findings, log=log)
        for kind, name, _ in findings if self.is_resident and found is None else ():
            if kind == "changed":
                fix = "pass the state as an argument and return the new one, or use functools.cache for a cache"
                found = Difference(f"changes {printable(name)}, and a channel forgets that", fix)
            elif kind == "wrote" and not is_cache(name):
                fix = "return its content; or remove it, or make it with tempfile"
                found = Difference(f"writes {printable(name)}, and a channel returns no files", fix)
        return found and found.refusal(self.program.name, has_failed=has_failed)
