"""Old calls of the market."""

from __future__ import annotations

from collections.abc import Sequence
from types import ModuleType, SimpleNamespace
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, after, converts

if TYPE_CHECKING:
    from edgora.market.model.execution import Execution
    from edgora.market.model.records import Task
    from edgora.market.tasks.rounds import PlacementCache
    from edgora.wire.consortium.genesis import GenesisServer
    from edgora.wire.encoding.eip712 import Domain
    from edgora.wire.market.transactions import LiveServer, MarketParams

_CACHE = "edgora.market.tasks.rounds:PlacementCache"


@adds(f"{_CACHE}.renew")
def _renew(self: PlacementCache, core: Execution, sellers: Sequence[LiveServer]) -> None:
    self.drop_if_stale(core, sellers)


@adds(f"{_CACHE}.options")
@adds(f"{_CACHE}.chances")
def _options(self: PlacementCache, core: Execution, task: Task, sellers: Sequence[LiveServer]) -> object:
    return self.servers_for(core, task, sellers)


@converts("edgora.market.machine:Market.__init__")
@converts("edgora.market.model.execution:Execution.__init__")
def _from_parts_of_genesis(
    self: object,
    params: MarketParams,
    servers: Sequence[GenesisServer],
    validators: int,
    ledger_domain: Domain,
    market_domain: Domain,
    chain_id: int,
    market_address: bytes,
) -> None:
    """The first release had version 1 of the rules only, which read nothing else of the genesis document."""
    from edgora.market.machine import Market
    from edgora.market.model.execution import Execution

    genesis: Any = SimpleNamespace(
        version=1,
        market=params,
        servers=servers,
        validators=range(validators),
        market_domain=lambda: market_domain,
        chain_id=chain_id,
        market_address=market_address,
        id=bytes(32),
        deployer=bytes(20),
        min_stake_gwei=0,
        engine="",
    )
    cls: Any = Market if isinstance(self, Market) else Execution
    cls.__init__(self, genesis, ledger_domain)


@after("edgora.market.duties")
def _audit_without_proof(duties: ModuleType) -> None:
    constructor = duties.AuditDuty.__new__
    constructor.__defaults__ = (False, *constructor.__defaults__)  # `needs_proof`
