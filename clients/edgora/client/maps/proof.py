"""The proof of a whole map: a file of JSON lines, written and checked one task at a time.

    {"edgora_map_proof": 1, ...}   a `Header`
    {"first": 0, ...}              a `Part` for each task whose result counts, with that result
    {"total": 20000, ...}          a `Footer`

A quorum certified each task with its output. Inputs are sealed, so which items a task had is the owner's word.
"""

import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial, reduce
from pathlib import Path
from typing import Annotated, BinaryIO, Literal

import msgspec

from edgora import kernels
from edgora.client.keys.trust import Trust, hex0x
from edgora.client.maps.sizing import Unit
from edgora.client.maps.work import Form
from edgora.client.proofs import Check, ProofDocument, check_document, document_of
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.stored.database import writing
from edgora.client.tasks.ticket import Ticket
from edgora.client.tiles import TilePosition
from edgora.foundation.decoding import prepared
from edgora.reading.user_files import open_text
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.large_json import check_json_depth
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.market.channels import MAX_CALLS, SUMMARY_BYTES, ChannelOutput, chained
from edgora.wire.tasks.packs import PackOutput
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

_MAX_LINE_LENGTH = 3 * RUNTIMES[WASI].output_bytes // 2
"""A line holds one task's output in base64, and its proof."""
_Count = Annotated[int, msgspec.Meta(ge=0)]


class Header(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True):
    edgora_map_proof: Literal[1] = 1
    form: Form
    name: str
    genesis: str


class Part(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    first: _Count
    count: Annotated[int, msgspec.Meta(ge=1, le=MAX_CALLS)]
    """The task has the items from `first` on, or a tile of that one."""
    tile: TilePosition | None = None
    packed: bool = False
    names: list[str] = []
    """Where `edgora map` saved each item's result."""
    document: ProofDocument
    """Without the genesis document, which the header has."""
    output: bytes
    """Compressed with zlib."""
    answers: bytes = b""
    """For a channel segment: the first digest of its chains, and the summary of each answer that `output` does not hold."""


class Footer(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True):
    total: _Count
    failed: list[_Count]
    """The items that have no certified result, because they could not be sent, or their servers lost them or differed."""


class ProofWriter:
    """The file gets its name when it is complete. Every method blocks."""

    def __init__(self, path: Path, form: Form, name: str, name_of: Callable[[int], str] | None) -> None:
        """Raises Refused if the file cannot be written."""
        if path.is_dir():
            raise Refused(f"{path} is a folder", field="proof", fix="name a file in it")
        self._path, self._unfinished = path, path.with_name(f"{path.name}.part")
        self._form, self._name, self._name_of = form, name, name_of
        with writing(path, "proof"):
            self._file = self._unfinished.open("wb")
        self.failed: set[int] = set()

    def begin(self, trust: Trust) -> None:
        self._trust = trust
        self._write(Header(form=self._form, name=self._name, genesis=hex0x(encode(trust.genesis))))

    def add(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> None:
        document = document_of(self._trust, ticket, delivery, with_salt=False)
        items = [unit.place.item for unit in units]
        part = Part(
            first=items[0],
            count=len(items),
            tile=getattr(units[0].payload, "tile", None),
            packed="packed" in ticket.fields and not delivery.code,
            names=[] if self._name_of is None else list(map(self._name_of, items)),
            document=msgspec.structs.replace(document, genesis="", salt=hex0x(ticket.salt)),
            output=zlib.compress(delivery.output, 1),
        )
        self._write(part)

    def finish(self, total: int) -> None:
        self._write(Footer(total=total, failed=sorted(self.failed)))
        with writing(self._path, "proof"):
            self._file.close()
            self._unfinished.replace(self._path)

    def discard(self) -> None:
        with suppress(OSError):
            self._file.close()
        self._unfinished.unlink(missing_ok=True)

    def _write(self, line: msgspec.Struct) -> None:
        with writing(self._path, "proof"):
            self._file.write(msgspec.json.encode(line) + b"\n")


def is_map_proof(beginning: bytes) -> bool:
    return b'"edgora_map_proof"' in beginning[:160].replace(b"\0", b"")  # UTF-16 pads each letter


def outputs_of(part: Part, output: bytes) -> Sequence[bytes]:
    """Return the output of each item of a module or a kernel. Raises WireError."""
    return [run.output for run in PackOutput.unpack(output).runs][: part.count] if part.packed else [output]


def check_map_proof(
    file: BinaryIO, pinned: bytes | None, compare: Callable[[Header, Part, bytes], Iterable[str]] | None = None
) -> Sequence[Check]:
    """Verify the proof of a map. It holds if every check is ok. Raises Refused if the file is not such a proof.

    `compare` is given each certified output, and names the saved results that differ from it.
    """
    lines = iter(partial(open_text(file).readline, _MAX_LINE_LENGTH), "")
    header = _decode(next(lines, ""), Header, 1)
    if header.form == "channel" and compare is not None:
        raise Refused("the proof of a channel names no files", field="out_dir", fix="leave --out-dir out")
    genesis: Check | None = None
    faults: list[Check] = []
    differing: list[str] = []
    spans: list[tuple[int, int, int, int]] = []
    tasks: set[str] = set()
    makers: set[tuple[str, str]] = set()
    footer = None
    caveats: set[Check] = set()
    for line in _records(lines):
        if isinstance(line, Footer):
            footer = line
            continue
        output = _inflated(line)
        document = msgspec.structs.replace(line.document, genesis=header.genesis)
        genesis, *checks = check_document(document, pinned, output)
        if not genesis.ok:
            return [genesis]
        failed = [check for check in checks if not check.ok]
        if document.task in tasks:
            failed.append(Check("task", ok=False, sentence="the proof has this task twice"))
        faults += [Check(f"item {line.first}: {check.name}", ok=False, sentence=check.sentence) for check in failed]
        tasks.add(document.task)
        caveats.update(check for check in checks if check.name == "trust")
        makers.add((document.offer.ue, document.offer.module_digest))
        tile, tiles = (0, 1) if line.tile is None else (line.tile.number, len(line.tile.cuts) - 1)
        spans.append((line.first, tile, tiles, line.count))
        if line.tile is not None and not 0 <= tile < tiles:
            raise Refused(f"item {line.first} has no tile {tile}", field="proof")
        if not failed:
            try:
                if header.form in {"module", "kernel"} and len(outputs_of(line, output)) != line.count:
                    raise Refused(f"the task has fewer than {line.count} results")
                if header.form == "channel":
                    _check_answers(line, decode(output, ChannelOutput))
                differing += () if compare is None else compare(header, line, output)
            except EdgoraError as error:
                faults.append(Check(f"item {line.first}: output", ok=False, sentence=error.detail))
    if footer is None:
        raise Refused("the proof ends early", field="proof", fix="copy it again")
    if genesis is None:
        return [Check("tasks", ok=False, sentence="the proof has no task")]
    checks = [genesis, *caveats, *faults[:20]]
    if not faults:
        checks.append(Check("tasks", ok=True, sentence=f"all {len(tasks):,} are certified, with the outputs here"))
    (owner, module), *others = sorted(makers)
    others = [other for other in others if other[0] != owner or not _are_one_kernel(module, other[1])]
    sentence = "the tasks differ in their owner or module" if others else f"signed by {owner}, for module {module}"
    checks += [Check("map", ok=not others, sentence=sentence), _check_cover(spans, footer)]
    if compare is not None and not faults:
        names = sorted(set(differing))
        sentence = (
            f"{len(names):,} are NOT the certified ones, such as {names[0]}" if names else "are the certified ones"
        )
        checks.append(Check("files", ok=not names, sentence=sentence))
    return checks


def _are_one_kernel(*modules: str) -> bool:
    """A map may go on under a later release, whose kernel has another binary with the same results."""
    return any(set(modules) <= set(map(hex0x, kernels.load(name).digests)) for name in kernels.names())


def _check_answers(part: Part, output: ChannelOutput) -> None:
    summaries = [part.answers[start : start + SUMMARY_BYTES] for start in range(32, len(part.answers), SUMMARY_BYTES)]
    is_whole = len(summaries) == output.received == part.count - len(output.rest)
    if not is_whole or reduce(chained, summaries, part.answers[:32]) != output.answers:
        raise Refused("the answers here are not the certified ones")


def _decode[T](line: str, kind: type[T], number: int) -> T:
    check_json_depth(line, f"line {number} of the proof", "proof")
    try:
        return msgspec.json.decode(line, type=prepared(kind))
    except msgspec.DecodeError as error:
        raise Refused(f"not the proof of a map: line {number}: {error}", field="proof") from None


def _records(lines: Iterable[str]) -> Iterator[Part | Footer]:
    for number, line in enumerate(lines, 2):
        if line.startswith('{"total"'):
            yield _decode(line, Footer, number)
        elif line.strip():
            yield _decode(line, Part, number)


def _inflated(part: Part) -> bytes:
    """An output that is longer than its offer allows is cut, and then fails its check."""
    most = min(max(part.document.offer.output_octets, 0), RUNTIMES[WASI].output_bytes)
    try:
        return zlib.decompressobj().decompress(part.output, most + 1)
    except zlib.error:
        return b"damaged"


def _check_cover(spans: list[tuple[int, int, int, int]], footer: Footer) -> Check:
    """Each span is (first item, tile, tiles, items)."""
    failed = set(footer.failed)
    expected = (0, 0)
    for first, tile, tiles, count in sorted(
        [*(s for s in spans if s[0] not in failed), *((i, 0, 1, 1) for i in failed)]
    ):
        if (first, tile) != expected:
            fault = "has no result" if (first, tile) > expected else "has two results"
            return Check("items", ok=False, sentence=f"item {min(first, expected[0]):,} {fault}")
        expected = (first + count, 0) if tile + 1 >= tiles else (first, tile + 1)
    if expected != (footer.total, 0):
        return Check("items", ok=False, sentence=f"{expected[0]:,} items have results, of {footer.total:,}")
    if failed:
        sentence = f"{footer.total - len(failed):,} of {footer.total:,} have one result each; the others were not run"
        return Check("items", ok=True, sentence=sentence)
    return Check("items", ok=True, sentence=f"each of {footer.total:,} has one result")
