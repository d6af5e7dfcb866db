"""`edgora compose`: a compose project with more validators."""

from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.output import CommandResult, cli_command
from edgora.foundation.systems import shell_line


@cli_command(needs_extra="node", on_windows=True)
def compose(
    validators: Annotated[
        int | None, typer.Option(min=4, max=64, help="Add or drop servers to have so many. Default: the scenario's.")
    ] = None,
    scenario: Annotated[Path, typer.Option(help="A TOML file, or the name of a bundled scenario.")] = Path("compose"),
    out: Annotated[Path | None, typer.Option(help="The new folder. Default: compose-N, for N validators.")] = None,
) -> CommandResult:
    """Write the compose file for a scenario with any number of validators.

    Run it in a checkout. The new folder also gets a copy of the scenario, and has volumes of its own.
    """
    from edgora.deploy.setup.compose_project import write_project
    from edgora.wire.ledger.blocks import quorum

    folder, count = write_project(Path.cwd(), scenario, validators, out)
    return CommandResult(
        {"folder": str(folder), "validators": count},
        f"{count} validators, of which {count - quorum(count)} may fail. Start them with:",
        f"cd {shell_line(folder)} && docker compose up",
    )


def app_commands(app: typer.Typer) -> None:
    app.command()(compose)
