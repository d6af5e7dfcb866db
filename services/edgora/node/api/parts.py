"""Builds the REST application of a node from its services."""

import importlib.metadata
from collections.abc import Awaitable, Callable, Mapping, MutableMapping, Sequence
from urllib.parse import urlsplit

from fastapi import FastAPI

from edgora.node.api.app import build_app, prepare_schemas
from edgora.node.api.middleware.ingress import RateLimits
from edgora.node.api.middleware.uploaders import UploadAuthenticator
from edgora.node.api.routes import bulk as bulk_routes
from edgora.node.api.routes import (
    channels,
    contract,
    events,
    explorer,
    files,
    joining,
    kernels,
    ledger,
    market,
    operations,
    papers,
    tasks,
    tx,
)
from edgora.node.api.routes import work as work_routes
from edgora.node.chain.parts import ChainParts
from edgora.node.data.parts import DataParts
from edgora.node.host.settings import NodeSettings, listed_paths
from edgora.node.serving.parts import Services
from edgora.node.view.member import Member
from edgora.ports.bus import Skipped
from edgora.ports.consensus import Consensus
from edgora.ports.runner import Runner
from edgora.web.own_hosts import NAMES_FIX, OwnHosts
from edgora.wire.urls import is_loopback


def create_app(
    member: Member,
    settings: NodeSettings,
    consensus: Consensus,
    runner: Runner,
    data: DataParts,
    chain: ChainParts,
    services: Services,
    rate_limits: RateLimits,
    skipped: Mapping[int, Sequence[Skipped]],
    metrics_text: Callable[[Sequence[str]], Awaitable[bytes]],
    false_outputs: MutableMapping[bytes, bytes] | None = None,
) -> FastAPI:
    """`false_outputs` takes the lies that are asked for; None if the scenario allows no faults."""
    false_outputs = false_outputs if chain.is_development else None
    version = importlib.metadata.version("edgora")
    prepare_schemas()
    routers = (
        bulk_routes.router(member, services.deliveries, data.bulk, runner, services.uploads),
        kernels.router(),
        files.router(data.files.kept),
        tasks.router(
            member,
            services.submissions,
            services.queries,
            services.proofs,
            services.streams,
            rate_limits.txs,
            chain.exits,
            services.decisions,
        ),
        tasks.progress_router(member, services.progresses),
        market.router(
            member,
            data.directory,
            services.health,
            skipped,
            chain.settle.gas_used,
            settings.limits,
            version,
            development=services.faucet is not None,
            receipts=chain.receipts,
            lies_on_request=false_outputs is not None,
            distant_servers=data.peers.distant_servers,
        ),
        contract.router(member.genesis, services.proofs, chain.creation),
        explorer.router(member, services.queries, chain.receipts, chain.contract_use),
        work_routes.router(member),
        papers.router(services.decisions, development=chain.is_development),
        channels.router(member, services.runs),
        ledger.router(member.genesis, member.follower, consensus, services.proofs, member.clock),
        events.router(services.streams),
        tx.router(services.gateway, rate_limits.txs),
        operations.router(
            services.health.ready,
            metrics_text,
            services.faucet,
            services.installers,
            now_ms=member.clock.now_ms,
            development=chain.is_development,
            why_not_voting=services.health.why_not_voting,
        ),
        operations.lie_router(false_outputs),
        operations.tolerance_router(services.roll_call),
        joining.router(member, consensus, settings),
    )
    return build_app(
        version,
        routers,
        rate_limits.requests,
        settings.cors_origins,
        uploaders=UploadAuthenticator(member.genesis.ledger_domain(), member.follower),
        limits=settings.limits,
        upload_folder=settings.data_dir,
        client_header=settings.client_header,
        hosts=_own_hosts(settings),
    )


def _own_hosts(settings: NodeSettings) -> OwnHosts | None:
    """A node that users reach from elsewhere is open to every page anyway, and may have names that it does not know."""
    public, inside = (urlsplit(url).hostname or "" for url in (settings.public_url, settings.network_url))
    if not (is_loopback(public) or settings.host_names):
        return None
    names = public, inside, *listed_paths(settings.host_names)
    return OwnHosts("node", NAMES_FIX, names, has_any_address=True, origins=settings.cors_origins)
