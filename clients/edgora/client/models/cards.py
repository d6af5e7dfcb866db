"""A ready model is a folder: `model.onnx`, a `card.json` that says how to use it, and for texts `tokenizer.json`.

Normalising, pooling and softmax are inside the graph. So every model of one task has the same tensors:

    classify   pixels uint8[batch, height, width, 3]           scores float32[batch, labels]
    detect     pixels uint8[batch, height, width, 3]           scores float32[batch, n], labels int64[batch, n],
                                                               boxes float32[batch, n, 4]
    embed      input_ids, attention_mask int64[batch, tokens]  vectors float32[batch, size]

A box is left, top, right and bottom, as fractions of the picture. Each object has one box.
"""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Annotated, Any, Final, Literal, NamedTuple

import msgspec

from edgora.foundation.decoding import prepared
from edgora.foundation.systems import user_cache
from edgora.reading.user_files import read_text
from edgora.wire.errors import Refused

Purpose = Literal["classify", "embed", "detect"]
_Side = Annotated[int, msgspec.Meta(ge=1, le=4096)]

CARD: Final = "card.json"
GRAPH: Final = "model.onnx"
TOKENIZER: Final = "tokenizer.json"
_EDITION: Final = 2
"""Raise it when a conversion gives other bytes or another card, so that caches are made anew."""
_DEFAULTS_EDITION: Final = 1
"""The same for the default models, which a machine without a network could not make anew."""


class Default(NamedTuple):
    name: str
    revision: str
    title: str
    licence: str


DEFAULTS: Final[Mapping[str, Default]] = {
    "classify": Default("microsoft/resnet-50", "34c2154c194f829b11125337b98c8f5f9965ff19", "ResNet-50", "Apache-2.0"),
    "embed": Default(
        "sentence-transformers/all-MiniLM-L6-v2", "1110a243fdf4706b3f48f1d95db1a4f5529b4d41", "MiniLM", "Apache-2.0"
    ),
    "detect": Default("facebook/detr-resnet-50", "1d5f47bd3bdd2c4bbfa585418ffe6da5028b4c0b", "DETR", "Apache-2.0"),
}


class Picture(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Scale a picture so that its shorter side is `shorter`, or less if its longer side would exceed `longer`."""

    shorter: _Side
    longer: _Side | None = None
    crop: _Side | None = None
    """Then keep only a square of this side, from the middle."""
    resample: Literal["bilinear", "bicubic"] = "bilinear"
    squeeze: bool = False
    """Scale both sides to `shorter`, whatever the proportions."""
    margin: Literal["down", "even"] = "down"
    """How half a pixel before the crop is rounded: down as in transformers, or to an even number as in timm."""


class Card(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    task: Purpose
    title: str
    licence: str = ""
    source: str = ""
    """NAME@REVISION on Hugging Face."""
    picture: Picture | None = None
    labels: list[str] = []
    max_tokens: Annotated[int, msgspec.Meta(ge=0)] = 0
    """A longer text is refused, or cut if the user asks for that."""
    truncation_side: Literal["left", "right"] = "right"
    prompt: str = ""
    """It stands before each text, unless the user gives another."""
    prompts: dict[str, str] = {}
    """Those that the user can name."""
    include_prompt: bool = True
    """False for a model that leaves a prompt's tokens out of the vector. It can be used only without one."""


def purpose_of(config: Mapping[str, Any]) -> Purpose:
    """Return which ready model the config.json of transformers or timm can become, if any."""
    architectures = str(config.get("architectures"))
    if "pretrained_cfg" in config or "ForImageClassification" in architectures:
        return "classify"
    return "detect" if "ForObjectDetection" in architectures else "embed"


def read_card(folder: Path) -> Card:
    """Raises Refused."""
    text = read_text(folder / CARD, "model")
    try:
        card = msgspec.json.decode(text, type=prepared(Card))
    except msgspec.DecodeError as error:
        raise Refused(f"{folder / CARD}: {error}", field="model") from None
    for key in ("max_tokens",) if card.task == "embed" else ("picture", "labels"):
        if not getattr(card, key):
            raise Refused(f"{folder / CARD} has no `{key}`, which {card.task} needs", field="model")
    return card


def cache_folder() -> Path:
    """Return where converted models are kept."""
    return user_cache("converted", "EDGORA_MODEL_CACHE")


def folder_for(name: str, revision: str) -> Path:
    """Return the place in the cache for one revision of a model."""
    edition = _DEFAULTS_EDITION if any((name, revision) == one[:2] for one in DEFAULTS.values()) else _EDITION
    return cache_folder() / f"{name.replace('/', '--')}--{revision[:16]}--{edition}"


def cached_folder(task: str) -> Path | None:
    """Return the folder of a task's default model if this machine has it. Nothing is downloaded."""
    folder = folder_for(*DEFAULTS[task][:2])
    return folder if is_whole(folder) else None


def is_whole(folder: Path) -> bool:
    """Whether a folder of the cache is there. Somebody may have deleted its large file to make room."""
    return (folder / CARD).is_file() and (folder / GRAPH).is_file()


def ready_models(sources: Iterable[str]) -> tuple[str, ...]:
    """Return those of a scenario's models that have a card: the defaults' tasks, and folders with one."""
    return tuple(source for source in sources if source in DEFAULTS or (Path(source) / CARD).is_file())
