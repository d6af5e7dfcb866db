"""`edgora demo --paper`: runs one paper's system with its own algorithm on the real ledger and contract.

The same scenario then runs in virtual time with that algorithm, with the paper's baseline and with our best solver.
The first of these runs has the seed of the real one, and so the same tasks. Further seeds show what is chance.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from pathlib import Path
from typing import Literal

import msgspec
import numpy as np
from rich.console import Console

from edgora.allocator import papers
from edgora.allocator.fleet.plan_messages import split_policies
from edgora.allocator.learn.intervals import mean
from edgora.deploy.reports.run import Report
from edgora.deploy.scenario import Scenario, load
from edgora.lab.demo.run import run_demo
from edgora.wire.errors import Refused

_PARTS: Mapping[str, papers.Part] = {"policy": "rounds", "fleet.allocation": "plans", "fleet.mining.policy": "mining"}
"""The part of a paper whose algorithms each key of a scenario names."""


class Row(msgspec.Struct, kw_only=True):
    """One algorithm's result in one measure and one kind of time."""

    time: Literal["real", "virtual"]
    algorithm: str
    role: str
    value: float | None
    """With the scenario's own seed. None if the run gave no such figure."""
    mean: float | None = None
    """Over all seeds. Only virtual time has several."""
    difference: float | None = None
    """From the algorithm of the real run, paired by seed."""
    margin: float | None = None
    """Half the width of the difference's 95 % interval."""


class Comparison(msgspec.Struct, kw_only=True):
    figure: str
    label: str
    rows: list[Row]


class PaperRun(msgspec.Struct, kw_only=True):
    paper: str
    seeds: list[int]
    comparisons: list[Comparison]
    plot: str
    """The path of the PNG file. An SVG file is beside it."""
    report: Report
    """Of the real run. Its `notes` say what keeps a figure from being its algorithm's."""


def _demo_of(paper: str) -> papers.Demo:
    if paper not in papers.names():
        fix = f"take one of {', '.join(papers.names_offering('demo'))}"
        raise Refused(f"there is no paper {paper!r} to run", field="paper", fix=fix)
    if (demo := papers.paper(paper, "paper").demo) is None:
        raise Refused(f"the paper {paper} has no demo", field="paper", fix="give its Paper demo=Demo(scenario=...)")
    if demo.key not in _PARTS:
        raise Refused(f"{paper}'s demo has the key {demo.key!r}", field="paper", fix=f"use one of {', '.join(_PARTS)}")
    papers.load_part(paper, _PARTS[demo.key], "paper")  # a running platform would fall back to another policy
    return demo


def scenario_of(paper: str) -> Path:
    """Return the scenario of the paper's demo. Raises Refused."""
    return Path(_demo_of(paper).scenario)


def _baseline_of(paper: str, key: str) -> str:
    """Return the value of the scenario's key that names the paper's baseline, or "" if it has none."""
    baseline = papers.paper(paper).baseline
    needs_no_prefix = (paper, key) == ("privacy", "fleet.mining.policy")
    return baseline if needs_no_prefix or not baseline else papers.policy_name(paper, baseline)


def run_paper(
    paper: str,
    settings: Sequence[str],
    keep: Path | None,
    progress: Console,
    *,
    out: Path,
    repeats: int,
    verbose: bool = False,
) -> PaperRun:
    """Run the paper once in real time, and its rivals with `repeats` seeds in virtual time. The plot goes into `out`."""
    demo = _demo_of(paper)
    name, key = Path(demo.scenario), demo.key
    scenario = load(name, settings)
    algorithm: str = attrgetter(key)(scenario)
    if not algorithm:
        raise Refused(f"{key} is empty, so no algorithm of {paper} would run", field=key)
    if key == "fleet.allocation" and not all(policy.startswith(f"{paper}:") for policy in split_policies(algorithm)):
        raise Refused(f"{key} is {algorithm}, whose plans have another measure than those of {paper}", field=key)
    if scenario.platform != "market":
        fix = f"for the ideal one: edgora experiment {name} --time ideal"
        raise Refused("--paper runs the real platform", field="platform", fix=fix)
    out.mkdir(parents=True, exist_ok=True)  # so that a wrong folder is refused before the run
    report = run_demo(name, settings, keep, progress, verbose=verbose)
    report.notes += _departures(scenario, report)
    assert report.outcome is not None
    real = report.outcome.figures()

    role = "the paper's" if algorithm == attrgetter(key)(load(name)) else "as set"
    roles = {algorithm: role, _baseline_of(paper, key): "its baseline", demo.best: "our best", **dict(demo.others)}
    roles.pop("", None)  # a paper need not name either
    seeds = list(range(scenario.seed, scenario.seed + repeats))
    progress.print(f"comparing {', '.join(roles)} in virtual time", highlight=False)
    virtual = {
        rival: [_virtual_figures(load(name, [*settings, f"{key}={json.dumps(rival)}", f"seed={n}"])) for n in seeds]
        for rival in roles
    }
    comparisons = []
    for figure, label in demo.measures:
        values = {rival: [run.get(figure) for run in runs] for rival, runs in virtual.items()}
        rows = [Row(time="real", algorithm=algorithm, role=roles[algorithm], value=real.get(figure))]
        rows += [_virtual_row(rival, roles[rival], values, algorithm) for rival in roles]
        if rows[0].value is None:
            report.notes.append(f"the run of {algorithm} in real time gave no {figure}")
        report.problems += [
            f"a run of {row.algorithm} in virtual time gave no {figure}" for row in rows[1:] if row.mean is None
        ]
        comparisons.append(Comparison(figure=figure, label=label, rows=rows))
    plot = _save_plot(out, f"paper-{paper}", comparisons, seeds)
    return PaperRun(paper=paper, seeds=seeds, comparisons=comparisons, plot=str(plot), report=report)


def _departures(scenario: Scenario, report: Report) -> Iterator[str]:
    """Yield a sentence for each way in which the real run was not its algorithm's. A busy machine can cause each."""
    for wave in report.waves:
        if wave.why:
            yield f"plan {wave.wave} of {wave.policy} did not take effect: {wave.why}"
        elif scenario.fleet.planning.binds and wave.at_source < wave.tasks:
            yield f"only {wave.at_source} of the {wave.tasks} tasks of plan {wave.wave} ran on their planned server"
    if scenario.policy and not report.policies.get(scenario.policy):
        yield f"{scenario.policy} decided none of {len(report.rounds)} rounds"
    if scenario.policy_grants and not report.grants.get(scenario.policy):
        yield f"{scenario.policy} granted hash power in none of {sum(report.grants.values())} work rounds"


def _virtual_figures(scenario: Scenario) -> Mapping[str, float | None]:
    from edgora.lab.policy_sim.run import VirtualRun  # `--serve` needs none of it

    return VirtualRun(scenario).finish().figures()


def _virtual_row(rival: str, role: str, values: Mapping[str, Sequence[float | None]], algorithm: str) -> Row:
    """Summarise a rival's value for each seed. A mean is given only if no seed is missing."""
    own, reference = (np.array(values[name], dtype=np.float64) for name in (rival, algorithm))  # None becomes NaN
    row = Row(time="virtual", algorithm=rival, role=role, value=values[rival][0])
    if not np.isnan(own).any():
        row.mean = float(own.mean())
    if rival != algorithm and not np.isnan(own - reference).any():
        difference = mean(own - reference)
        row.difference = difference.mean
        row.margin = None if difference.high is None else difference.high - difference.mean
    return row


def _save_plot(out: Path, name: str, comparisons: Sequence[Comparison], seeds: Sequence[int]) -> Path:
    """Draw a panel for each measure: a bar for each row, and a mark at its mean over the seeds."""
    from edgora.allocator.reproduce import item

    drawing, axes = item.figure(len(comparisons), height=3.8, width=5.0)
    for axis, comparison in zip(axes, comparisons, strict=True):
        rows, places = comparison.rows, range(len(comparison.rows))
        colors = ["#1565c0" if row.time == "real" else "#b0bec5" for row in rows]
        bars = axis.bar(places, np.array([row.value for row in rows], dtype=np.float64), color=colors, zorder=2)
        means = np.array([row.mean for row in rows], dtype=np.float64)
        marks = axis.errorbar(places, means, [row.margin or 0.0 for row in rows], fmt="ko", capsize=4, zorder=3)
        axis.set_xticks(places, [f"{row.algorithm}\n{row.role}\n{row.time} time" for row in rows], fontsize=8)
        axis.set_ylabel(comparison.label)
    labels = [f"seed {seeds[0]}", f"mean of {len(seeds)} seeds; 95 % interval of its difference from the first"]
    drawing.legend([bars[-1], marks], labels, loc="outside lower center", fontsize=8, frameon=False)
    drawing.suptitle(name, fontsize=10)
    png, _ = item.save_figure(out, name, drawing)
    return out / png
