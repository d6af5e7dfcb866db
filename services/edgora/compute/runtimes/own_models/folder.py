"""The folder of the models that a machine's operator has installed. Nodes run natively what is here, and nothing else.

DIGEST/card.json            what the installer found out
DIGEST/files/edgora.onnx    the graph, with the proving activation as a further output. Its external weights are beside it
DIGEST/files/               for a generating model, what its builder has made
"""

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.errors import NotFound, Refused
from edgora.wire.market.terms import MAX_RUNTIMES
from edgora.wire.tasks.classes import ModelClass, Tariff
from edgora.wire.tasks.generation import GeneratingClass, Skill, TokenTariff

CARD_FILE: Final = "card.json"
FILES: Final = "files"
GRAPH_FILE: Final = f"{FILES}/edgora.onnx"
MAX_MODELS: Final = MAX_RUNTIMES - 8
"""Each takes a place among the runtimes of an advert. The rest is for those that are no class."""
_SHORTEST_PREFIX: Final = 8


class Input(msgspec.Struct, frozen=True):
    name: str
    dtype: str
    """As numpy names it."""
    shape: tuple[int | str, ...]
    """A length that may vary has a name."""

    @property
    def signature(self) -> str:
        return f"{self.dtype}[{', '.join(map(str, self.shape))}]"


class Card(msgspec.Struct, frozen=True):
    """All of it but `name` goes into the class, so servers whose cards differ never judge each other."""

    name: str
    digest: str
    inputs: tuple[Input, ...]
    """In the order of their names."""
    optional: tuple[str, ...]
    """The names of further inputs, which have a default."""
    outputs: tuple[str, ...]
    activation: str
    """The inner activation that proves a run."""
    tariff: str
    trials: tuple[dict[str, int], ...]
    """For each run of the self-test, the lengths that may vary."""

    def model_class(self, mark: bytes) -> ModelClass:
        return ModelClass(bytes.fromhex(self.digest), mark, Tariff.parse(self.tariff))


class GeneratingCard(msgspec.Struct, frozen=True):
    """All of it goes into the class."""

    name: str
    digest: str
    skill: Skill
    tariff: TokenTariff

    def model_class(self, mark: bytes) -> GeneratingClass:
        return GeneratingClass(bytes.fromhex(self.digest), mark, self.skill, self.name, self.tariff)


AnyCard = Card | GeneratingCard


def read_card(home: Path) -> AnyCard:
    """Raises OSError or msgspec.DecodeError."""
    stated = msgspec.json.decode((home / CARD_FILE).read_bytes(), type=dict)
    return (
        msgspec.convert(stated, prepared(GeneratingCard))
        if "skill" in stated
        else msgspec.convert(stated, prepared(Card))
    )


class ModelFolder:
    """Any number of processes may use one folder: a model appears and disappears by a single rename."""

    def __init__(self, path: Path | None = None, runtimes_dir: Path | None = None) -> None:
        """Without a path it is $EDGORA_OWN_MODELS_DIR, or else in the folder of installed runtimes."""
        # Workers read only their card. For them, this import would double the time of all imports.
        from edgora.compute.runtimes.installed.folder import RuntimeFolder

        named = path or os.environ.get("EDGORA_OWN_MODELS_DIR")
        self.path = Path(named).absolute() if named else RuntimeFolder(runtimes_dir).path / "own_models"

    def cards(self) -> list[AnyCard]:
        """Return the installed models, by digest. One whose card cannot be read is not installed."""
        found = []
        with suppress(OSError):
            for entry in sorted(self.path.iterdir()):
                with suppress(OSError, ValueError, msgspec.DecodeError):
                    card = read_card(entry)
                    if card.model_class(b"").model.hex() == entry.name:
                        found.append(card)
        return found

    def home(self, card: AnyCard) -> Path:
        return self.path / card.digest

    def find(self, name: str) -> AnyCard:
        """Return the model with this name, or whose digest begins so. Raises NotFound or Refused."""
        prefix = name.removeprefix("0x")
        found = [
            card
            for card in self.cards()
            if name in {card.name, getattr(card, "skill", None)}
            or (len(prefix) >= _SHORTEST_PREFIX and card.digest.startswith(prefix))
        ]
        if not found:
            raise NotFound(
                f"no model {name!r} is installed in {self.path}", field="model", fix="see `edgora model list`"
            )
        if len(found) > 1:
            digests = " or ".join(card.digest[:16] for card in found)
            raise Refused(f"{len(found)} installed models are called {name!r}", field="model", fix=f"name {digests}")
        return found[0]

    def discard(self, digest: str) -> None:
        """Remove a model, if it is there. Raises OSError."""
        leaving = self.path / f".leaving-{digest}-{os.getpid()}"
        with suppress(FileNotFoundError):
            (self.path / digest).rename(leaving)
            shutil.rmtree(leaving)
