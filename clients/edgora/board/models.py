"""The ready models that the page offers: one for each of classify, detect and embed.

    GET  /models/TASK                  its card, digest, manifest and limits; 404 before a download, 503 during one
    POST /models/TASK                  download it
    GET  /models/TASK/tokenizer.json
    GET  /models/TASK/chunk?at=…       a part of the ONNX file, which the page hands to a server that lacks it

The board holds no key, so it uploads nothing itself.
"""

import os
import re
import threading
from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import FileResponse, Response
from starlette.routing import Route

from edgora.board.faults import HEADER, require_same_origin
from edgora.client.amounts import format_bytes
from edgora.client.models import require_libraries
from edgora.client.models.cards import DEFAULTS, GRAPH, TOKENIZER, cache_folder, cached_folder, read_card
from edgora.client.models.limits import first_offer
from edgora.client.models.sources import ready_folder
from edgora.foundation.container_advice import step_for_extra
from edgora.wire.errors import EdgoraError, NotFound, Refused, Unavailable
from edgora.wire.tasks.files import CHUNK_BYTES, MEDIA_TYPE, Manifest

_INPUT_BYTES: Final = 2**21
"""Enough for one photo as a detector takes it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BoardModel:
    """A model as /board.json lists it."""

    task: str
    title: str
    licence: str
    featured: bool
    """Whether the board was started with it, and has it. The page then begins with it."""


class ServedModels:
    """Where each task's model is on this machine. Its methods block, and may be called from several threads."""

    def __init__(self, sources: Iterable[str] = ()) -> None:
        """`sources` are tasks, which stand for their defaults, or folders. Raises Refused."""
        self._folders: dict[str, Path] = {}
        self._featured: set[str] = set()
        for source in sources:
            task = source if source in DEFAULTS else read_card(Path(source)).task
            self._featured.add(task)
            if source not in DEFAULTS:
                self._folders[task] = Path(source)
        self._lock = threading.Lock()
        self._descriptions: dict[Path, bytes] = {}
        self._obstacles: dict[str, EdgoraError] = {}
        """Why a task's model is not here: it is being downloaded, or that has failed."""
        self._downloading: set[str] = set()

    def listing(self) -> list[BoardModel]:
        """Return the models that the board has, or can download."""
        models = []
        for task, default in DEFAULTS.items():
            if self._find(task) is None and _obstacle_to_downloads() is not None:
                continue
            named = read_card(self._folders[task]) if task in self._folders else default
            featured = task in self._featured and self._find(task) is not None
            models.append(BoardModel(task=task, title=named.title, licence=named.licence, featured=featured))
        return models

    def fix(self) -> str | None:
        """Return how to get the models that `listing` leaves out, if there are any."""
        obstacle = None if all(map(self._find, DEFAULTS)) else _obstacle_to_downloads()
        return obstacle.fix if obstacle else None

    def _find(self, task: str) -> Path | None:
        if task not in DEFAULTS:
            raise NotFound(f"no model is called {task!r}", field="model", fix=f"name one of {', '.join(DEFAULTS)}")
        return self._folders.get(task) or cached_folder(task)

    def folder(self, task: str) -> Path:
        """Raises NotFound, or Unavailable during a download, or what ended the last one."""
        if (folder := self._find(task)) is not None:
            return folder
        if (obstacle := self._obstacles.get(task)) is not None:
            raise obstacle.with_traceback(None)
        fix = self.fix() or f"choose it once in Try it, or POST to /models/{task} with {HEADER}: 1"
        raise NotFound(f"the board has not downloaded {DEFAULTS[task].title} yet", field="model", fix=fix)

    def description(self, task: str) -> bytes:
        """Return the JSON from which a client can order a run. The file is hashed once."""
        folder = self.folder(task)
        with self._lock:
            if folder not in self._descriptions:
                self._descriptions[folder] = _describe(folder)
            return self._descriptions[folder]

    def download(self, task: str) -> None:
        """Begin to download a default model, unless it is here or on its way. Raises Refused."""
        with self._lock:
            if self._find(task) is not None or task in self._downloading:
                return
            if (obstacle := _obstacle_to_downloads()) is not None:
                raise obstacle
            self._downloading.add(task)
            self._note_progress(task, 0, 0)
        threading.Thread(target=self._download, args=(task,), daemon=True).start()  # Ctrl-C does not wait for it

    def _download(self, task: str) -> None:
        try:
            ready_folder(task, progress=lambda done, total: self._note_progress(task, done, total))
            del self._obstacles[task]
        except EdgoraError as error:  # as a refusal, so that pages stop waiting
            self._obstacles[task] = Refused(error.detail, field="model", fix=error.fix)
        except BaseException:
            self._obstacles[task] = Refused("the download has failed", field="model", fix="see the board's log")
            raise
        finally:
            self._downloading.discard(task)

    def _note_progress(self, task: str, done: int, total: int) -> None:
        default = DEFAULTS[task]
        how_far = f": {format_bytes(done)} of {format_bytes(total)}" if total else ""
        self._obstacles[task] = Unavailable(f"the board downloads {default.title} ({default.licence}), once{how_far}")


def _obstacle_to_downloads() -> Refused | None:
    try:
        require_libraries()
    except Refused as error:
        return error
    if os.access(next(filter(os.path.exists, (cache_folder(), *cache_folder().parents))), os.W_OK):
        return None
    fix = step_for_extra("models") or "name a folder that it can write to in EDGORA_MODEL_CACHE"
    return Refused(f"the board cannot store models in {cache_folder()}", field="model", fix=fix)


def _describe(folder: Path) -> bytes:
    whole, hashes = sha256(), []
    try:
        with (folder / GRAPH).open("rb") as graph:
            while chunk := graph.read(CHUNK_BYTES):
                whole.update(chunk)
                hashes.append(sha256(chunk).digest())
            size = graph.tell()
    except OSError as error:
        raise Refused(f"the model's {GRAPH} cannot be read: {error.strerror}", field="model") from None
    manifest = Manifest.of(size, b"".join(hashes), sealed=False).packed
    document = {
        "card": read_card(folder),
        "digest": f"0x{whole.hexdigest()}",
        "size": size,
        "manifest": f"0x{manifest.hex()}",
        "sandbox": first_offer(size, _INPUT_BYTES)._asdict(),
    }
    return msgspec.json.encode(document)


def model_routes(shelf: ServedModels) -> list[Route]:
    """Return the routes. They are plain functions, which Starlette runs in threads."""

    def describe(request: Request) -> Response:
        return Response(shelf.description(request.path_params["task"]), media_type="application/json")

    def download(request: Request) -> Response:
        require_same_origin(request)
        shelf.download(request.path_params["task"])
        return Response(status_code=202)

    def tokenizer(request: Request) -> Response:
        if not (path := shelf.folder(request.path_params["task"]) / TOKENIZER).is_file():
            raise NotFound(f"this model has no {TOKENIZER}", field="model")
        return FileResponse(path, media_type="application/json")

    def chunk(request: Request) -> Response:
        at = request.query_params.get("at", "")
        if not re.fullmatch("[0-9]{1,12}", at):
            raise Refused(f"{at[:20]!r} is not a place in a file", field="at", fix="give a number of bytes")
        with (shelf.folder(request.path_params["task"]) / GRAPH).open("rb") as graph:
            graph.seek(int(at))
            # Weights do not compress, and a stated encoding keeps the middleware from trying.
            return Response(graph.read(CHUNK_BYTES), media_type=MEDIA_TYPE, headers={"Content-Encoding": "identity"})

    return [
        Route("/models/{task}", describe),
        Route("/models/{task}", download, methods=["POST"]),
        Route(f"/models/{{task}}/{TOKENIZER}", tokenizer),
        Route("/models/{task}/chunk", chunk),
    ]
