"""`edgora chaos`: check that nothing is lost when nodes fail."""

from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.options import ScenarioOverrides
from edgora.cli.output import CommandResult, build_table, cli_command, progress


@cli_command(needs_extra="node")
def chaos(
    scenario: Annotated[
        Path | None,
        typer.Option(
            "--scenario",
            help="TOML file that describes the platform and its faults, or the bundled scenario `chaos`. Default: "
            "random faults.",
        ),
    ] = None,
    settings: ScenarioOverrides = None,
    seconds: Annotated[
        float | None, typer.Option(help="Seconds during which faults are injected. Default: as in the scenario.")
    ] = None,
    minutes: Annotated[float | None, typer.Option(help="Like --seconds, but in minutes.")] = None,
    seed: Annotated[int | None, typer.Option(min=0, help="Random seed for tasks and faults.")] = None,
    folder: Annotated[
        Path | None,
        typer.Option(
            "--folder", help="Keep ledgers and logs in this folder. Default: keep them only if something is lost."
        ),
    ] = None,
) -> CommandResult:
    """Break the nodes of a test platform, and check that nothing is lost.

    Starts a platform, breaks its nodes under load, and heals them. Exits with 1 if an accepted task, a wei or a vote is
    missing. Everything that it starts listens on 127.0.0.1 and stops when the command ends.
    """
    from edgora.deploy.scenario import load
    from edgora.lab.chaos.run import CHAOS_SETTINGS, run_chaos

    overrides = [] if scenario is not None else [*CHAOS_SETTINGS]  # short deadlines, so that every task ends in time
    overrides += settings or []
    if minutes is not None:
        seconds = 60 * minutes
    for name, value in (("chaos.seconds", seconds), ("seed", seed)):
        if value is not None:
            overrides.append(f"{name}={value}")
    result = run_chaos(load(scenario, overrides), folder, progress)
    checked = result.proof  # what the checks after healing found
    equal_sums = sum(by_ledger == on_chain for by_ledger, on_chain in checked.money.checks.values())
    rows = [
        ("faults", len(result.faults)),
        ("tasks that clients wanted to send", result.tasks),
        ("of these accepted", checked.accepted),
        ("settled", checked.settled),
        ("refunded", checked.refunded),
        ("programs with files whose output was right", result.programs.right),
        ("runs of them that failed and were repeated", sum(result.programs.repeated.values())),
        ("servers killed in mid-run", result.programs.killed_mid_run),
        ("blocks on which all nodes agree", f"{checked.blocks:,}"),
        ("sums that are equal by ledger and chain", str(equal_sums)),
        ("seconds after healing until all was caught up", result.caught_up_s),
        ("losses", len(result.losses)),
    ]
    lines = [*result.losses, f"ledgers, logs and schedule: {result.folder}"] if result.folder else result.losses
    return CommandResult(result, build_table("chaos", "what | result", rows), *lines, success=not result.losses)


def app_commands(app: typer.Typer) -> None:
    app.command()(chaos)
