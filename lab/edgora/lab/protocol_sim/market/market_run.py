"""A market of seven servers that runs until all its tasks have ended, and counts what each server earns.

The market, its parameters and its fines are the real ones. A model of the contract tracks payments and fines to the
wei. `strategies` and `time_strategies` say what servers sell and file.
"""

import random
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence

import msgspec

from edgora.lab.protocol_sim.market.actors import Consortium, DevChain, Seller, Ue, make_ordered_tx
from edgora.lab.protocol_sim.market.load import head_fact
from edgora.market import duties
from edgora.wire.chain.settlement import BURN, Payload, decode_payload, line_amount, split
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx, max_faulty
from edgora.wire.market.events import SlowRunJudged, TaskEnded, Verdict
from edgora.wire.market.transactions import Advert, MarketParams, Offer, ResultHash, SettlementPayload

SERVERS = 7
"""With seven servers the ledger tolerates f = 2 faulty ones, so a cheater can have an accomplice."""
TICK_MS = 500
"""The time between two blocks."""
START_MS = 1_700_000_000_000


class Earnings(msgspec.Struct, frozen=True):
    """The earnings of server 0, together with its accomplice if it has one. Amounts are in gwei."""

    seed: int
    strategy: str
    paid: int
    fined: int
    cost: int
    """The cost of computing, and what a user in league with them paid."""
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


class MarketRun(ABC):
    """One run of the market, until every task is paid or has ended."""

    def __init__(self, seed: int, tasks: int, params: MarketParams, version: int, stake: int) -> None:
        self.seed, self.stake = seed, stake
        self._tasks_left = tasks
        label = f"strategies {seed}"
        self._rng = random.Random(label)
        self.consortium = Consortium(
            label, servers=SERVERS, params=params, version=version, min_stake_gwei=stake // 10**9
        )
        self.market = self.consortium.market()
        self.chain = DevChain(self.consortium)
        self.contract = _Contract(stake, params.lambda_bps)
        self.costs = [0] * SERVERS
        """The wei that computing has cost each server."""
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
                elif isinstance(event, TaskEnded) and event.reason.code == "NOT_REPEATABLE":
                    self.verdicts_against[event.reason.numbers[0]] += 1
                elif isinstance(event, SlowRunJudged) and event.refuted:
                    executor = state.tasks[event.offer_id].executor
                    assert executor is not None
                    self.verdicts_against[executor] += 1

    def _tx(self, seller: Seller, kind: Kind, payload: object) -> OrderedTx:
        return make_ordered_tx(self.consortium.ledger_domain, seller.key, kind, payload, seq=self._height)

    def _next_txs(self) -> Iterator[OrderedTx]:
        """Yield the transactions of all servers and the UE for the next block."""
        market, now = self.market, self._now_ms
        duty = duties.settlement_duty(market)
        if duty is not None and not duty.certify:  # the ledger has certified the batch: send it to the chain
            record = duty.record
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
                advert = self._advert(seller, now + 3_000_000, tip=server is None or server.tip is None)
                yield self._tx(seller, Kind.ADVERT, advert)
            if duties.draw_due(market, seller.id) and (draw := seller.draw(market, market.height)) is not None:
                yield self._tx(seller, Kind.DRAW, draw)
            if duty is not None and duty.certify and duty.first == seller.id:
                record = duty.record
                yield self._tx(seller, Kind.SETTLEMENT, SettlementPayload(record.id, record.hash))
            yield from (self._tx(seller, Kind.RESULT_HASH, filing) for filing in self._filings(seller))
        if self._tasks_left and market.chain_seen() and len(market.execution.live()) == SERVERS:
            self._tasks_left -= 1
            ue, offer = self._offer()
            payload = ue.task(offer, ue.voucher_for(market, offer))
            yield make_ordered_tx(self.consortium.ledger_domain, ue.key, Kind.TASK, payload, seq=self._height)

    def _holders(self, executor: int) -> list[int]:
        """The f + 1 other servers that store a copy of a result: the last ones, with server 1 in the executor's place."""
        return [i if i != executor else 1 for i in range(SERVERS - max_faulty(SERVERS) - 1, SERVERS)]

    @abstractmethod
    def _advert(self, seller: Seller, until_ms: int, *, tip: bool) -> Advert: ...

    @abstractmethod
    def _offer(self) -> tuple[Ue, Offer]: ...

    @abstractmethod
    def _filings(self, seller: Seller) -> Iterator[ResultHash]:
        """Yield the server's results for the tasks and audits that it owes."""

    def earnings(self, name: str, servers: Sequence[int], honest: int | None = None, bills: int = 0) -> Earnings:
        """Return the combined earnings of `servers`, less `bills` wei that their own user paid.

        `honest` is their gain in the honest run; None means this run.
        """
        contract = self.contract
        gwei = 10**9
        paid = sum(contract.earned[i] for i in servers) // gwei
        fined = sum(self.stake - contract.stakes[i] for i in servers) // gwei
        cost = (sum(self.costs[i] for i in servers) + bills) // gwei
        gain = paid - fined - cost
        tasks = sum(contract.tasks[i] for i in servers)
        caught = sum(self.verdicts_against[i] for i in servers)
        return Earnings(self.seed, name, paid, fined, cost, gain, gain if honest is None else honest, tasks, caught)
