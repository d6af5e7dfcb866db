"""Old calls of the market."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from edgora.compat.patches import adds

if TYPE_CHECKING:
    from edgora.market.model.execution import Execution
    from edgora.market.model.records import Task
    from edgora.market.tasks.rounds import PlacementCache
    from edgora.wire.market.transactions import LiveServer

_CACHE = "edgora.market.tasks.rounds:PlacementCache"


@adds(f"{_CACHE}.renew")
def _renew(self: PlacementCache, core: Execution, sellers: Sequence[LiveServer]) -> None:
    self.drop_if_stale(core, sellers)


@adds(f"{_CACHE}.options")
@adds(f"{_CACHE}.chances")
def _options(self: PlacementCache, core: Execution, task: Task, sellers: Sequence[LiveServer]) -> object:
    return self.servers_for(core, task, sellers)
