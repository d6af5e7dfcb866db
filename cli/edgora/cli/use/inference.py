"""`edgora classify`, `detect` and `embed` ask the ready models."""

import csv
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec
import typer

from edgora.cli.options import GenesisId, Json, KeyFile, NodeUrls
from edgora.cli.output import CommandResult, cli_command, progress, sanitise
from edgora.cli.use.costs import telling_gas
from edgora.cli.use.limits import LimitOptions, takes_limits
from edgora.cli.use.submit import ProofFile, check_writable
from edgora.cli.use.ue_client import end_progress, open_client
from edgora.client import Box, Client
from edgora.client.tools import (
    DEFAULTS,
    Found,
    Photo,
    advertisers,
    budget_of,
    format_money,
    hex0x,
    live_sellers,
    require_libraries,
)
from edgora.reading.text import decode_text
from edgora.reading.user_files import read_file, read_stream
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.units import shown_price

_MAX_TEXT_BYTES = 2**30
_WHERE = {"native": "natively", "sandbox": "in the sandbox"}


def _model_option(task: str) -> Any:
    default = DEFAULTS[task]
    text = f"A folder, or a name on Hugging Face. Default: {default.name} ({default.licence})."
    return typer.Option("--model", help=text, show_default=False)


Photos = Annotated[list[Path], typer.Argument(metavar="PHOTO...", help="JPEG, PNG, HEIC or another usual format.")]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before signing. Only a terminal is asked.")]


@cli_command(needs_extra="models")
@takes_limits
def classify(
    limits: LimitOptions,
    photos: Photos,
    top: Annotated[int, typer.Option("--top", min=1, help="The number of labels.")] = 5,
    model: Annotated[str | None, _model_option("classify")] = None,
    proof: ProofFile = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: Yes = False,
    as_json: Json = False,
) -> CommandResult:
    """Say what a photo shows. The model is downloaded at first use."""
    _check_photos(photos, proof=proof)
    with agreed_client(node, key, genesis_id, limits.max_cost, asks=not (yes or as_json)) as edge:
        options: dict[str, Any] = {"model": model, **limits.keywords("max_cost")}
        answers = _each(
            photos, limits.max_cost, lambda photo, left: edge.classify(photo, top, max_cost=left, **options)
        )
    return _report(photos, answers, "labels", proof, lambda label: f"{label.score:6.1%}  {label.label}")


@cli_command(needs_extra="models")
@takes_limits
def detect(
    limits: LimitOptions,
    photos: Photos,
    threshold: Annotated[float, typer.Option("--threshold", min=0, max=1, help="The lowest score to report.")] = 0.8,
    out: Annotated[Path | None, typer.Option("--out", help="Save the photo with its boxes, as .png or .jpg.")] = None,
    model: Annotated[str | None, _model_option("detect")] = None,
    proof: ProofFile = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: Yes = False,
    as_json: Json = False,
) -> CommandResult:
    """Find the objects in a photo, each with its box. The model is downloaded at first use."""
    _check_suffix(out, ".png", ".jpg", ".jpeg")
    _check_photos(photos, out=out, proof=proof)
    with agreed_client(node, key, genesis_id, limits.max_cost, asks=not (yes or as_json)) as edge:
        options: dict[str, Any] = {"model": model, **limits.keywords("max_cost")}
        answers = _each(
            photos, limits.max_cost, lambda photo, left: edge.detect(photo, threshold, max_cost=left, **options)
        )
    if out is not None and not isinstance(answers[0], _Failure):
        _draw(photos[0], answers[0], out)

    def line(box: Box) -> str:
        return f"{box.score:6.1%}  {box.label}, from ({box.left}, {box.top}) to ({box.right}, {box.bottom})"

    return _report(photos, answers, "boxes", proof, line)


@cli_command(needs_extra="models")
@takes_limits
def embed(
    limits: LimitOptions,
    texts: Annotated[
        list[str] | None, typer.Argument(metavar="[TEXT]...", show_default=False, help="Texts to turn into vectors.")
    ] = None,
    file: Annotated[Path | None, typer.Option("--file", help="Take a text from each line; - is stdin.")] = None,
    out: Annotated[
        Path | None, typer.Option("--out", help="A .npy, .csv or .json file. Default: a line of JSON for each text.")
    ] = None,
    model: Annotated[str | None, _model_option("embed")] = None,
    proof: ProofFile = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: Yes = False,
    as_json: Json = False,
    prompt: Annotated[str | None, typer.Option(help="What stands before each text. Default: the model's.")] = None,
    prompt_name: Annotated[str | None, typer.Option(help="One of the model's prompts, such as query.")] = None,
    truncate: Annotated[bool, typer.Option(help="Cut a text that is too long, instead of refusing it.")] = False,
) -> CommandResult:
    """Turn texts into vectors, for search and clustering. The model is downloaded at first use."""
    require_libraries()
    if bool(texts) == (file is not None):
        raise Refused("give texts or --file, and not both", field="TEXT", fix='edgora embed "one text" "another"')
    if texts and len(texts) == 1 and Path(texts[0][:255]).suffix in {".txt", ".csv"} and Path(texts[0][:255]).is_file():
        raise Refused(
            f"{texts[0]} is a file, whose name would be the text", field="TEXT", fix=f"give --file {texts[0]}"
        )
    _check_suffix(out, ".npy", ".csv", ".json")
    check_writable(out, proof)
    lines = texts if file is None else _lines(file)
    with agreed_client(node, key, genesis_id, limits.max_cost, asks=not (yes or as_json)) as edge:
        try:
            vectors = edge.embed(
                lines or (),
                model=model,
                proof=proof,
                prompt=prompt,
                prompt_name=prompt_name,
                truncate=truncate,
                **limits.keywords(),
            )
        except Refused as error:
            if error.field == "truncate":
                error.fix = "split long texts, or give --truncate to cut them"
            raise
    count, size = vectors.shape
    document = {
        "texts": count,
        "size": size,
        "runtime": vectors.runtime,
        "cost_wei": str(vectors.cost),
        "truncated": vectors.truncated,
    }
    summary = (
        f"{count:,} x {size} numbers, computed {_WHERE[vectors.runtime or 'sandbox']} for {format_money(vectors.cost)}"
    )
    if cut := vectors.truncated:
        summary += f" ({len(cut):,} too long and cut, first text {cut[0]:,}, counted from 0)"
    if out is not None:
        _save_vectors(vectors, out)
        return CommandResult({**document, "out": str(out)}, f"{summary}, in {out}")
    if as_json:
        return CommandResult({**document, "vectors": vectors.tolist()})
    sys.stdout.writelines(f"{msgspec.json.encode(row.tolist()).decode()}\n" for row in vectors)
    progress.print(summary, highlight=False, soft_wrap=True)
    return CommandResult(document)


def _check_suffix(out: Path | None, *suffixes: str) -> None:
    if out is not None and out.suffix.lower() not in suffixes:
        raise Refused(f"{out} does not end in {', '.join(suffixes)}", field="out")


def _check_photos(photos: Sequence[Path], out: Path | None = None, proof: Path | None = None) -> None:
    require_libraries()
    for field, path in (("out", out), ("proof", proof)):
        if path is not None and len(photos) > 1:
            raise Refused(f"--{field} is for one photo, and {len(photos)} are given", field=field)
        if path is not None and path.resolve() == photos[0].resolve():
            raise Refused(f"--{field} would overwrite the photo", field=field, fix="name another file")
    check_writable(out, proof)
    for photo in photos:
        if photo.is_dir():
            raise Refused(f"{photo} is a folder", field="PHOTO", fix=f"name its photos, as {photo}/*.jpg")
        if not photo.exists():
            raise Refused(f"{photo}: No such file or directory", field="PHOTO")


def _lines(file: Path) -> list[str]:
    """An empty line is a text too, so that vectors and lines have the same numbers."""
    limit = _MAX_TEXT_BYTES, "file"
    content = read_stream(sys.stdin.buffer, "stdin", *limit) if str(file) == "-" else read_file(file, *limit)
    text = decode_text(content, str(file), "file")
    if not text:
        raise Refused(f"{file} is empty", field="file")
    return text.removesuffix("\n").split("\n")


@contextmanager
def agreed_client(
    node: list[str] | None,
    key: Path | None,
    genesis_id: str | None,
    max_cost: str | None,
    *,
    asks: bool,
    quiet: bool = False,
) -> Iterator[Client]:
    budget = budget_of(max_cost)
    with open_client(node, key, genesis_id, quiet=quiet) as edge:
        if asks and budget is None and sys.stdin.isatty():
            prices = sorted(seller.terms.fine_ask for seller in live_sellers(advertisers(edge.servers())))
            terms = f"servers ask {shown_price(prices[0])} to {shown_price(prices[-1])} gwei/Mfuel"
            if not typer.confirm(f"{terms}; only your deposit limits the cost. Sign and submit?", err=True):
                raise typer.Exit(1)
        with telling_gas(edge):
            yield edge


class _Failure(NamedTuple):
    detail: str
    line: str
    """The same with the photo's name."""


def _each(
    photos: Sequence[Path], max_cost: str | None, ask: Callable[[Photo, int | None], Found[Any]]
) -> list[Found[Any] | _Failure]:
    """After the first answer, an error is kept in its photo's place: what is paid for must be reported."""
    from edgora.client.model_tools import open_photo

    left = budget_of(max_cost)
    answers: list[Found[Any] | _Failure] = []
    for photo in photos:
        try:
            image = open_photo(photo)
        except Refused as error:
            if len(photos) == 1:
                raise
            answers.append(_Failure(error.detail, error.detail))
            continue
        try:
            answers.append(found := ask(image, left))
        except EdgoraError as error:
            if not answers:
                raise
            answers.append(_Failure(error.detail, f"{photo}: {error.detail}"))
            if left is not None:  # it may have cost an unknown part of the budget
                left = 0
        else:
            left = None if left is None else left - found.cost
    end_progress()
    return answers


def _report(
    photos: Sequence[Path],
    answers: Sequence[Found[Any] | _Failure],
    kind: str,
    proof: Path | None,
    line: Callable[[Any], str],
) -> CommandResult:
    documents: list[dict[str, Any]] = []
    lines = []
    for photo, found in zip(photos, answers, strict=True):
        if isinstance(found, _Failure):
            documents.append({"photo": str(photo), "error": found.detail})
            lines.append(found.line)
            continue
        result = found.result
        facts = {"runtime": found.runtime, "cost_wei": str(found.cost), "task": hex0x(result.task)}
        documents.append({"photo": str(photo), kind: [item._asdict() for item in found], **facts})
        lines.append(f"{photo}, computed {_WHERE[found.runtime]} for {format_money(found.cost)}:")
        lines += [line(item) for item in found] or ["  nothing with such a score"]
        if proof is not None:
            found.save_proof(proof)
            lines.append(f"proof in {proof}")
    is_whole = not any(isinstance(found, _Failure) for found in answers)
    return CommandResult({"photos": documents, "proof": proof and str(proof)}, *lines, success=is_whole)


def _draw(photo: Path, boxes: Sequence[Box], out: Path) -> None:
    from PIL import ImageDraw

    from edgora.client.model_tools import open_photo

    image = open_photo(photo)
    draw, stroke = ImageDraw.Draw(image), max(2, max(image.size) // 300)
    for box in boxes:
        draw.rectangle(box[2:], outline="yellow", width=stroke)
        corner, text = (box.left + 2 * stroke, box.top + stroke), f"{sanitise(box.label)} {box.score:.0%}"
        draw.text(corner, text, "yellow", font_size=7 * stroke, stroke_width=stroke // 2, stroke_fill="black")
    image.save(out)


def _save_vectors(vectors: Any, out: Path) -> None:
    import numpy as np

    if out.suffix.lower() == ".csv":
        with out.open("w", encoding="utf-8", newline="") as text:
            csv.writer(text).writerows(vectors)
    elif out.suffix.lower() == ".json":
        out.write_bytes(msgspec.json.encode(vectors.tolist()))
    else:
        with out.open("wb") as file:
            np.save(file, vectors)


def app_commands(app: typer.Typer) -> None:
    for command in (classify, detect, embed):
        app.command()(command)
