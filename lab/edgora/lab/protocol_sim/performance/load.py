"""The behaviour of phones and servers in the performance simulation, and the market that all replicas share.

Each phone sends its next task as soon as it has the previous result. All participants are honest. A server goes through
the same steps as a real node, but runs no kernel: each step is only charged its CPU time (`processors.CpuCosts`).

The kinds of work are that class's field names: "phone" is a phone's own work, "request" answers a phone, "ask" answers
another server, "check" verifies a signature, "run" computes a task, and "follow" applies a transaction in the API process.
That half of a node serves requests; the consensus process runs the replica. A phone's source is the server it uploads to.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from random import Random

import msgspec

from edgora.crypto.sign import SigningKey
from edgora.lab.protocol_sim.machines.environment import EPOCH_MS, LEDGER_DOMAIN, Environment
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.market.actors import Consortium, DevChain, Seller, Ue, make_ordered_tx
from edgora.lab.protocol_sim.market.load import head_fact, result_lane
from edgora.lab.protocol_sim.performance.processors import CpuCosts, MeteredProcess
from edgora.lab.protocol_sim.performance.timed_host import TimedHost
from edgora.lab.protocol_sim.signatures import StubRegistry
from edgora.lab.protocol_sim.workload.load import RETRY_MS, Load
from edgora.market import duties
from edgora.market.machine import Market
from edgora.wire.consortium.genesis import ConsensusParams
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.application import Application, Applied, Outcome
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx, Receipt, Tx, max_faulty, quorum
from edgora.wire.market.events import ResultFiled, TaskEnded
from edgora.wire.market.transactions import MarketParams
from edgora.wire.units import Millis
from edgora.wire.versions import NEWEST_VERSION

_DEPOSIT_WEI = 10**18
"""The initial deposit of each phone, in wei."""
_SETTLEMENT_MS = 2_000
"""The latency of a settlement on the chain."""
_VALID_BLOCKS = 1_000
"""The number of blocks for which a transaction stays valid."""
_ADVERT_VALID_MS = 3_500_000
"""How long the adverts of `_open_market` stay valid. They are never renewed, so a run must be shorter."""


class PerformanceSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a performance simulation."""

    servers: int
    phones: int
    cpu_costs: CpuCosts
    seed: int = 1
    one_core: bool = False
    """Whether all servers and phones share one core, as in one process. Otherwise each node half has its own core."""
    delay_ms: int = 0
    """The one-way network latency between two servers."""
    sync_ms: int = 0
    """The latency of an fsync. It uses no CPU time."""
    one_task_each: bool = False
    """Whether each phone sends only one task."""
    slots: int = 16
    """The number of tasks that each server advertises to run in parallel."""
    market: MarketParams
    consensus: ConsensusParams = ConsensusParams()


class SharedMarket:
    """One market for all replicas. The first replica to reach a block executes it, and the result is cached."""

    def __init__(self, market: Market) -> None:
        self.market = market
        self.initial_state = dict(market.snapshot())
        self.blocks: dict[int, tuple[Applied, Millis | None]] = {0: (Applied((), {}, ()), market.wake_at())}
        """By height: the result of the block, and the market's `wake_at` after it."""

    def replica_view(self) -> Application:
        """Return the application for one replica."""
        return _ReplicaView(self)


class _ReplicaView:
    """One replica's view of the shared market. It tracks only the height that the replica has executed."""

    def __init__(self, shared: SharedMarket) -> None:
        self._shared = shared
        self._height = 0

    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        blocks, market = self._shared.blocks, self._shared.market
        if block.height not in blocks:
            applied = market.apply(block, txs)
            blocks[block.height] = applied, market.wake_at()
        self._height = block.height
        cached, _ = blocks[block.height]
        return cached

    def wake_at(self) -> Millis | None:
        _, wake_ms = self._shared.blocks[self._height]
        return wake_ms

    def knows(self, sender: bytes) -> bool:
        return self._shared.market.knows(sender)

    def may_validate(self, _address: bytes, _server: int) -> bool:
        return True

    def snapshot(self) -> Mapping[bytes, bytes]:
        return self._shared.initial_state  # only read when a replica is set up; later states come from `apply`

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        """Do nothing: the state is in the shared market."""

    def precheck(self, tx: OrderedTx) -> Outcome:
        return self._shared.market.precheck(tx)


class _Phone:
    def __init__(self, ue: Ue, number: int, source: int) -> None:
        self.ue, self.number, self.source = ue, number, source
        self.task_started_ms = 0


class PerformanceLoad(Load):
    """All phones and servers of a performance simulation."""

    timed_hosts: Sequence[TimedHost]
    """The servers' machines."""
    phone_process: MeteredProcess
    """The process that the phones' own work is charged to."""

    def __init__(self, settings: PerformanceSettings, registry: StubRegistry) -> None:
        super().__init__(Random(f"town:{settings.seed}"))
        self._settings = settings
        n = settings.servers
        self._consortium = Consortium(
            f"town {n}", servers=n, params=settings.market, consensus=settings.consensus, ledger_domain=LEDGER_DOMAIN
        )
        self._chain = DevChain(self._consortium)
        self._phones = [_Phone(self._consortium.ue(i), number=i, source=i % n) for i in range(settings.phones)]
        self._shared = SharedMarket(self._open_market())
        self._started_duties: set[object] = set()
        """The duties that a server has already started."""
        self._awaited: list[dict[bytes, _Phone]] = [{} for _ in range(n)]
        """For each server, the phones that wait for a result from it, by offer id."""
        self._filed_height: dict[bytes, int] = {}
        """The height at which each result was filed, by offer id."""
        self.latencies_ms: list[int] = []
        """The latency of each task, in the order of delivery."""
        self._registry = registry
        self.validators = [registry.wrap(key) for key in self._consortium.keys]

    def application(self) -> Application:
        return self._shared.replica_view()

    def _open_market(self) -> Market:
        """Return a market in which all servers have advertised and all phones have a deposit."""
        consortium, chain = self._consortium, self._chain
        market = consortium.market()
        sellers = consortium.sellers
        now_ms = EPOCH_MS - 60_000  # a minute before virtual time 0
        chain.register_all()
        for phone in self._phones:
            chain.deposit(phone.ue.address, _DEPOSIT_WEI)

        def apply_block(txs: Iterator[OrderedTx]) -> None:
            proposer = consortium.keys[0].address
            block = BlockContext(height=0, time_ms=now_ms, hash=bytes(32), proposer=proposer, version=NEWEST_VERSION)
            applied = market.apply(block, list(txs))
            error_code = next((outcome.code for outcome in applied.outcomes if outcome.code), 0)
            assert not error_code, f"the market refuses to open: {error_code}"

        def make_tx(seller: Seller, kind: Kind, payload: object) -> OrderedTx:
            return make_ordered_tx(LEDGER_DOMAIN, seller.key, kind, payload)

        attesters = sellers[: quorum(len(sellers))]
        apply_block(make_tx(s, Kind.CHAIN_FACT, fact) for fact in chain.facts for s in attesters)
        head = head_fact(number=now_ms // 1000, time_s=now_ms // 1000)
        apply_block(make_tx(s, Kind.CHAIN_FACT, head) for s in sellers)
        until_ms = now_ms + _ADVERT_VALID_MS
        capacity = 2 * 10**9  # fuel
        slots = self._settings.slots
        # `tip` announces the hash chain that decides on audits. `ask` is the price, in gwei per Mfuel.
        apply_block(
            make_tx(s, Kind.ADVERT, s.advert(until_ms=until_ms, tip=True, slots=slots, capacity=capacity, ask=20))
            for s in sellers
        )
        return market

    # ---- phones

    def start(self, world: Environment) -> None:
        self._world = world
        for phone in self._phones:
            world.at(world.now + self._rng.randint(1, 100), self._start_task, phone)
        world.at(world.now + RETRY_MS, self._retry)

    def _start_task(self, phone: _Phone) -> None:
        """Charge the phone's own work, then the source's work for the upload, and then submit the offer."""
        phone.task_started_ms = self._world.now
        upload = partial(
            self.timed_hosts[phone.source].api_half.queue_work, "request", partial(self._submit_offer, phone)
        )
        self.phone_process.queue_work("phone", upload)

    def _submit_offer(self, phone: _Phone) -> None:
        """Sign and submit the phone's offer, after its input has reached the source."""
        world, market, ue = self._world, self._shared.market, phone.ue
        offer = ue.offer(deadline_ms=EPOCH_MS + world.now + 60_000, source=phone.source, input_octets=4_096)
        payload = encode(ue.task(offer, ue.voucher_for(market, offer)))
        self._awaited[phone.source][ue.offer_id(offer)] = phone
        api = self.timed_hosts[phone.source].api_half
        api.queue_work("request")  # the phone posts its offer
        api.queue_work("check", partial(self._submit, phone.source, ue.key, Kind.TASK, payload))

    def _on_delivered(self, phone: _Phone) -> None:
        self.latencies_ms.append(self._world.now - phone.task_started_ms)
        if not self._settings.one_task_each and not self._stopped:
            self._start_task(phone)

    # ---- transactions

    def _submit(self, server: int, key: SigningKey, kind: Kind, payload: bytes, lane: int | None = None) -> None:
        """Sign a transaction and give it to a server's replica. The lane defaults to the number of the kind."""
        lane = kind if lane is None else lane
        seq = self._next_seq[key.address, lane]
        self._next_seq[key.address, lane] += 1
        tx = Tx(kind, key.address, lane, seq, self._world.height + _VALID_BLOCKS, payload)
        operation = self._open_operation(self._registry.wrap(key), tx, honest=True)
        self._send(operation, self.timed_hosts[server])

    def _retry(self) -> None:
        """Resend the unanswered transactions, which a full pool may have refused."""
        world = self._world
        world.at(world.now + RETRY_MS, self._retry)
        for operation in list(self._waiting.values()):
            if world.now - operation.sent_ms >= RETRY_MS:
                first_target = next(host for host in self.timed_hosts if host.name in operation.sent_to)
                self._send(operation, first_target)

    # ---- servers

    def check(self, txs: Sequence[OrderedTx], applied: Applied) -> None:
        del txs
        for event in applied.events:
            if isinstance(event, ResultFiled):
                self._filed_height[event.offer_id] = self._world.height
            assert not isinstance(event, TaskEnded), f"a task ended without a result: {event.reason}"

    def published(self, host: Host, receipts: Sequence[Receipt]) -> None:
        super().published(host, receipts)
        assert isinstance(host, TimedHost)
        host.api_half.queue_work("follow", partial(self._on_block_applied, host, host.height), count=len(receipts))

    def _on_block_applied(self, host: TimedHost, height: int) -> None:
        """Deliver certified results and start new duties, after a server's API process has applied a block."""
        certified_height = self._world.reference.headers[height].exec_height
        awaited = self._awaited[host.index]
        # A result that is not filed yet counts as filed in the next block, which cannot be certified.
        ready = [offer_id for offer_id in awaited if self._filed_height.get(offer_id, height + 1) <= certified_height]
        for offer_id in ready:
            host.api_half.queue_work("request", partial(self._on_delivered, awaited.pop(offer_id)))
        self._start_duties(host, self._consortium.sellers[host.index])

    def _claim(self, *duty: object) -> bool:
        """Mark a duty as started. Return False if it was already started."""
        is_new = duty not in self._started_duties
        self._started_duties.add(duty)
        return is_new

    def _start_duties(self, host: TimedHost, seller: Seller) -> None:
        market, server = self._shared.market, seller.id
        for run in duties.runs_owed(market, server):
            if self._claim("run", run.offer_id, run.assigned_ms):
                start_run = partial(host.api_half.queue_work, "run", partial(self._store_result, seller, run.offer_id))
                if run.offer.source == server:
                    start_run()
                else:  # the executor first fetches the input from the source
                    self.timed_hosts[run.offer.source].api_half.queue_work("ask", start_run)
        for audit in duties.audits_owed(market, server):
            if self._claim("audit", audit.offer_id, server):
                filing = encode(seller.audit(audit.offer_id, proven=audit.needs_proof))
                host.api_half.queue_work("run", partial(self._file_result, seller, audit.offer_id, filing))
        # A DRAW reveals the next link of the server's hash chain, which decides on audits. One is sent for each tip.
        draw_due = duties.draw_due(market, server)
        if draw_due and self._claim("draw", server, market.server(server).tip):  # type: ignore[union-attr]
            draw = seller.draw(market, market.height)
            if draw is not None:
                self._submit(server, seller.key, Kind.DRAW, encode(draw))
        opening_facts = len(self._consortium.sellers) + len(self._phones)  # `_open_market` has attested these
        for fact in self._chain.facts[opening_facts:]:
            if self._claim("fact", fact, server):
                self._submit(server, seller.key, Kind.CHAIN_FACT, encode(fact))
        self._settle(seller)

    def _store_result(self, seller: Seller, offer_id: bytes) -> None:
        """Store a sealed result on f + 1 other servers, then file it."""
        n = self._settings.servers
        holders = [(seller.id + 1 + i) % n for i in range(max_faulty(n) + 1)]
        missing = set(holders)

        def on_stored(holder: int) -> None:
            missing.discard(holder)
            if not missing:
                filing = seller.result(offer_id, seen_ms=EPOCH_MS + self._world.now, holders=holders)
                self._file_result(seller, offer_id, encode(filing))

        for holder in holders:
            self.timed_hosts[holder].api_half.queue_work("ask", partial(on_stored, holder))

    def _file_result(self, seller: Seller, offer_id: bytes, filing: bytes) -> None:
        self._submit(seller.id, seller.key, Kind.RESULT_HASH, filing, result_lane(offer_id))

    def _settle(self, seller: Seller) -> None:
        """On this server's turn, certify the pending batch or pay it on the chain. Paying takes `_SETTLEMENT_MS`."""
        duty = duties.settlement_duty(self._shared.market)
        if duty is None or duty.first != seller.id:
            return
        world = self._world
        record = duty.record
        if duty.certify and self._claim("certify", record.id):
            self._submit(seller.id, seller.key, Kind.SETTLEMENT, encode(duty.payload))
        elif not duty.certify and self._claim("pay", record.id):
            world.at(world.now + _SETTLEMENT_MS, self._pay, record.id, record.task_root, record.payload)

    def _pay(self, batch: int, task_root: bytes, payload: bytes) -> None:
        self._chain.settle(batch, task_root, payload, (EPOCH_MS + self._world.now) // 1000)
