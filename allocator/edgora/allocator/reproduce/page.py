"""Generates docs/reproductions.md from the committed results: `python -m edgora.allocator.reproduce.page [--check]`.

This module computes no results. An item is one table or figure of a paper. Its claim, verdict, text and comparison
with the paper come from ITEM.json, its plot from ITEM.png, and its live measurements from ITEM.live.json.
"""

import re
import sys
from collections import Counter
from pathlib import Path

import msgspec

from edgora.allocator.learn.problem import Statistic
from edgora.allocator.reproduce.item import Document, all_items
from edgora.allocator.reproduce.live import LiveFigure
from edgora.allocator.reproduce.verdict import listed
from edgora.foundation.decoding import prepared
from edgora.foundation.wording import format_ms, three_digits

RESULTS = Path("allocator/experiments/results")
PAGE = Path("docs/reproductions.md")
VERDICTS = ("yes", "yes, as far as tested", "in part", "no", "undecided", "not testable")

_OPENING = """# The papers' figures, reproduced

We reproduce [five papers](papers.md):

- **baas**: edge servers choose users, and share hash power for mining. Its algorithm is double DQN, a variant of the deep Q-network (DQN).
- **dpe**: users offload work for the best data processing efficiency (DPE). Its algorithm DAUR assigns servers and divides resources;
  the baseline AAUCO only assigns, and GUCRO only divides.
- **mta**: edge servers pass tasks to each other to earn the most. Its algorithm is Q-learning.
- **privacy**: a device mines by itself, or on a server that may spy on it. Its algorithm DRLO is a deep Q-network. Beta is the weight of
  energy against latency.
- **tcr**: users offload work for the best trust-cost ratio (TCR). Its algorithm is DASHF, with the same baselines as dpe.

A verdict is about the paper's most likely reading, which each section names. "Yes" means that all parts of a claim hold, "in part" that some
hold and some fail, and "no" that some fail and none holds. "Undecided" means that no testable part fails, but that we have too few seeds, or that a learner is
behind after less training than the paper's. A lead that may be none, and is surely below 0.5 %, is a tie, and fails. What is "not testable" counts for neither side:
a diagram, a property of the authors' own program, or a part that is decided by a constant which we fitted or chose, or which our copy has lost.
If all other parts hold, the verdict is "yes, as far as tested". It is "undecided" instead if that part fails with our constant. {counts}

Close claims are decided on fresh seeds, from 50,000 on. Their number and the margin of a tie were fixed before those runs.

| figure | the paper's claim | do we reproduce it? | does that survive other readings? |
|---|---|---|---|
{index}

An algorithm and its baselines get the same inputs, and the same choice wherever the paper is silent. Each section says which readings
of the paper we try; others are possible. For baas, only `fig4` and `training` vary how the learners see users and rewards, and no figure
uses the paper's bare state (`obs=paper`) or its sigmoid output. A method is *clearly* ahead if the 95 % confidence interval of its
lead excludes zero. "±" and error bars give such intervals. [Each paper's page](papers.md#sources-and-claims) has the details. Our copies
of tcr and dpe had lost their equations, so our results do not refute those two papers.

Some figures also have *live* measurements, taken on real tasks. These run on four servers and a chain in one process, so they show what
such a platform does, not what the paper's network would. Their times are wall times on a shared machine. The verdicts rest on the simulations alone.

```sh
edgora reproduce tcr.fig6 --out DIR            # measures one figure; name a paper, or all, for more
edgora reproduce tcr.fig6 --out DIR --quick    # takes seconds, with too few seeds for a verdict
edgora reproduce privacy.fig5 --out DIR --seeds 20 --length 1   # more seeds, and trainings as long as the paper's
edgora reproduce tcr.fig6 --out DIR --live     # measures it on real tasks
python -m edgora.allocator.reproduce.page      # writes this page from {results}
```

"""


def page(results: Path) -> str:
    """Return the page as Markdown. Items without a committed result are listed as missing at the end."""
    index, sections, missing, words = [], [], [], Counter[str]()
    for item in all_items():
        path = results / f"{item}.json"
        live_path = results / f"{item}.live.json"
        if not path.exists():
            missing.append(item)
            continue
        result = msgspec.json.decode(path.read_bytes(), type=prepared(Document))
        live = msgspec.json.decode(live_path.read_bytes(), type=prepared(LiveFigure)) if live_path.exists() else None
        # A result of an earlier release has neither claim nor verdict.
        cells = (f"[{item}](#{_anchor(result)})", result.claim or result.title, result.verdict or "not judged")
        index.append(f"| {' | '.join(cells)} | {result.survives or 'we tried no other'} |")
        sections.append(_section(result, live))
        words[result.verdict.partition(":")[0]] += 1
    if missing:
        sections.append(f"Not among the committed results: {', '.join(missing)}.\n")
    counts = f"""The verdicts are {listed(f'{words[word]} "{word}"' for word in VERDICTS)}."""
    return _OPENING.format(index="\n".join(index), counts=counts, results=RESULTS.as_posix()) + "\n".join(sections)


def _heading(document: Document) -> str:
    return f"{document.item}: {document.title}"


def _anchor(document: Document) -> str:
    """Return the anchor of the item's heading, as GitHub and the documentation site generate it."""
    return re.sub(r"[^\w\s-]", "", _heading(document).lower()).strip().replace(" ", "-")


def _section(document: Document, live: LiveFigure | None) -> str:
    stem = f"../{RESULTS.as_posix()}/{document.item}"
    effort = f"This took {format_ms(round(1000 * document.cpu_s))} of CPU time on {document.machine}"
    effort += f", at commit {document.commit}." if document.commit else "."
    effort += " The verdict was made later, from those stored rows." * document.reuses_rows
    lines = [
        f"## {_heading(document)}",
        "",
        *([f"**Claim:** {document.claim} **Reproduced:** {document.verdict}.", ""] if document.claim else []),
        *([f"**Most likely reading:** {document.reading}.", ""] if document.reading else []),
        f"![{document.title}]({stem}.png)",
        "",
        document.paragraph,
        "",
        f"{document.how} {effort} [Data]({stem}.csv), [drawing]({stem}.svg).",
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
    seeds = "one seed" if len(live.seeds) == 1 else f"{len(live.seeds)} seeds"
    commit = f", at commit {live.commit}" if live.commit else ""
    sentences = (
        f"**Live.** We ran the scenario `{live.scenario}` with {seeds} for each row, in {format_ms(round(1000 * live.wall_s))} on {live.machine}{commit}.",
        "With fewer than five seeds, this is an illustration that enters no verdict." if len(live.seeds) < 5 else "",
        live.differs,
        live.trend_sentence(),
        *(f"A run reported a problem: {problem}." for problem in live.problems),
    )
    return [
        " ".join(filter(None, sentences)),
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
    return three_digits(value.mean) + ("" if value.high is None else f" ± {three_digits(value.high - value.mean)}")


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
