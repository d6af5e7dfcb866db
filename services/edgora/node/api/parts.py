"""Builds the REST application of a node from its services."""

import importlib.metadata
from collections.abc import Awaitable, Callable, Mapping, MutableMapping, Sequence
from urllib.parse import urlsplit

from fastapi import FastAPI

from edgora.node.api.app import build_app, prepare_schemas
from edgora.node.api.middleware.ingress import RateLimits
from edgora.node.api.middleware.uploaders import UploadAuthenticator
from edgora.node.api.routes import (
    bulk,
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
    request_sockets,
    tasks,
    tx,
)
from edgora.node.api.routes import work as work_routes
from edgora.node.chain.parts import ChainParts
from edgora.node.data.parts import DataParts
from edgora.node.data.peers import Peers
from edgora.node.host.settings import NodeSettings, listed_paths
from edgora.node.serving.linear_reads import LinearReads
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
    genesis, follower, archive = member.genesis, member.follower, member.follower.archive
    prepare_schemas()
    uploaders = UploadAuthenticator(genesis.ledger_domain(), follower)
    routers = (
        bulk.inputs_router(services.uploads),
        bulk.results_router(archive, services.deliveries, data.bulk),
        bulk.module_uploads_router(data.bulk, runner),
        bulk.module_downloads_router(data.bulk),
        request_sockets.router(services, rate_limits, uploaders),
        kernels.router(),
        files.router(data.files.kept),
        tasks.offers_router(services.submissions, rate_limits.txs),
        tasks.records_router(member, services.queries),
        tasks.why_router(archive, services.submissions, services.decisions),
        tasks.following_router(archive, services.streams, services.proofs),
        tasks.orders_router(services.submissions, rate_limits.txs),
        tasks.accounts_router(member, chain.exits),
        tasks.progress_router(archive, services.progresses),
        market.info_router(
            member,
            services.health,
            settings.limits,
            version,
            data.peers.distant_servers,
            development=services.faucet is not None,
            lies_on_request=false_outputs is not None,
        ),
        market.servers_router(member, data.directory),
        market.allocations_router(member, skipped),
        market.batches_router(archive, chain.receipts, chain.settle.gas_used),
        contract.router(genesis, services.proofs, chain.creation),
        explorer.router(member, services.queries, chain.receipts, chain.contract_use),
        work_routes.router(member),
        papers.router(services.decisions, development=chain.is_development),
        channels.router(member, services.runs),
        ledger.transactions_router(follower, services.proofs),
        ledger.blocks_router(genesis, follower, consensus),
        ledger.headers_router(follower),
        ledger.epochs_router(genesis, follower, consensus),
        ledger.state_router(follower, LinearReads(follower, Peers(consensus)), member.clock),
        ledger.history_router(genesis, archive, consensus),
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
        uploaders=uploaders,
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
