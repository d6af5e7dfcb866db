"""Installs an operator's own models, with progress on the terminal."""

from collections.abc import Mapping
from pathlib import Path

from rich.console import Console

from edgora.compute.runtimes.own_models.folder import Card, ModelFolder
from edgora.compute.runtimes.own_models.pool import require_native
from edgora.deploy.scenario import Scenario
from edgora.wire.errors import EdgoraError

__all__ = ["install_for_scenario", "install_model", "scenario_folder"]


def install_model(
    source: str, folder: ModelFolder, progress: Console, lengths: Mapping[str, int] | None = None
) -> tuple[Card, bytes | None]:
    """Install what `edge.model` takes: a file, a folder or a name. See `installer.install`. Raises EdgoraError."""
    require_native()  # before a download, and before the imports that need the extra
    from edgora.client.models.graphs import ModelFile
    from edgora.client.models.sources import locate
    from edgora.compute.runtimes.own_models.installer import install

    path, name, _ = locate(source)
    for fault in ModelFile(path).faults():  # no client would open it
        raise fault
    name = name.encode(errors="replace").decode()  # a file's name need not be UTF-8

    def report(step: str) -> None:
        progress.print(f"installing {name}: {step}", highlight=False, markup=False, soft_wrap=True)

    return install(path, name, folder, lengths=lengths, report=report)


def scenario_folder(scenario: Scenario, run_folder: Path) -> Path | None:
    """Return where the nodes of a local platform find their models. None is the folder of this machine."""
    return (run_folder / "own_models").absolute() if scenario.models else None


def install_for_scenario(scenario: Scenario, folder: Path | None, progress: Console) -> list[Card]:
    """Install a scenario's models. One that cannot be installed is left to the sandbox, and the platform starts."""
    cards = []
    for source in scenario.models:
        try:
            cards.append(install_model(source, ModelFolder(folder), progress)[0])
        except EdgoraError as error:
            line = "; ".join(filter(None, (f"edgora: {source} will not run natively: {error.detail}", error.fix)))
            progress.print(line, highlight=False, markup=False, soft_wrap=True)
    return cards
