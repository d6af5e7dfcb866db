"""Measures what cheating earns: the same market runs once for each strategy of server 0.

The other servers are honest, unless the strategy involves them. Computing costs money, so a server saves money if it
files a result without computing it. Here servers are paced and lie about results; `time_strategies` has the other lies.

A task's source is the server that the UE uploaded the sealed input and its key to. Its executor computes it. Auditors
are servers drawn to compute it again; each signs a proof of its run, with a key that only running the task yields.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from edgora.lab.protocol_sim.market.actors import Seller, Ue
from edgora.lab.protocol_sim.market.market_run import SERVERS, Earnings, MarketRun
from edgora.market import duties
from edgora.market.machine import Market
from edgora.market.payments.stakes import required_stake
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.transactions import Advert, MarketParams, Offer, ResultCode, ResultHash, audit_digest
from edgora.wire.units import cost_wei
from edgora.wire.versions import NEWEST_VERSION

__all__ = ["STRATEGIES", "UNSEARCHED", "Earnings", "Strategy", "compare_strategies"]

ASK = 50
"""The price that each server asks, in gwei/Mfuel."""
PRICE = 60
"""The price that UEs offer, in gwei/Mfuel."""
COST = 40
"""A server's cost of computing, in gwei/Mfuel."""
_FIRST_HONEST = 4
"""Servers with this number or a higher one are honest in every strategy."""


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
UNSEARCHED = (
    STRATEGIES[0],
    *(s for s in STRATEGIES if s.has_accomplice or s.most_auditors_copy or 0 < s.informed_auditors < SERVERS),
)
"""Those that need more than four validators. The search of `lab.cheats` covers the others, with the node's own code."""


class _PacedRun(MarketRun):
    def __init__(
        self, strategy: Strategy, seed: int, tasks: int, params: MarketParams, version: int, stake: int
    ) -> None:
        super().__init__(seed, tasks, params, version, stake)
        self.strategy = strategy

    def _advert(self, seller: Seller, until_ms: int, *, tip: bool) -> Advert:
        return seller.advert(until_ms=until_ms, tip=tip, ask=ASK)

    def _offer(self) -> tuple[Ue, Offer]:
        return self._ue, self._ue.offer(
            deadline_ms=self._now_ms + 60_000,
            source=self._rng.choice((0, 0, 0, 1, 2, 3, 4, 5, 6)),  # the cheater is the source most often
            price=PRICE,
            fuel_limit=self._rng.randrange(50, 500) * 10**6,
        )

    def _filings(self, seller: Seller) -> Iterator[ResultHash]:
        strategy = self.strategy if seller.id == 0 else STRATEGIES[0]
        for run in duties.runs_owed(self.market, seller.id):
            if strategy.files_results and self._now_ms >= run.assigned_ms + run.expected_ms:
                yield self._build_result(seller, strategy, run.offer_id, run.offer)
        for audit in duties.audits_owed(self.market, seller.id):
            yield self._build_audit(self.market, seller, strategy, audit)

    @staticmethod
    def _true_fuel(offer_id: bytes, offer: Offer) -> int:
        """Return the fuel that the task really needs: 20 to 100 % of its limit."""
        return offer.fuel_limit * (20 + int.from_bytes(keccak(offer_id)[:4], "big") % 81) // 100

    def _build_result(self, seller: Seller, strategy: Strategy, offer_id: bytes, offer: Offer) -> ResultHash:
        fuel = self._true_fuel(offer_id, offer)
        self.costs[seller.id] += cost_wei(fuel, COST) if strategy.computes else 0
        return seller.result(
            offer_id,
            seen_ms=self._now_ms,
            holders=self._holders(seller.id),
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
        self.costs[seller.id] += cost_wei(fuel, COST)
        return seller.audit(audit.offer_id, fuel_used=fuel, proven=audit.needs_proof)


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
        runs[strategy] = _PacedRun(strategy, seed, tasks, params, version, stake or required_stake(params, ASK))
        runs[strategy].run()
    earnings = []
    for strategy in strategies:
        servers = (0, 1) if strategy.has_accomplice else (0,)
        honest_gain = runs[honest].earnings(honest.name, servers).gain
        earnings.append(runs[strategy].earnings(strategy.name, servers, honest_gain))
    return earnings
