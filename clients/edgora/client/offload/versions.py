"""The function as its servers have it, and what has changed at home since.

What can be sent is sent anew after a change. A *loaded* value is never sent, and each server makes its own: it is the
result of a cached function, or what a call has put in the place of a None if pickle refuses it. It must never change.
"""

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from edgora.client.functions.capture import UNSENDABLE_FIX, sent_as_none
from edgora.client.functions.changes import ChangeWatch
from edgora.client.functions.guest.lasting import Cache, Noted, with_attributes
from edgora.client.functions.packages import FOLDER
from edgora.client.maps.calls import Call, FunctionWork
from edgora.wire.errors import Refused

_LOADER_FIX = (
    "load it as in `@functools.cache def model(): return load(PATH)`, call model() inside the function, "
    "and give files=[PATH]"
)


def is_without_grad() -> bool:
    """Whether this thread is inside `torch.no_grad()` or `torch.inference_mode()`."""
    return not getattr(sys.modules.get("torch"), "is_grad_enabled", lambda: True)()


@dataclass(slots=True, eq=False)
class Version:
    """One capture of the function."""

    work: FunctionWork
    variables: list[Noted]
    files: ChangeWatch
    is_without_grad: bool
    settings: list[Noted]
    agreed: set[int | None] = field(default_factory=set)
    """The servers whose answer has agreed with home."""
    load_sums: dict[str, int] = field(default_factory=dict)
    """The checksum of each loaded variable, as a server has first reported it."""
    is_spoilt: bool = False
    """Whether its pack must not be used again."""

    def change(self) -> str | None:
        """Return the label of something that is no longer as it was sent. This reads all of it."""
        if self.is_without_grad != is_without_grad():
            return "torch's grad mode"
        noted = *self.settings, *self.variables
        return next((each.label for each in noted if each.has_changed()), None) or self.files.change()


class Versions:
    """The current version, and the loaded values, which outlast it. Raises Refused. Not thread-safe."""

    def __init__(self, new_work: Callable[[], FunctionWork]) -> None:
        self._new_work = new_work
        self._loaded: list[Noted] = []
        self._caches: dict[object, Cache] = {}
        self.renew()

    def renew(self) -> None:
        """Capture the function as it is now. Raises Refused."""
        try:
            with sent_as_none(self._loaded_ids()):
                work = self._new_work()
        except Refused as error:
            error.fix = _LOADER_FIX if error.fix == UNSENDABLE_FIX else error.fix
            raise
        captured, files = work.function.captured, ChangeWatch()
        no_grad = is_without_grad() and "torch" in captured.packages.modules
        work.function.offload_choices = {"no_grad": no_grad, "packages": FOLDER}
        files.add_paths(path for _, path in work.function.files)
        self._own = own = set(captured.classes.values())
        self._caches = {each: self._caches.get(each) or Cache(each, own) for each in captured.caches}
        readers = with_attributes(captured.variables(), own)
        variables = [Noted(label, read, own) for label, read in readers if id(read()) not in self._loaded_ids()]
        settings = [Noted(label, read, own) for label, read in captured.settings()]
        self.current = Version(work, variables, files, is_without_grad(), settings)

    def encode(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Call:
        """Raises Refused."""
        with sent_as_none(self._loaded_ids()):  # an argument may have the function captured again, for an environment
            return Call(*self.current.work.function.route(args, kwargs))

    def _loaded_ids(self) -> set[int]:
        return {id(each.value) for each in self._loaded}

    def unset(self) -> list[Noted]:
        return [each for each in self.current.variables if each.value is None and not each.is_filled]

    def note_loads(self, unset: list[Noted]) -> bool:
        """After a run at home, before which these were None. Return whether it has loaded anything with hidden parts."""
        loads = sum(cache.catch_up() for cache in self._caches.values())
        for each in unset:
            is_new = each.is_filled and each in self.current.variables
            if is_new and (filled := Noted(each.label, each.read, self._own)).has_hidden:
                self.current.variables.remove(each)
                self._loaded.append(filled)
                loads += 1
        return loads > 0

    def is_loaded(self, label: str) -> bool:
        """Whether a server may fill the variables of this label."""
        has_namesake = any(each.label == label and each.value is None for each in self.current.variables)
        return not has_namesake and any(each.label == label for each in self._loaded)

    def changed_load(self) -> str | None:
        """Return the label of a loaded value that has changed."""
        watched: list[Noted | Cache] = [*self._loaded, *self._caches.values()]
        return next((each.label for each in watched if each.has_changed()), None)
