"""Where a function's `files` and `outputs` lie in its task, so that each path works there as its caller has spelt it."""

import os
import posixpath
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path, PurePath
from typing import Any

import msgspec

from edgora.client.files.caches import is_cache
from edgora.client.files.databases import JOURNAL_SUFFIXES, MAGIC
from edgora.client.files.outputs import OURS, Outputs, Report, Unfinished, enclosing, some
from edgora.foundation.decoding import prepared
from edgora.foundation.systems import portable_path
from edgora.wire.errors import Refused
from edgora.wire.tasks.inputs import TEMP_FOLDER

OutputPaths = str | os.PathLike[str] | Iterable[str | os.PathLike[str]]
_OURS, _MOVED, _REPORT = ".edgora", ".edgora/written/", ".edgora/report"
"""The guest has the last two as `MOVED` and `REPORT`."""


class Places:
    """The paths of one function. Raises Refused for an output that could not be saved."""

    def __init__(self, files: Sequence[tuple[str | None, Path]], outputs: OutputPaths) -> None:
        spelt = _texts(outputs)
        paths = [*(PurePath(name or path) for name, path in files), *map(PurePath, spelt)]
        depth = max((PurePath(os.path.normpath(path)).parts.count("..") for path in paths), default=0)
        self.start = _OURS + "/_" * depth if depth else ""
        """The function's working folder. The root has no folder above it."""
        self.has_absolute = any(path.root for path in paths)
        _check_drives(paths)
        self.files = [(self._place(path if name is None else name), path) for name, path in files]
        # A file from elsewhere is also found by its bare name, unless that is taken.
        far = [path for name, path in files if name is None and (path.root or ".." in path.parts)]
        bare = [(self._place(_absolute(path).name), path) for path in far]
        below: dict[str, list[str]] = {}
        for place, _path in (*self.files, *bare):
            top, _, rest = self._shown(place).partition("/")
            below.setdefault(top, []).append(rest)
        self._outputs = {self._place(text): _writable(text) for text in spelt}
        bare = [(place, path) for place, path in bare if _is_free(path, below[self._shown(place)])]
        self.files += [(place, path) for place, path in bare if not self._hides_output(place, path)]
        self.sent, self.output_places = [*dict(self.files), *self._outputs], list(self._outputs)
        self.outputs = Outputs(self._outputs, dict(self.files))
        is_folder = (text.endswith(("/", os.sep)) or Path(text).is_dir() for text in spelt)
        folders = [self._place(text if next(is_folder) else PurePath(text).parent) for text in spelt]
        watched = [place for place in (*dict(self.files), *self._outputs) if _is_below(place, TEMP_FOLDER)]
        watched += [place + suffix for place in watched if place in self._outputs for suffix in JOURNAL_SUFFIXES]
        self.choices: dict[str, Any] = {}
        """For `guest.files`."""
        if depth or folders or watched:
            self.choices = {"folders": [self.start, *folders], "watched": watched}
        if spelt:
            self.choices |= {"outputs": list(self._outputs), "sent": list(dict(self.files)), "ours": OURS}

    def choices_with_stand_ins(self) -> dict[str, Any]:
        """Return `choices` for a task that also has the stand-ins of `outputs`."""
        folders, empty = [*self.choices["folders"], *self.outputs.folders], self.outputs.empty_files
        return self.choices | {"folders": folders, "sent": [*self.choices["sent"], *empty]}

    def _hides_output(self, place: str, path: Path) -> bool:
        """Whether a file's bare name is that of another file, which is an output."""
        namesake = Path(self._shown(place))
        return self.is_output(str(namesake)) and namesake.exists() and namesake.resolve() != path.resolve()

    def _place(self, path: str | PurePath) -> str:
        return posixpath.normpath(posixpath.join("/", self.start, portable_path(PurePath(path)))).lstrip("/")

    def _shown(self, place: str) -> str:
        return posixpath.relpath(f"/{place}", f"/{self.start}")

    def is_output(self, path: str) -> bool:
        return any(_is_below(self._place(path), place) for place in self._outputs)

    def save(
        self, written: Mapping[str, bytes], user: str, *, has_raised: bool = False, may_drop: bool = False
    ) -> None:
        """Save those of a task's files that lie in the outputs. Raises Refused, also for others unless it `may_drop` them."""
        asked, unasked = {}, {}
        for given, content in written.items():
            if given == _REPORT:
                continue
            name = given.removeprefix(_MOVED)
            place = enclosing(name, self._outputs)
            if place is None and name.endswith(JOURNAL_SUFFIXES):  # it is merged into its database
                is_journal = written.get(given.rpartition("-")[0], b"").startswith(MAGIC)
                place = enclosing(name.rpartition("-")[0], self._outputs) if is_journal else None
            if place is None or (name != given and not _is_below(place, TEMP_FOLDER)):
                unasked[self._shown(name) if name == given else f"/{name}"] = content
            else:
                asked[name] = content
        try:
            report = msgspec.json.decode(written.get(_REPORT, b"{}"), type=prepared(Report))
            unsaved = self.outputs.save(asked, report, unasked, user, has_raised=has_raised)
        except msgspec.DecodeError, UnicodeError:
            raise Refused(f"the server's report on the files of {user} cannot be read", field="outputs") from None
        except Refused as error:
            error.field = "outputs"
            raise
        if lost := [name for name in unasked if not is_cache(name)]:
            fix = "to get a file, name it or its folder in outputs=; remove a scratch file, or make it with tempfile"
            unsaved.append((f"wrote {some(lost)}, which is not among its outputs", fix))
        for detail, fix in () if may_drop else unsaved:
            raise Unfinished(
                f"{user} {detail}", field="outputs", fix=f"{fix}; or use edge.limited(accept_differences=True)"
            )


def without_report(written: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return a task's files without the guest's report, and those from /tmp under their paths."""
    return {name.replace(_MOVED, "/", 1): content for name, content in written.items() if name != _REPORT}


def _check_drives(paths: Sequence[PurePath]) -> None:
    """A task has no drives. Raise Refused if that would put one path at or below another."""
    on_drives = {PurePath(portable_path(path)): path for path in paths if path.drive}
    for path in (path for path in paths if path.drive):
        bare = PurePath(portable_path(path))
        for other in filter(None, map(on_drives.get, (bare, *bare.parents))):
            if not path.is_relative_to(other):
                detail = f"{other} and {path} would overlap, because a task has no drives"
                raise Refused(detail, field="files", fix="rename one, or give it as a relative path")


def _is_free(path: Path, wanted: Sequence[str]) -> bool:
    """Whether a path can have its bare name, below which these paths are wanted. A folder can share it with others."""
    return wanted.count("") == 1 and all(path.is_dir() and not (path / rest).exists() for rest in wanted if rest)


def _is_below(name: str, place: str) -> bool:
    return not place or f"{name}/".startswith(f"{place}/")


def _absolute(path: Path) -> Path:
    return Path(os.path.abspath(path))  # noqa: PTH100 - resolve() would follow a link, and lose its name


def _texts(outputs: Any) -> list[str]:
    is_many = isinstance(outputs, Iterable) and not isinstance(outputs, str | bytes | Mapping)
    texts = [os.fspath(each) if isinstance(each, os.PathLike) else each for each in (outputs if is_many else [outputs])]
    for text in texts:
        if not isinstance(text, str) or not text or "\0" in text or "*" in text:
            fix = 'give the paths of files or folders, such as ["model.pt", "plots/"]'
            raise Refused(f"outputs cannot have {text!r:.60}", field="outputs", fix=fix)
    return texts


def _writable(text: str) -> Path:
    """Return where an output is saved, whatever the working folder is by then."""
    path = Path(text).resolve()
    folder = next(each for each in (path, *path.parents) if each.is_dir() or (each != path and each.exists()))
    is_special = path.exists() and not (path.is_dir() or path.is_file())
    if is_special or not (folder.is_dir() and os.access(folder, os.W_OK)):
        fix = "name a file or folder in a folder that you can write to"
        raise Refused(f"the output {text!r} cannot be written", field="outputs", fix=fix)
    return path
