"""`edgora sim --cheats`: search for ways of cheating that pay, and print what was found (docs/protocol/threats.md)."""

import time
from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from edgora.cli.output import CommandResult, build_table, progress
from edgora.wire.versions import NEWEST_VERSION

if TYPE_CHECKING:
    from edgora.lab.cheats.search import Report


_PROGRESS_S = 5.0
"""The minimum time between two progress lines."""


def search_cheats(
    seeds: Iterable[int], jobs: int, scenes: Sequence[str], *, full: bool, pairs: int = 0
) -> CommandResult:
    from edgora.lab.cheats import search
    from edgora.lab.cheats.series import SERIES, SERIES_CASES

    in_scenes = partial(search.scene_plans, scenes or ["all"], full=full, pairs=pairs)
    plans_of = in_scenes if scenes or full or pairs else search.quick_plans
    plans = [plan for seed in seeds for plan in plans_of(seed)]
    planned = sum(len(SERIES_CASES if plan.scene == SERIES else plan.cases) for plan in plans)
    began = last_printed = time.monotonic()
    printed_findings = 0

    def print_progress(report: "Report") -> None:
        nonlocal last_printed, printed_findings
        for found in (
            report.findings[printed_findings:] if full or pairs else ()
        ):  # nobody should wait hours for the first
            progress.print(f"{found.property}: {found.detail}: {found.repeat}", highlight=False, soft_wrap=True)
        printed_findings = len(report.findings)
        if time.monotonic() - last_printed > _PROGRESS_S:
            last_printed = time.monotonic()
            progress.print(f"{report.cases} of about {planned} cases, {printed_findings} findings", highlight=False)

    report = search.search(plans, jobs, print_progress)
    return _result(report, time.monotonic() - began)


def replay_cheat(text: str, seed: int) -> CommandResult:
    from edgora.client.tools import format_money
    from edgora.lab.cheats import search

    began = time.monotonic()
    report, outcomes = search.replay(*search.parse_case(text), seed)
    lines, branches = [], []
    for weight, outcome in outcomes:
        money = [
            f"server {server} {verb} {format_money(wei)}"
            for verb, sums in (("earns", outcome.earned), ("is fined", outcome.fined))
            for server, wei in sorted(sums.items())
        ]
        money.append(f"the user pays {format_money(outcome.bill)}")
        lines += [f"in {float(weight):.1%} of the draws:", *outcome.story, f"{'':12}{'; '.join(money)}", ""]
        branches.append({"probability": float(weight), "story": outcome.story, "money": money})
    return _result(report, time.monotonic() - began, *lines, branches=branches)


def _result(report: "Report", seconds: float, *first_lines: str, **more: object) -> CommandResult:
    from edgora.lab.cheats.margins import MARGINS, UNPAID_WORK

    bounds = {UNPAID_WORK: None, **{margin.name: float(margin.share) for margin in MARGINS}}
    margins = [{"name": name, "bound": bound, "largest": report.margins.get(name, 0)} for name, bound in bounds.items()]
    rows = [
        (name, "the loss on it" if bound is None else f"{bound:.1%}", f"{report.margins.get(name, 0):.1%}")
        for name, bound in bounds.items()
    ]
    lines = [line for found in report.findings for line in (f"{found.property}: {found.detail}", f"  {found.repeat}")]
    counts = {"rules": NEWEST_VERSION, "cases": report.cases, "trials": report.trials, "seconds": round(seconds, 1)}
    return CommandResult(
        {**counts, "findings": report.findings, "margins": margins, **more},
        *first_lines,
        build_table(
            "margins", "margin | bound, of what was paid for its cause | largest gain, of a task's worth", rows
        ),
        *lines,
        f"version {NEWEST_VERSION} of the rules: {report.cases} cases in {report.trials} trials, "
        f"{len(report.findings)} findings; {seconds:.0f} s",
        success=not report.findings,
    )
