"""`edgora verify` checks the proof of a result offline."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Annotated

import typer

from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.cli.use.orders import FILES_SUFFIX, MAX_PROOF_BYTES, read_input
from edgora.cli.use.proof_pins import PinVerdict, compare_with_pins, genesis_of_map
from edgora.client.tools import (
    RECORD,
    Check,
    Header,
    Part,
    ProofDocument,
    TileResults,
    check_document,
    check_map_proof,
    is_map_proof,
    outputs_of,
    read_documents,
    rebuild_outputs,
    to_kernel_output,
    unhex,
)
from edgora.kernels import load, names
from edgora.kernels.images import Raster
from edgora.reading.user_files import read_file
from edgora.wire.errors import EdgoraError, Refused, WireError
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.tasks.runtimes import RUNTIMES, WASI


@cli_command()
def verify(
    proof: Annotated[Path, typer.Argument(help="Proof file written by `edgora submit --proof`, or for a map.")],
    genesis_id: Annotated[
        str | None,
        typer.Option(
            "--genesis-id",
            help="Accept only the consortium with this id (0x-hex). Default: accept any, and say whether it is pinned.",
        ),
    ] = None,
    output: Annotated[
        Path | None,
        typer.Option("--output", help="Also check that this file is the proven result, or a program's stdout."),
    ] = None,
    out_dir: Annotated[
        Path | None,
        typer.Option(
            "--out-dir",
            help="Also check that this folder has the files that the program wrote, or that `edgora map` saved.",
        ),
    ] = None,
) -> CommandResult:
    """Verify the proof of a result, offline.

    Checks that a quorum of the consortium certified this result for this task, or every result of a map.

    Anybody can found a consortium, so it also says whether this one is among your pins, or is that of --genesis-id;
    with --json, as `pinned`. Without --genesis-id, the proof of any other consortium holds too. It pins nothing.
    """
    given = None if genesis_id is None else unhex(genesis_id)
    if proof.is_file():
        with proof.open("rb") as file:
            if is_map_proof(file.peek()):
                if output is not None:
                    raise Refused(
                        "the proof of a map has many results",
                        field="output",
                        fix="use --out-dir; that of a channel or a chat has only digests, and takes neither",
                    )
                pin = compare_with_pins([genesis_of_map(proof)], given)
                compare = None if out_dir is None else _differing_files(out_dir)
                return _verdict(check_map_proof(file, pin.expected, compare), pin)
    documents = read_documents(read_input(proof, "proof", MAX_PROOF_BYTES))
    pin = compare_with_pins((document.genesis for document in documents), given)
    # A reading is one way to interpret the --output file: an output for each document, or None to compare nothing.
    readings: Sequence[Sequence[bytes | None]] = [[None] * len(documents)]
    if output is not None or out_dir is not None:
        content = b"" if output is None else read_input(output, "output")
        if all(document.written is not None for document in documents):
            readings = [[_program_output(document, content, out_dir) for document in documents]]
        else:
            readings = _readings(documents, content)
    # Take the first reading that passes all checks or, if none does, the first reading.
    best_checks = max(
        (_check_documents(documents, pin.expected, outputs) for outputs in readings),
        key=lambda checks: all(c.ok for c in checks),
    )
    return _verdict(best_checks, pin)


def _verdict(checks: Sequence[Check], pin: PinVerdict) -> CommandResult:
    good = all(check.ok for check in checks)
    pin = pin if good else pin.if_proof_fails()
    rows = [(c.name, "yes" if c.ok else "NO", c.sentence) for c in checks]
    table = build_table("proof holds" if good else "proof does NOT hold", "check | holds | what", rows)
    document = {"ok": good, "checks": checks, "pinned": pin.is_pinned, "pin_note": pin.sentence}
    return CommandResult(document, table, pin.sentence, success=good)


def _program_output(document: ProofDocument, stdout: bytes, folder: Path | None) -> bytes:
    """One digest covers a program's stdout, exit status and files, so they can only be checked together."""
    assert document.written is not None
    names = document.written.files
    ProgramOutput.unpack(document.program_output(b"", dict.fromkeys(names, b"")))  # refuses paths that lead elsewhere
    if folder is None and names:
        detail = f"the program also wrote {len(names)} files, such as {names[0]}, and the proof covers all together"
        raise Refused(detail, field="out_dir", fix="name their folder with --out-dir")
    return document.program_output(
        stdout, {name: read_input((folder or Path()).absolute() / name, "out_dir") for name in names}
    )


def _readings(documents: Sequence[ProofDocument], content: bytes) -> Sequence[Sequence[bytes | None]]:
    """Return the possible interpretations of a result file, each as a list with one output per proof document.

    The file holds either the raw output, or the PNG or JSON that `submit` converted a kernel's output to.
    """
    candidates = [content]
    module = unhex(documents[0].offer.module_digest)
    with suppress(EdgoraError):
        candidates += [to_kernel_output(name, content) for name in names() if module in load(name).digests]
    # A strip is the part of a large picture that one tile covers.
    strips = [document.strip for document in documents if document.strip is not None]
    if len(strips) < len(documents):  # not a picture in tiles
        return [[candidate] * len(documents) for candidate in candidates]
    raster_octets = candidates[-1]  # the decoded PNG if there is one, else the raw file
    try:
        return [rebuild_outputs(strips, Raster.from_octets(raster_octets))]
    except WireError:
        return [[b""] * len(strips)]  # the file is not a picture, so it matches no tile's output


def _check_documents(
    documents: Sequence[ProofDocument], pinned: bytes | None, outputs: Sequence[bytes | None]
) -> Sequence[Check]:
    return [
        Check(f"tile {number}: {check.name}", ok=check.ok, sentence=check.sentence) if len(documents) > 1 else check
        for number, (document, output) in enumerate(zip(documents, outputs, strict=True), 1)
        for check in check_document(document, pinned, output)
    ]


def _differing_files(folder: Path) -> Callable[[Header, Part, bytes], Iterator[str]]:
    """Return what compares the results in a proof with those that `edgora map` has saved in `folder`."""

    @lru_cache(1)  # the tiles of a picture mostly follow each other
    def saved(name: str, kernel: str) -> bytes | None:
        try:
            return to_kernel_output(kernel, read_file(folder / name, RUNTIMES[WASI].file_bytes, "out_dir"))
        except ValueError, EdgoraError:
            return None

    def is_same(header: Header, part: Part, name: str, output: bytes) -> bool:
        if header.form == "module":
            is_plain = part.document.offer.long is None or not part.document.offer.long.runtime
            written = ProgramOutput(output) if is_plain else ProgramOutput.unpack(output)
            beside = PurePosixPath(name).with_suffix(FILES_SUFFIX)
            files = (file for file in written.files if file.path != RECORD)
            expected = [(name, written.stdout), *((f"{beside}/{file.path}", file.content) for file in files)]
            return written.exit_status != 0 or all(saved(path, "") == content for path, content in expected)
        whole = saved(name, header.name)
        if part.tile is None or whole is None:
            return whole == output
        picture, (*cuts, height), number = Raster.from_octets(whole), part.tile.cuts, part.tile.number
        strip = TileResults(part.tile).strip(number, output)
        rows = picture.rows(cuts[number], cuts[number] + strip.rows)
        return picture.height == height and list(rebuild_outputs([strip], rows)) == [output]

    def compare(header: Header, part: Part, output: bytes) -> Iterator[str]:
        if len(part.names) != part.count:
            raise Refused("the proof names no files, because `edgora map` did not write it", field="out_dir")
        for name, own in zip(part.names, outputs_of(part, output), strict=True):
            if not PurePosixPath(name).name or PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts:
                raise Refused(f"{name!r} is no path inside a folder", field="proof")
            if own and not is_same(header, part, name, own):  # a run that failed has left no file
                yield name

    return compare


def app_commands(app: typer.Typer) -> None:
    app.command()(verify)
