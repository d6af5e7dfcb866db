"""`edgora model install`, `list` and `remove`: the models that this machine's nodes run natively."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.use.models import model_app
from edgora.wire.errors import Refused, Unavailable

if TYPE_CHECKING:
    from edgora.compute.runtimes.own_models.folder import AnyCard


_Folder = Annotated[
    Path | None, typer.Option(help="The nodes' setting own_models_dir. Default: own_models in the folder of runtimes.")
]
_MAX_LENGTH = 2**20


def _parse_length(text: str) -> tuple[str, int]:
    name, _, number = text.rpartition("=")
    if not (name and number.isascii() and number.isdecimal() and len(number) < 10 and 1 <= int(number) <= _MAX_LENGTH):
        fix = f"write NAME=N with N from 1 to {_MAX_LENGTH:,}, such as height=640"
        raise Refused(f"{text!r} is not a length", field="--length", fix=fix)
    return name, int(number)


def _described(card: "AnyCard") -> dict[str, Any]:
    from edgora.compute.runtimes.own_models.folder import GeneratingCard

    if isinstance(card, GeneratingCard):
        takes = f"{card.tariff.context:,} tokens" if card.skill == "chat" else "speech"
        return {"name": card.name, "digest": f"0x{card.digest}", "inputs": {card.skill: takes}, "tariff": card.tariff}
    return {
        "name": card.name,
        "digest": f"0x{card.digest}",
        "inputs": {tensor.name: tensor.signature for tensor in card.inputs},
        "outputs": list(card.outputs),
        "activation": card.activation,
        "tariff": card.tariff,
    }


@model_app.command("install")
@cli_command(needs_extra="node")
def model_install(
    sources: Annotated[
        list[str] | None,
        typer.Argument(
            help="Each an ONNX file, a folder, a name on Hugging Face, or classify, embed, detect, chat or transcribe."
        ),
    ] = None,
    length: Annotated[
        list[str] | None,
        typer.Option(
            help="NAME=N: a length that the model takes, if it fails on guessed ones. Agree on it with the others."
        ),
    ] = None,
    scenario: Annotated[
        Path | None, typer.Option(help="Install the `models` of this scenario, and go on if one fails.")
    ] = None,
    folder: _Folder = None,
) -> CommandResult:
    """Have this machine's nodes run models natively.

    Install only files that you trust: the installer loads them unconfined. Nodes that are running offer a model within
    seconds. It is used once 2f + 1 validators have the same runtime variant.
    """
    from edgora.compute.runtimes.own_models.folder import ModelFolder
    from edgora.deploy.scenario import load
    from edgora.deploy.setup.own_models import install_for_scenario, install_model

    if not sources and scenario is None:
        raise Refused("no model is named", field="sources", fix="give an ONNX file, a name, or --scenario")
    lengths, models = dict(map(_parse_length, length or ())), ModelFolder(folder)
    rows, lines = [], []
    for card in install_for_scenario(load(scenario), folder, progress) if scenario is not None else ():
        rows.append(_described(card) | {"class": None})
        lines.append(f"{card.name} is installed")
    for source in sources or ():
        card, mark = install_model(source, models, progress, lengths)
        rows.append(_described(card) | {"class": None if mark is None else card.model_class(mark).runtime})
        state = "was installed already" if mark is None else f"is installed; this machine is in class {mark.hex()}"
        lines.append(f"{card.name} {state}")
    return CommandResult({"folder": str(models.path), "installed": rows}, *lines)


@model_app.command("list")
@cli_command(needs_extra="node")
def model_list(folder: _Folder = None) -> CommandResult:
    """List the models that are installed on this machine."""
    from edgora.compute.runtimes.own_models.folder import ModelFolder

    models = ModelFolder(folder)
    cards = models.cards()
    result = {"folder": str(models.path), "models": list(map(_described, cards))}
    if not cards:
        return CommandResult(result, f"no model is installed in {models.path}; see `edgora model install`")
    cells = [(c.name, c.digest[:16], "; ".join(map(": ".join, _described(c)["inputs"].items()))) for c in cards]
    return CommandResult(result, build_table("installed models", "name | digest | inputs", cells), f"in {models.path}")


@model_app.command("remove")
@cli_command(needs_extra="node")
def model_remove(
    name: Annotated[str, typer.Argument(help="A name or a digest from `edgora model list`.")], folder: _Folder = None
) -> CommandResult:
    """Stop running a model natively, and delete its copy."""
    from edgora.compute.runtimes.own_models.folder import ModelFolder

    models = ModelFolder(folder)
    card = models.find(name)
    try:
        models.discard(card.digest)
    except OSError as error:
        raise Unavailable(f"{models.home(card)}: {error.strerror}", field="--folder") from None
    return CommandResult({"removed": _described(card)}, f"{card.name} is removed")


def app_commands(app: typer.Typer) -> None:
    app.add_typer(model_app, name="model", help="Check an ONNX model, save one, or install it on a server.")
