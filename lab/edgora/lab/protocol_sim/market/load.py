"""Generates the transactions that UEs and servers would send to a market in its current state (market.md 10).

Duties are derived from the state, so a lost or refused transaction is generated again. The liars, at most
f = `max_faulty(n)` of the n servers, lie in every way they can. UEs cancel, dispute, run out of money and make invalid
offers. `fleet` has the servers' machines and terms, and the long offers.

A lane is a numbered sequence of one sender's transactions. The caller signs each `Order` with the next number of its
lane, and keeps at most one transaction per lane pending. A lock is money set aside on the chain for one task.
"""

import random
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from edgora.crypto.sign import SigningKey
from edgora.lab.protocol_sim.market.actors import Consortium, DevChain, Seller, Ue
from edgora.lab.protocol_sim.market.fleet import Fleet, program_of
from edgora.market import duties
from edgora.market.machine import Market
from edgora.market.model.costs import auditable, is_paid_by_lock
from edgora.market.model.rules import Refusal, check_plan, plan_value
from edgora.wire.encoding.codec import encode, to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind, max_faulty
from edgora.wire.market.transactions import (
    Cancel,
    ChainFact,
    Deposited,
    Dispute,
    Draw,
    Head,
    HeldPart,
    Offer,
    OfferFlag,
    ResultCode,
    ResultHash,
    SettlementPayload,
    TaskState,
)

_PRICES = (40, 61, 103, 150, 401)
"""The prices that UEs offer, in gwei/Mfuel."""
_FUEL_LIMITS = (1_000_000, 20_000_000, 300_000_000)
_TASK_LANES = 8
"""A UE spreads its offers over this many lanes. It cancels and disputes in the next two."""
_FIRST_RESULT_LANE = 100
_RESULT_LANES = 8

_GARBAGE_KINDS = tuple(kind for kind in Kind if kind <= Kind.GAS)
"""Fixed, so that a seed gives the blocks whose results the releases have recorded."""


class Order(NamedTuple):
    """An unsigned transaction that a UE or server wants to send now."""

    key: SigningKey
    kind: Kind
    lane: int
    payload: bytes


class MarketLoad:
    """Simulates all UEs and servers of one consortium, and its chain."""

    def __init__(
        self,
        consortium: Consortium,
        seed: int,
        *,
        ues: int = 5,
        tasks_per_s: float = 10.0,
        liars: frozenset[int] | None = None,
    ) -> None:
        self.consortium = consortium
        self.chain = DevChain(consortium)
        self._rng = random.Random(f"market load {seed}")
        self._ues = [consortium.ue(i) for i in range(ues)]
        self._tasks_per_s = tasks_per_s
        n = len(consortium.sellers)
        self.liars = liars if liars is not None else frozenset(self._rng.sample(range(n), max_faulty(n)))
        self.honest = frozenset(range(n)) - self.liars
        self._fleet = Fleet(consortium, seed, self.liars)
        self._last_ms: int | None = None
        self._pending_locks: list[tuple[Ue, Offer]] = []
        """The offers whose lock is on the chain but not yet in the market state."""
        self.stopped = False
        """Set this to True to stop offering new tasks. Existing tasks still run to completion."""

    def orders(self, market: Market, now_ms: int) -> list[Order]:
        """Advance the chain and return the orders of all participants at `now_ms`, in random order."""
        if self._last_ms is None:
            self._last_ms = now_ms
            self.chain.register_all()
            for ue in self._ues[1:]:  # the first UE has no account until a later random deposit
                self.chain.deposit(ue.address, self._rng.choice((10**13, 10**15, 10**18)))
        elapsed_ms = now_ms - self._last_ms
        self._last_ms = now_ms
        self._advance_chain(market, now_ms)
        orders = [*self._offer_tasks(market, now_ms, elapsed_ms), *self._cancel_and_dispute(market)]
        self._fleet.advance(now_ms, elapsed_ms)
        for seller in self.consortium.sellers:
            if self._fleet.is_down(seller.id, now_ms):
                continue
            orders += self._attest_facts(market, seller, now_ms)
            orders += self._seller_orders(market, seller, now_ms)
            orders += self._file_results(market, seller, now_ms)
            orders += self._propose_plan(market, seller)
            if seller.id in self.liars:
                orders += self._liar_orders(market, seller, now_ms)
        self._rng.shuffle(orders)
        return orders

    # ---- the chain ---------------------------------------------------------------------------------------------------

    def _advance_chain(self, market: Market, now_ms: int) -> None:
        rng = self._rng
        now_s = now_ms // 1000
        duty = duties.settlement_duty(market)
        if duty is not None and not duty.certify and rng.random() < 0.3:  # the batch is already certified
            record = duty.record
            self.chain.settle(record.id, record.task_root, record.payload, now_s)
        for lock in duties.refundable_locks(market, now_s):
            self.chain.refund(lock.ue, lock.offer, now_s)
        if rng.random() < 0.01:
            self.chain.deposit(rng.choice(self._ues).address, rng.choice((10**12, 10**16)))
        if rng.random() < 0.002:
            self.chain.request_exit(rng.choice(self._ues).address, now_s)
        for ue in self._ues:
            self.chain.finish_exit(ue.address, now_s)
        if rng.random() < 0.002:
            self.chain.advance_epoch(market.meta.chain_epoch + 1, market.height)

    def _attest_facts(self, market: Market, seller: Seller, now_ms: int) -> Iterator[Order]:
        """Attest the server's next unattested fact, and the chain head if due. A liar often holds the fact back."""
        for fact in self.chain.facts:
            if not market.has_fact(fact, seller.id):
                if seller.id not in self.liars or self._rng.random() < 0.5:
                    yield _order(seller, Kind.CHAIN_FACT, fact)
                break
        if duties.head_due(market, seller.id, now_ms, posted_ms=now_ms):  # as if a task had just arrived: never idle
            yield _order(seller, Kind.CHAIN_FACT, head_fact(number=now_ms // 1000, time_s=now_ms // 1000))

    # ---- users -------------------------------------------------------------------------------------------------------

    def _offer_tasks(self, market: Market, now_ms: int, elapsed_ms: int) -> Iterator[Order]:
        """Offer the tasks that arrived in `elapsed_ms`. A task paid by lock waits until the market knows its lock."""
        rng = self._rng
        expected = self._tasks_per_s * elapsed_ms / 1000
        # Round up or down at random, so that the mean is `expected`.
        count = 0 if self.stopped else int(expected) + (rng.random() < expected % 1)
        for _ in range(min(count, 50)):
            ue = rng.choice(self._ues)
            offer = self._draw_offer(ue, market, now_ms)
            if is_paid_by_lock(offer):
                # The earliest expiry that the market accepts, rounded down: adding 0 below usually gets a refusal.
                payable_ms = market.execution.payable_by_ms(offer.deadline_ms, offer.run_ms, offer.file_bytes)
                ends_s = (payable_ms + market.params.margin_ms) // 1000
                self.chain.open(ue.address, ue.offer_id(offer), offer.max_cost, ends_s + rng.choice((0, 1, 60)))
                self._pending_locks.append((ue, offer))
            else:
                payload = ue.task(offer, ue.voucher_for(market, offer))
                yield _order(ue, Kind.TASK, payload, lane=rng.randrange(_TASK_LANES))
        for ue, offer in list(self._pending_locks):
            if market.lock(ue.address, ue.offer_id(offer)) is not None:
                self._pending_locks.remove((ue, offer))
                yield _order(ue, Kind.TASK, ue.task(offer, None), lane=rng.randrange(_TASK_LANES))

    def _cancel_and_dispute(self, market: Market) -> Iterator[Order]:
        """Now and then, have a UE cancel a task or dispute a finished one."""
        rng = self._rng
        state = market.execution.state
        owners: dict[bytes, Ue] = {ue.address: ue for ue in self._ues}
        if state.open and rng.random() < 0.05:
            _, offer_id = rng.choice(state.open)
            if owner := owners.get(state.tasks[offer_id].offer.ue):
                yield _order(owner, Kind.CANCEL, Cancel(offer_id), lane=_TASK_LANES)
        if state.assigned and self._cancels_a_run():
            offer_id = rng.choice(sorted(state.assigned))
            if owner := owners.get(state.tasks[offer_id].offer.ue):
                yield _order(owner, Kind.CANCEL, Cancel(offer_id), lane=_TASK_LANES)
        if state.done and rng.random() < 0.1:
            offer_id = rng.choice(sorted(state.done))
            if owner := owners.get(state.tasks[offer_id].offer.ue):
                yield _order(owner, Kind.DISPUTE, Dispute(offer_id), lane=_TASK_LANES + 1)

    def _cancels_a_run(self) -> bool:
        return self._rng.random() < 0.1

    def _draw_offer(self, ue: Ue, market: Market, now_ms: int) -> Offer:
        rng = self._rng
        flags = (OfferFlag.AUDITABLE if rng.random() < 0.8 else 0) | (OfferFlag.BY_LOCK if rng.random() < 0.15 else 0)
        ahead_ms = rng.choice((700, 2_000, 10_000, 60_000, 600_000))
        offer = ue.offer(
            deadline_ms=now_ms + ahead_ms,
            source=rng.randrange(len(self.consortium.sellers)),
            price=rng.choice(_PRICES),
            fuel_limit=rng.choice(_FUEL_LIMITS),
            input_octets=rng.choice((1, 5_000, 200_000)),
            flags=flags,
            desired_ms=rng.choice((10, 1_000, 3_600_000)),
        )
        if rng.random() >= 0.03:  # the other 3 % get one invalid field
            return self._fleet.long_offer(ue, offer)
        invalid_fields = (
            ("fuel_limit", 10**12 + 1),
            ("desired_ms", 0),
            ("source", 60),  # no such server
            ("deadline_ms", market.now_ms),
            ("flags", 9),  # includes an undefined bit
            ("price", 0),
        )
        field, value = rng.choice(invalid_fields)
        return replace(offer, **{field: value})

    # ---- servers -----------------------------------------------------------------------------------------------------

    def _seller_orders(self, market: Market, seller: Seller, now_ms: int) -> Iterator[Order]:
        """Send the server's advert, audit draw and batch certification, some time after each is due."""
        rng = self._rng
        server = market.server(seller.id)
        if server is None:
            return
        has_new_terms = not self._fleet.is_advertised(market, seller.id)
        if (has_new_terms or duties.advert_due(market, seller.id, now_ms, lead_ms=60_000)) and rng.random() < 0.3:
            # `seller.chain` is the hash chain that the server reveals in its audit draws. The ledger stores its tip.
            chain_used_up = server.tip is not None and not seller.chain.draws_left(server.tip)
            if chain_used_up:
                seller.renew_chain()
            advert = seller.advert(
                until_ms=market.now_ms + rng.choice((100_000, 3_000_000)),
                tip=chain_used_up or server.tip is None,
                ask=rng.choice((30, 50, 80)),
                speed=rng.choice((5 * 10**7, 10**8, 10**9)),
                slots=rng.choice((1, 2, 4)),
                capacity=rng.choice((5 * 10**8, 10**10)),
            )
            yield _order(seller, Kind.ADVERT, self._fleet.advert(seller, advert))
        yield from (_order(seller, kind, vote) for kind, vote in self._fleet.votes(market, seller, now_ms))
        if duties.draw_due(market, seller.id) and (seller.id not in self.liars or rng.random() < 0.7):
            draw = seller.draw(market, market.height)
            if draw is not None:
                yield _order(seller, Kind.DRAW, draw)
        duty = duties.settlement_duty(market)
        if duty is not None and duty.certify and rng.random() < 0.5:
            yield _order(seller, Kind.SETTLEMENT, duty.payload)

    def _file_results(self, market: Market, seller: Seller, now_ms: int) -> Iterator[Order]:
        rng = self._rng
        if not self._fleet.is_advertised(market, seller.id):
            return
        filing: ResultHash | None
        for run in duties.runs_owed(market, seller.id):
            if run.budget_ms and (
                seller.id not in self.liars or run.offer_id[1] % 2
            ):  # liars also tell the lies of `_build_result`
                filing = self._fleet.result(seller, run, now_ms)
            elif now_ms >= run.assigned_ms + run.expected_ms * rng.choice((1, 1, 2)) and rng.random() < 0.4:
                filing = self._build_result(seller, run.offer_id, run.offer, now_ms)
            else:
                continue
            if filing is not None:
                yield _order(seller, Kind.RESULT_HASH, filing, result_lane(run.offer_id))
        for audit in (*duties.checks_owed(market, seller.id), *duties.audits_owed(market, seller.id)):
            if rng.random() < 0.4:
                filing = self._fleet.audit(seller, audit) if audit.budget_ms else self._build_audit(seller, audit)
                if filing is not None:
                    yield _order(seller, Kind.RESULT_HASH, filing, result_lane(audit.offer_id))

    @staticmethod
    def honest_outcome(offer_id: bytes, offer: Offer) -> tuple[ResultCode, int]:
        """Return the result code and the fuel used by an honest run of this offer."""
        program = program_of(offer_id, offer)
        return program.code, program.fuel

    def _build_result(self, seller: Seller, offer_id: bytes, offer: Offer, now_ms: int) -> ResultHash:
        rng = self._rng
        code, fuel = self.honest_outcome(offer_id, offer)
        others = [s.id for s in self.consortium.sellers if s.id != seller.id]
        holder_count = max_faulty(len(self.consortium.sellers)) + 1  # f + 1 others must sign that they hold the result
        if rng.random() < 0.05:
            failure_code = rng.choice(
                (ResultCode.WALL, ResultCode.BAD_INPUT, ResultCode.BAD_MODULE, ResultCode.UNAVAILABLE)
            )
            return ResultHash(offer_id, failure_code, result_digest=bytes(32), fuel_used=0)
        seen_ms = now_ms - rng.choice((0, 10, 50))
        holders = rng.sample(others, holder_count)
        filing = seller.result(offer_id, seen_ms=seen_ms, holders=holders, code=code, fuel_used=fuel)
        if seller.id not in self.liars or rng.random() < 0.4:
            return filing
        forged = HeldPart(others[0], seen_ms, seller.key.sign(keccak(b"not a Held")))
        lies: tuple[Callable[[], ResultHash], ...] = (
            lambda: seller.result(
                offer_id, seen_ms=0, holders=rng.sample(others, holder_count), output=b"lie", fuel_used=fuel
            ),
            lambda: seller.result(
                offer_id,
                seen_ms=seen_ms,
                holders=rng.sample(others, holder_count),
                fuel_used=fuel,
                code=code,
                sealed=b"lie",
            ),
            lambda: replace(filing, fuel_used=offer.fuel_limit),
            lambda: replace(filing, fuel_used=offer.fuel_limit + 1),
            lambda: replace(filing, held=(filing.held[0],) * holder_count),
            lambda: replace(filing, held=filing.held[:-1]),
            lambda: replace(filing, held=(*filing.held[1:], forged)),
            lambda: replace(filing, code=17),  # no such result code
        )
        return rng.choice(lies)()

    def _build_audit(self, seller: Seller, audit: duties.AuditDuty) -> ResultHash:
        offer_id = audit.offer_id
        code, fuel = self.honest_outcome(offer_id, audit.offer)
        if seller.id in self.liars and self._rng.random() < 0.6:
            lie = self._rng.choice((ResultCode.NO_KEY, ResultCode.OK, ResultCode.UNAVAILABLE))
            return seller.audit(offer_id, code=lie, fuel_used=min(1, fuel), output=b"lie", proven=audit.needs_proof)
        return seller.audit(offer_id, code=code, fuel_used=fuel, proven=audit.needs_proof)

    # ---- allocation --------------------------------------------------------------------------------------------------

    def _propose_plan(self, market: Market, seller: Seller) -> Iterator[Order]:
        """Propose the greedy plan with random improvements. A liar may overstate its value or send a bad plan."""
        rng = self._rng
        book = market.book()
        round_state = market.round_state()
        if book is None or round_state is None:
            return
        if any(voter.server == seller.id and voter.pairs is not None for voter in round_state.voters):
            return  # it has already proposed
        if rng.random() < 0.6:
            return
        table = book.table
        plan = dict(book.greedy.pairs)
        for _ in range(4):  # try to move a random task to a random server
            task = rng.randrange(len(table.instance.tasks))
            server = table.ids[rng.randrange(len(table.ids))]
            candidate = {**plan, task: server}
            with suppress(Refusal):
                if check_plan(table, sorted(candidate.items())) >= plan_value(table, plan.items()):
                    plan = candidate
        pairs = sorted(plan.items())
        value = plan_value(table, pairs)
        if seller.id in self.liars:
            lie = rng.choice(("overstated", "infeasible", "poor", None))
            if lie == "overstated":
                value += 1
            if lie == "infeasible":  # assigns every task, whatever the constraints
                pairs = [(task, rng.choice(table.ids)) for task in range(len(table.instance.tasks))]
                value = plan_value(table, pairs)
            if lie == "poor":  # much worse than greedy, but with its true value
                pairs = pairs[:1]
                value = plan_value(table, pairs)
        proposal = seller.proposal(market, pairs, max(value, 0), policy="load")
        yield _order(seller, Kind.ALLOCATION, proposal)

    # ---- lies --------------------------------------------------------------------------------------------------------

    def _liar_orders(self, market: Market, seller: Seller, now_ms: int) -> Iterator[Order]:
        """Send false facts, claims on others' tasks, and garbage. Each kind of lie has its own lane."""
        rng = self._rng
        if rng.random() < 0.1:
            block_hash = rng.randbytes(32)
            deposit = Deposited(rng.choice(self._ues).address, to_u96(10**20))
            fake = ChainFact(block_hash, tx_index=0, log_index=0, fact=deposit)
            yield _order(seller, Kind.CHAIN_FACT, fake, lane=30)
        if self.chain.facts and rng.random() < 0.1:
            real_fact = rng.choice(self.chain.facts)
            stolen_fact = replace(real_fact, fact=Deposited(seller.key.address, to_u96(1)))
            yield _order(seller, Kind.CHAIN_FACT, stolen_fact, lane=31)
        if rng.random() < 0.05:
            false_settlement = SettlementPayload(market.meta.last_batch, rng.randbytes(32))
            yield _order(seller, Kind.SETTLEMENT, false_settlement, lane=32)
        if rng.random() < 0.05:
            yield _order(seller, Kind.DRAW, Draw(rng.randbytes(32), market.height), lane=33)
        if rng.random() < 0.05:
            tasks = list(market.tasks(TaskState.OPEN, TaskState.ASSIGNED, TaskState.DONE))
            if tasks:
                victim = rng.choice(tasks)
                yield _order(seller, Kind.CANCEL, Cancel(victim.offer_id), lane=34)
                filing = seller.result(victim.offer_id, seen_ms=now_ms, holders=(), output=b"not mine")
                yield _order(seller, Kind.RESULT_HASH, filing, lane=35)
                stolen_offer = replace(victim.offer, ue=seller.key.address) if auditable(victim.offer) else victim.offer
                ue = Ue(self.consortium, seller.key)
                yield _order(seller, Kind.TASK, ue.task(stolen_offer, None), lane=36)
        if rng.random() < 0.05:
            kind = rng.choice(_GARBAGE_KINDS)
            garbage = rng.choice((b"", b"\xc1", rng.randbytes(40), encode((1, 2, 3))))
            yield Order(seller.key, kind, lane=37, payload=garbage)


def _order(sender: Ue | Seller, kind: Kind, payload: object, lane: int | None = None) -> Order:
    """Build an order. The lane defaults to the number of the transaction kind."""
    return Order(sender.key, kind, kind if lane is None else lane, encode(payload))


def result_lane(offer_id: bytes) -> int:
    """Return the lane in which a server files its result for this offer."""
    return _FIRST_RESULT_LANE + offer_id[-1] % _RESULT_LANES


def head_fact(number: int, time_s: int) -> ChainFact:
    """Return the fact that the chain has reached this block number and time. Its block hash is a placeholder."""
    return ChainFact(block_hash=bytes(32), tx_index=0, log_index=0, fact=Head(number, time_s))
