"""Installs a model on this machine. This loads it unconfined, so it is for files that the operator trusts."""

import hashlib
import secrets
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec
import onnx
import onnx.inliner
from google.protobuf.message import DecodeError

from edgora.compute.runtimes.own_models.folder import CARD_FILE, GRAPH_FILE, MAX_MODELS, AnyCard, Card, ModelFolder
from edgora.compute.runtimes.own_models.graph import Graph, weight_locations
from edgora.compute.runtimes.own_models.pool import Worker
from edgora.compute.runtimes.own_models.tariff import fit
from edgora.compute.stop import Stop
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused, TooLarge, Unavailable
from edgora.wire.market.terms import MAX_NAME_LENGTH
from edgora.wire.tasks.classes import MARK_BYTES, ModelClass, model_digest

_MAX_GRAPH_BYTES: Final = 2**31 - 2**24
"""Protocol buffers end at 2 GiB. Larger models have external weights."""


def install(
    source: Path,
    name: str,
    folder: ModelFolder,
    *,
    lengths: Mapping[str, int] | None = None,
    report: Callable[[str], None] = lambda _: None,
) -> tuple[Card, bytes | None]:
    """Copy a model into the folder. Return its card and this machine's mark, which is None if it was there already.

    `lengths` are for trial runs of a model that fails on the guessed ones. Raises Refused or Unavailable, and then
    leaves the folder as it was.
    """
    content = read_file(source, _MAX_GRAPH_BYTES, "model")
    model = _parse(content, source)
    locations = weight_locations(model)
    _check_locations(source, locations)
    graph_hash = hashlib.sha256(content).digest()
    del content
    with staged(folder) as staging:
        digest = model_digest(graph_hash, _hashes(source.parent, locations)).hex()
        installed = {card.digest: card for card in folder.cards() if isinstance(card, Card)}
        if digest in installed and (lengths or {}).items() <= installed[digest].trials[0].items():
            return installed[digest], None
        require_place(folder, digest)
        graph = Graph(model)
        graph_file = staging / GRAPH_FILE
        for location in (graph_file.name, *locations):
            (graph_file.parent / location).parent.mkdir(parents=True, exist_ok=True)
        for location in locations:
            shutil.copyfile(source.parent / location, graph_file.parent / location)
        report("measures its work")
        tariff, shapes, trials = fit(graph, graph_file, lengths or {})
        if len(ModelClass(b"", bytes(MARK_BYTES), tariff).engine) > MAX_NAME_LENGTH:
            fix = "export it with fewer lengths that vary"
            raise TooLarge("the model's tariff is too long for an advert", field="model", fix=fix)
        card = Card(
            name,
            digest,
            graph.inputs,
            graph.optional,
            graph.outputs,
            graph.proving_activation(shapes),
            str(tariff),
            trials,
        )
        graph_file.write_bytes(graph.with_output(card.activation))
        return card, admit(folder, staging, card, report)


@contextmanager
def staged(folder: ModelFolder) -> Iterator[Path]:
    """Yield the path at which a model is put together. Nothing is left there. Raises Unavailable for an OSError."""
    staging = folder.path / f".arriving-{secrets.token_hex(8)}"
    try:
        yield staging
    except OSError as error:
        raise Unavailable(f"{error.filename or folder.path}: {error.strerror}", field="model") from None
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def require_place(folder: ModelFolder, digest: str) -> None:
    if sum(card.digest != digest for card in folder.cards()) >= MAX_MODELS:
        fix = "remove one with `edgora model remove`"
        raise TooLarge(f"{MAX_MODELS} models are installed, and a server can list no more", field="model", fix=fix)


def admit(folder: ModelFolder, staging: Path, card: AnyCard, report: Callable[[str], None]) -> bytes:
    """Move a model into the folder if it passes its self-test, and return this machine's mark."""
    (staging / CARD_FILE).write_bytes(msgspec.json.format(msgspec.json.encode(card)))
    report("runs its self-test")
    worker = Worker(staging, Stop())
    worker.end()
    folder.discard(card.digest)
    staging.rename(folder.home(card))
    return worker.mark


def _parse(content: bytes, source: Path) -> onnx.ModelProto:
    try:
        model = onnx.load_model_from_string(content)
    except DecodeError:
        model = onnx.ModelProto()
    if not model.graph.node:
        raise Refused(f"{source} is not an ONNX model", field="model", fix="see what `edgora model check` says of it")
    return onnx.inliner.inline_local_functions(model) if model.functions else model


def _check_locations(source: Path, locations: Iterable[str]) -> None:
    for location in locations:
        if Path(location).is_absolute() or ".." in Path(location).parts or Path(location).name == Path(GRAPH_FILE).name:
            fix = "save the model with its weights beside it, under a name of their own"
            raise Refused(f"{source} has weights at {location!r}", field="model", fix=fix)
        if not (source.parent / location).is_file():
            raise Refused(f"{source} needs its weights, {location}, beside it", field="model")


def _hashes(folder: Path, locations: Iterable[str]) -> Iterable[bytes]:
    for location in locations:
        with (folder / location).open("rb") as file:
            yield hashlib.file_digest(file, "sha256").digest()
