"""The names that callers can run. A name is only ever looked up here: the SDK would take it for a path or a download."""

import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

import msgspec

from edgora import kernels
from edgora.client.tools import CARD, DEFAULTS, purpose_of, read_card, require_libraries
from edgora.gateway.spool import Folder
from edgora.wire.errors import Conflict, NotFound, Refused

Kind = Literal["kernel", "module", "script", "model", "classify", "detect", "embed", "weights"]

READY_MODELS: tuple[Kind, ...] = ("classify", "detect", "embed")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")
_KINDS: Mapping[str, Kind] = {".wasm": "module", ".py": "script", ".pyz": "script", ".onnx": "model"}
_WEIGHTS = (".data", ".onnx_data")
"""How torch and optimum end the name of a model's second file."""
_MOST_UPLOADS = 256


class Upload(msgspec.Struct, frozen=True):
    """What is stored of an `Entry` that a caller has sent."""

    kind: Kind
    path: Path
    folder: Folder
    weights: tuple[str, ...]
    is_outdated: bool

    def entry(self) -> "Entry":
        name = self.path.name
        return Entry(name, self.kind, self.path, self.folder, weights=self.weights, is_outdated=self.is_outdated)


@dataclass(slots=True)
class Entry:
    name: str
    kind: Kind
    path: Path | None = None
    """None for what comes with Edgora."""
    upload: Folder | None = None
    """Set if a caller sent it. Jobs refer to their entry, so the file outlasts one that is replaced meanwhile."""
    opened: dict[str, Any] = field(default_factory=dict)
    """The SDK's models, by their limits."""
    ready: "Entry | None" = None
    """The same folder for photos or texts, if it says how to prepare them."""
    weights: tuple[str, ...] = ()
    """The uploads that an uploaded model has taken as its weights."""
    is_outdated: bool = False
    """Whether other weights were uploaded since."""

    def as_upload(self) -> Upload | None:
        if self.path is None or self.upload is None:
            return None
        return Upload(self.kind, self.path, self.upload, self.weights, self.is_outdated)


def _as_ready(name: str, folder: Path) -> Entry | None:
    if (folder / "modules.json").is_file():
        return Entry(name, "embed", folder)
    with suppress(OSError, ValueError, AttributeError):
        if (kind := purpose_of(json.loads((folder / "config.json").read_bytes()))) != "embed":
            return Entry(name, kind, folder)
    return None


def _obstacle_to_ready_models() -> Refused | None:
    try:
        require_libraries()
    except Refused as error:
        return error
    return None


def _kind_of(name: str) -> Kind | None:
    return _KINDS.get(Path(name).suffix.lower())


class Catalogue:
    def __init__(
        self, offered: Mapping[str, Path], uploads: Sequence[Upload], save: Callable[[Sequence[Upload]], None]
    ) -> None:
        """`offered` are the owner's files, which replace `uploads` of the same name. Raises Refused."""
        self._save = save
        self.entries = {name: Entry(name, "kernel") for name in kernels.names()}
        self.entries |= {name: Entry(name, name) for name in READY_MODELS}
        for name, path in offered.items():
            kind = "model" if path.is_dir() else _kind_of(path.name)
            if (path / CARD).is_file():
                kind = read_card(path).task
            if not path.exists():
                raise Refused(f"{path}: No such file or directory", field="offer")
            if kind is None:
                raise Refused(f"{path} is not one of {', '.join(_KINDS)}, nor a model's folder", field="offer")
            if name in READY_MODELS and path.is_dir() and kind in {name, "model"}:
                self.entries[name].path = path
            elif name in self.entries or not _NAME.fullmatch(name):
                raise Refused(f"{name!r} cannot be its name", field="offer", fix=f"give another: --offer mine={path}")
            else:
                self.entries[name] = Entry(name, kind, path, ready=_as_ready(name, path) if kind == "model" else None)
        self._withheld: dict[str, Entry] = {}
        """The ready models, if they cannot run here. They are not listed, and a request for one is told `_obstacle`."""
        self._obstacle = _obstacle_to_ready_models()
        if self._obstacle is not None:
            self._withheld = self.of_kinds(*READY_MODELS)
            self.entries = {name: entry for name, entry in self.entries.items() if entry.kind not in READY_MODELS}
            for entry in self.entries.values():
                entry.ready = None
        self._built_in = len(self.entries)
        for upload in uploads:
            self.entries.setdefault(upload.path.name, upload.entry())

    def uploaded(self, upload: Upload) -> Entry:
        """Return the entry of an upload, although it may have been replaced or deleted."""
        entry = self.entries.get(upload.path.name)
        return entry if entry is not None and entry.upload is upload.folder else upload.entry()

    def get(self, name: str) -> Entry:
        if name not in self.entries:
            self._refuse_withheld(name)
            fix = f"name one of {', '.join(list(self.entries)[:30])}, or upload yours with PUT /v1/programs/NAME"
            raise NotFound(f"nothing here is called {name[:100]!r}", field="name", fix=fix)
        return self.entries[name]

    def of_kinds(self, *kinds: Kind) -> dict[str, Entry]:
        both = (one for entry in self.entries.values() for one in (entry.ready, entry))
        return {entry.name: entry for entry in both if entry is not None and entry.kind in kinds}

    def among(self, *kinds: Kind, name: str) -> Entry:
        """Like `get`, for a protocol that has only models."""
        found = self.of_kinds(*kinds)
        for task, default in DEFAULTS.items():  # unless the owner has put another model in its place
            is_meant = name.lower() in {default.name.lower(), default.name.lower().partition("/")[2]}
            if is_meant and name not in found and task in found and found[task].path is None:
                return found[task]
        if name not in found:
            self._refuse_withheld(name)
            fix = f"name one of {', '.join(list(found)[:30])}"
            if not found and self._obstacle is not None:
                fix = f"get the ready models: {self._obstacle.fix}"
            raise NotFound(f"there is no model {name[:100]!r} for this request", field="model", fix=fix)
        return found[name]

    def check_upload(self, name: str) -> Kind:
        """Return what a file of this name is. Raises Refused if it may not be uploaded."""
        kind = "weights" if name.endswith(_WEIGHTS) else _kind_of(name)
        if not _NAME.fullmatch(name) or kind is None:
            fix = f"use letters, digits, '.', '_' and '-', and end it with one of {', '.join((*_KINDS, *_WEIGHTS))}"
            raise Refused(f"{name[:100]!r} cannot be the name of a program", field="name", fix=fix)
        if name in self.entries:
            self._check_uploaded(name)
        elif len(self.entries) - self._built_in >= _MOST_UPLOADS:
            raise Conflict(f"{_MOST_UPLOADS} programs are uploaded", field="name", fix="DELETE one")
        return kind

    def add(self, entry: Entry) -> None:
        self.check_upload(entry.name)
        entries = self.entries | {entry.name: entry}
        for name in entry.weights:  # so that a later model never gets an earlier one's
            entries.pop(name, None)
        for other in entries.values():
            other.is_outdated |= entry.name in other.weights
        self._replace(entries)

    def delete(self, name: str) -> None:
        self._check_uploaded(name)
        self._replace({other: entry for other, entry in self.entries.items() if other != name})

    def _refuse_withheld(self, name: str) -> None:
        if name in self._withheld and self._obstacle is not None:
            raise Refused(f"{name} cannot run here: {self._obstacle.detail}", field="model", fix=self._obstacle.fix)

    def _replace(self, entries: dict[str, Entry]) -> None:
        """Save first, since the file of an entry goes with its last reference."""
        self._save([upload for entry in entries.values() if (upload := entry.as_upload())])
        self.entries = entries

    def _check_uploaded(self, name: str) -> None:
        if self.get(name).upload is None:
            raise Conflict(f"{name} is the gateway's own, and callers cannot change it", field="name")
