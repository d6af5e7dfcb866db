"""`edgora version`."""

import json
from typing import Annotated

import typer

from edgora import __version__


def version(as_json: Annotated[bool, typer.Option("--json", help="Print one JSON document.")] = False) -> None:
    """Print the version of Edgora. Same as `edgora --version`."""
    typer.echo(json.dumps({"version": __version__}) if as_json else __version__)


def app_commands(app: typer.Typer) -> None:
    app.command()(version)
