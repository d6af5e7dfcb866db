"""What lying earns: the same market once for each strategy of one server, while everybody else is honest.

The market, its parameters and its fines are the real ones. The contract is modelled: who is paid and who is fined, to the wei.
Computing costs money, so a server that files without computing saves it.
"""

import random
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from edgora.market import duties
from edgora.market.machine import Market
from edgora.market.stakes import least_stake
from edgora.simulation.market_actors import Consortium, DevChain, Seller, ordered
from edgora.wire.hashing import keccak
from edgora.wire.ledger import BlockContext, Kind, OrderedTx, faulty
from edgora.wire.market import (
    ChainFact,
    Head,
    MarketParams,
    Offer,
    ResultCode,
    ResultHash,
    SettlementPayload,
    audit_digest,
)
from edgora.wire.market_events import Verdict
from edgora.wire.settlement import BURN, Payload, decode_payload, line_amount, split
from edgora.wire.units import amount
from edgora.wire.versions import NEWEST

__all__ = ["STRATEGIES", "Earnings", "Strategy", "compare"]

SERVERS = 7
"""f is 2, so a liar can have a friend."""
ASK, PRICE = 50, 60
"""gwei/Mfuel: what each server asks, and what UEs pay."""
COST = 40
"""gwei/Mfuel that computing costs a server."""
_HONEST = 4
"""From this server on all are honest."""
TICK_MS = 500
START_MS = 1_700_000_000_000


class Strategy(NamedTuple):
    """What server 0 does otherwise than an honest one."""

    name: str
    claims: int = 0
    """Percent of the fuel that it did not use, and claims."""
    computes: bool = True
    files: bool = True
    seals: bool = True
    """Whether the UE can open what it seals."""
    shows: int = 7
    """It gives key and input to auditors with a lower number only."""
    copies: bool = False
    """As an auditor it files what the executor filed, and does not compute."""
    refuses: ResultCode | None = None
    """What it files as an auditor instead of computing."""
    friend: bool = False
    """Server 1 confirms as an auditor whatever server 0 filed, and gets from it what proves the run."""
    copiers: bool = False
    """Servers 0 to 3 copy when they audit."""


STRATEGIES = (
    Strategy("honest"),
    Strategy("claims all fuel", claims=100),
    Strategy("claims a little more fuel", claims=5),
    Strategy("claims all fuel, shows auditors nothing", claims=100, shows=0),
    Strategy("claims all fuel, shows it to some auditors", claims=100, shows=3),
    Strategy("makes results up", claims=100, computes=False),
    Strategy("files no result", files=False),
    Strategy("seals rubbish", seals=False),
    Strategy("claims all fuel, an auditor confirms", claims=100, friend=True),
    Strategy("copies when it audits", copies=True),
    Strategy("says that it cannot audit", refuses=ResultCode.UNAVAILABLE),
    Strategy("says that it got no key", refuses=ResultCode.NO_KEY),
    Strategy("claims all fuel, most auditors copy", claims=100, copiers=True),
)


class Earnings(msgspec.Struct, frozen=True):
    """Amounts in gwei, of server 0; with its friend if it has one."""

    seed: int
    strategy: str
    paid: int
    fined: int
    cost: int
    """Of computing."""
    gain: int
    """Paid, less fines and cost."""
    honest: int
    """What honest work gains in the same market."""
    tasks: int
    """That it was paid for."""
    caught: int
    """Verdicts against it."""


class _Contract:
    """What the settlement contract does to earnings and stakes."""

    def __init__(self, stake: int, lambda_bps: int) -> None:
        self.stakes, self.earned, self.tasks = [stake] * SERVERS, [0] * SERVERS, [0] * SERVERS
        self._lambda = lambda_bps

    def settle(self, payload: Payload) -> None:
        """A batch, of which no section is skipped."""
        ids = [row.id for row in payload.servers]
        for line in (line for section in payload.sections for line in section.lines):
            source, rest = split(line_amount(line), self._lambda)
            self.earned[ids[line.receiver]] += source
            self.earned[ids[line.executor]] += rest
            self.tasks[ids[line.executor]] += 1
        left = [stake // 10 for stake in self.stakes]
        for fine in payload.penalties:
            taken = min(fine.wei, left[fine.server])
            left[fine.server] -= taken
            self.stakes[fine.server] -= taken
            if fine.beneficiary != BURN:
                self.earned[ids[fine.beneficiary]] += taken


class _Trade:
    """One market from its first task until all are paid or ended."""

    def __init__(
        self, strategy: Strategy, seed: int, tasks: int, params: MarketParams, version: int, stake: int
    ) -> None:
        self.strategy, self.seed, self._left, self.stake = strategy, seed, tasks, stake
        self._rng = random.Random(f"strategies {seed}")
        label = f"strategies {seed}"
        self.consortium = Consortium(
            label, servers=SERVERS, params=params, version=version, min_stake_gwei=stake // 10**9
        )
        self.market, self.chain = self.consortium.market(), DevChain(self.consortium)
        self.contract = _Contract(stake, params.lambda_bps)
        self.computed = [0] * SERVERS
        self.caught = [0] * SERVERS
        self._version, self._height, self._now_ms = version, 0, START_MS
        self._ue = self.consortium.ue(0)
        self.chain.register_all()
        self.chain.deposit(self._ue.address, 10**24)

    def run(self) -> None:
        state = self.market.core.state
        while self._left or state.open or state.assigned or state.done or state.queue or state.batch:
            self._height += 1
            self._now_ms += TICK_MS
            block_hash = keccak(b"block %d" % self._height + self._rng.randbytes(8))
            context = BlockContext(
                self._height, self._now_ms, block_hash, self.consortium.keys[0].address, self._version
            )
            for event in self.market.apply(context, list(self._txs())).events:
                if isinstance(event, Verdict):
                    for server in event.against:
                        self.caught[server] += 1

    def _tx(self, seller: Seller, kind: Kind, payload: object) -> OrderedTx:
        return ordered(self.consortium.ledger_domain, seller.key, kind, payload, seq=self._height)

    def _txs(self) -> Iterator[OrderedTx]:
        """What everybody sends now."""
        market, now = self.market, self._now_ms
        batch = duties.settlement_duty(market)
        if batch is not None and not batch.certify:
            record = batch.batch.record
            if self.chain.settle(record.id, record.task_root, record.payload, now // 1000) is not None:
                self.contract.settle(decode_payload(record.payload, SERVERS))
        for seller in self.consortium.sellers:
            for fact in self.chain.facts:
                if not market.has_fact(fact, seller.id):
                    yield self._tx(seller, Kind.CHAIN_FACT, fact)
            if duties.head_due(market, seller.id, now, posted_ms=now):
                yield self._tx(seller, Kind.CHAIN_FACT, ChainFact(bytes(32), 0, 0, Head(self._height, now // 1000)))
            if duties.advert_due(market, seller.id, now, 60_000):
                own = market.server(seller.id)
                advert = seller.advert(until_ms=now + 3_000_000, tip=own is None or own.tip is None, ask=ASK)
                yield self._tx(seller, Kind.ADVERT, advert)
            if duties.draw_due(market, seller.id) and (draw := seller.draw(market, market.height)) is not None:
                yield self._tx(seller, Kind.DRAW, draw)
            if batch is not None and batch.certify and batch.first == seller.id:
                yield self._tx(
                    seller, Kind.SETTLEMENT, SettlementPayload(batch.batch.record.id, batch.batch.record.hash)
                )
            yield from self._work(market, seller)
        if self._left and market.chain_seen() and len(market.core.live()) == SERVERS:
            self._left -= 1
            offer = self._ue.offer(
                deadline_ms=now + 60_000,
                source=self._rng.choice((0, 0, 0, 1, 2, 3, 4, 5, 6)),
                price=PRICE,
                fuel_limit=self._rng.randrange(50, 500) * 10**6,
            )
            payload = self._ue.task(offer, self._ue.voucher_for(market, offer))
            yield ordered(self.consortium.ledger_domain, self._ue.key, Kind.TASK, payload, seq=self._height)

    def _work(self, market: Market, seller: Seller) -> Iterator[OrderedTx]:
        """Results of what it runs and audits."""
        cheat = self.strategy if seller.id == 0 else STRATEGIES[0]
        for run in duties.runs_owed(market, seller.id):
            if cheat.files and self._now_ms >= run.assigned_ms + run.expected_ms:
                yield self._tx(seller, Kind.RESULT_HASH, self._result(seller, cheat, run.offer_id, run.offer))
        for audit in duties.audits_owed(market, seller.id):
            yield self._tx(seller, Kind.RESULT_HASH, self._audit(market, seller, cheat, audit))

    @staticmethod
    def _fuel(offer_id: bytes, offer: Offer) -> int:
        """What the task takes: a fifth of its limit, up to all of it."""
        return offer.fuel_limit * (20 + int.from_bytes(keccak(offer_id)[:4], "big") % 81) // 100

    def _result(self, seller: Seller, cheat: Strategy, offer_id: bytes, offer: Offer) -> ResultHash:
        fuel = self._fuel(offer_id, offer)
        self.computed[seller.id] += fuel if cheat.computes else 0
        holders = range(SERVERS - faulty(SERVERS) - 1, SERVERS)
        return seller.result(
            offer_id,
            seen_ms=self._now_ms,
            holders=[i if i != seller.id else 1 for i in holders],
            fuel_used=fuel + (offer.fuel_limit - fuel) * cheat.claims // 100,
            output=b"output" if cheat.computes else b"made up",
            sealed=None if cheat.seals else b"rubbish",
        )

    def _audit(self, market: Market, seller: Seller, cheat: Strategy, audit: duties.AuditDuty) -> ResultHash:
        task = market.task(audit.offer_id)
        assert task is not None
        assert task.result is not None
        filed = task.result.filing
        if self.strategy.friend and seller.id == 1 and audit.executor == 0:
            return seller.audit(audit.offer_id, fuel_used=filed.fuel_used, proven=audit.proven)
        if cheat.refuses is not None:
            return seller.audit(audit.offer_id, code=cheat.refuses, fuel_used=0)
        if cheat.copies or (self.strategy.copiers and seller.id < _HONEST):
            copied = ResultHash(audit.offer_id, filed.code, filed.result_digest, filed.fuel_used)
            if not audit.proven:
                return copied
            digest = audit_digest(filed.result_digest, task.result.cipher_digest or b"")
            return replace(copied, result_digest=digest, held=(seller.proof(audit.offer_id, b"not computed"),))
        if audit.executor == audit.offer.source == 0 and seller.id >= self.strategy.shows:  # else the source shows it
            return seller.audit(audit.offer_id, code=ResultCode.NO_KEY, fuel_used=0)
        fuel = self._fuel(audit.offer_id, audit.offer)
        self.computed[seller.id] += fuel
        return seller.audit(audit.offer_id, fuel_used=fuel, proven=audit.proven)

    def outcome(self, servers: Sequence[int], honest: int | None = None) -> Earnings:
        """What these servers earned together."""
        contract, gwei = self.contract, 10**9
        paid = sum(contract.earned[i] for i in servers) // gwei
        fined = sum(self.stake - contract.stakes[i] for i in servers) // gwei
        cost = sum(amount(self.computed[i], COST) for i in servers) // gwei
        gain = paid - fined - cost
        tasks, caught = (sum(each[i] for i in servers) for each in (contract.tasks, self.caught))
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


def compare(
    seed: int = 1,
    *,
    tasks: int = 200,
    version: int = NEWEST,
    stake: int | None = None,
    strategies: Sequence[Strategy] = STRATEGIES,
) -> list[Earnings]:
    """What each strategy earns. stake: wei of each server; None for what a new consortium asks."""
    params = MarketParams(file_ms=10_000 * (faulty(SERVERS) + 1), auditors=2 * faulty(SERVERS))
    trades = {}
    for strategy in {STRATEGIES[0]: None} | dict.fromkeys(strategies):
        trades[strategy] = _Trade(strategy, seed, tasks, params, version, stake or least_stake(params, ASK))
        trades[strategy].run()
    found = []
    for strategy in strategies:
        servers = (0, 1) if strategy.friend else (0,)
        found.append(trades[strategy].outcome(servers, trades[STRATEGIES[0]].outcome(servers).gain))
    return found
