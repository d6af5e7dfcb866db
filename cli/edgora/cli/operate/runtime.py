"""`edgora runtime`: the runtimes that this machine's nodes can offer."""

import signal
from contextlib import closing, suppress
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.client.tools import read_file
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.tasks.environments import SCIENCE
from edgora.wire.tasks.runtimes import INSTALLED, RUNTIMES, WASI

runtime_app = typer.Typer(
    help="List, install and serve the runtimes that nodes on this machine offer.", no_args_is_help=True
)


@runtime_app.command("list")
@cli_command(needs_extra="node")
def runtime_list() -> CommandResult:
    """List the runtimes, and the engine that this machine has for each."""
    from edgora.compute.generations import NEWEST, id_in
    from edgora.compute.runtimes.environments.folder import EnvironmentFolder
    from edgora.compute.runtimes.installed.folder import RuntimeFolder
    from edgora.compute.runtimes.installed.recipes import RECIPES
    from edgora.compute.runtimes.registry import engine_ids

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
    environments = EnvironmentFolder()
    for lock in environments.installed():
        name, digest, packages = lock.environment
        place = str(environments.packages(lock))
        rows.append({"name": name, "state": "installed", "engine": digest, "file": place, "newest_engine": digest})
        lines.append(f"{name} is a native environment: {', '.join(map(' '.join, packages.items()))}")
    if all(row["name"] != SCIENCE for row in rows):
        lines.append(f"`edgora runtime install {SCIENCE}` installs numpy, scipy, pandas, scikit-learn and more")
    cells = [(row["name"], row["state"], row["newest_engine"] or "") for row in rows]
    table = build_table("runtimes", "name | state | engine", cells)
    return CommandResult({"folder": str(folder.path), "runtimes": rows}, table, *lines)


@runtime_app.command("install")
@cli_command(needs_extra="node")
def runtime_install(
    names: Annotated[
        list[str] | None,
        typer.Argument(help=f"Default: {', '.join(INSTALLED)}. A native environment: {SCIENCE}, or a lock file."),
    ] = None,
    source: Annotated[
        Path | None,
        typer.Option("--from", help="Install this .wasm file from a machine that you trust, instead of building."),
    ] = None,
) -> CommandResult:
    """Download, build and compile runtimes, once for all nodes of this machine.

    Nodes that are running offer them within seconds. A native environment also needs `edgora runtime serve`.
    """
    from edgora.compute.runtimes.environments.lock import SHIPPED
    from edgora.deploy.setup.environments import install_environment
    from edgora.deploy.setup.runtimes import install_with_progress

    names = names or list(INSTALLED)
    if source is not None and len(names) != 1:
        raise Refused(f"--from is one file, and {len(names)} runtimes are named", field="names", fix="name one")
    wasm = None if source is None else read_file(source, RUNTIMES[WASI].module_bytes, "--from")
    engines = {}
    for name in names:
        if name not in SHIPPED and not Path(name).suffix:
            engines[name] = install_with_progress(name, progress, wasm).engine
        elif source is not None:
            raise Refused(f"--from is a build for the sandbox, and {name} is native", field="from", fix="leave it out")
        else:
            environment = install_environment(name, progress).environment
            engines[environment.name] = environment.digest
    return CommandResult({"installed": engines}, *(f"{name}: {engine}" for name, engine in engines.items()))


@runtime_app.command("serve")
@cli_command(needs_extra="node")
def runtime_serve(
    name: Annotated[str, typer.Argument(help="An installed environment.")],
    socket: Annotated[Path, typer.Option(help="Where to listen. Nodes name it in their setting `environments`.")],
) -> CommandResult:
    """Run the tasks of a native environment for nodes on this machine, until Ctrl-C.

    Any user's code then reaches the kernel. Run it as a user who can read no key, and whose group the node is in.
    """
    from edgora.compute.runtimes.children.system import forbid_core_dumps
    from edgora.compute.runtimes.environments.folder import EnvironmentFolder
    from edgora.compute.runtimes.environments.warm import require_confinement
    from edgora.foundation.systems import allow_many_files

    require_confinement()
    from edgora.compute.runtimes.environments.service import Service  # only Linux can import it

    forbid_core_dumps()
    allow_many_files()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    folder = EnvironmentFolder()
    lock = folder.find(name)
    with closing(Service(lock, folder.packages(lock), socket)) as service, suppress(KeyboardInterrupt):
        progress.out(f"serving {service.runtime} at {socket}", highlight=False)
        service.wait()
        raise Unavailable(f"{name} can take no more tasks", fix="start it again")
    return CommandResult({"served": service.runtime}, f"{name} is no longer served")


def app_commands(app: typer.Typer) -> None:
    app.add_typer(runtime_app, name="runtime")
