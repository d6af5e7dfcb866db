"""Chooses the library that trains: torch where it is installed and the learner has a torch program, otherwise numpy.

Two settings of a training override the choice: `library` and `device`. A run stays with the library that began it,
because only then does it end with the weights of an uninterrupted run. Its device may change.

torch takes seconds to import, so it is imported only once it has been chosen.
"""

import importlib.util
from contextlib import AbstractContextManager, nullcontext
from importlib.metadata import version
from pathlib import Path
from typing import NamedTuple

from edgora.allocator.formats.arrays import Settings, StrictStruct
from edgora.allocator.formats.files import read_settings
from edgora.allocator.learn.network import TrainableNetwork, read_header
from edgora.foundation.extras import install_command
from edgora.wire.errors import Refused


class Library(NamedTuple):
    name: str
    device: str = "cpu"

    def __str__(self) -> str:
        return f"{self.name} {version(self.name)} on {self.device}"

    def settings(self) -> dict[str, object]:
        """Return the settings that choose this library and device."""
        return {"library": self.name, "device": self.device}


NUMPY = Library("numpy")


class _Wish(StrictStruct, frozen=True):
    library: str | None = None
    device: str = "cpu"


class _Online(StrictStruct, frozen=True):
    learn: bool = False
    library: str | None = None


def split_online(settings: Settings) -> tuple[Settings | None, dict[str, object]]:
    """Return a live policy's settings for `choose_library` if it is to `learn`, and its other options. Raises Refused."""
    others = dict(settings)
    wish = read_settings(
        {key: others.pop(key) for key in _Online.__struct_fields__ if key in others}, _Online, "policy"
    )
    if wish.library is not None and not wish.learn:
        raise Refused(f"library is {wish.library!r}, and nothing is learnt", field="library", fix="add learn=true")
    return {"library": wish.library} if wish.learn else None, others


def choose_library(
    algo: str, settings: Settings, *, has_torch_program: bool, out: Path | None = None, prefers_torch: bool = True
) -> tuple[Library, dict[str, object]]:
    """Return the library that trains `algo` in the folder `out`, and the other settings. Raises Refused.

    Without `prefers_torch`, a new run uses torch only if the settings ask for it.
    """
    others = dict(settings)
    wish = read_settings({key: others.pop(key) for key in _Wish.__struct_fields__ if key in others}, _Wish, algo)
    if wish.library not in {None, "numpy", "torch"}:
        raise Refused(f"library is {wish.library!r}: must be numpy or torch", field="library")
    needs_device = wish.device != "cpu"
    if needs_device and wish.library == "numpy":
        raise Refused(f"device is {wish.device!r}, and numpy has only cpu", field="device", fix="leave out one of them")
    field = "device" if needs_device else "library"
    wanted = "torch" if needs_device else wish.library
    if not has_torch_program:
        if wanted == "torch":
            raise Refused(f"{algo} trains only in numpy, on the cpu", field=field, fix=f"leave out the {field}")
        return NUMPY, others

    begun_with = None if out is None else _library_of_run(out)
    if wanted and begun_with and wanted != begun_with:
        detail = f"--out {out} holds a run that {begun_with} began, and {wanted} cannot go on with it"
        raise Refused(detail, field=field, fix=f"leave out the {field}, or choose another folder")
    is_installed = importlib.util.find_spec("torch") is not None
    if (wanted or begun_with or ("torch" if is_installed and prefers_torch else "numpy")) == "numpy":
        return NUMPY, others
    if not is_installed:
        reason = f"--out {out} holds a run that torch began" if begun_with else f"{field} is {settings[field]!r}"
        detail = f"{reason}, and torch is not installed"
        raise Refused(detail, field="--out" if begun_with else field, fix=install_command("torch"))
    try:
        from edgora.allocator.learn.torch_training import check_device
    except (ImportError, OSError) as error:  # OSError: one of its shared libraries does not load
        detail = f"torch is installed but cannot be imported: {error}"
        raise Refused(detail, field="library", fix="install it again, or train with --library numpy") from None
    check_device(wish.device)
    return Library("torch", wish.device), others


def network_class(library: str) -> type[TrainableNetwork]:
    if library == "numpy":
        return TrainableNetwork
    from edgora.allocator.learn.torch_network import TorchNetwork  # importing torch takes seconds

    return TorchNetwork


def library_defaults(library: str) -> AbstractContextManager[None]:
    if library == "numpy":
        return nullcontext()
    from edgora.allocator.learn.torch_training import torch_defaults

    return torch_defaults()


def _library_of_run(out: Path) -> str | None:
    """Return the library that wrote the folder's checkpoint, or None if it has no readable one."""
    record = read_header(out / "checkpoint.npz").get("run")
    if not isinstance(record, dict):
        return None
    return "torch" if record.get("library") == "torch" else "numpy"  # older checkpoints name none
