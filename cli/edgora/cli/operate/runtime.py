"""`edgora runtime`: the runtimes that this machine's nodes can offer."""

from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.client.tools import read_file
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import INSTALLED, RUNTIMES, WASI

__all__ = ["app_commands"]

runtime_app = typer.Typer(help="List and install the runtimes that nodes on this machine offer.", no_args_is_help=True)


@runtime_app.command("list")
@cli_command(needs_extra="node")
def runtime_list() -> CommandResult:
    """List the runtimes, and the engine that this machine has for each."""
    from edgora.compute.generations import NEWEST, id_in
    from edgora.compute.installed.folder import RuntimeFolder
    from edgora.compute.installed.recipes import RECIPES
    from edgora.compute.runtimes import engine_ids

    folder = RuntimeFolder()
    rows: list[dict[str, str | None]] = [
        {"name": name or "classic", "state": "built in", "engine": engine, "file": None}
        for name, engine in engine_ids().items()
    ]
    lines = []
    for name, recipe in RECIPES.items():
        if (build := folder.installed(name)) is None:
            rows.append({"name": name, "state": "not installed", "engine": None, "file": None})
            lines.append(f"`edgora runtime install {name}` builds {recipe.title}")
        else:
            path = folder.module_path(name, build)
            rows.append({"name": name, "state": "installed", "engine": build.engine, "file": str(path)})
            lines.append(f"{name} is {recipe.title}, in {path}")
    for row in rows:  # `engine` is the id in the first generation
        row["newest_engine"] = row["engine"] and id_in(NEWEST, row["engine"])
    cells = [(row["name"], row["state"], row["newest_engine"] or "") for row in rows]
    table = build_table("runtimes", "name | state | engine", cells)
    return CommandResult({"folder": str(folder.path), "runtimes": rows}, table, *lines)


@runtime_app.command("install")
@cli_command(needs_extra="node")
def runtime_install(
    names: Annotated[list[str] | None, typer.Argument(help=f"Default: {', '.join(INSTALLED)}.")] = None,
    source: Annotated[
        Path | None,
        typer.Option("--from", help="Install this .wasm file from a machine that you trust, instead of building."),
    ] = None,
) -> CommandResult:
    """Download, build and compile runtimes, once for all nodes of this machine.

    Nodes that are running offer them within seconds.
    """
    from edgora.deploy.setup.runtimes import install_with_progress

    names = names or list(INSTALLED)
    if source is not None and len(names) != 1:
        raise Refused(f"--from is one file, and {len(names)} runtimes are named", field="names", fix="name one")
    wasm = None if source is None else read_file(source, RUNTIMES[WASI].module_bytes, "--from")
    engines = {name: install_with_progress(name, progress, wasm).engine for name in names}
    return CommandResult({"installed": engines}, *(f"{name}: {engine}" for name, engine in engines.items()))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(runtime_app, name="runtime")
