"""`edgora demo`: the whole platform in one process, with simulated devices that send tasks."""

from collections import Counter
from pathlib import Path
from typing import Annotated

import msgspec
import typer

from edgora.cli.options import Lan, LanAddress, ScenarioFile, ScenarioOverrides, lan_address
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.wire.errors import Refused

__all__ = ["app_commands"]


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
        float | None, typer.Option("--rate", help="With --serve: tasks per minute, up to 600. Default: 30.")
    ] = None,
    lan: Lan = False,
    address: LanAddress = None,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="Show each task, and report every stage, round and balance.")
    ] = False,
) -> CommandResult:
    """Run a complete platform in this process.

    Starts a blockchain, the servers (four by default), and simulated devices that send tasks. Prints a report at the
    end, and exits with 1 if the report finds a problem with a task or a sum of money.
    """
    from edgora.allocator import papers
    from edgora.deploy.demo import SERVED_PER_MINUTE, run_demo, run_serving

    papers.add_cwd_to_path()  # a scenario may name a policy in the user's own module
    lan_host = lan_address(lan, address)
    if lan and not serve:
        raise Refused("--lan needs --serve", field="lan")
    if not serve:
        from edgora.cli.operate.report import format_report
        from edgora.cli.operate.summary import format_summary

        report = run_demo(scenario, settings or [], keep, progress, verbose=verbose)
        parts = format_report(report) if verbose else format_summary(report)
        return CommandResult({**msgspec.structs.asdict(report), "good": report.good}, *parts, success=report.good)
    tasks_per_minute = SERVED_PER_MINUTE if rate is None else rate
    run = run_serving(scenario, settings or [], keep, progress, tasks_per_minute, lan_host)
    states = Counter(record.state for record in run.records)
    tasks = len(run.records)
    ended = states["SETTLED"] + states["REFUNDED"]
    document = {"tasks": tasks, "settled": states["SETTLED"], "refunded": states["REFUNDED"], "wall_ms": run.wall_ms}
    summary = f"{ended} of {tasks} tasks settled or refunded in {run.wall_ms / 1000:.0f} s"
    under_way = sum(not record.done for record in run.records)
    if under_way:
        summary += f"; {under_way} still under way"
    return CommandResult(document, summary, success=ended + under_way == tasks)


def app_commands(app: typer.Typer) -> None:
    app.command()(demo)
