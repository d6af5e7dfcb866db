"""From a file, a folder or a name on Hugging Face to an ONNX file on this machine."""

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from edgora.client.maps.progress import has_screen
from edgora.client.models import require_libraries
from edgora.client.models.cards import CARD, DEFAULTS, GRAPH, folder_for, is_whole
from edgora.foundation.systems import changed_ns
from edgora.wire.errors import NotFound, Refused, Unavailable

if TYPE_CHECKING:
    from edgora.client.models.convert import Saved
    from edgora.client.models.hub import Repository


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
        return Located(_with_tensors(Path(source)), Path(source).name, is_published=False)
    if isinstance(source, str) and source in DEFAULTS and not Path(source, CARD).is_file():
        return Located(ready_folder(source, progress=progress) / GRAPH, DEFAULTS[source].title, is_published=True)
    saved, folder, repository = _origin(source, progress)
    from edgora.client.models.convert import Conversion, explained

    is_published = any(saved.name == default.name for default in DEFAULTS.values())
    chosen = (repository and repository.chosen_file) or _choose(saved, "folder" if repository is None else "name")
    if chosen is None:
        folder = folder.with_name(f"{folder.name}--bare")
        if not (folder / GRAPH).is_file():
            with _new_folder(folder) as new, explained(saved):
                Conversion(saved, new, tells=_tells(progress)).write_bare()
        return Located(folder / GRAPH, saved.name, is_published)
    return Located(_with_tensors(_with_weights(saved, chosen)), saved.name, is_published)


def version_of(source: object) -> str:
    """Return what changes when a model's file or folder is saved anew. A name on Hugging Face keeps its first meaning."""
    versions = []
    if isinstance(source, str | os.PathLike):
        files = _files_in(Path(source)) if os.path.isdir(source) else [Path(source)]  # noqa: PTH112 - it never raises
        if not any(file.suffix.lower() == ".onnx" for file in files) and files[1:]:  # a training's logs do not count
            files = [file for file in files if file.suffix in {".json", ".safetensors"}]
        for file in files:
            with suppress(OSError, ValueError):
                versions.append((file.absolute(), (status := file.stat()).st_ino, status.st_size, changed_ns(status)))
    return sha256(repr(versions).encode()).hexdigest()


def _files_in(folder: Path) -> list[Path]:
    return sorted(file for pattern in ("*", "[!.]*/*") for file in folder.glob(pattern) if file.is_file())


def _tells(progress: ShowsDownload) -> bool:
    return progress is True or (progress is None and has_screen())


def _with_weights(saved: "Saved", graph: str) -> Path:
    from edgora.client.models.graphs import external_files

    for name in external_files(path := saved.path(graph)):
        saved.path(str(PurePosixPath(graph).parent / name))
    return path


def _with_tensors(path: Path) -> Path:
    """Return the file, or a copy of it that gives an array where it gives dicts."""
    require_libraries(for_file=True)
    from edgora.client.models.graphs import without_zipmap

    if (graph := without_zipmap(path)) is None:
        return path
    folder = folder_for("tensors", sha256(graph + os.fsencode(path.name)).hexdigest())
    if not (folder / path.name).is_file():
        with _new_folder(folder) as new:
            (new / path.name).write_bytes(graph)
    return folder / path.name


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
        if _tells(progress):
            sys.stderr.write(f"edgora: getting {default.name} ({default.licence}) from Hugging Face, once\n")
    saved, folder, repository = _origin(source, progress)
    named = repository.chosen_file if repository else ""
    if named:
        folder = folder.with_name(f"{folder.name}--{sha256(named.encode()).hexdigest()[:16]}")
    if is_whole(folder):
        return folder
    from edgora.client.models.convert import Conversion, explained
    from edgora.client.models.convert.exports import missing_libraries

    def own_graph() -> Path | None:
        # A folder's ONNX file may be older than its weights, so those come first where they can be used.
        has_weights = repository is None and "model.safetensors" in saved.files and not missing_libraries(saved)
        if not named and (has_weights or not conversion.obstacle):
            return None
        chosen = named or _choose(saved, "folder" if repository is None else "name")
        return _with_weights(saved, chosen) if chosen else None

    with _new_folder(folder) as new, explained(saved):
        conversion = Conversion(saved, new, tells=_tells(progress))
        card = conversion.write_ready(_exported_from(saved) if repository else saved, own_graph)
        if repository is not None:
            card = msgspec.structs.replace(card, licence=repository.licence, source=f"{saved.name}@{repository.commit}")
            if default is not None:
                card = msgspec.structs.replace(card, title=default.title, licence=default.licence)
        (new / CARD).write_bytes(msgspec.json.format(msgspec.json.encode(card)))
    return folder


def _exported_from(saved: "Saved") -> "Saved":
    """A repository with only an ONNX export often lacks its original's pooling and prompts, but names the original."""
    from edgora.client.models.hub import is_hub_name

    if any(name.endswith(("modules.json", "preprocessor_config.json", ".safetensors", ".bin")) for name in saved.files):
        return saved
    original = saved.json("config.json").get("_name_or_path", "")
    return _origin(original, progress=False).saved if is_hub_name(original) else saved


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
    name = path.resolve().name
    saved = Saved(name, [file.relative_to(path).as_posix() for file in _files_in(path)], path.joinpath)
    return _Origin(saved, folder_for(name, version_of(path)), None)


def _choose(saved: "Saved", kind: str) -> str | None:
    """Return the ONNX file to use, or None if there are only weights to convert."""
    graphs = sorted(name for name in saved.files if name.lower().endswith(".onnx") and "/." not in f"/{name}")
    if usual := [name for name in _USUAL_NAMES if name in graphs] or graphs[: len(graphs) == 1]:
        return usual[0]
    if graphs:
        fix = "give the path of one" if kind == "folder" else f"name one, as {saved.name}:{graphs[0]}"
        raise Refused(f"{saved.name} has {len(graphs)} ONNX files: {', '.join(graphs[:8])}", field="model", fix=fix)
    if not {"config.json", "modules.json"} & set(saved.files):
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
                if not all((folder / file.name).exists() for file in new.iterdir()):
                    shutil.rmtree(folder)  # somebody has deleted a part of it
                    new.rename(folder)
    except OSError as error:
        fix = "free some disk space, or name another folder in EDGORA_MODEL_CACHE"
        raise Unavailable(
            f"{error.filename or folder.parent}: {error.strerror or error}", field="model", fix=fix
        ) from None
