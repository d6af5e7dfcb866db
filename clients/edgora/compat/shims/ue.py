"""Old calls of the simulated phones."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, computes, converts

if TYPE_CHECKING:
    from edgora.client import Done, Wallet
    from edgora.ue.device import Device
    from edgora.ue.equipment import Equipment
    from edgora.ue.plan import Arrival, Fleet
    from edgora.ue.records import TaskRecord
    from edgora.ue.replanning import TaskCache


@converts("edgora.ue.equipment:Equipment.__init__")
def _equipment_without_fleet(
    self: Equipment,
    index: int,
    wallet: Wallet,
    urls: list[str],
    near: list[int],
    rate: float,
    genesis_id: str | None,
    inside: bool,
    works: TaskCache,
    device: Device | None,
    on_done: Callable[[Done], None] | None,
) -> None:
    """The fleet comes with each task."""
    from edgora.ue.equipment import Equipment
    from edgora.ue.plan import Fleet

    servers = dict(enumerate(urls))
    Equipment.__init__(
        self,
        Fleet(),
        index,
        wallet,
        servers,
        rate,
        works,
        device,
        genesis_id=genesis_id,
        inside=inside,
        on_done=on_done,
    )
    self.near = near


@converts("edgora.ue.equipment:Equipment.play")
async def _play_in(
    self: Equipment,
    fleet: Fleet,
    arrival: Arrival,
    record: TaskRecord,
    planned: Any,
    changed: Callable[[TaskRecord], None],
) -> None:
    self._fleet = fleet
    await self.play(arrival, record, planned, changed)


@computes("edgora.ue.miner:BESIDE")
def _beside() -> object:
    from edgora.ue import miner

    return miner._find_miners("")[0].baselines


@computes("edgora.ue.miner:Prepared")
def _prepared() -> object:
    from edgora.compat.restored.miner import Prepared

    return Prepared


@adds("edgora.ue.miner:MiningUe.share")
def _share(self: object) -> object:
    """Only declared: `mine` does not call it."""
