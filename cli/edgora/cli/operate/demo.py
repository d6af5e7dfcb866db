"""`edgora demo`: the whole platform in one process, with simulated devices that send tasks."""

from collections import Counter
from pathlib import Path
from typing import Annotated

import msgspec
import typer

from edgora.cli.options import ChainProgram, Lan, LanAddress, ScenarioFile, ScenarioOverrides, lan_address, with_chain
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.wire.errors import Refused

_PLOTS = Path("run/papers")
_REPEATS = 10


@cli_command(needs_extra="lab")
def demo(
    scenario: ScenarioFile = None,
    settings: ScenarioOverrides = None,
    keep: Annotated[
        Path | None,
        typer.Option("--keep", help="Keep ledgers and keys in this folder. Default: delete them at the end."),
    ] = None,
    serve: Annotated[
        bool, typer.Option("--serve", help="Keep running until Ctrl-C, with a web page at http://127.0.0.1:8080.")
    ] = False,
    rate: Annotated[
        float | None,
        typer.Option("--rate", help="With --serve: tasks per minute, up to 600. Default: 30, or a paper's own."),
    ] = None,
    lan: Lan = False,
    address: LanAddress = None,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="Show each task, and report every stage, round and balance.")
    ] = False,
    paper: Annotated[
        str | None,
        typer.Option(
            "--paper",
            metavar="NAME",
            help="Run one paper's system with its own algorithm, and compare that with its baseline and our best "
            "solver: mta, baas, tcr, dpe, privacy, or a paper that you have installed.",
        ),
    ] = None,
    out: Annotated[
        Path | None, typer.Option("--out", help="With --paper: the folder for the plot. Default: run/papers.")
    ] = None,
    repeats: Annotated[
        int | None,
        typer.Option("--repeats", min=1, max=1_000, help="With --paper: seeds in virtual time. Default: 10."),
    ] = None,
    chain: ChainProgram = None,
) -> CommandResult:
    """Run a complete platform in this process.

    Starts a blockchain, the servers (four by default), and simulated devices that send tasks. Prints a report at the
    end, and exits with 1 if the report finds a problem with a task or a sum of money.
    """
    settings = with_chain(settings, chain)
    lan_host = lan_address(lan, address)
    if lan and not serve:
        raise Refused("--lan needs --serve", field="lan")
    for option, value in (("out", out), ("repeats", repeats)):
        if value is not None and (paper is None or serve):
            raise Refused(f"--{option} needs --paper without --serve", field=option)
    if rate is not None and not serve:
        progress.out("--rate has no effect without --serve; set fleet.rate_per_s instead", highlight=False)
    if paper is None and not serve:
        return _run_once(scenario, settings or [], keep, verbose=verbose)

    from edgora.allocator import papers
    from edgora.deploy.scenario import load
    from edgora.lab.demo import SERVED_PER_MINUTE, run_serving

    papers.add_cwd_to_path()  # a scenario may name a policy in the user's own module
    is_rate_given = rate is not None
    if paper is not None:
        if scenario is not None:
            raise Refused("--paper brings its own scenario", field="scenario", fix="change it with --set")
        if not serve:
            return _run_paper(paper, settings or [], keep, out or _PLOTS, repeats or _REPEATS, verbose=verbose)
        from edgora.lab.demo.one_paper import scenario_of

        scenario = scenario_of(paper)
        rate = 60 * load(scenario, settings or []).fleet.rate_per_s if rate is None else rate
    if is_rate_given and load(scenario, settings or []).workloads:
        progress.out("--rate has no effect: [[workloads]] keep their own rates", highlight=False)
    tasks_per_minute = SERVED_PER_MINUTE if rate is None else rate
    run = run_serving(
        scenario, settings or [], keep, progress, tasks_per_minute, lan_host, is_default_rate=rate is None
    )
    states = Counter(record.state for record in run.records)
    tasks = len(run.records)
    ended = states["SETTLED"] + states["REFUNDED"]
    document = {"tasks": tasks, "settled": states["SETTLED"], "refunded": states["REFUNDED"], "wall_ms": run.wall_ms}
    summary = f"{ended} of {tasks} tasks settled or refunded in {run.wall_ms / 1000:.0f} s"
    under_way = sum(not record.done for record in run.records)
    if under_way:
        summary += f"; {under_way} still under way"
    return CommandResult(document, summary, success=ended + under_way == tasks)


def _run_once(scenario: Path | None, settings: list[str], keep: Path | None, *, verbose: bool) -> CommandResult:
    from edgora.allocator import papers
    from edgora.cli.operate.report import format_report
    from edgora.cli.operate.summary import format_summary
    from edgora.lab.demo import run_demo

    papers.add_cwd_to_path()
    report = run_demo(scenario, settings, keep, progress, verbose=verbose)
    parts = format_report(report) if verbose else format_summary(report)
    return CommandResult({**msgspec.structs.asdict(report), "good": report.good}, *parts, success=report.good)


def _run_paper(
    paper: str, settings: list[str], keep: Path | None, out: Path, repeats: int, *, verbose: bool
) -> CommandResult:
    from edgora.cli.operate.report import format_report
    from edgora.cli.operate.summary import format_comparisons, format_paper
    from edgora.lab.demo.one_paper import run_paper

    run = run_paper(paper, settings, keep, progress, out=out, repeats=repeats, verbose=verbose)
    parts = [*format_report(run.report), *format_comparisons(run)] if verbose else format_paper(run)
    return CommandResult({**msgspec.structs.asdict(run), "good": run.report.good}, *parts, success=run.report.good)


def app_commands(app: typer.Typer) -> None:
    app.command()(demo)
