"""Generates docs/reproductions.md from the committed results: `python -m edgora.allocator.reproduce.page [--check]`.

This module computes no results. An item is one table or figure of a paper. Its title, method, paragraph and comparison
with the paper come from ITEM.json, its plot from ITEM.png, and its live measurements from ITEM.live.json.
"""

import re
import sys
from pathlib import Path

import msgspec

from edgora.allocator.learn.problem import Statistic
from edgora.allocator.reproduce.item import Document, all_items
from edgora.allocator.reproduce.live import LiveFigure, format_number

__all__ = ["main", "page"]

RESULTS = Path("allocator/experiments/results")
PAGE = Path("docs/reproductions.md")

_OPENING = """# The papers' figures, made again

Made by `python -m edgora.allocator.reproduce.page` from the files of `{results}`, which `edgora reproduce all --out {results}`
writes. The papers' figures are theirs, on their machines; ours are measured. `edgora reproduce ITEM --quick` makes any of
them with fewer seeds in seconds.

`edgora reproduce ITEM --live` measures the same quantity on tasks of a platform that runs, where it has one. The platform has
four servers, real programs and a chain, all in one process, so its figures say what such a platform does, not what the
paper's network would. Times are wall time, whatever else the machine did.

| figure | shows | live |
|---|---|---|
"""


def page(results: Path) -> str:
    """Return the page as Markdown. Items without a committed result are listed as missing at the end."""
    index, sections, missing = [], [], []
    for item in all_items():
        path = results / f"{item}.json"
        live_path = results / f"{item}.live.json"
        if not path.exists():
            missing.append(item)
            continue
        result = msgspec.json.decode(path.read_bytes(), type=Document)
        live = msgspec.json.decode(live_path.read_bytes(), type=LiveFigure) if live_path.exists() else None
        summary = "not measured yet" if live is None else live.summary()
        index.append(f"| [{item}](#{_anchor(result)}) | {result.title} | {summary} |")
        sections.append(_section(result, live))
    if missing:
        sections.append(f"Not among the committed results: {', '.join(missing)}.\n")
    return _OPENING.format(results=RESULTS.as_posix()) + "\n".join([*index, "", *sections])


def _heading(document: Document) -> str:
    return f"{document.item}: {document.title}"


def _anchor(document: Document) -> str:
    """Return the anchor of the item's heading, as GitHub and the documentation site generate it."""
    return re.sub(r"[^\w\s-]", "", _heading(document).lower()).strip().replace(" ", "-")


def _section(document: Document, live: LiveFigure | None) -> str:
    stem = f"../{RESULTS.as_posix()}/{document.item}"
    lines = [
        f"## {_heading(document)}",
        "",
        f"![{document.title}]({stem}.png)",
        "",
        document.paragraph,
        "",
        f"{document.how} {document.cpu_s:g} s CPU on {document.machine}. [Data]({stem}.csv), [drawing]({stem}.svg).",
        "",
    ]
    if document.printed:  # the numbers that the paper prints
        lines += ["| | the paper | here |", "|---|---|---|"]
        lines += [f"| {row.what} | {row.paper} | {row.ours} |" for row in document.printed]
        lines.append("")
    if live is not None and live.rows:
        lines += _live_section(live)
    return "\n".join(lines)


def _live_section(live: LiveFigure) -> list[str]:
    """Return the Markdown lines for an item's live measurements: a description of the runs, then the table."""
    runs = len(live.rows) * len(live.seeds)
    description = f"Live: {runs} runs of `{live.scenario}` took {live.wall_s:,.0f} s on {live.machine}. {live.differs}"
    return [
        description + "".join(f" Not as it must be: {problem}." for problem in live.problems),
        "",
        f"| {' | '.join([live.across, *live.columns])} |",
        "|---" * (1 + len(live.columns)) + "|",
        *(f"| {' | '.join([row.at, *map(_cell, row.values)])} |" for row in live.rows),
        "",
    ]


def _cell(value: Statistic | None) -> str:
    if value is None:
        return "-"
    # `high` is the upper end of the 95 % confidence interval. A single seed gives none.
    return format_number(value.mean) + ("" if value.high is None else f" ± {format_number(value.high - value.mean)}")


def main(arguments: list[str]) -> int:
    text = page(RESULTS)
    if "--check" in arguments:
        if PAGE.read_text(encoding="utf-8") != text:
            print(f"{PAGE} is not what {RESULTS} gives: run python -m edgora.allocator.reproduce.page", file=sys.stderr)
            return 1
        return 0
    PAGE.write_text(text, encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
