"""Measures what lies about processor time and verified results earn, where `lab.cheats` does not reach (market.md 5).

Servers sell their cores. Users send ordinary and slow programs, cancel some, and have some verified. Timings of equal
runs differ from server to server. The same market runs once for each strategy of server 0.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from edgora.lab.protocol_sim.market.actors import Seller, Ue, make_ordered_tx
from edgora.lab.protocol_sim.market.market_run import SERVERS, Earnings, MarketRun
from edgora.lab.protocol_sim.market.programs import Outcome, Program
from edgora.market import duties
from edgora.market.duties import AuditDuty, RunDuty
from edgora.market.payments.stakes import required_stake_at
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind, OrderedTx, max_faulty
from edgora.wire.market.terms import DEFAULT_CREDIT
from edgora.wire.market.transactions import (
    Advert,
    Cancel,
    MarketParams,
    Offer,
    OfferFlag,
    ResultCode,
    ResultHash,
    TaskState,
)
from edgora.wire.versions import NEWEST_VERSION

_SPEED = 3 * 10**9
_FINE_ASK, _FINE_PRICE = 20, 24
_COST_PER_MS = _SPEED * _FINE_PRICE // 1000 // 16
"""A core costs a sixteenth of what ordinary code earns on it: 4 cents an hour, at $3,000 for an ether."""
_MORE_AUDITS = 10
"""Some lies fit only a few tasks. With this many times the audits, and fines divided by it, they earn the same on average,
and a run depends less on luck."""
_CANCEL_AFTER_MS = 500
_SLOWNESS_PERCENT = (70, 100, 100, 250, 600, 1_500, 3_000, 100_000)
_TIMING_PERCENT = (90, 100, 110)


class _FinishedRun(NamedTuple):
    """What an executor knows when it files."""

    duty: RunDuty
    honest: Outcome


class TimeStrategy(NamedTuple):
    """How server 0 deviates. An outcome with a `cpu_ms` of 0 was not computed, so its proof is wrong."""

    name: str
    executes: Callable[[_FinishedRun], Outcome] = lambda run: run.honest
    has_accomplice: bool = False
    """Whether server 1 confirms whatever server 0 files, with the key and the figure that server 0 gives it."""
    has_user: bool = False
    """Whether the first user is in league with server 0. It then lies only about that user's tasks."""


def _says_slow(run: _FinishedRun) -> Outcome:
    return run.honest._replace(spent=max(run.honest.spent, 3 * run.duty.offer.fuel_limit))


def _says_just_slow(run: _FinishedRun) -> Outcome:
    return run.honest._replace(spent=max(run.honest.spent, run.honest.fuel * 5 // 2))


def _makes_up(when: Callable[[_FinishedRun], object], code: ResultCode) -> Callable[[_FinishedRun], Outcome]:
    return lambda run: Outcome(code, run.duty.offer.fuel_limit, cpu_ms=0, spent=0) if when(run) else run.honest


TIME_STRATEGIES = (
    TimeStrategy("honest, selling its cores"),
    TimeStrategy("says that every run was just slow", _says_just_slow),
    TimeStrategy("says that every run was slow, an auditor confirms", _says_slow, has_accomplice=True),
    TimeStrategy("says that its own user's runs were slow", _says_slow, has_user=True),
    TimeStrategy(
        "makes up verified results, an auditor confirms",
        _makes_up(lambda r: r.duty.offer.flags & OfferFlag.VERIFY, ResultCode.OK),
        has_accomplice=True,
    ),
)
_HONEST = TIME_STRATEGIES[0]


def _output(outcome: Outcome) -> bytes:
    return outcome.output if outcome.cpu_ms else b"made up"


class _CoresRun(MarketRun):
    def __init__(self, strategy: TimeStrategy, seed: int, tasks: int, params: MarketParams, version: int) -> None:
        super().__init__(seed, tasks, params, version, _MORE_AUDITS * required_stake_at(params, _FINE_ASK))
        self.strategy = strategy
        self._users = (self._ue, self.consortium.ue(1))
        self.chain.deposit(self._users[1].address, 10**24)
        self._filed: dict[bytes, Outcome] = {}

    @property
    def bills(self) -> int:
        """What the first user has paid."""
        return self.chain.accounts[self._ue.address].spent

    def _advert(self, seller: Seller, until_ms: int, *, tip: bool) -> Advert:
        return seller.long_advert(
            until_ms=until_ms,
            tip=tip,
            speed=_SPEED,
            capacity=DEFAULT_CREDIT,
            cores=32_000,
            slots=64,
            fine_ask=_FINE_ASK,
            memory_mib=0,
        )

    def _offer(self) -> tuple[Ue, Offer]:
        rng = self._rng
        ue = rng.choice(self._users)
        return ue, ue.long_offer(
            deadline_ms=self._now_ms + 300_000,
            source=rng.choice((0, 0, 0, 1, 2, 3, 4, 5, 6)),
            fine_price=_FINE_PRICE,
            fuel_limit=rng.randrange(3, 12) * 10**9,
            run_ms=60_000,
            flags=OfferFlag.AUDITABLE | (OfferFlag.VERIFY if rng.random() < 0.2 else 0),
        )

    def _next_txs(self) -> Iterator[OrderedTx]:
        yield from super()._next_txs()
        for task in self.market.tasks(TaskState.ASSIGNED):
            is_due = self._now_ms >= task.assigned_ms + _CANCEL_AFTER_MS and not task.run.cancel_ms
            if is_due and task.offer.nonce % 4 == 0:
                ue = next(ue for ue in self._users if ue.address == task.offer.ue)
                yield make_ordered_tx(self.consortium.ledger_domain, ue.key, Kind.CANCEL, Cancel(task.offer_id))

    def _program(self, offer: Offer, server: int) -> Program:
        luck = keccak(offer.ue + b"%d %d" % (self.seed, offer.nonce))
        slowness = _SLOWNESS_PERCENT[luck[0] % len(_SLOWNESS_PERCENT)]
        timing = _TIMING_PERCENT[luck[2 + server] % len(_TIMING_PERCENT)]
        # Users give slow programs more fuel than they need, and so more time.
        fuel = offer.fuel_limit * (40 + luck[1] % 61) // (100 if slowness <= 400 else 500)
        return Program(ResultCode.OK, fuel, slowness * timing // 100)

    def _strategy_of(self, seller: Seller, offer: Offer) -> TimeStrategy:
        lies = seller.id == 0 and (not self.strategy.has_user or offer.ue == self._ue.address)
        return self.strategy if lies else _HONEST

    def _filings(self, seller: Seller) -> Iterator[ResultHash]:
        for run in duties.runs_owed(self.market, seller.id):
            strategy, program = self._strategy_of(seller, run.offer), self._program(run.offer, seller.id)
            honest = program.execute(run, run.assigned_ms, self._now_ms)
            if honest is not None:
                outcome = self._filed[run.offer_id] = strategy.executes(_FinishedRun(run, honest))
                self.costs[seller.id] += _COST_PER_MS * outcome.cpu_ms
                yield seller.result(
                    run.offer_id,
                    seen_ms=self._now_ms,
                    holders=self._holders(seller.id),
                    code=outcome.code,
                    fuel_used=outcome.fuel,
                    output=_output(outcome),
                    spent=outcome.spent,
                )
        checks = (duty for duty in duties.checks_owed(self.market, seller.id) if duty.offer_id in self._filed)
        for audit in (*checks, *duties.audits_owed(self.market, seller.id)):
            outcome = self._audit(seller, audit)
            yield seller.audit(
                audit.offer_id, code=outcome.code, fuel_used=outcome.fuel, output=_output(outcome), spent=outcome.spent
            )

    def _audit(self, seller: Seller, duty: AuditDuty) -> Outcome:
        if self.strategy.has_accomplice and (seller.id, duty.executor) == (1, 0):
            return self._filed[duty.offer_id]
        outcome = self._program(duty.offer, seller.id).audit(duty)
        self.costs[seller.id] += _COST_PER_MS * outcome.cpu_ms
        return outcome


def compare_time_strategies(
    seed: int = 1,
    *,
    tasks: int = 100,
    strategies: Sequence[TimeStrategy] = TIME_STRATEGIES,
    version: int = NEWEST_VERSION,
) -> list[Earnings]:
    """Return the earnings of each strategy, with the default credit and the stake that goes with it."""
    f = max_faulty(SERVERS)
    params = MarketParams(file_ms=10_000 * (f + 1), auditors=2 * f, credit0=DEFAULT_CREDIT)
    params = replace(params, audit_bps=params.audit_bps * _MORE_AUDITS, audit_pay=params.audit_pay // _MORE_AUDITS)
    runs = {strategy: _CoresRun(strategy, seed, tasks, params, version) for strategy in (_HONEST, *strategies)}
    for run in runs.values():
        run.run()

    def earnings(run: _CoresRun, strategy: TimeStrategy, honest: int | None = None) -> Earnings:
        servers = (0, 1) if strategy.has_accomplice else (0,)
        return run.earnings(strategy.name, servers, honest, run.bills if strategy.has_user else 0)

    return [earnings(runs[s], s, earnings(runs[_HONEST], s).gain) for s in strategies]
