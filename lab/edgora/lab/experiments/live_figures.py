"""`edgora reproduce ITEM --live`: measures a paper's figure on an embedded platform.

Each point of a figure is a scenario with its own settings (`lab.experiments.live_points`), run as by `edgora
experiment`. A piece is one finished run of a point, with one seed. Its `figures` are its results by name, not figures
of a paper. Pieces are cached in the output folder, so an interrupted figure resumes, and figures share identical runs.
"""

from collections.abc import Callable
from pathlib import Path

import msgspec

from edgora.allocator.experiment import Piece, SweepGrid, Work, run_pieces
from edgora.allocator.learn.intervals import mean
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.reproduce.item import Note, Setting, make_folder
from edgora.allocator.reproduce.live import LiveFigure, LiveRow
from edgora.lab.experiments.live_points import LIVE, Column, FigureRuns
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.wire.errors import Unavailable


def measure_figure(
    item: str, out: Path, setting: Setting, note: Note, make_work: Callable[[str], Work] = ScenarioWork
) -> LiveFigure:
    """Run the item's points and write ITEM.live.json into `out`.

    `item` names a figure or table, such as "tcr.fig6". `setting` selects a quick or a full run. `note` receives
    progress messages. `make_work` takes a scenario name and returns what runs its pieces. Raises Unavailable if a run
    fails, and KeyboardInterrupt on Ctrl-C.
    """
    make_folder(out)
    spec = LIVE.get(item, "none: its paper does not say how a platform could show it")
    if isinstance(spec, str):  # the reason why the item has no live runs
        result = LiveFigure(item=item, none=spec)
    else:
        result = _measure_points(item, spec, out, setting, note, make_work)
    (out / f"{item}.live.json").write_bytes(msgspec.json.format(msgspec.json.encode(result)) + b"\n")
    return result


def _measure_points(
    item: str, spec: FigureRuns, out: Path, setting: Setting, note: Note, make_work: Callable[[str], Work]
) -> LiveFigure:
    work = make_work(spec.scenario)
    seeds = setting.seeds(spec.seed_count, quick=1)
    names = list(spec.points)
    if setting.quick:
        names = list(dict.fromkeys([names[0], names[-1]]))  # only the first and the last point
    pieces: dict[str, list[Piece]] = {}
    for name in names:
        note(f"{spec.x_label} {name}")
        outcome = run_pieces(work, SweepGrid(fixed={**spec.fixed, **spec.points[name]}, swept={}, seeds=seeds), out)
        if not outcome.finished:  # Ctrl-C stopped it
            raise KeyboardInterrupt
        if outcome.failed:
            _, seed, reason = outcome.failed[0]
            raise Unavailable(f"{item}: {spec.x_label} {name} with seed {seed} failed: {reason}")
        pieces[name] = list(outcome.pieces)
    all_pieces = [piece for runs in pieces.values() for piece in runs]
    return LiveFigure(
        item=item,
        across=spec.x_label,
        columns=[column.heading for column in spec.columns],
        model=next((column.heading for column in spec.columns if column.is_prediction), ""),
        rows=[LiveRow(name, [_column_mean(column, runs) for column in spec.columns]) for name, runs in pieces.items()],
        simulated=spec.simulated_trend,
        differs=spec.caveat,
        scenario=spec.scenario,
        seeds=list(seeds),
        wall_s=round(sum(piece.took_s for piece in all_pieces), 1),
        machine=all_pieces[0].machine,
        version=all_pieces[0].version,
        commit=all_pieces[0].commit,
        problems=sorted({str(piece.figures["why"]) for piece in all_pieces if piece.figures.get("why")}),
    )


def _column_mean(column: Column, pieces: list[Piece]) -> Statistic | None:
    """Return the column's mean over the pieces that have a number for it; None if none has."""
    values = [
        value / column.divisor for piece in pieces if isinstance(value := piece.figures.get(column.metric), int | float)
    ]
    return mean(values) if values else None
