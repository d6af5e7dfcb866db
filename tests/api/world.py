"""The simulated platform with its default settings and a network without delays, and what tests of the API ask of it.

    async with Platform() as platform:             # 4 servers, registered and live
        ue = await platform.funded_ue()
        task = await ue.submit(source=0)
        await platform.until(lambda: platform.state(task) == "SETTLED")

Users are `devices`. No pytest in either.
"""

import time
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Self

from api.devices import TestUe
from edgora.adapters.disk.blob_files import BlobFiles
from edgora.lab.platform_sim import Hooks, SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.node.host.settings import AdvertSettings, LimitSettings
from edgora.node.lies import FalseSeals
from edgora.ports.faults import Lie
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import MarketParams
from edgora.wire.market.work import WorkParams

__all__ = ["ADVERT", "PARAMS", "Platform"]

PARAMS = MarketParams(
    round_ms=100,
    proposal_ms=100,
    solve_ms=40,
    slack_ms=500,
    batch_ms=2_000,
    audit_max_ms=20_000,
    draw_ms=4_000,
    margin_ms=120_000,
    audit_bps=0,
    auditors=2,
)
"""For a test that counts on quick rounds and batches, or chooses the audits."""
ADVERT = AdvertSettings(speed=100_000_000, ask=50, slots=4, valid_ms=3_000_000, position_m=(1.5, 2.0))
"""For a test that counts on a small, paced server."""


class Platform(SimulatedPlatform):
    def __init__(
        self,
        *,
        params: MarketParams | None = None,
        limits: LimitSettings | None = None,
        live: bool = True,
        settings: Mapping[str, Any] | None = None,
        adverts: Sequence[AdvertSettings] = (),
        work: WorkParams | None = None,
        **how: Any,
    ) -> None:
        settings = {"limits": limits or LimitSettings(), "measured_speed": 10**9, **(settings or {})}
        today_ms = time.time_ns() // 1_000_000  # some tests use a client or a loop with the real clock
        super().__init__(
            params=params,
            settings=settings,
            adverts=adverts,
            work=work,
            live=live,
            delay_ms=0,
            start_ms=today_ms,
            **how,
        )
        self.lies: dict[int, Lie] = {}
        """What nodes lie about; FALSE_SEAL is told only."""
        for index in range(4):
            self.hooks[index] = Hooks(task_runner=partial(FalseSeals, partial(self.lies_of, index)))

    def lies_of(self, index: int) -> Lie | None:
        return self.lies.get(index)

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        if self.live:
            for client in self.clients:
                answer = await client.put(f"/v1/modules/0x{keccak(WASM).hex()}", content=WASM)
                assert answer.status_code == 201, answer.text
        return self

    def duty(self, index: int, name: str) -> Any:
        return next(duty for duty in self.nodes[index].duties if duty.name == name)

    def blobs(self, index: int) -> BlobFiles:
        """A node's bulk store, opened beside it."""
        return BlobFiles(self.folder / str(index))

    async def see_the_chain(self) -> None:
        """Have a task ordered. Only for a task do the validators say that they see the chain, and others need it, too."""
        draft = (await self.funded_ue()).sealed()
        assert (await draft.post((await draft.upload()).json()["stored"])).status_code == 202

    async def funded_ue(self, wei: int = 10**18) -> TestUe:
        """A UE whose deposit the ledger knows."""
        ue = TestUe(self)
        answer = await self.clients[0].post("/v1/dev/faucet", json={"address": ue.address, "wei": str(wei)})
        assert answer.status_code == 200, answer.text
        await self.until(lambda: (a := self.ledger.market.account(ue.key.address)) is not None and a.balance >= wei)
        await self.until(lambda: all(n.follower.market.account(ue.key.address) for n in self.nodes))
        for server in range(len(self.clients)):
            await ue.bring_module(server)
        return ue
