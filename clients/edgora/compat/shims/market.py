"""Old calls of the market."""

from __future__ import annotations

from collections.abc import Sequence
from types import ModuleType, SimpleNamespace
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, after, converts

if TYPE_CHECKING:
    from edgora.market.machine import Market
    from edgora.market.model.execution import Execution
    from edgora.market.model.records import Server, Task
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


@adds("edgora.market.duties:reseals_owed")
def _reseals_owed(market: Market, server: int) -> list[tuple[bytes, int]]:
    """Return (offer id, auditor) for each open audit for which this server, the executor, must seal the input's key."""
    from edgora.wire.market.transactions import TaskState

    return [
        (task.offer_id, auditor.server)
        for task in market.tasks(TaskState.DONE)
        if task.executor == server and task.audit is not None
        for auditor in task.audit.auditors
        if not auditor.closed
    ]


@adds("edgora.market.reasons:server_reason")
def _server_reason(market: Market, server: Server) -> str:
    """Explain in words why a server gets no new work. Return "" if the server is live."""
    from edgora.market.tasks import debts
    from edgora.wire.codes import Code, refusal_sentence
    from edgora.wire.market.transactions import Reason
    from edgora.wire.reasons import reason_sentence

    if market.is_live(server):
        return ""
    if not server.registered:
        return refusal_sentence(Code.SERVER_UNREGISTERED, (server.id,))
    if server.leaving:
        return refusal_sentence(Code.SERVER_UNBONDING, (server.id,))
    if server.advert is None or server.advert.until_ms <= market.now_ms:
        return "it has no live advert"
    if debts.owes(market.execution, server.id):
        return reason_sentence(Reason("OWES"))
    return "it has withdrawn" if not server.advert.capacity else "it must file a new advert after a fault"
