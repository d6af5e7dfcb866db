"""The report of a run on one screen. `report` has its tables in full."""

import shlex
import shutil
import statistics
import sysconfig
import textwrap
from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path

from edgora.cli.output import COLUMNS
from edgora.client.tools import format_money, format_ms
from edgora.deploy.reports.run import Report
from edgora.lab.demo.decisions import decisions
from edgora.lab.demo.one_paper import Comparison, PaperRun
from edgora.ue.records import TaskRecord

_MAX_LINES = 40
_MAX_KERNELS = _MAX_DECISIONS = 8
"""Leave room on the screen for the first problems of any run."""
_INDENT = 11
_GAS_NOTE = "  Gas comes on top of each task's cost. The cost in all, below, includes it."
_NEXT = (
    ("demo --serve", "keep it running, with a live page"),
    ("demo --paper tcr", "one paper's system, beside its baseline"),
    ("demo --verbose", "every stage, round and balance of a run"),
)


def format_summary(report: Report) -> list[str]:
    """Return at most 40 lines of 80 columns: what was computed, how fast, at what cost, and whether all adds up."""
    gas_note = [_GAS_NOTE] if report.gas.get("gas_price") else []
    head = [*_headline(report), "", *_kernel_rows(report.records), *gas_note, ""]
    head += [line for label, text in _findings(report) for line in _labelled(label, text)[:3]]
    tail = ["", "Try next:", *(f"  {_program()} {words:<17}# {what}" for words, what in _NEXT)]
    problems = [line for problem in report.problems for line in _labelled("PROBLEM:", problem, indent=9)]
    room = max(2, _MAX_LINES - len(head) - len(tail))
    if len(problems) > room:
        problems[room - 1 :] = [f"... {len(report.problems)} problems in all; --verbose lists them"]
    return [*head, *problems, *tail]


def _program() -> str:
    """Return how the user's shell finds this program. After `make demo`, it is not on the PATH."""
    own = Path(sysconfig.get_path("scripts"), "edgora")
    if not own.exists() or ((found := shutil.which("edgora")) and own.samefile(found)):
        return "edgora"
    return shlex.quote(str(own.relative_to(Path.cwd()) if Path.cwd() in own.parent.parents else own))


def format_paper(run: PaperRun) -> list[str]:
    """Return the summary of a paper's real run, and then its comparisons."""
    report = run.report
    findings = [line for label, text in _findings(report) for line in _labelled(label, text)]
    problems = [line for problem in report.problems for line in _labelled("PROBLEM:", problem, indent=9)]
    return [*_headline(report), "", *findings, *format_comparisons(run), *problems]


def format_comparisons(run: PaperRun) -> list[str]:
    """Return a table for each of a paper's measures, and where its plot is."""
    tables = [line for comparison in run.comparisons for line in ("", *_comparison_rows(comparison, run.seeds))]
    note = (
        "Real time ran on the ledger and the contract; virtual time models them. A difference is from the first "
        "algorithm, paired by seed, with its 95 % interval."
    )
    limits = [line for limit in run.report.notes for line in _labelled("NOTE:", limit, indent=9)]
    return [*tables, "", *textwrap.wrap(note, COLUMNS), *limits, f"Plot: {run.plot}"]


def _comparison_rows(comparison: Comparison, seeds: Sequence[int]) -> Iterator[str]:
    row = "{:<41}{:>9}{:>10}{:>19}".format
    yield row(comparison.label, f"seed {seeds[0]}", f"{len(seeds)} seeds" if seeds[1:] else "mean", "difference")
    for line in comparison.rows:
        value, mean = ("" if number is None else f"{number:.4g}" for number in (line.value, line.mean))
        difference = "" if line.difference is None else f"{line.difference:+.3g}"
        difference += "" if line.margin is None else f" ± {line.margin:.2g}"
        name = f"  {line.time + ' time':<14}{line.algorithm.rpartition(':')[2]}, {line.role}"
        yield row(name, value or "none", mean, difference).rstrip()


def _labelled(label: str, text: str, indent: int = _INDENT) -> list[str]:
    return textwrap.wrap(text, COLUMNS, initial_indent=label.ljust(indent), subsequent_indent=" " * indent)


def _headline(report: Report) -> list[str]:
    refunds = "as planned" if report.refunded == report.refunds_planned else f"({report.refunds_planned:,} planned)"
    refunded = f", {report.refunded:,} refunded {refunds}" if report.refunded or report.refunds_planned else ""
    for state, words in (("ANSWERED", "answered in channels"), ("LOCAL", "computed by their phones")):
        if count := sum(record.state == state for record in report.records):
            refunded += f", {count:,} {words}"
    took = format_ms(round(1000 * report.wall_s))
    return textwrap.wrap(f"{report.tasks:,} tasks in {took}: {report.settled:,} settled{refunded}.", COLUMNS)


def _kernel_rows(records: Sequence[TaskRecord]) -> Iterator[str]:
    row = "  {:<14.14}{:>7}{:>17}{:>12}{:>18}".format
    yield row("computed", "tasks", "median wait", "longest", "mean cost")
    delivered = sorted((r for r in records if "delivered" in r.seen_ms), key=lambda r: r.kernel)
    kernels = [(kernel, list(tasks)) for kernel, tasks in groupby(delivered, key=lambda r: r.kernel)]
    for kernel, tasks in sorted(kernels, key=lambda entry: -len(entry[1]))[:_MAX_KERNELS]:
        waits = [task.seen_ms["delivered"] for task in tasks]
        cost = format_money(sum(task.amount for task in tasks) // len(tasks))
        cost = "paid in segments" if any(task.state == "ANSWERED" for task in tasks) else cost
        yield row(kernel, f"{len(tasks):,}", format_ms(round(statistics.median(waits))), format_ms(max(waits)), cost)


def _findings(report: Report) -> Iterator[tuple[str, str]]:
    if (call := report.call) is not None:
        yield "Python", f"a server computed {call.call} = {call.value}, for {format_money(call.amount)}"
        direct = f"{call.channel_ms:g} ms in a channel, which is a direct line to one server"
        yield "Speed", f"that call takes {call.plain_ms:g} ms through the ledger, and {direct}"
    yield "Results", f"{report.verified:,} were computed again by their devices, and are right"
    if (outcome := report.outcome) is not None and outcome.policy:
        decided = f"{outcome.policy} decided {outcome.rounds_decided:,} of {outcome.rounds:,} rounds of scheduling"
        missed = sum(task.missed for task in outcome.tasks)
        yield "Policy", f"{decided}; {missed:,} of {len(outcome.tasks):,} tasks missed their deadline"
    if outcome is not None and outcome.why:
        yield "Missed", outcome.why
    if report.optimum:
        share = 100 * report.utility / report.optimum
        best = "the most possible" if all(line.proven for line in report.rounds) else "a bound on what is possible"
        yield "Allocation", f"the servers' profit was {share:.1f} % of {best}"
    if decided_by := decisions(report)[:_MAX_DECISIONS]:
        yield "Papers", "each by its short name, with what its algorithm did:"
        yield from ((f"  {paper}", sentence) for paper, sentence in decided_by)
    money = report.money
    gas = f"the contract used {report.gas.get('per_settled_task', 0):,.0f} gas for each task that it paid"
    yield "Cost", f"{format_money(money.charged)} in all (a gwei is a billionth of an ether); {gas}"
    if wrong := len(money.mismatches()):
        yield "Money", f"{wrong} of {len(money.checks)} sums DIFFER between the ledger and the chain"
    else:
        yield "Money", f"all {len(money.checks)} sums agree between the ledger and the chain, to the wei"
