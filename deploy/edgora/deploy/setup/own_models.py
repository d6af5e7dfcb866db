"""Installs an operator's own models, with progress on the terminal."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from rich.console import Console

from edgora.client import AsyncClient
from edgora.compute.runtimes.own_models.folder import AnyCard, GeneratingCard, ModelFolder
from edgora.compute.runtimes.own_models.pool import require_native
from edgora.deploy.scenario import Scenario
from edgora.wire.errors import EdgoraError, Refused

_LOADING_S = 300


def install_model(
    source: str, folder: ModelFolder, progress: Console, lengths: Mapping[str, int] | None = None
) -> tuple[AnyCard, bytes | None]:
    """Install what `edge.model` takes, or a model for chat or speech. See `installer.install`. Raises EdgoraError."""
    require_native()  # before a download, and before the imports that need the extra
    from edgora.client.models.graphs import ModelFile
    from edgora.client.models.sources import locate
    from edgora.compute.runtimes.own_models.generating.installer import install_generating
    from edgora.compute.runtimes.own_models.installer import install
    from edgora.deploy.setup.generating_models import built_folder

    name = source

    def report(step: str) -> None:
        progress.print(f"installing {name}: {step}", highlight=False, markup=False, soft_wrap=True)

    if built := built_folder(source, report):
        if lengths:
            raise Refused(f"{source} generates text, and has no lengths to give", field="--length", fix="leave it out")
        return install_generating(*built, folder, report)
    path, name, _ = locate(source)
    for fault in ModelFile(path).faults():  # no client would open it
        raise fault
    name = name.encode(errors="replace").decode()  # a file's name need not be UTF-8
    return install(path, name, folder, lengths=lengths, report=report)


def scenario_folder(scenario: Scenario, run_folder: Path) -> Path | None:
    """Return where the nodes of a local platform find their models. None is the folder of this machine."""
    return (run_folder / "own_models").absolute() if scenario.models else None


def install_for_scenario(scenario: Scenario, folder: Path | None, progress: Console) -> list[AnyCard]:
    """Install a scenario's models. One that cannot be installed is left to the sandbox, and the platform starts."""
    cards = []
    for source in scenario.models:
        try:
            cards.append(install_model(source, ModelFolder(folder), progress)[0])
        except EdgoraError as error:
            line = "; ".join(filter(None, (f"edgora: {source} will not run natively: {error.detail}", error.fix)))
            progress.print(line, highlight=False, markup=False, soft_wrap=True)
    if cards and folder is not None:
        line = f"these nodes serve only the models in {folder}; give that to `edgora model install` as --folder"
        progress.print(line, highlight=False, markup=False, soft_wrap=True)
    return cards


async def await_generating(cards: Sequence[AnyCard], urls: Sequence[str], progress: Console) -> None:
    """Wait until the models for chat and speech are served. No sandbox answers for them meanwhile."""
    if not (missing := {card.digest for card in cards if isinstance(card, GeneratingCard)}):
        return
    progress.print("the servers load and test their models", highlight=False)
    try:
        async with asyncio.timeout(_LOADING_S), AsyncClient(urls) as edge:
            while missing:
                await asyncio.sleep(0.5)
                with suppress(EdgoraError):
                    missing -= {model.model.hex() for model in await edge.generating_models()}
    except TimeoutError:
        progress.print(f"edgora: not all models are served yet; {urls[0]}/v1/status says why", highlight=False)
