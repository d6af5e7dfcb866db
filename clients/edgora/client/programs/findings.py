"""Reads the record of a Python run (`functions.guest.watch`), and says whether the run would have differed at home.

A server may have made the record up, to learn what the caller's machine has. So a name is looked up only if the code or
the arguments spell it, or if it lies below the working folder. Any other that the user's own code has asked for is
refused without a lookup.
"""

import os
import posixpath
import re
import struct
import sys
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from glob import escape, iglob
from itertools import islice
from pathlib import Path, PurePath
from typing import NamedTuple

import msgspec

from edgora.client.files.caches import is_cache
from edgora.foundation.decoding import prepared
from edgora.foundation.systems import is_null_device, portable_path, shell_line
from edgora.wire.errors import Refused

LOOKUPS = ("argv", "folder", "listed", "long", "missed", "pattern", "plot", "removed", "spelling", "variable", "zone")
"""The kinds of findings that concern the caller's surroundings."""
RECORD = ".edgora/record"
"""The file in which a script's findings come back, if it has any. `guest.script` has it too."""
_LONGEST_NAME, _MOST_NAMED = 1024, 20
_MOST_FINDINGS = {"missed": 100_000, "listed": 100_000, "pattern": 1_000, "variable": 1_000, "deep pattern": 30}
"""A lookup takes time, and one with `**` may walk through the whole working folder."""
_ABSOLUTE_PATH = re.compile(r"(?<![\w.:/<])/")
_ACCEPTING_FIX = "; or use edge.limited(accept_differences=True)"
"""`call` would refuse that keyword for a function that takes any."""
_PICTURES = (".eps", ".gif", ".jpeg", ".jpg", ".pdf", ".png", ".svg", ".tif", ".tiff", ".webp")
_ZONE_FIX = "name the zone, as by tz=ZoneInfo(...)"
_INPUT_FIX = "send it with `edgora submit - --module SCRIPT --yes` (stdin=), or give none with < " + os.devnull
_REMOVAL_FIX = "write a copy instead, or make it a function with outputs="


class Finding(NamedTuple):
    kind: str
    name: str
    number: int


class Difference(NamedTuple):
    """Why a run would not give what it gives at home. `detail` goes on from the name of the function or script."""

    detail: str
    fix: str
    field: str = "function"

    def refusal(self, user: str, *, is_script: bool = False, has_failed: bool = False) -> Refused:
        """A run that `has_failed` for the difference would only fail again if that were accepted."""
        accept = "; or give --accept-differences (accept_differences=True)" if is_script else _ACCEPTING_FIX
        field = "script" if is_script and self.field == "function" else self.field
        return Refused(f"{user} {self.detail}", field=field, fix=self.fix + ("" if has_failed else accept))


def read_findings(given: object) -> list[Finding]:
    """Return them from a server's JSON, which may be decoded already. Raises Refused."""
    try:
        decoded = msgspec.json.decode(given) if isinstance(given, bytes) else given
        return msgspec.convert(decoded, prepared(list[Finding]))
    except msgspec.DecodeError, UnicodeError, RecursionError:
        raise Refused("the server's record of the run cannot be read", field="result") from None


def printable(text: str) -> str:
    return "".join(filter(str.isprintable, text[:400]))


@dataclass(frozen=True, slots=True)
class Lookups:
    """What the findings of one run are compared with."""

    spelled: Sequence[bytes] = ()
    """Its code and arguments, as they were sent."""
    sent: Collection[str] = ()
    """The paths in the task of its files and outputs."""
    start: str = ""
    """The path in the task of its working folder."""
    script_folder: Path | None = None
    outputs: Collection[str] = ()
    """Those of `sent` whose changes are saved."""
    is_script: bool = False

    def difference(self, findings: Sequence[Finding], stdout: bytes | None = None, log: str = "") -> Difference | None:
        """Return the first, if there is any. `stdout` is that of a script, and `log` whatever else the run has printed."""
        counts = Counter("deep pattern" if kind == "pattern" and "**" in name else kind for kind, name, _ in findings)
        for kind, most in _MOST_FINDINGS.items():
            if counts[kind] > most:
                return Difference(f"looks for more than {most:,} names that it lacks", "send them in files=")
        written = {self._place(name) for kind, name, _ in findings if kind in {"wrote", "made"}}
        has_picture = any(kind == "wrote" and name.lower().endswith(_PICTURES) for kind, name, _ in findings)
        for kind, name, is_own in findings:
            if kind == "plot" and has_picture:
                continue
            if len(name) <= _LONGEST_NAME and "\0" not in name:
                if kind in {"missed", "listed", "pattern"}:
                    found = self._of_path(kind, name, written, is_own=bool(is_own))
                elif kind == "folder":
                    found = _of_working_folder(name, stdout, log, is_shown=bool(is_own))
                else:
                    found = self._of_process(kind, name, is_own, stdout)
                if found is not None:
                    return found
        return None

    def _of_process(self, kind: str, name: str, number: int, stdout: bytes | None) -> Difference | None:
        is_own = bool(number)
        as_argument = "pass it with --env (env=)" if stdout is not None else "pass its value as an argument"
        match kind:
            case "variable" if not name:
                return Difference("lists the environment variables, which are not sent", "read each by its name")
            case "variable" if name in os.environ if self._spells_variable(name, is_own=is_own) else is_own:
                return Difference(f"reads the environment variable {printable(name)}, which is not sent", as_argument)
            case "argv" if name or sys.argv[1:]:
                return Difference("reads sys.argv, which is not sent", as_argument)
            case "stdin" if not _has_no_input():
                fix = _INPUT_FIX if self.is_script else "read it yourself, and pass the text as an argument"
                return Difference("reads standard input, which is not sent", fix)
            case "removed" if self._is_sent(name) and not _is_among(self._place(name), self.outputs):
                fix = "name it or its folder in outputs=" if stdout is None else _REMOVAL_FIX
                return Difference(f"removes or renames {printable(name)}, which stays as it is here", fix)
            case "zone":
                return Difference(f"needs your time zone for {printable(name)}, which is not sent", _ZONE_FIX)
            case "long" if number != struct.calcsize("l"):
                detail = f"makes an array of the type {printable(name)!r}, whose items have another size in a task"
                return Difference(detail, 'use "q" or "Q", which have 8 bytes everywhere, or "i" or "I", which have 4')
            case "spelling" if os.altsep:
                detail = f"takes {printable(name)} apart, and a task's paths have no drives or backslashes"
                return Difference(detail, "pass a Path, or write a relative path with forward slashes")
            case "plot" if _has_screen():
                return Difference("shows a plot, and a server has no screen", "leave out show(), and call savefig")
            case "drew":
                detail = f"uses up a {printable(name)} that an earlier call got in the same state, so the values repeat"
                return Difference(detail, "pass a seed or a list, and make it inside the function")
            case "copy":
                detail = "changes a memory map, or arrays that share memory, and a server has separate copies"
                return Difference(detail, "return the values and write them at home, or pass copies")
            case "wrote" if stdout is not None and name.startswith("/tmp/") and not is_cache(name):  # noqa: S108 - the task's
                fix = "write it to the working folder; or remove it, or make it with tempfile"
                return Difference(f"leaves {printable(name)} behind, and a task's /tmp is not saved", fix)
        return None

    def _spells(self, word: str, *, flags: int = 0) -> bool:
        """Any code has `*` or `..` somewhere, so such a word must stand as in a text or a path."""
        text = re.escape(word.encode(errors="replace"))
        if any(map(str.isalnum, word)):
            pattern = rb"%b(?![a-zA-Z])(?<![a-zA-Z]%b)" % (text, text)
        else:
            pattern = rb"""%b(?=["'/\\\x94\0]|$)(?<=["'/\\\0-\x09]%b)""" % (text, text)
        return any(map(re.compile(pattern, flags).search, self.spelled))

    def _spells_variable(self, name: str, *, is_own: bool) -> bool:
        """Code may put a name together. A package must have been given it, or its first word, as a whole text."""
        words = [word for word in name.split("_") if word and not word.isdigit()]
        if not all(self._spells(word, flags=re.IGNORECASE) for word in words[:_MOST_NAMED]):
            return False
        texts = [each.encode(errors="replace") for each in (name, *words[:1], *(f"{each}_" for each in words[:1]))]
        # The last form is pickle's.
        forms = [
            form for text in texts for form in (b'"%b"' % text, b"'%b'" % text, b"%c%b\x94" % (len(text) % 256, text))
        ]
        return 0 < len(words) <= _MOST_NAMED and (
            is_own or any(form in each for each in self.spelled for form in forms)
        )

    def _place(self, name: str) -> str:
        return posixpath.normpath(posixpath.join("/", self.start, name)).lstrip("/")

    def _is_sent(self, name: str, *, or_above: bool = False) -> bool:
        place = self._place(name)
        return _is_among(place, self.sent) or (or_above and any(top.startswith(f"{place}/") for top in self.sent))

    def _of_path(self, kind: str, name: str, written: Collection[str], *, is_own: bool) -> Difference | None:
        if self._is_sent(name) or (not is_own and (name.endswith(".py") or is_cache(f"{name}/_"))):
            return None
        for path, root, may_look in self._home_paths(name, is_own=is_own):
            if not may_look or (kind == "pattern" and name.count("**") > 1):  # each further one multiplies the time
                return Difference(f"looks for {printable(name)}, which is not sent", self._fix(name, path), "files")
            if kind == "missed":
                found: Iterable[str] = [path] if os.path.lexists(path) else []
            else:
                found = iglob(path, recursive=True) if kind == "pattern" else _entries(path)  # noqa: PTH207 - it never raises
            for each in found:
                inner = (
                    name if kind == "missed" else portable_path(PurePath(os.path.relpath(each, root) if root else each))
                )
                if kind == "missed" or not (self._place(inner) in written or self._is_sent(inner, or_above=True)):
                    verb = "lists a folder with" if kind == "listed" else "looks for"
                    fix = self._fix(name, path, is_pattern=kind == "pattern")
                    if kind == "missed" and (pattern := _pattern_of_similar(name, path)):
                        fix += f"; for all such files, {self._fix(pattern, pattern, is_pattern=True)}"
                    return Difference(f"{verb} {printable(each)}, which is not sent", fix, "files")
        return None

    def _home_paths(self, name: str, *, is_own: bool) -> Iterator[tuple[str, str, bool]]:
        """Yield what a path may stand for at home, the folder that is then the task's root, and if it may be looked up."""
        path = PurePath(name)
        is_network = name.replace("\\", "/").startswith("//") or name.startswith("/net/")
        is_inside = ".." not in path.parts and not is_network
        if is_inside and not path.anchor:
            yield name, "", True
            return
        words = path.parts[bool(path.anchor) :]
        is_spelled = all(map(self._spells, words))
        if is_inside and not path.drive and (is_own or words):  # as from `abspath`, or a script's `__file__`
            yield name.lstrip("/") or ".", ".", True
            if self.script_folder is not None and is_spelled:
                yield str(self.script_folder / name.lstrip("/")), str(self.script_folder), True
        if (is_inside and path.is_relative_to(Path.cwd()) and len(Path.cwd().parts) > 1) or (
            words and is_spelled and not is_network
        ):
            yield name, "", True
        elif is_own and words and not name.startswith("/tmp/"):  # noqa: S108 - the task's
            top = str(PurePath(*path.parts[:2]))
            if is_network or not path.anchor or (self._spells(words[0]) and os.path.lexists(top)):
                yield name, "", False

    def _fix(self, name: str, path: str, *, is_pattern: bool = False) -> str:
        name, path = printable(name), printable(path)
        if "\\" in name:
            return "write the path with forward slashes, and name it in files="
        if not self.is_script:
            return f"give files=glob.glob({path!r}, recursive=True)" if is_pattern else f"give files=[{path!r}]"
        if is_pattern:
            matches = list(map(printable, islice(iglob(path, recursive=True), _MOST_NAMED + 1)))  # noqa: PTH207 - as above
            sent = matches if len(matches) <= _MOST_NAMED else [re.sub(r"/?[^/]*[*?[].*", "", path) or "."]
            return f"send it with {shell_line(*(word for each in sent for word in ('--file', each)))} (files=)"
        is_same = name.lstrip("/") == portable_path(PurePath(path))
        return f"send it with --file {path if is_same else f'{name}={path}'} (files=)"


def _pattern_of_similar(name: str, path: str) -> str:
    """Return "" unless there are more files like it. A run ends at the first that it misses, and each try is paid."""
    given = PurePath(name)
    if not given.suffix or given != PurePath(path):
        return ""
    is_below = not given.anchor and len(given.parts) > 1 and ".." not in given.parts
    folder = PurePath(escape(given.parts[0]), "**") if is_below else PurePath(escape(str(given.parent)))
    pattern = (folder / f"*{escape(given.suffix)}").as_posix()
    return pattern if len(list(islice(iglob(pattern, recursive=True), 2))) > 1 else ""  # noqa: PTH207 - it never raises


def _is_among(place: str, tops: Iterable[str]) -> bool:
    return any(not top or f"{place}/".startswith(f"{top}/") for top in tops)


def _of_working_folder(name: str, stdout: bytes | None, log: str, *, is_shown: bool) -> Difference | None:
    """`name` is an absolute path that the run has used. Without any, only its log explains why it has asked."""
    if stdout is not None:
        text = stdout.decode(errors="replace")
        is_shown = name in text if name else bool(_ABSOLUTE_PATH.search(text))
    if is_shown or not (name or _ABSOLUTE_PATH.search(log)):
        return Difference("depends on its working folder, and a task has its own", "use relative paths")
    return None


def _entries(folder: str) -> list[str]:
    try:
        return [os.path.normpath(Path(folder, name)) for name in sorted(os.listdir(folder)) if name != "__pycache__"]  # noqa: PTH208 - only the names
    except OSError:
        return []


def _has_no_input() -> bool:
    """A pipe that is empty does not count: more may come, or wait in the buffers of `sys.stdin`."""
    if sys.stdin is None or getattr(sys.stdin, "closed", False):
        return True
    try:
        return is_null_device(sys.stdin.fileno())
    except OSError, AttributeError:  # it is an object of the caller's, such as a StringIO
        return False


def _has_screen() -> bool:
    has_window = sys.platform != "linux" or not os.environ.keys().isdisjoint(("DISPLAY", "WAYLAND_DISPLAY"))
    return has_window or "ipykernel" in sys.modules
