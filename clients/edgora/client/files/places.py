"""Where a function's `files` and `outputs` lie in its task, so that each path works there as its caller has spelt it."""

import os
import posixpath
import warnings
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path, PurePath
from typing import Any

from edgora.client.files.saving import save_files
from edgora.wire.errors import Refused
from edgora.wire.tasks.inputs import TEMP_FOLDER

__all__ = ["OutputPaths", "Places"]

OutputPaths = str | os.PathLike[str] | Iterable[str | os.PathLike[str]]
_OURS, _MOVED = ".edgora", ".edgora/written/"
"""The second is `MOVED` of the guest."""


class Places:
    """The paths of one function. Raises Refused for an output that could not be saved."""

    def __init__(self, files: Sequence[tuple[str | None, Path]], outputs: OutputPaths) -> None:
        spelt = _texts(outputs)
        paths = [*(PurePath(name or path) for name, path in files), *map(PurePath, spelt)]
        depth = max((PurePath(os.path.normpath(path)).parts.count("..") for path in paths), default=0)
        self._start = _OURS + "/_" * depth if depth else ""
        """The function's working folder. The root has no folder above it."""
        self.has_absolute = any(path.is_absolute() for path in paths)
        self.files = [(self._place(path if name is None else name), path) for name, path in files]
        # A file from elsewhere is also found by its bare name, unless that is taken.
        far = [path for name, path in files if name is None and (path.is_absolute() or ".." in path.parts)]
        bare = [(self._place(_absolute(path).name), path) for path in far]
        below: dict[str, list[str]] = {}
        for place, _path in (*self.files, *bare):
            top, _, rest = self._shown(place).partition("/")
            below.setdefault(top, []).append(rest)
        self.files += [(place, path) for place, path in bare if _is_free(path, below[self._shown(place)])]
        self._outputs = {self._place(text): _writable(text) for text in spelt}
        self._saved: set[str] = set()
        is_folder = (text.endswith(("/", os.sep)) or Path(text).is_dir() for text in spelt)
        folders = [self._place(text if next(is_folder) else PurePath(text).parent) for text in spelt]
        watched = [place for place in (*dict(self.files), *self._outputs) if _is_below(place, TEMP_FOLDER)]
        self.choices: dict[str, Any] = {}
        """For `guest.files`."""
        if depth or folders or watched:
            self.choices = {"folders": [self._start, *folders], "watched": watched}

    def _place(self, path: str | PurePath) -> str:
        path = PurePath(path)
        parts = path.parts[1:] if path.is_absolute() else (self._start, *path.parts)
        return posixpath.normpath(posixpath.join("/", *parts)).lstrip("/")

    def _shown(self, place: str) -> str:
        return posixpath.relpath(f"/{place}", f"/{self._start}")

    def is_output(self, path: str) -> bool:
        return any(_is_below(self._place(path), place) for place in self._outputs)

    def save(self, written: Mapping[str, bytes], user: str) -> None:
        """Save those of a task's files that lie in the outputs, and warn of the others. Raises Refused."""
        groups: dict[Path, dict[str, bytes]] = {}
        unasked, again = [], []
        for given, content in written.items():
            name = given.removeprefix(_MOVED)
            place = max((each for each in self._outputs if _is_below(name, each)), key=len, default=None)
            if place is None:
                unasked.append(self._shown(name) if name == given else f"/{name}")
                continue
            target = self._outputs[place]
            folder, rest = (target.parent, target.name) if name == place else (target, name[len(place) + bool(place) :])
            groups.setdefault(folder, {})[rest] = content
            again += [str(folder / rest)] * (name in self._saved)
            self._saved.add(name)
        try:
            for folder, files in groups.items():
                save_files(folder, files)
        except Refused as error:
            error.field = "outputs"
            raise
        if unasked:
            warnings.warn(
                f"{user} wrote {_some(unasked)}; to get a file, name it or its folder in outputs=", stacklevel=1
            )
        if again:
            warnings.warn(f"several calls of {user} wrote {_some(again)}, and only the last is kept", stacklevel=1)


def _is_free(path: Path, wanted: Sequence[str]) -> bool:
    """Whether a path can have its bare name, below which these paths are wanted. A folder can share it with others."""
    return wanted.count("") == 1 and all(path.is_dir() and not (path / rest).exists() for rest in wanted if rest)


def _is_below(name: str, place: str) -> bool:
    return not place or f"{name}/".startswith(f"{place}/")


def _some(names: Sequence[str]) -> str:
    return ", ".join(f"{name!r:.200}" for name in names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")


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
    is_kept = path.exists() and not path.is_dir() and (path.name.startswith(".") or not path.is_file())
    if is_kept or not (folder.is_dir() and os.access(folder, os.W_OK)):
        fix = "name a path in a folder that you can write to; a hidden file is never replaced"
        raise Refused(f"the output {text!r} cannot be written", field="outputs", fix=fix)
    return path
