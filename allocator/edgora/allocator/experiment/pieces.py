"""What an experiment is to run, and the run: piece by piece, from where an earlier run ended.

Each piece is a line of `pieces.jsonl` as soon as it has ended, so neither Ctrl-C nor a crash costs more than the one under
way. A piece is found again by all that decides its outcome: the release, the settings, the seed, and the content of every
file that a setting names, a user's policy and a scenario included. So whatever was changed is run anew.
"""

import hashlib
import importlib.util
import json
import math
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from itertools import product
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from edgora.allocator.arrays import Settings
from edgora.allocator.registry import versions
from edgora.allocator.reproduce.item import machine
from edgora.ports.workers import HERE, Lost, Workers
from edgora.wire.errors import EdgoraError, Refused

__all__ = [
    "MOST",
    "Cell",
    "Moment",
    "Piece",
    "Plan",
    "Settings",
    "SweepResult",
    "Value",
    "Work",
    "commit",
    "key_of",
    "run",
]


Value = object
"""Of a setting: what JSON has."""

MOST = 100_000
"""Pieces of one experiment."""


@dataclass(frozen=True, slots=True)
class Plan:
    """Settings that all pieces have, settings that are swept, and seeds. Raises Refused if they do not fit together."""

    fixed: Settings
    swept: Mapping[str, Sequence[Value]]
    seeds: range

    def __post_init__(self) -> None:
        for name, values in self.swept.items():
            if name in self.fixed:
                raise Refused(f"{name} is both set and swept", field=name, fix=f"leave out --set {name}")
            if not values:
                raise Refused(f"--sweep {name} has no value", field=name, fix=f"--sweep {name}=1,2,3")
            twice = next((value for at, value in enumerate(values) if value in values[:at]), None)
            if twice is not None:
                raise Refused(f"--sweep {name} has {twice!r} twice", field=name, fix="name each value once")
        if "seed" in {*self.fixed, *self.swept}:
            raise Refused("seed is no setting here", field="seed", fix="--seeds A..B")
        if len(self) > MOST:
            raise Refused(f"{len(self)} pieces are asked for: at most {MOST}", field="--sweep", fix="sweep in parts")

    def __len__(self) -> int:
        return math.prod(map(len, self.swept.values())) * len(self.seeds)

    def points(self) -> list[dict[str, Value]]:
        """Every combination of the swept settings, each with the fixed ones."""
        return [
            {**dict(zip(self.swept, values, strict=True)), **self.fixed} for values in product(*self.swept.values())
        ]


Cell = bool | str | int | float | None
KEPT = "pieces.jsonl"


class Work(Protocol):
    """What one piece is. Workers that are other processes get it as a pickle."""

    name: str
    shown: tuple[str, ...]
    """The figures that are drawn unless others are asked for."""

    def given(self, settings: Settings) -> object:
        """All that decides the outcome but the seed, as JSON has it. Raises Refused for a wrong setting."""
        ...

    def run(self, settings: Settings, seed: int) -> Mapping[str, Cell]:
        """Its figures. Whatever it raises is why it has none."""
        ...


class Piece(msgspec.Struct, frozen=True, kw_only=True):
    """One combination of settings with one seed, and what came of it."""

    key: str
    """Of all that decides its outcome."""
    settings: Settings
    seed: int
    figures: Mapping[str, Cell]
    took_s: float
    ended: str
    """UTC, ISO 8601."""
    version: str
    commit: str | None
    """Of the source it ran from; null if that is no checkout."""
    machine: str


class Moment(NamedTuple):
    """Where a run is."""

    done: int
    total: int
    left_s: float
    """If the pieces that are left take as long as the others did."""


class SweepResult(NamedTuple):
    pieces: Sequence[Piece]
    """In the plan's order."""
    failed: Sequence[tuple[Settings, int, str]]
    """Settings, seed and reason, seed by seed. The next run tries them again."""
    new: int
    """Pieces that this run added."""
    finished: bool
    """False: it was interrupted."""


class _Asked(NamedTuple):
    """A piece that is to be run."""

    at: int
    """Of its settings in the plan."""
    seed: int
    settings: Settings
    key: str
    """Of its settings."""


def run(
    work: Work, plan: Plan, out: Path, note: Callable[[Moment], None] = lambda _: None, workers: Workers = HERE
) -> SweepResult:
    """Run all pieces that `out` does not hold yet, until Ctrl-C.

    Seeds go round, each over all settings: so a run that is cut off has something of everything. The outcome is the same
    whichever workers computed it, in whatever order. Raises Refused before the first piece if any setting is wrong.
    """
    points = plan.points()
    keys = [key_of(work.given(point)) for point in points]
    _seen.update(keys)
    kept = _Kept(out)
    ended: dict[tuple[int, int], Piece] = {
        (at, seed): msgspec.structs.replace(kept.found[f"{key}-{seed}"], settings=points[at])
        for at, key in enumerate(keys)
        for seed in plan.seeds
        if f"{key}-{seed}" in kept.found
    }
    asked = [
        _Asked(at, seed, point, keys[at])
        for seed in plan.seeds
        for at, point in enumerate(points)
        if (at, seed) not in ended
    ]
    failed: dict[tuple[int, int], str] = {}
    before, finished = len(ended), False
    took_s = sum(known.took_s for known in ended.values())
    try:
        for (at, seed, _, _), found in workers.run(partial(_run_piece, work), asked):
            piece, one_s = (found.detail, 0.0) if isinstance(found, Lost) else found
            took_s += one_s
            if isinstance(piece, Piece):
                kept.add(piece)
                ended[at, seed] = piece
            else:
                failed[seed, at] = piece
            done = len(ended) + len(failed)
            note(Moment(done, len(plan), took_s / done * (len(plan) - done) / workers.count))
        finished = True
    except KeyboardInterrupt:
        pass
    return SweepResult(
        [ended[place] for place in sorted(ended)],
        [(points[at], seed, failed[seed, at]) for seed, at in sorted(failed)],
        len(ended) - before,
        finished,
    )


_seen: set[str] = set()
"""Keys that this process has made itself: the files that those settings name are here, too."""


def _run_piece(work: Work, asked: _Asked) -> tuple[Piece | str, float]:
    """What a worker does. Returns the piece, or why there is none, and the seconds that it took."""
    begun = time.perf_counter()
    try:
        if asked.key not in _seen:
            if key_of(work.given(asked.settings)) != asked.key:
                raise Refused(f"files that these settings name are not the same at {socket.gethostname()}")
            _seen.add(asked.key)
            begun = time.perf_counter()
        figures = dict(work.run(asked.settings, asked.seed))
    except Exception as error:  # of one piece; a night's sweep goes on
        said = error.detail if isinstance(error, EdgoraError) else f"{type(error).__name__}: {error}"
        return said, time.perf_counter() - begun
    piece = Piece(
        key=f"{asked.key}-{asked.seed}",
        settings=asked.settings,
        seed=asked.seed,
        figures=figures,
        took_s=round(time.perf_counter() - begun, 3),
        ended=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        version=versions(())["edgora"],
        commit=commit(),
        machine=machine(),
    )
    return piece, piece.took_s


class _Kept:
    """The pieces in a folder. Several runs may write to it."""

    def __init__(self, out: Path) -> None:
        """Raises Refused if the folder cannot be used."""
        self._path = out / KEPT
        try:
            out.mkdir(parents=True, exist_ok=True)
            with self._path.open("ab+") as file:
                file.seek(0)
                lines = file.read().splitlines(keepends=True)
                if lines and not lines[-1].endswith(b"\n"):  # cut off while it was written
                    file.write(b"\n")
        except OSError as error:
            raise Refused(f"--out {out} cannot be written: {error}", field="--out", fix="name another folder") from None
        self.found: dict[str, Piece] = {}
        for line in lines:
            with suppress(msgspec.DecodeError):
                piece = msgspec.json.decode(line, type=Piece)
                self.found[piece.key] = piece

    def add(self, piece: Piece) -> None:
        with self._path.open("ab", buffering=0) as file:
            file.write(msgspec.json.encode(piece) + b"\n")


# ---- what decides an outcome -----------------------------------------------------------------------------------------


def key_of(given: object) -> str:
    """One word for a piece's settings, the files that they name, and the release."""
    plain = msgspec.to_builtins(given)
    files = [hashlib.sha256(file.read_bytes()).hexdigest() for file in _files(plain)]
    return hashlib.sha256(json.dumps([versions(()), plain, files], sort_keys=True).encode()).hexdigest()[:32]


def _files(value: object) -> Iterator[Path]:
    """The files that texts in a document name: by their path, or as the module of `module:object`."""
    if isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, list | tuple):
        for part in value:
            yield from _files(part)
    elif isinstance(value, str):
        with suppress(OSError, ValueError, ImportError):
            if Path(value).is_file():
                yield Path(value)
            for module in value.split(":")[:-1]:
                spec = importlib.util.find_spec(module)
                if spec is not None and spec.origin is not None and Path(spec.origin).is_file():
                    yield Path(spec.origin)


@cache
def commit() -> str | None:
    """The commit of this source, with `-dirty` if files differ from it; None if it is no checkout.

    A release may be installed within another project's repository, so the file itself must be tracked.
    """
    here = Path(__file__)
    tracked = ("ls-files", "--error-unmatch", here.name)
    described = ("describe", "--always", "--dirty", "--abbrev=12", "--exclude=*")
    found = ""
    for command in (tracked, described):
        try:
            done = subprocess.run(["git", *command], cwd=here.parent, capture_output=True, text=True, check=True)
        except (OSError, subprocess.CalledProcessError):
            return None
        found = done.stdout.strip()
    return found
