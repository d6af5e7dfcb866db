"""From a file, a folder or a name on Hugging Face to an ONNX file on this machine."""

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from edgora.client.maps.progress import has_screen
from edgora.client.models import require_libraries
from edgora.client.models.cards import CARD, DEFAULTS, GRAPH, TOKENIZER, folder_for, is_whole
from edgora.wire.errors import NotFound, Refused, Unavailable

if TYPE_CHECKING:
    from edgora.client.models.convert import Saved
    from edgora.client.models.hub import Repository

__all__ = ["Located", "ShowsDownload", "locate", "ready_folder"]

ShowsDownload = bool | Callable[[int, int], None] | None
"""Whether to show a bar on stderr, or a callback for the bytes done and due of each file. None: on a terminal only."""

_USUAL_NAMES = (GRAPH, f"onnx/{GRAPH}")


class Located(NamedTuple):
    path: Path
    name: str
    is_published: bool
    """Whether it is one of the defaults, which anybody can download."""


class _Origin(NamedTuple):
    saved: "Saved"
    folder: Path
    """Where its conversion is kept."""
    repository: "Repository | None"


def locate(source: str | os.PathLike[str], progress: ShowsDownload = None) -> Located:
    """Find, download or convert a model. Its external weights are then beside it. Raises Refused or Unavailable."""
    given: object = source
    if not isinstance(given, str | os.PathLike):
        fix = "give the path of a file or folder, or a name on Hugging Face"
        raise Refused(f"a {type(source).__name__} is not a model", field="model", fix=fix)
    if Path(source).is_file():
        return Located(Path(source), Path(source).name, is_published=False)
    if isinstance(source, str) and source in DEFAULTS and not Path(source, CARD).is_file():
        return Located(ready_folder(source, progress=progress) / GRAPH, DEFAULTS[source].title, is_published=True)
    saved, folder, repository = _origin(source, progress)
    from edgora.client.models.convert import bare_graph
    from edgora.client.models.graphs import external_files

    is_published = any(saved.name == default.name for default in DEFAULTS.values())
    chosen = (repository and repository.chosen_file) or _choose(saved, "folder" if repository is None else "name")
    if chosen is None:
        folder = folder.with_name(f"{folder.name}--bare")
        if not (folder / GRAPH).is_file():
            graph = bare_graph(saved)
            with _new_folder(folder) as new:
                (new / GRAPH).write_bytes(graph)
        return Located(folder / GRAPH, saved.name, is_published)
    path = saved.path(chosen)
    if repository is not None:
        for name in external_files(path):
            repository.path(str(PurePosixPath(chosen).parent / name))
    return Located(path, saved.name, is_published)


def ready_folder(source: str | os.PathLike[str], *, progress: ShowsDownload = None) -> Path:
    """Return the folder of a ready model, after downloading and converting it if need be.

    `source` is "classify", "embed" or "detect" for the default; a name on Hugging Face; or a folder. Raises Refused, or
    Unavailable if Hugging Face cannot be reached.
    """
    if (Path(source) / CARD).is_file():
        return Path(source)
    default = next((default for task, default in DEFAULTS.items() if source in (task, default.name)), None)
    if default is not None:
        source = default.name
        if is_whole(folder := folder_for(default.name, default.revision)):
            return folder
        if progress is True or (progress is None and has_screen()):
            sys.stderr.write(f"edgora: getting {default.name} ({default.licence}) from Hugging Face, once\n")
    saved, folder, repository = _origin(source, progress)
    if is_whole(folder):
        return folder
    from edgora.client.models.convert import ready_graph

    graph, card = ready_graph(saved)
    if repository is not None:
        card = msgspec.structs.replace(card, licence=repository.licence, source=f"{saved.name}@{repository.commit}")
        if default is not None:
            card = msgspec.structs.replace(card, title=default.title, licence=default.licence)
    if card.task == "embed" and TOKENIZER not in saved.files:
        raise Refused(f"{saved.name} has no {TOKENIZER}", field="model")
    tokenizer = saved.path(TOKENIZER) if card.task == "embed" else None
    with _new_folder(folder) as new:
        (new / GRAPH).write_bytes(graph)
        (new / CARD).write_bytes(msgspec.json.format(msgspec.json.encode(card)))
        if tokenizer is not None:
            shutil.copyfile(tokenizer, new / TOKENIZER)
    return folder


def _origin(source: str | os.PathLike[str], progress: ShowsDownload) -> _Origin:
    require_libraries()
    from edgora.client.models.convert import Saved
    from edgora.client.models.hub import Repository, is_hub_name

    if is_hub_name(source):
        repository = Repository(str(source), has_screen() if progress is None else progress)
        saved = Saved(repository.name, repository.files, repository.path)
        return _Origin(saved, folder_for(repository.name, repository.commit), repository)
    path = Path(source)
    if path.is_file():
        fix = f"name a folder with {CARD}, or one as transformers saves it; `edge.model` runs any ONNX file"
        raise Refused(f"{path} is a file, which does not say how to prepare its input", field="model", fix=fix)
    if not path.is_dir():
        fix = "give the path of an ONNX file or of its folder, or OWNER/NAME on Hugging Face"
        raise NotFound(f"{path}: No such file or directory", field="model", fix=fix)
    found = sorted(file for pattern in ("*", "*/*") for file in path.glob(pattern) if file.is_file())
    versions = [(file.absolute(), (status := file.stat()).st_size, status.st_ctime_ns) for file in found]
    name = path.resolve().name
    saved = Saved(name, [file.relative_to(path).as_posix() for file in found], path.joinpath)
    return _Origin(saved, folder_for(name, sha256(repr(versions).encode()).hexdigest()), None)


def _choose(saved: "Saved", kind: str) -> str | None:
    """Return the ONNX file to use, or None if there are only weights to convert."""
    graphs = sorted(name for name in saved.files if name.lower().endswith(".onnx") and "/." not in f"/{name}")
    if usual := [name for name in _USUAL_NAMES if name in graphs] or graphs[: len(graphs) == 1]:
        return usual[0]
    if graphs:
        fix = "give the path of one" if kind == "folder" else f"name one, as {saved.name}:{graphs[0]}"
        raise Refused(f"{saved.name} has {len(graphs)} ONNX files: {', '.join(graphs[:8])}", field="model", fix=fix)
    if "config.json" not in saved.files:
        raise Refused(f"{saved.name} has no ONNX file, and no config.json to make one from", field="model")
    return None


@contextmanager
def _new_folder(folder: Path) -> Iterator[Path]:
    """The folder appears whole or not at all. Of several processes that make it at once, the first wins."""
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".") as temporary:
            new = Path(temporary, "model")
            new.mkdir()
            yield new
            try:
                new.rename(folder)
            except OSError:
                if not all((folder / file.name).is_file() for file in new.iterdir()):
                    shutil.rmtree(folder)  # somebody has deleted a part of it
                    new.rename(folder)
    except OSError as error:
        fix = "make room, or name another folder in EDGORA_MODEL_CACHE"
        raise Unavailable(f"{folder.parent}: {error.strerror}", field="model", fix=fix) from None
