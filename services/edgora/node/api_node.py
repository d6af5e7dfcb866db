"""Assembles the API half of a node, which follows the ledger, performs the duties and serves REST (ledger.md 1).

A duty is a background job for the market. The node's other half, the consensus half, orders and stores blocks.
`node.app` runs one API half in its own process. The embedded platform runs four in one process.
"""

import asyncio
import importlib.metadata
import logging
import shutil
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from fastapi import FastAPI

from edgora.adapters.archive_db import ArchiveDb
from edgora.adapters.background import BackgroundTasks
from edgora.adapters.blob_files import DEFAULT_QUOTA, BlobFiles
from edgora.adapters.journal_db import JournalDb
from edgora.compute.meter import calibrated_speed
from edgora.crypto.sign import SigningKey
from edgora.node.api import bulk as bulk_routes
from edgora.node.api import events, ledger, market, operations, tasks, tx
from edgora.node.api import work as work_routes
from edgora.node.api.app import build_app, prepare_schemas
from edgora.node.api.fast_path import FastPath
from edgora.node.api.ingress import RateLimits
from edgora.node.api.uploaders import UploadAuthenticator
from edgora.node.audit_chain import AuditChains
from edgora.node.bulk import Bulk
from edgora.node.content_keys import ContentKeys
from edgora.node.deliveries import Deliveries
from edgora.node.development import Faucet
from edgora.node.directory import Directory
from edgora.node.duties.absences import AbsenceDuty
from edgora.node.duties.adverts import Adverts
from edgora.node.duties.audits import Audits, Draws
from edgora.node.duties.chain_facts import DEV_CHAINS, ChainFacts
from edgora.node.duties.cleanup import Cleanup
from edgora.node.duties.duty import Duty, supervise
from edgora.node.duties.epochs import EpochDuty
from edgora.node.duties.evidence import EvidenceDuty
from edgora.node.duties.mining import MiningDuty
from edgora.node.duties.old_keys import OldKeyCleanup
from edgora.node.duties.pacing import Pace, Pacing
from edgora.node.duties.registration import Registration
from edgora.node.duties.reward_pool import RewardPool
from edgora.node.duties.rounds import Rounds
from edgora.node.duties.runs import Runs
from edgora.node.duties.settle import Settle
from edgora.node.exits import MIN_DEPOSIT_WEI, ExitRelay
from edgora.node.follower import AppliedBlock, Follower
from edgora.node.gateway import Gateway
from edgora.node.health import Health
from edgora.node.load_shedding import LoadShedder
from edgora.node.member import Member
from edgora.node.outbox import Outbox, lane_of
from edgora.node.peer_answers import PeerAnswers
from edgora.node.peers import Peers
from edgora.node.proofs import Proofs
from edgora.node.queries import Queries
from edgora.node.records import NodeKeys
from edgora.node.settings import NodeSettings
from edgora.node.storage import Storage
from edgora.node.stream import EventStreams
from edgora.node.submissions import Submissions
from edgora.node.task_run import TaskRunner
from edgora.node.uploads import Uploads
from edgora.ports.bus import Bus, Skipped
from edgora.ports.chain import Chain
from edgora.ports.clock import Clock
from edgora.ports.consensus import Consensus
from edgora.ports.runner import Runner
from edgora.ports.store import BlockReader
from edgora.telemetry.metrics import NodeMetrics
from edgora.telemetry.task_log import TaskLog
from edgora.telemetry.tracing import LedgerSpans, TraceSettings, open_tracing
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.genesis import Genesis, work_params
from edgora.wire.key_document import ServerMetadata
from edgora.wire.ledger import Kind

__all__ = ["ApiNode", "MoreDuties", "Ports", "TaskRunnerFactory", "no_extra_duties"]

_log = logging.getLogger("edgora.node")
RECONNECT_S = 0.2
"""The pause before the follower tries again to reach the consensus half."""
_STARTUP_CHUNK_BLOCKS = 256
"""The number of blocks that `ApiNode.start` applies before it yields to the event loop."""
MoreDuties = Callable[[Member], Sequence[Duty]]
TaskRunnerFactory = Callable[[Genesis, ContentKeys, Runner], TaskRunner]


def no_extra_duties(_: Member) -> Sequence[Duty]:
    """Return no extra duties. This is the default `MoreDuties`."""
    return ()


@dataclass(frozen=True, slots=True)
class Ports:
    """The ports of an API half. `ApiNode.stop` closes the runner; the caller closes all other ports."""

    consensus: Consensus
    store: BlockReader
    """Read access to the block store of the consensus half."""
    chain: Chain
    bus: Bus
    runner: Runner
    clock: Clock


class ApiNode:
    """The API half of one node. The caller serves `app` over HTTP.

    If an error stops the node, the future `failed` raises that error.
    """

    def __init__(
        self,
        genesis: Genesis,
        keys: NodeKeys,
        settings: NodeSettings,
        ports: Ports,
        extra_duties: MoreDuties = no_extra_duties,
        make_task_runner: TaskRunnerFactory = TaskRunner,
    ) -> None:
        """`extra_duties` and `make_task_runner` are the hooks through which a node is made to lie (`node.lies`).

        Raises Refused if a key differs from the one in the genesis document.
        """
        index, clock, limits = settings.index, ports.clock, settings.limits

        def clock_s() -> float:
            return clock.now_ms() / 1000

        keys.check(genesis, index)
        self._ports = ports
        self._data_dir = settings.data_dir
        settings.data_dir.mkdir(parents=True, exist_ok=True)
        self._journal = JournalDb(settings.data_dir / "journal.sqlite")
        self._blobs = BlobFiles(settings.data_dir)
        self._metrics = NodeMetrics()
        trace_settings = TraceSettings(settings.trace, settings.trace_endpoint, settings.trace_file)
        self._span_exporter = open_tracing("node", str(index), trace_settings)
        self._ledger_spans = LedgerSpans(self._span_exporter, index, clock.now_ms)
        self._task_log = TaskLog(index, clock.now_ms)
        self._shedder = LoadShedder(clock_s, index)

        # ---- the ledger, and this server's place in it

        self.follower = follower = Follower(genesis, ports.store, ArchiveDb(settings.data_dir / "archive.sqlite"))
        self._outbox = _create_outbox(keys.signer, genesis, follower, ports.consensus)
        member = Member(genesis, index, clock, follower, self._outbox, self._ledger_spans, self._metrics.observe_work)
        documents = keys.documents(settings.network_url, settings.public_url)  # our URLs and public keys
        newest_hash = documents[0].hash
        _check_documents(documents, member)
        follower.listen(self._observe_block)

        # ---- storage, and data exchange with other servers

        peers = Peers(ports.consensus)
        self._directory = Directory(index, documents, settings.advert.position_mm, follower, peers)
        content_keys = ContentKeys(keys.sealing, keys.retired)
        # The disk is divided among the storage areas in the proportions of the default quotas.
        default_total = sum(DEFAULT_QUOTA.values())
        quota = {area: octets * limits.disk_octets // default_total for area, octets in DEFAULT_QUOTA.items()}
        storage = Storage(member, self._blobs, quota)
        bulk = Bulk(member, storage, peers)
        proofs = Proofs(follower)
        self._peer_answers = PeerAnswers(member, self._directory, bulk, content_keys)

        # ---- duties

        runner = make_task_runner(genesis, content_keys, ports.runner)
        audit_chains = AuditChains(self._journal)
        self._registration = Registration(member, ports.chain, newest_hash, settings.code_hash)
        facts = ChainFacts(member, ports.chain, self._journal, settings.confirmations, settings.contract_block)
        rounds = Rounds(member, ports.bus)
        pacing = Pacing(member, ports.bus, settings.advert.speed)
        self._runs = Runs(member, bulk, runner, pacing)
        settle = Settle(member, ports.chain, proofs, facts)
        self.paces: Mapping[bytes, Pace] = pacing.paces
        """By offer id: the pace (throttled speed) of each task that this node ran, and the reason for it."""
        self.skipped: Mapping[int, Sequence[Skipped]] = rounds.skipped
        """By round: which of this node's allocators made no proposal, and why."""

        development = genesis.chain_id in DEV_CHAINS if settings.development is None else settings.development
        faucet_key = keys.faucet if development else None

        def measure_speed() -> int:
            return settings.measured_speed or calibrated_speed(settings.advert.slots)

        self.duties: tuple[Duty, ...] = (
            self._registration,
            Adverts(member, audit_chains, settings.advert, measure_speed),
            rounds,
            self._runs,
            Draws(member, audit_chains),
            Audits(member, bulk, runner),
            facts,
            settle,
            AbsenceDuty(member, ports.consensus),
            EvidenceDuty(member, ports.consensus, ports.chain),
            EpochDuty(member, ports.chain),
            pacing,
            OldKeyCleanup(member, content_keys, self._blobs, settings.sealing_key_file, newest_hash),
            Cleanup(member, storage),
            *self._work_duties(member, faucet_key),
            *extra_duties(member),
        )

        # ---- REST

        rate_limits = RateLimits(limits, clock_s)
        queries = Queries(member, self._runs.progress)
        gateway = Gateway(genesis, follower, ports.consensus, rate_limits.txs)
        submissions = Submissions(member, gateway, facts, queries, self._shedder)
        self._health = health = Health(member, ports.consensus, self.duties, lambda: self._runs.running)
        self._streams = EventStreams(follower, limits.streams)
        faucet = None if faucet_key is None else Faucet(ports.chain, faucet_key, limits.faucet_wei, clock_s)
        min_exit_wei = 0 if development else MIN_DEPOSIT_WEI  # gas is free on a development chain
        exits = ExitRelay(ports.chain, member.signer, min_exit_wei, clock_s)
        version = importlib.metadata.version("edgora")
        prepare_schemas()
        deliveries = Deliveries(follower, queries, proofs, bulk)
        uploads = Uploads(member, bulk, content_keys, self._shedder)
        routers = (
            bulk_routes.router(member, deliveries, bulk, ports.runner, uploads),
            tasks.router(member, submissions, queries, proofs, self._streams, rate_limits.txs, exits),
            market.router(
                member,
                self._directory,
                health,
                self.skipped,
                settle.gas_used,
                limits,
                version,
                development=faucet is not None,
            ),
            work_routes.router(member),
            ledger.router(genesis, follower, ports.consensus, proofs, clock),
            events.router(self._streams),
            tx.router(gateway, rate_limits.txs),
            operations.router(health.ready, self._metrics_text, faucet),
        )
        fast_path = FastPath(uploads, submissions, deliveries, rate_limits.txs)
        self.app: FastAPI = build_app(
            version,
            routers,
            rate_limits.requests,
            settings.cors_origins,
            fast_path,
            UploadAuthenticator(genesis.ledger_domain(), follower),
            limits,
            settings.data_dir,
            settings.client_header,
        )
        self.failed: asyncio.Future[None] | None = None
        self._background = BackgroundTasks()

    def _work_duties(self, member: Member, deployer: SigningKey | None) -> Iterator[Duty]:
        """Yield the duties for work rounds, the servers' races by proof of work, if the consortium has them.

        `deployer` is the key that funds the reward pool on a development chain.
        """
        params = work_params(member.genesis)
        if params is None:
            return
        yield MiningDuty(member, self._ports.bus, params)
        pays_rewards = params.fixed_gwei + params.line_gwei != 0  # per batch, and per task in it
        if deployer is not None and member.index == 0 and pays_rewards:  # one server funds the pool for all
            outbox = _create_outbox(deployer, member.genesis, member.follower, self._ports.consensus)
            yield RewardPool(member, self._ports.chain, outbox, params)

    def _observe_block(self, applied: AppliedBlock) -> None:
        timed_events = [(item.time_ms, item.event) for item in applied.events]
        self._metrics.observe_block(applied.stored, timed_events)
        self._ledger_spans.observe_block(timed_events)
        self._task_log.observe_block(timed_events)
        self._shedder.observe_block(timed_events)

    async def _metrics_text(self) -> bytes:
        try:
            status = await self._ports.consensus.status()
        except Unavailable:
            self._metrics.set_gauges({"consensus_reached": 0})
        else:
            self._metrics.set_status(status, running=self._runs.running, streams=self._streams.open)
        disk = shutil.disk_usage(self._data_dir)
        self._metrics.set_gauges(self._health.gauges() | {"disk_octets": disk.total, "disk_free_octets": disk.free})
        return self._metrics.exposition()

    async def start(self) -> None:
        """Catch up with the ledger, then start serving peers and running the duties.

        Raises Broken if the contract on the chain is not this consortium's.
        """
        self.failed = asyncio.get_running_loop().create_future()
        while self.follower.catch_up(_STARTUP_CHUNK_BLOCKS):  # noqa: ASYNC110 - yields between chunks; not polling
            await asyncio.sleep(0)
        try:
            await self._registration.check()
        except Unavailable as error:
            _log.warning("the chain is not reachable yet", extra={"detail": error.detail})
        self._ports.consensus.serve(self._peer_answers.answer)
        jobs: list[Callable[[], Awaitable[None]]] = [
            self._follow,
            self._outbox.run,
            self._send_first_noop,
            self._directory.run,
        ]
        for job in jobs + [partial(supervise, duty) for duty in self.duties]:
            self._background.start(self._run_guarded(job))
        _log.info("API half is up", extra={"height": self.follower.height})

    async def _send_first_noop(self) -> None:
        """Send a NOOP transaction if this key has never sent one, or if this node has no certified state.

        The first NOOP marks this key as used, so a node that later loses its log knows that it must not vote again
        (`ledger.first_start`). A NOOP also causes a new block: clients ask for certified state, and an idle ledger
        produces no blocks.
        """
        certified = True
        try:
            self.follower.certified_state()
        except Unavailable:
            certified = False
        if not certified or self.follower.next_seq(self._outbox.key.address, lane_of(Kind.NOOP)) == 0:
            await self._outbox.send(Kind.NOOP, b"")

    async def _follow(self) -> None:
        """Follow the ledger, and retry while the consensus half restarts."""
        while True:
            try:
                await self.follower.run(self._ports.consensus)
            except Unavailable as error:
                _log.warning("the consensus half is away", extra={"detail": error.detail})
            await asyncio.sleep(RECONNECT_S)

    async def _run_guarded(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except Exception as error:
            _log.critical("the API half stops", exc_info=error)
            if self.failed is not None and not self.failed.done():
                self.failed.set_exception(error)
                self.failed.exception()  # marks the exception as retrieved, so awaiting `failed` is optional

    def end_streams(self) -> None:
        """Close the open event streams, so that the web server can shut down."""
        self._streams.close()

    async def stop(self) -> None:
        """Stop duties and streams."""
        self._streams.close()
        await self._background.stop()
        await self._ports.runner.close()
        self._journal.close()
        self._blobs.close()
        self.follower.archive.close()
        self._span_exporter.close()
        if self.failed is not None and not self.failed.done():
            self.failed.cancel()


def _create_outbox(key: SigningKey, genesis: Genesis, follower: Follower, consensus: Consensus) -> Outbox:
    """Create an outbox for `key` that receives the receipts of every block."""
    outbox = Outbox(key, genesis.ledger_domain(), follower, consensus)
    follower.listen(
        lambda applied: outbox.process_receipts(applied.stored.block.header.height, applied.stored.receipts)
    )
    return outbox


def _check_documents(documents: Sequence[ServerMetadata], member: Member) -> None:
    """Check that the genesis document or the ledger certifies one of this server's key documents.

    A joining server passes the check, because it has no certified document until it is registered.
    """
    certified = [server.meta_hash for server in member.genesis.servers if server.id == member.index]
    if member.own_record is not None:
        certified.append(member.own_record.meta_hash)
    if certified and not any(document.hash in certified for document in documents):
        raise Refused(
            f"the key document of server {member.index} hashes to 0x{documents[0].hash.hex()}, certified is "
            f"0x{certified[0].hex()}",
            field="public_url",
            fix="use the keys and URLs that the genesis document or the registration was made from",
        )
