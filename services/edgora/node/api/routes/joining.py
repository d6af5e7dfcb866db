"""The routes that say how a machine joins as a seller, and what the consortium has decided."""

from fastapi import APIRouter

from edgora.compute.generations import generation_of
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.host.settings import NodeSettings
from edgora.node.view.consortium import consortium_resource
from edgora.node.view.member import Member
from edgora.node.view.resources import hex_of
from edgora.ports.consensus import Consensus
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import NotFound
from edgora.wire.market.transactions import MAX_SERVERS


def router(member: Member, consensus: Consensus, settings: NodeSettings) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["operations"])
    genesis = member.genesis

    @routes.get("/consortium")
    async def get_consortium() -> rest.Consortium:
        """Who may sell, which policies are preferred, and the votes to change either."""
        return consortium_resource(member.market.execution, can_vote=member.follower.has_working_rules)

    @routes.get("/joining", responses=errors(404, 503))
    async def get_joining() -> rest.Joining:
        """What a machine needs to join as a non-validator: the genesis document, and the validators' link addresses."""
        status = await consensus.status()
        addresses, validators = status.link_addresses, [voter.index for voter in status.voters]
        if not addresses:
            raise NotFound("the nodes of this platform share one process, and take no sellers", fix="use `edgora up`")
        term = member.follower.executor.members.term
        keys = {server: (founder.address, founder.link_key) for server, founder in enumerate(genesis.validators)}
        keys |= {later.server: (later.address, later.link_key) for later in (term.members if term else ())}
        members = [
            rest.Validator(server=server, address=hex_of(address), link_key=hex_of(key), endpoint=addresses[server])
            for server, (address, key) in keys.items()
            if server in addresses
        ]
        live = member.market.execution.live()
        decided = await get_consortium()
        wallets = [permit.wallet for permit in decided.wallets if permit.allowed]
        return rest.Joining(
            genesis=hex_of(encode(genesis)),
            members=members,
            validators=validators,
            free_places=MAX_SERVERS - len({*validators, *(status.linked or ()), *(server.id for server in live)}),
            chain_block=settings.contract_block,
            engine_generation=settings.engine_generation or generation_of(genesis.engine),
            approved_wallets=None if decided.anybody.allowed else wallets,
        )

    return routes
