"""A model's files as its maker's library has saved them, and the refusal of settings that are not understood."""

import json
from collections.abc import Callable, Collection, Mapping
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from edgora.wire.errors import Refused

CARD_FIX = "prepare the input yourself and use `edge.model`, or make a folder with model.onnx and card.json"


class Saved(NamedTuple):
    """In a folder or on Hugging Face."""

    name: str
    files: Collection[str]
    path: Callable[[str], Path]

    def json(self, file: str) -> Any:
        if file not in self.files:
            raise Refused(f"{self.name} has no {file}", field="model", fix=CARD_FIX)
        return json.loads(self.path(file).read_bytes())

    def within(self, folder: str) -> "Saved":
        prefix = "".join(f"{part}/" for part in PurePosixPath(folder).parts)
        files = [name.removeprefix(prefix) for name in self.files if name.startswith(prefix)]
        return Saved(self.name, files, lambda name: self.path(prefix + name))

    def settings(self, file: str, known: str, only: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Return what a file sets, if it is there. `known` lists the keys that may have any value, and `only` the others."""
        given = self.json(file) if file in self.files else {}
        given = {key: value for key, value in given.items() if value not in (None, {}, []) and not key.startswith("_")}
        for key, value in given.items():
            if key not in known.split() and (only or {}).get(key) != value:
                raise self.not_understood(file, key, value)
        return given

    def not_understood(self, file: str, key: str, value: object) -> Refused:
        detail = f"{file} of {self.name} has {key} = {value!r:.100}, which Edgora cannot follow"
        return Refused(detail, field="model", fix=f"remove it if it has no effect; or {CARD_FIX}")
