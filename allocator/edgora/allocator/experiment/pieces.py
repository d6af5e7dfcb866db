"""Defines the pieces of an experiment and runs them, resuming where an earlier run stopped.

A piece is one combination of settings (a point) with one seed.

Each piece is appended to `pieces.jsonl` as soon as it finishes, so Ctrl-C or a crash loses only the pieces in progress.
A stored piece is keyed by everything that determines its result: the release, the settings, the seed, and the contents
of every file that a setting names, including a scenario, a user's policy and the modules of the user's own that this
imports. If any of these changes, the piece is run again. A piece that also depends on something unknown, such as a
running platform or whatever a user's code reads, is reused only on request.
"""

import hashlib
import importlib.util
import json
import math
import socket
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from edgora.allocator.experiment.own_modules import imported_files
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.registry import versions
from edgora.allocator.reproduce.item import describe_machine, git_commit
from edgora.foundation.decoding import prepared
from edgora.ports.workers import IN_PROCESS, PieceLost, Workers
from edgora.wire.errors import EdgoraError, Refused

__all__ = [
    "MAX_PIECES",
    "UNKNOWN",
    "Cell",
    "Columns",
    "Detailed",
    "Piece",
    "SettingValue",
    "Settings",
    "SweepGrid",
    "SweepProgress",
    "SweepResult",
    "Work",
    "git_commit",
    "input_digest",
    "is_known",
    "run_pieces",
]


SettingValue = object
"""The value of a setting, which may be any JSON value."""

MAX_PIECES = 100_000
"""The maximum number of pieces in one experiment."""


class SweepGrid:
    """The fixed settings, swept settings and seeds of an experiment. Raises Refused if they are inconsistent.

    A swept name such as `a,b` is a group of keys that change in step. Each of its values is for all of them, or is a
    list with one for each.
    """

    def __init__(self, fixed: Settings, swept: Mapping[str, Sequence[SettingValue]], seeds: range) -> None:
        self.fixed, self.groups, self.seeds = fixed, swept, seeds
        self.swept: dict[str, list[SettingValue]] = {}
        """The values of each single key."""
        self.axes: dict[str, list[Settings]] = {}
        """The steps of each group, by its first key. That key's value tells them apart."""
        for group, values in swept.items():
            keys = [key.strip() for key in group.split(",")]
            self.axes[keys[0]] = steps = _steps(group, keys, values)
            for key in keys:
                if key in fixed:
                    raise Refused(f"{key} is both set and swept", field=key, fix=f"leave out --set {key}")
                if key in self.swept:
                    raise Refused(f"{key} is swept twice", field=key, fix="name each key once")
                self.swept[key] = [step[key] for step in steps]
        if "seed" in {*self.fixed, *self.swept}:
            raise Refused("seed is not a setting here", field="seed", fix="--seeds A..B")
        if len(self) > MAX_PIECES:
            raise Refused(
                f"{len(self)} pieces are asked for: at most {MAX_PIECES}", field="--sweep", fix="sweep in parts"
            )

    def __len__(self) -> int:
        return math.prod(map(len, self.axes.values())) * len(self.seeds)

    def points(self) -> list[dict[str, SettingValue]]:
        """Return every combination of the swept settings, each merged with the fixed settings."""
        return [
            {key: value for part in (*steps, self.fixed) for key, value in part.items()}
            for steps in product(*self.axes.values())
        ]


def _steps(group: str, keys: Sequence[str], values: Sequence[SettingValue]) -> list[Settings]:
    if not all(keys):
        raise Refused(f"--sweep {group} has an empty key", field=group, fix="--sweep a,b=1,2,3")
    if not values:
        raise Refused(f"--sweep {group} has no value", field=group, fix=f"--sweep {group}=1,2,3")
    steps: list[Settings] = []
    for value in values:
        row = value if len(keys) > 1 and isinstance(value, list | tuple) else [value] * len(keys)
        if len(row) != len(keys):
            detail = f"--sweep {group} has {len(keys)} keys, and the row {value!r} has {len(row)}"
            raise Refused(detail, field=group, fix="give one value for all keys, or a list with one for each")
        if any(step[keys[0]] == row[0] for step in steps):
            fix = "name each value once" + ", or put a key first whose values differ" * (len(keys) > 1)
            raise Refused(f"--sweep {keys[0]} has {row[0]!r} twice", field=keys[0], fix=fix)
        steps.append(dict(zip(keys, row, strict=True)))
    return steps


Cell = bool | str | int | float | None
"""One result value of a piece."""
Columns = Mapping[str, Sequence[Cell]]
"""A table, as columns of equal length by name."""
PIECES_FILE = "pieces.jsonl"
UNKNOWN = "<unknown>"
"""Stands anywhere in `Work.checked_inputs` for an input that cannot be known, such as a running platform's state."""


class Detailed(NamedTuple):
    """A piece's result values, with a row for each of its tasks."""

    figures: Mapping[str, Cell]
    """A text under `remark` is a sentence that every file of results repeats."""
    tasks: Columns
    tables: Mapping[str, Columns] = {}
    """Further tables by name. Each is written as NAME.csv, and plotted if `table_plots` has an entry for it."""
    rounds: Sequence[str] = ()
    """The lines of a file of rounds (`recorded_rounds`)."""


class Work(Protocol):
    """The computation that each piece performs. It is pickled for workers in other processes."""

    name: str
    default_figures: tuple[str, ...]
    """The names of the result values that are plotted by default."""

    def checked_inputs(self, settings: Settings) -> object:
        """Return everything except the seed that determines the result, as JSON data. Raises Refused if invalid."""
        ...

    def run(self, settings: Settings, seed: int) -> Mapping[str, Cell] | Detailed:
        """Run one piece and return its result values by name. An exception marks the piece as failed."""
        ...


class Piece(msgspec.Struct, frozen=True, kw_only=True):
    """One combination of settings with one seed, and its results."""

    key: str
    """The cache key: the digest from `input_digest`, followed by the seed."""
    settings: Settings
    seed: int
    figures: Mapping[str, Cell]
    """The result values by name."""
    took_s: float
    ended: str
    """The time at which the piece finished, in UTC and ISO 8601 format."""
    version: str
    commit: str | None
    """The git commit of the code that ran the piece, or null outside a checkout."""
    machine: str
    tasks: Columns = {}
    """As `Detailed.tasks`; empty if the work kept none."""
    tables: Mapping[str, Columns] = {}
    rounds: Sequence[str] = ()


class SweepProgress(NamedTuple):
    """The progress of a run."""

    done: int
    total: int
    left_s: float
    """The estimated remaining seconds, from the mean duration of the pieces so far."""


class SweepResult(NamedTuple):
    pieces: Sequence[Piece]
    """The successful pieces, in the grid's order."""
    failed: Sequence[tuple[Settings, int, str]]
    """The settings, seed and error of each failed piece, ordered by seed. The next run retries these pieces."""
    added_count: int
    """The number of pieces that this run added."""
    finished: bool
    """False if the run was interrupted."""


class _PendingPiece(NamedTuple):
    """A piece that is to be run."""

    point_index: int
    """The index of the piece's settings in `SweepGrid.points()`."""
    seed: int
    settings: Settings
    key: str
    """The digest from `input_digest`. Unlike `Piece.key`, it has no seed."""


def run_pieces(
    work: Work,
    grid: SweepGrid,
    out: Path,
    note: Callable[[SweepProgress], None] = lambda _: None,
    workers: Workers = IN_PROCESS,
    *,
    resume: bool = False,
) -> SweepResult:
    """Run all pieces that the folder `out` does not hold yet, and call `note` after each. Ctrl-C ends the run early.

    All settings run with the first seed, then all with the second, and so on. So an interrupted run covers the settings
    evenly. The result does not depend on which workers ran the pieces, or in which order. Raises Refused before the
    first piece if any setting is invalid. Stored pieces whose inputs are not all known count only with `resume`.
    """
    points = grid.points()
    inputs = [work.checked_inputs(point) for point in points]
    keys = list(map(input_digest, inputs))
    _verified_keys.update(keys)  # spares a worker in this process the check in `_run_piece`
    store = _PieceStore(out)
    completed = {  # a stored piece may spell equivalent settings differently, so it takes this run's spelling
        (index, seed): msgspec.structs.replace(stored, settings=points[index])
        for index, key in enumerate(keys)
        if resume or is_known(inputs[index])
        for seed in grid.seeds
        if (stored := store.pieces.get(f"{key}-{seed}")) is not None
    }
    pending = [
        _PendingPiece(index, seed, point, keys[index])
        for seed in grid.seeds
        for index, point in enumerate(points)
        if (index, seed) not in completed
    ]
    failed: dict[tuple[int, int], str] = {}  # by (seed, index), which is the order of the report
    stored_count = len(completed)
    finished = False
    took_s = sum(piece.took_s for piece in completed.values())
    try:
        for (index, seed, _, _), result in workers.run(partial(_run_piece, work), pending):
            piece_or_error, piece_s = (result.detail, 0.0) if isinstance(result, PieceLost) else result
            took_s += piece_s
            if isinstance(piece_or_error, Piece):
                store.add(piece_or_error)
                completed[index, seed] = piece_or_error
            else:
                failed[seed, index] = piece_or_error
            done = len(completed) + len(failed)
            note(SweepProgress(done, len(grid), left_s=took_s / done * (len(grid) - done) / workers.count))
        finished = True
    except KeyboardInterrupt:
        pass
    return SweepResult(
        [completed[position] for position in sorted(completed)],
        [(points[index], seed, failed[seed, index]) for seed, index in sorted(failed)],
        len(completed) - stored_count,
        finished,
    )


_verified_keys: set[str] = set()
"""The keys that this process has computed itself. A worker need not check the files behind these keys again."""


def _run_piece(work: Work, pending: _PendingPiece) -> tuple[Piece | str, float]:
    """Run one piece on a worker. Return the piece or an error message, and the seconds that it took."""
    began = time.perf_counter()
    try:
        if pending.key not in _verified_keys:
            if input_digest(work.checked_inputs(pending.settings)) != pending.key:
                raise Refused(f"files that these settings name are not the same at {socket.gethostname()}")
            _verified_keys.add(pending.key)
            began = time.perf_counter()  # the check does not count as the piece's time
        result = work.run(pending.settings, pending.seed)
        figures, tasks, tables, rounds = result if isinstance(result, Detailed) else Detailed(result, {})
    except Exception as error:  # one failed piece must not end the whole sweep
        message = error.detail if isinstance(error, EdgoraError) else f"{type(error).__name__}: {error}"
        return message, time.perf_counter() - began
    piece = Piece(
        key=f"{pending.key}-{pending.seed}",
        settings=pending.settings,
        seed=pending.seed,
        figures=dict(figures),
        tasks=tasks,
        tables=tables,
        rounds=rounds,
        took_s=round(time.perf_counter() - began, 3),
        ended=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        version=versions(())["edgora"],
        commit=git_commit(),
        machine=describe_machine(),
    )
    return piece, piece.took_s


class _PieceStore:
    """The `pieces.jsonl` file of a folder. Several runs may append to it."""

    def __init__(self, out: Path) -> None:
        """Raises Refused if the folder cannot be used."""
        self._path = out / PIECES_FILE
        try:
            out.mkdir(parents=True, exist_ok=True)
            with self._path.open("ab+") as file:
                file.seek(0)
                lines = file.read().splitlines(keepends=True)
                if lines and not lines[-1].endswith(b"\n"):  # the last write was interrupted
                    file.write(b"\n")
        except OSError as error:
            raise Refused(f"--out {out} cannot be written: {error}", field="--out", fix="name another folder") from None
        self.pieces: dict[str, Piece] = {}
        for line in lines:
            with suppress(msgspec.DecodeError):
                piece = msgspec.json.decode(line, type=prepared(Piece))
                self.pieces[piece.key] = piece

    def add(self, piece: Piece) -> None:
        with self._path.open("ab", buffering=0) as file:
            file.write(msgspec.json.encode(piece) + b"\n")


# ---- what determines a result ----------------------------------------------------------------------------------------


def input_digest(inputs: object) -> str:
    """Return a digest of a piece's settings, the contents of the files that they name, and the release."""
    plain = msgspec.to_builtins(inputs)
    files = [hashlib.sha256(file.read_bytes()).hexdigest() for file in _dependencies(plain) if file]
    return hashlib.sha256(json.dumps([versions(()), plain, files], sort_keys=True).encode()).hexdigest()[:32]


def is_known(inputs: object) -> bool:
    """Whether `input_digest` covers all that a result depends on, so that a stored one may be reused unasked."""
    return None not in _dependencies(msgspec.to_builtins(inputs))


def _dependencies(value: object) -> Iterator[Path | None]:
    """Yield the files that the strings in a JSON value refer to, either as a path or as `module:object`.

    None stands for something unknown: `UNKNOWN` itself, or what a user's code may read, such as a file of weights.
    """
    if isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, list | tuple):
        for part in value:
            yield from _dependencies(part)
    elif isinstance(value, str):
        if value == UNKNOWN or "__main__:" in value:
            yield None
        with suppress(OSError, ValueError, ImportError):
            if Path(value).is_file():
                yield Path(value)
                if value.endswith(".py"):
                    yield None
            for module in value.split(":")[:-1]:  # a prefix may come first, as in `baas:module:object`
                spec = importlib.util.find_spec(module)
                if spec is not None and spec.origin is not None and Path(spec.origin).is_file():
                    yield Path(spec.origin)
                    yield from imported_files(Path(spec.origin), _own_folders())
                    yield None


def _own_folders() -> list[Path]:
    """The folders of the import path that are no part of Python's installation or of Edgora, which has its version."""
    installed = (Path(sys.prefix).resolve(), Path(sys.base_prefix).resolve())
    folders = dict.fromkeys(Path(entry).resolve() for entry in sys.path)
    return [
        folder
        for folder in folders
        if folder == Path.cwd() or not (any(map(folder.is_relative_to, installed)) or (folder / "edgora").is_dir())
    ]
