"""Which files of models this server lists in its advert, so that rounds allow it no time to fetch them (market.md 4)."""

from collections.abc import Callable, Iterable
from itertools import islice

from edgora.wire.market.terms import MAX_MODEL_FILES
from edgora.wire.market.transactions import Offer
from edgora.wire.tasks.runtimes import ONNX

_REMEMBERED = 32 * MAX_MODEL_FILES
"""Most files that tasks name may be elsewhere, or their inputs."""


class ModelFiles:
    """Only a task's sealed input says which file is what. An offer's largest counts, and any that is named again."""

    def __init__(self, is_here: Callable[[bytes], bool]) -> None:
        self._is_here = is_here
        self._is_model: dict[bytes, bool] = {}
        """By id, least recently named first."""

    def task_opened(self, offer: Offer) -> None:
        if offer.runtime != ONNX or not offer.files:
            return
        largest = max(offer.files, key=lambda file: file.size)
        for file in offer.files:
            self._is_model[file.id] = self._is_model.pop(file.id, None) is not None or file is largest
        while len(self._is_model) > _REMEMBERED:
            del self._is_model[next(iter(self._is_model))]

    def to_list(self, listed: Iterable[bytes]) -> tuple[bytes, ...]:
        """Return the newest ones that are whole on this disk. `listed`, the last advert's, outlast a restart."""
        newest = dict.fromkeys([*(file for file, is_model in reversed(self._is_model.items()) if is_model), *listed])
        return tuple(sorted(islice(filter(self._is_here, newest), MAX_MODEL_FILES)))
