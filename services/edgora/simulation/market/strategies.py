"""Measures what cheating earns: the same market runs once for each strategy of server 0.

The other servers are honest, unless the strategy involves them. The market, its parameters and its fines are the real
ones. A model of the contract tracks payments and fines to the wei. Computing costs money, so a server saves money if it
files a result without computing it.

A task's source is the server that the UE uploaded the sealed input and its key to. Its executor computes it. Auditors
are servers drawn to compute it again; each signs a proof of its run, with a key that only running the task yields.
"""

import random
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from edgora.market import duties
from edgora.market.machine import Market
from edgora.market.payments.stakes import required_stake
from edgora.simulation.market.actors import Consortium, DevChain, Seller, make_ordered_tx
from edgora.simulation.market.load import head_fact
from edgora.wire.chain.settlement import BURN, Payload, decode_payload, line_amount, split
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx, max_faulty
from edgora.wire.market.events import Verdict
from edgora.wire.market.transactions import MarketParams, Offer, ResultCode, ResultHash, SettlementPayload, audit_digest
from edgora.wire.units import cost_wei
from edgora.wire.versions import NEWEST_VERSION

__all__ = ["STRATEGIES", "Earnings", "Strategy", "compare_strategies"]

SERVERS = 7
"""With seven servers the ledger tolerates f = 2 faulty ones, so a cheater can have an accomplice."""
ASK = 50
"""The price that each server asks, in gwei/Mfuel."""
PRICE = 60
"""The price that UEs offer, in gwei/Mfuel."""
COST = 40
"""A server's cost of computing, in gwei/Mfuel."""
_FIRST_HONEST = 4
"""Servers with this number or a higher one are honest in every strategy."""
TICK_MS = 500
"""The time between two blocks."""
START_MS = 1_700_000_000_000


class Strategy(NamedTuple):
    """The ways in which server 0 deviates from honest behaviour."""

    name: str
    overclaim_percent: int = 0
    """The percentage of a task's unused fuel that the server claims as used."""
    computes: bool = True
    """Whether the server computes its tasks. If not, it makes the output up."""
    files_results: bool = True
    """Whether the server files results for its tasks."""
    seals_output: bool = True
    """Whether the server seals the real output, so that the UE can open it."""
    informed_auditors: int = SERVERS
    """If the server is also the source, it gives the key and input only to auditors numbered below this value."""
    copies_audits: bool = False
    """Whether the server, as an auditor, copies the executor's result instead of computing it."""
    audit_refusal: ResultCode | None = None
    """The code that the server files as an auditor instead of computing. None means that it does not refuse."""
    has_accomplice: bool = False
    """Whether server 1 confirms server 0's results without computing. Server 0 gives it the key for a valid proof."""
    most_auditors_copy: bool = False
    """Whether servers 0 to 3 copy the executor's result when they audit."""


STRATEGIES = (
    Strategy("honest"),
    Strategy("claims all fuel", overclaim_percent=100),
    Strategy("claims a little more fuel", overclaim_percent=5),
    Strategy("claims all fuel, shows auditors nothing", overclaim_percent=100, informed_auditors=0),
    Strategy("claims all fuel, shows it to some auditors", overclaim_percent=100, informed_auditors=3),
    Strategy("makes results up", overclaim_percent=100, computes=False),
    Strategy("files no result", files_results=False),
    Strategy("seals rubbish", seals_output=False),
    Strategy("claims all fuel, an auditor confirms", overclaim_percent=100, has_accomplice=True),
    Strategy("copies when it audits", copies_audits=True),
    Strategy("says that it cannot audit", audit_refusal=ResultCode.UNAVAILABLE),
    Strategy("says that it got no key", audit_refusal=ResultCode.NO_KEY),
    Strategy("claims all fuel, most auditors copy", overclaim_percent=100, most_auditors_copy=True),
)


class Earnings(msgspec.Struct, frozen=True):
    """The earnings of server 0, together with its accomplice if it has one. Amounts are in gwei."""

    seed: int
    strategy: str
    paid: int
    fined: int
    cost: int
    """The cost of computing."""
    gain: int
    """The payments minus the fines and the cost."""
    honest: int
    """The gain of the same servers in the same market if they are honest."""
    tasks: int
    """The number of paid tasks."""
    caught: int
    """The number of audit verdicts against these servers."""


class _Contract:
    """A model of the settlement contract's effect on earnings and stakes."""

    def __init__(self, stake: int, lambda_bps: int) -> None:
        self.stakes = [stake] * SERVERS
        self.earned = [0] * SERVERS
        self.tasks = [0] * SERVERS
        self._lambda_bps = lambda_bps

    def settle(self, payload: Payload) -> None:
        """Apply the payments and fines of a batch, assuming that no section is skipped."""
        ids = [row.id for row in payload.servers]  # lines and beneficiaries name a server by its position here
        for line in (line for section in payload.sections for line in section.lines):
            source_wei, executor_wei = split(line_amount(line), self._lambda_bps)  # lambda is the source's share
            self.earned[ids[line.receiver]] += source_wei
            self.earned[ids[line.executor]] += executor_wei
            self.tasks[ids[line.executor]] += 1
        fine_budget = [stake // 10 for stake in self.stakes]  # a batch takes at most a tenth of a stake
        for fine in payload.penalties:
            fine_wei = min(fine.wei, fine_budget[fine.server])
            fine_budget[fine.server] -= fine_wei
            self.stakes[fine.server] -= fine_wei
            if fine.beneficiary != BURN:
                self.earned[ids[fine.beneficiary]] += fine_wei


class _MarketRun:
    """One run of the market, until every task is paid or has ended."""

    def __init__(
        self, strategy: Strategy, seed: int, tasks: int, params: MarketParams, version: int, stake: int
    ) -> None:
        self.strategy, self.seed, self.stake = strategy, seed, stake
        self._tasks_left = tasks
        label = f"strategies {seed}"
        self._rng = random.Random(label)
        self.consortium = Consortium(
            label, servers=SERVERS, params=params, version=version, min_stake_gwei=stake // 10**9
        )
        self.market = self.consortium.market()
        self.chain = DevChain(self.consortium)
        self.contract = _Contract(stake, params.lambda_bps)
        self.spent_fuel = [0] * SERVERS
        """The fuel that each server really spent."""
        self.verdicts_against = [0] * SERVERS
        self._version = version
        self._height = 0
        self._now_ms = START_MS
        self._ue = self.consortium.ue(0)
        self.chain.register_all()
        self.chain.deposit(self._ue.address, 10**24)

    def run(self) -> None:
        state = self.market.execution.state
        while self._tasks_left or state.open or state.assigned or state.done or state.queue or state.batch:
            self._height += 1
            self._now_ms += TICK_MS
            block_hash = keccak(b"block %d" % self._height + self._rng.randbytes(8))
            context = BlockContext(
                self._height, self._now_ms, block_hash, self.consortium.keys[0].address, self._version
            )
            for event in self.market.apply(context, list(self._next_txs())).events:
                if isinstance(event, Verdict):
                    for server in event.against:
                        self.verdicts_against[server] += 1

    def _tx(self, seller: Seller, kind: Kind, payload: object) -> OrderedTx:
        return make_ordered_tx(self.consortium.ledger_domain, seller.key, kind, payload, seq=self._height)

    def _next_txs(self) -> Iterator[OrderedTx]:
        """Yield the transactions of all servers and the UE for the next block."""
        market, now = self.market, self._now_ms
        duty = duties.settlement_duty(market)
        if duty is not None and not duty.certify:  # the ledger has certified the batch: send it to the chain
            record = duty.batch.record
            if self.chain.settle(record.id, record.task_root, record.payload, now // 1000) is not None:
                self.contract.settle(decode_payload(record.payload, SERVERS))
        for seller in self.consortium.sellers:
            for fact in self.chain.facts:
                if not market.has_fact(fact, seller.id):
                    yield self._tx(seller, Kind.CHAIN_FACT, fact)
            if duties.head_due(market, seller.id, now, posted_ms=now):
                yield self._tx(seller, Kind.CHAIN_FACT, head_fact(number=self._height, time_s=now // 1000))
            if duties.advert_due(market, seller.id, now, lead_ms=60_000):
                server = market.server(seller.id)
                # The first advert announces the tip of the server's hash chain. DRAWs reveal its links to draw audits.
                advert = seller.advert(until_ms=now + 3_000_000, tip=server is None or server.tip is None, ask=ASK)
                yield self._tx(seller, Kind.ADVERT, advert)
            if duties.draw_due(market, seller.id) and (draw := seller.draw(market, market.height)) is not None:
                yield self._tx(seller, Kind.DRAW, draw)
            if duty is not None and duty.certify and duty.first == seller.id:
                record = duty.batch.record
                yield self._tx(seller, Kind.SETTLEMENT, SettlementPayload(record.id, record.hash))
            yield from self._file_results(market, seller)
        if self._tasks_left and market.chain_seen() and len(market.execution.live()) == SERVERS:
            self._tasks_left -= 1
            offer = self._ue.offer(
                deadline_ms=now + 60_000,
                source=self._rng.choice((0, 0, 0, 1, 2, 3, 4, 5, 6)),  # the cheater is the source most often
                price=PRICE,
                fuel_limit=self._rng.randrange(50, 500) * 10**6,
            )
            payload = self._ue.task(offer, self._ue.voucher_for(market, offer))
            yield make_ordered_tx(self.consortium.ledger_domain, self._ue.key, Kind.TASK, payload, seq=self._height)

    def _file_results(self, market: Market, seller: Seller) -> Iterator[OrderedTx]:
        """Yield the server's results for the tasks and audits that it owes."""
        strategy = self.strategy if seller.id == 0 else STRATEGIES[0]
        for run in duties.runs_owed(market, seller.id):
            if strategy.files_results and self._now_ms >= run.assigned_ms + run.expected_ms:
                yield self._tx(seller, Kind.RESULT_HASH, self._build_result(seller, strategy, run.offer_id, run.offer))
        for audit in duties.audits_owed(market, seller.id):
            yield self._tx(seller, Kind.RESULT_HASH, self._build_audit(market, seller, strategy, audit))

    @staticmethod
    def _true_fuel(offer_id: bytes, offer: Offer) -> int:
        """Return the fuel that the task really needs: 20 to 100 % of its limit."""
        return offer.fuel_limit * (20 + int.from_bytes(keccak(offer_id)[:4], "big") % 81) // 100

    def _build_result(self, seller: Seller, strategy: Strategy, offer_id: bytes, offer: Offer) -> ResultHash:
        fuel = self._true_fuel(offer_id, offer)
        self.spent_fuel[seller.id] += fuel if strategy.computes else 0
        # A result needs the signatures of f + 1 holders, other servers that store a copy of it. Here they are the last
        # f + 1 servers. If the executor is one of them, server 1 takes its place.
        holders = range(SERVERS - max_faulty(SERVERS) - 1, SERVERS)
        return seller.result(
            offer_id,
            seen_ms=self._now_ms,
            holders=[i if i != seller.id else 1 for i in holders],
            fuel_used=fuel + (offer.fuel_limit - fuel) * strategy.overclaim_percent // 100,
            output=b"output" if strategy.computes else b"made up",
            sealed=None if strategy.seals_output else b"rubbish",
        )

    def _build_audit(
        self, market: Market, seller: Seller, own_strategy: Strategy, audit: duties.AuditDuty
    ) -> ResultHash:
        """Build an auditor's filing. `own_strategy` is the auditor's; `self.strategy` is always that of server 0."""
        task = market.task(audit.offer_id)
        assert task is not None
        assert task.result is not None
        filing = task.result.filing
        if self.strategy.has_accomplice and seller.id == 1 and audit.executor == 0:
            return seller.audit(audit.offer_id, fuel_used=filing.fuel_used, proven=audit.needs_proof)
        if own_strategy.audit_refusal is not None:
            return seller.audit(audit.offer_id, code=own_strategy.audit_refusal, fuel_used=0)
        if own_strategy.copies_audits or (self.strategy.most_auditors_copy and seller.id < _FIRST_HONEST):
            copied = ResultHash(audit.offer_id, filing.code, filing.result_digest, filing.fuel_used)
            if not audit.needs_proof:
                return copied
            # An auditor's digest also covers the sealed result, and `held` carries the proof of its run. The copier can
            # derive the digest but not the run's key. So its filing is accepted, but disagrees with the executor's.
            digest = audit_digest(filing.result_digest, task.result.cipher_digest or b"")
            return replace(copied, result_digest=digest, held=(seller.run_proof(audit.offer_id, b"not computed"),))
        cheater_controls_key = audit.executor == audit.offer.source == 0
        if cheater_controls_key and seller.id >= self.strategy.informed_auditors:
            return seller.audit(audit.offer_id, code=ResultCode.NO_KEY, fuel_used=0)
        fuel = self._true_fuel(audit.offer_id, audit.offer)
        self.spent_fuel[seller.id] += fuel
        return seller.audit(audit.offer_id, fuel_used=fuel, proven=audit.needs_proof)

    def earnings(self, servers: Sequence[int], honest: int | None = None) -> Earnings:
        """Return the combined earnings of `servers`. `honest` is their gain in the honest run; None means this run."""
        contract = self.contract
        gwei = 10**9
        paid = sum(contract.earned[i] for i in servers) // gwei
        fined = sum(self.stake - contract.stakes[i] for i in servers) // gwei
        cost = sum(cost_wei(self.spent_fuel[i], COST) for i in servers) // gwei
        gain = paid - fined - cost
        tasks = sum(contract.tasks[i] for i in servers)
        caught = sum(self.verdicts_against[i] for i in servers)
        return Earnings(
            seed=self.seed,
            strategy=self.strategy.name,
            paid=paid,
            fined=fined,
            cost=cost,
            gain=gain,
            honest=gain if honest is None else honest,
            tasks=tasks,
            caught=caught,
        )


def compare_strategies(
    seed: int = 1,
    *,
    tasks: int = 200,
    version: int = NEWEST_VERSION,
    stake: int | None = None,
    strategies: Sequence[Strategy] = STRATEGIES,
    audit_bps: int = MarketParams().audit_bps,
) -> list[Earnings]:
    """Return the earnings of each strategy. `stake` is in wei per server; None uses a new consortium's minimum."""
    # `file_ms`, the time to file a result after its deadline, is the least that the market allows for these servers.
    params = MarketParams(
        file_ms=10_000 * (max_faulty(SERVERS) + 1), auditors=2 * max_faulty(SERVERS), audit_bps=audit_bps
    )
    runs = {}
    honest = STRATEGIES[0]
    for strategy in dict.fromkeys((honest, *strategies)):  # each strategy once
        runs[strategy] = _MarketRun(strategy, seed, tasks, params, version, stake or required_stake(params, ASK))
        runs[strategy].run()
    earnings = []
    for strategy in strategies:
        servers = (0, 1) if strategy.has_accomplice else (0,)
        honest_gain = runs[honest].earnings(servers).gain
        earnings.append(runs[strategy].earnings(servers, honest_gain))
    return earnings
