"""Finds and runs items (a paper's tables and figures), writes their files, and provides plotting helpers."""

import csv
import io
import os
import platform
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec
from PIL import Image

from edgora.allocator import papers
from edgora.allocator.learn.libraries import Library, choose_library
from edgora.ports.workers import IN_PROCESS, PieceLost, Workers
from edgora.wire.errors import NotFound, Refused

Cell = str | int | float | None
Rows = list[tuple[Cell, ...]]
Points = list[tuple[str, str, Sequence[Any]]]
"""The points of a plot, as `plot_lines` takes them."""
Note = Callable[[str], None]
"""A callback that receives one-line progress messages."""

_DPI = 120
_FIRST_FRESH_SEED = 50_000


@dataclass(frozen=True, slots=True)
class Setting:
    """How much work an item may do, and with what."""

    quick: bool = False
    """Whether to use fewer seeds and points, to finish in seconds. `Reproduction.how` says what was left out."""
    library: str | None = None
    """The library that trains the papers' deep learners: numpy or torch. None means torch if it is installed."""
    device: str = "cpu"
    seed_count: int | None = None
    """The number of seeds at each point. None means the item's own number."""
    length: float | None = None
    """The length of each training, as a multiple of the paper's. None means the item's own length."""

    def __post_init__(self) -> None:
        if self.seed_count is not None and self.seed_count < 2:
            raise Refused(f"seeds is {self.seed_count}, too few for an interval", field="seeds", fix="give 2 or more")
        if self.length is not None and not 0.01 <= self.length <= 100.0:
            fix = "give a multiple of the paper's length, within 0.01..100"
            raise Refused(f"length is {self.length:g}", field="length", fix=fix)

    def steps(self, paper: int, full: int, quick: int) -> int:
        """Return the length of a training: `length` times the paper's, or else that of a full or a quick run."""
        if self.length is not None:
            return round(self.length * paper)
        return quick if self.quick else full

    def deep_library(self) -> Library:
        """Return the library that trains the papers' deep learners, imported. Raises Refused."""
        return choose_library("reproduce", {"library": self.library, "device": self.device}, has_torch_program=True)[0]

    def seeds(self, full: int, quick: int = 2) -> range:
        """Return the instance seeds, counting from 0: `seed_count` of them, or else `quick` or `full`."""
        return range(self.seed_count or (quick if self.quick else full))

    def fresh_seeds(self, full: int, quick: int = 2) -> range:
        """Like `seeds`, but apart from those on which readings and rules were chosen. They decide close claims."""
        return range(_FIRST_FRESH_SEED, _FIRST_FRESH_SEED + len(self.seeds(full, quick)))


class Comparison(msgspec.Struct, frozen=True):
    """A number that the paper reports, next to our result."""

    what: str
    paper: str
    """The value from the paper's text or read off its plot. It was measured on the authors' machine."""
    ours: str


@dataclass(frozen=True, slots=True)
class Reproduction:
    """The result of reproducing one item."""

    title: str
    how: str
    """The method in one line: instances, seeds, settings, and what is averaged."""
    columns: tuple[str, ...]
    rows: Sequence[Sequence[Cell]]
    paragraph: str
    """A paragraph on which of the paper's claims hold, which do not, and why."""
    figure: Any
    """A matplotlib Figure whose axis labels include units."""
    printed: Sequence[Comparison] = ()  # the numbers printed in the paper, each next to ours
    claim: str = ""
    """What the paper says that this item shows, in one short sentence."""
    verdict: str = ""
    """Whether we reproduce the claim: a word of `page.VERDICTS`, and then a colon and the reason."""
    reading: str = ""
    """The paper's most likely reading, which the verdict is about. Empty if only one was tried."""
    survives: str = ""
    """Whether the other readings get the same verdict."""


Reproducer = Callable[[Setting, Note], Reproduction]
"""A function that reproduces one item. It is defined, under the item's name, in the paper's `reproduction` module."""


class Document(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of ITEM.json: a reproduction without its data rows and its plot."""

    item: str
    title: str
    how: str
    quick: bool
    paragraph: str
    printed: Sequence[Comparison]
    rows: int
    """The number of data rows in ITEM.csv."""
    cpu_s: float
    wall_s: float
    machine: str
    files: Sequence[str] = ()
    claim: str = ""
    verdict: str = ""
    reading: str = ""
    survives: str = ""
    commit: str | None = None
    """That of the code which has computed the rows, as `git_commit` gives it."""
    reuses_rows: bool = False
    """Whether the verdict was made later, from the stored rows."""


def all_items() -> list[str]:
    """Return the names of all items, such as `mta.fig2`."""
    return [f"{name}.{item}" for name in papers.names_offering("items") for item in papers.paper(name).items]


def items(asked: str) -> list[str]:
    """Expand a name such as "mta.fig2", "mta", "mta.all" or "all" into item names. Raises NotFound."""
    if asked == "all":
        return all_items()
    paper = asked.partition(".")[0]
    paper_items = [f"{paper}.{name}" for name in papers.paper(paper, "item").items] if paper in papers.names() else []
    chosen = [item for item in paper_items if asked in {item, paper, f"{paper}.all"}]
    if not chosen:
        names = ", ".join((*all_items(), "all"))
        raise NotFound(f"nothing to reproduce is called {asked!r}: use one of {names}", field="item")
    return chosen


def reproduce(item: str, out: Path, setting: Setting, note: Note) -> Document:
    """Run one item and write its CSV, PNG, SVG and JSON into `out`."""
    paper, _, name = item.partition(".")
    if items(item) != [item]:
        raise NotFound(f"{item!r} is more than one item: make them one by one", field="item")
    make_folder(out)
    reproducer: Reproducer = getattr(papers.load_part(paper, "reproduction", "item"), name)
    wall_began, cpu_began = time.perf_counter(), time.process_time()
    result = reproducer(setting, note)
    wall_s, cpu_s = time.perf_counter() - wall_began, time.process_time() - cpu_began
    document = Document(
        item=item,
        title=result.title,
        how=result.how,
        quick=setting.quick,
        paragraph=result.paragraph,
        printed=result.printed,
        claim=result.claim,
        verdict=result.verdict,
        reading=result.reading,
        survives=result.survives,
        rows=len(result.rows),
        cpu_s=round(cpu_s, 2),
        wall_s=round(wall_s, 2),
        machine=describe_machine(),
        commit=git_commit(),
        files=[*write_files(out, item, result.columns, result.rows, result.figure), f"{item}.json"],
    )
    (out / f"{item}.json").write_bytes(msgspec.json.format(msgspec.json.encode(document)) + b"\n")
    return document


def reproduce_all(
    items: Sequence[str], out: Path, setting: Setting, note: Note, workers: Workers = IN_PROCESS
) -> list[Document]:
    """Reproduce the items on `workers`, and write each item's files into `out` as soon as it finishes.

    `note` is called in the worker's process.
    """
    if setting.length is not None and not any(map(_trains, items)):
        detail = f"length is {setting.length:g}, but nothing trains in {', '.join(items)}"
        raise Refused(detail, field="length", fix="leave it out")
    make_folder(out)
    documents = {}
    for item, result in workers.run(partial(_reproduce_on_worker, setting, note), items):
        if isinstance(result, PieceLost):
            raise result
        documents[item], files = result
        for name, data in files.items():
            (out / name).write_bytes(data)
    return [documents[item] for item in items]


def _trains(item: str) -> bool:
    """Whether the item trains a learner. A paper's `reproduction` module lists those that do in `TRAINED_ITEMS`."""
    paper, _, name = item.partition(".")
    return name in getattr(papers.load_part(paper, "reproduction", "item"), "TRAINED_ITEMS", ())


def _reproduce_on_worker(setting: Setting, note: Note, item: str) -> tuple[Document, Mapping[str, bytes]]:
    """Reproduce an item and return its document and file contents, because the worker may be on another machine."""
    note(f"{item} ...")
    with TemporaryDirectory() as folder:
        document = reproduce(item, Path(folder), setting, note)
        return document, {name: (Path(folder) / name).read_bytes() for name in document.files}


def make_folder(out: Path) -> None:
    """Create the folder `out` and its parents. Raises Refused if that fails."""
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise Refused(f"--out {out} cannot be made: {error}", field="--out") from None


def describe_machine() -> str:
    """Describe this machine: its core count, architecture and Python version."""
    return f"{os.cpu_count()} cores {platform.machine()}, Python {platform.python_version()}"


@cache
def git_commit() -> str | None:
    """Return the git commit of this code, with `-dirty` if there are local changes, or None outside a checkout.

    A release may be installed inside another project's repository, so this file itself must be tracked by git.
    """
    source = Path(__file__)
    git = partial(subprocess.check_output, cwd=source.parent, stderr=subprocess.DEVNULL, text=True)
    try:
        git(["git", "ls-files", "--error-unmatch", source.name])
        return git(["git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"]).strip()
    except OSError, subprocess.CalledProcessError:
        return None


def write_files(out: Path, name: str, columns: Sequence[str], rows: Sequence[Sequence[Cell]], figure: Any) -> list[str]:
    """Write the rows as NAME.csv and the plot as NAME.png and NAME.svg. Return the file names."""
    with (out / f"{name}.csv").open("w", encoding="utf-8") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(columns)
        for row in rows:
            cells = zip(columns, row, strict=True)  # zip checks the length of the row
            writer.writerow(f"{cell:.10g}" if isinstance(cell, float) else cell for _, cell in cells)
    return [f"{name}.csv", *save_figure(out, name, figure)]


def save_figure(out: Path, name: str, figure: Any) -> list[str]:
    """Write the plot as NAME.png and NAME.svg. Return the file names."""
    png, svg = f"{name}.png", f"{name}.svg"
    buffer = io.BytesIO()
    if layout := figure.get_layout_engine():  # with it, each file would be laid out anew and drawn twice
        figure.set_dpi(_DPI)
        layout.execute(figure)
        figure.set_layout_engine(None)
    figure.savefig(buffer, dpi=_DPI, format="png", pil_kwargs={"compress_level": 0})
    # With a palette of 256 colours, a plot with overlapping shaded intervals takes a third of the bytes.
    Image.open(buffer).convert("RGB").quantize(256, dither=Image.Dither.NONE).save(out / png, optimize=True)
    figure.savefig(out / svg, metadata={"Date": None})  # no timestamp in the file
    return [png, svg]


COLORS: Mapping[str, str] = {
    "rucaa": "#9e9e9e",
    "gucaa": "#6d4c41",
    "aauco": "#f57c00",
    "gucro": "#7b1fa2",
    "daur": "#1565c0",
    "dashf": "#1565c0",
    "DRLO": "#1565c0",
    "RLO": "#f57c00",
    "EO": "#7b1fa2",
    "NO": "#9e9e9e",
    "priced": "#2e7d32",
    "optimum": "#2e7d32",
    "printed": "#000000",
}
"""Plot colours by solver name. The best known result is green, and the paper's own numbers ("printed") are black."""

SIZES = ((10, 2), (20, 3), (30, 4))
"""The (users, servers) sizes in the papers' timing tables."""


@dataclass(frozen=True, slots=True)
class Spread:
    """The mean of a sample, the half-width of its 95 % confidence interval (Student's t), its minimum and maximum."""

    mean: float
    half: float
    low: float
    high: float
    text: str
    """The mean and the half-width, formatted as "1.23 ± 0.04". A single value has no interval, and stands alone."""

    @property
    def text_with_range(self) -> str:
        """`text`, followed by the minimum and the maximum."""
        return f"{self.text} ({self.low:.1f} to {self.high:.1f})"


def spread(values: Sequence[float], digits: tuple[str, str] = (".2f", ".2f")) -> Spread:
    """Summarise the values. `digits` holds the format specs of the mean and the half-width in `Spread.text`."""
    from edgora.allocator.learn.intervals import mean  # imported late, because it loads SciPy

    interval = mean(values)
    half = 0.0 if interval.high is None else interval.high - interval.mean
    text = f"{interval.mean:{digits[0]}}" + ("" if interval.high is None else f" ± {half:{digits[1]}}")
    return Spread(interval.mean, half, min(values), max(values), text)


def convergence_index(values: Sequence[float]) -> int:
    """Return the first index from which all values stay within 1 % of the last value."""
    last = values[-1]
    return max((k for k, value in enumerate(values) if abs(value - last) > 0.01 * abs(last)), default=-1) + 1


def figure(columns: int, height: float = 3.4, rows_count: int = 1, width: float = 4.2) -> tuple[Any, Iterable[Any]]:
    """Create a Figure with `rows_count` x `columns` axes, each `width` x `height` inches. Return it and the axes."""
    from matplotlib.figure import Figure

    drawing = Figure(figsize=(width * columns, height * rows_count), layout="constrained")
    axes = drawing.subplots(rows_count, columns, squeeze=False)
    for axis in axes.flat:
        axis.grid(visible=True, alpha=0.3)
        axis.spines[["top", "right"]].set_visible(False)
    return drawing, axes.flat


def plot_lines(points: Iterable[tuple[str, str, Sequence[Any]]], xlabel: str, ylabel: str, **scales: str) -> Any:
    """Plot points as lines with error bars, and return the Figure.

    Each point is (panel title, line name, (x, y)) or (panel title, line name, (x, y, error)), where the error is the
    half-width of an interval. Points whose x is a name are not joined. For legibility, a panel shows only its first
    twelve lines. `scales` sets `xscale` and `yscale` for all panels.
    """
    panels: dict[str, dict[str, list[Sequence[Any]]]] = {}
    for title, name, point in points:
        panels.setdefault(title, {}).setdefault(name, []).append(point)
    rows = next((k for k in (2, 3) if len(panels) > 3 and len(panels) % k == 0), 1)
    columns = len(panels) // rows
    drawing, axes = figure(columns, height=4.2, rows_count=rows, width=min(5.2, 16.0 / columns))
    for axis, (title, series) in zip(axes, panels.items(), strict=True):
        for name, data in list(series.items())[:12]:
            is_named = isinstance(data[0][0], str)
            style = {"marker": "o", "linestyle": "none"} if is_named else {"marker": "."}
            axis.errorbar(*zip(*data, strict=True), **style, capsize=2, lw=1, color=COLORS.get(name), label=name)
            if is_named:  # names need room
                axis.tick_params(axis="x", rotation=30)
                axis.margins(x=0.1)
        axis.set(title=title, xlabel=xlabel, ylabel=ylabel, **scales)
        axis.legend(fontsize=7, frameon=False)
    return drawing
