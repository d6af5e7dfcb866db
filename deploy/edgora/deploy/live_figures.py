"""`edgora reproduce ITEM --live`: measures a paper's figure on an embedded platform.

Each point of a figure is a scenario with its own settings (`deploy.live_points`), run as by `edgora experiment`.
Finished runs are cached in the output folder, so an interrupted figure resumes, and figures share identical runs.
"""

from collections.abc import Callable
from pathlib import Path

import msgspec

from edgora.allocator.experiment import Piece, Plan, Work, run
from edgora.allocator.learn.intervals import mean
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.reproduce.item import Note, Setting, make_folder
from edgora.allocator.reproduce.live import Live, Row
from edgora.deploy.experiment import ScenarioWork
from edgora.deploy.live_points import LIVE, Column, Points
from edgora.wire.errors import Unavailable

__all__ = ["measure"]


def measure(item: str, out: Path, setting: Setting, note: Note, work: Callable[[str], Work] = ScenarioWork) -> Live:
    """Run the item's points and write ITEM.live.json into `out`.

    `work` builds the experiment's work from a scenario name. Raises Unavailable if a run fails, and KeyboardInterrupt
    on Ctrl-C.
    """
    make_folder(out)
    asked = LIVE.get(item, "none: its paper does not say how a platform could show it")
    found = Live(item=item, none=asked) if isinstance(asked, str) else _measured(item, asked, out, setting, note, work)
    (out / f"{item}.live.json").write_bytes(msgspec.json.format(msgspec.json.encode(found)) + b"\n")
    return found


def _measured(item: str, asked: Points, out: Path, setting: Setting, note: Note, work: Callable[[str], Work]) -> Live:
    platform, seeds = work(asked.scenario), setting.seeds(asked.seeds, 1)
    names = list(asked.points)
    if setting.quick:
        names = list(dict.fromkeys([names[0], names[-1]]))
    pieces: dict[str, list[Piece]] = {}
    for name in names:
        note(f"{asked.across} {name}")
        outcome = run(platform, Plan({**asked.fixed, **asked.points[name]}, {}, seeds), out)
        if not outcome.finished:
            raise KeyboardInterrupt
        for _, seed, why in outcome.failed:
            raise Unavailable(f"{item}: {asked.across} {name} with seed {seed} failed: {why}")
        pieces[name] = list(outcome.pieces)
    every = [piece for found in pieces.values() for piece in found]
    return Live(
        item=item,
        across=asked.across,
        columns=[column.words for column in asked.columns],
        model=next((column.words for column in asked.columns if column.model), ""),
        rows=[Row(name, [_value(column, found) for column in asked.columns]) for name, found in pieces.items()],
        simulated=asked.simulated,
        differs=asked.differs,
        scenario=asked.scenario,
        seeds=list(seeds),
        wall_s=round(sum(piece.took_s for piece in every), 1),
        machine=every[0].machine,
        version=every[0].version,
        problems=sorted({str(piece.figures["why"]) for piece in every if piece.figures.get("why")}),
    )


def _value(column: Column, pieces: list[Piece]) -> Statistic | None:
    found = [
        value / column.unit for piece in pieces if isinstance(value := piece.figures.get(column.figure), int | float)
    ]
    return mean(found) if found else None
