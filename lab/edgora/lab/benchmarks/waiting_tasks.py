"""Measures what a block costs the market while tasks wait. It needs no node: the blocks are made by hand."""

import time
from collections.abc import Callable, Iterable
from functools import partial
from statistics import median
from typing import Annotated

import msgspec

from edgora.crypto.sign import SigningKey
from edgora.lab.machine import Machine
from edgora.lab.protocol_sim.market.actors import Consortium, DevChain, Seller, make_ordered_tx
from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Broken
from edgora.wire.ledger.blocks import BlockContext, Kind, OrderedTx
from edgora.wire.market.transactions import ChainFact, Head, MarketParams, ServerRegistered, TaskState, code_name
from edgora.wire.versions import NEWEST_VERSION

SERVERS = 40
_VALIDATORS, _TASKS_PER_ACCOUNT, _REPEATS = 4, 10, 15
_BLOCK_MS, _LATER_MS = 100, 1_800_000


class BusyMarket:
    """A market in which long tasks hold all seats and `waiting` more wait, while the slots for short ones stay free."""

    def __init__(self, waiting: int, servers: int = SERVERS, prefer: str = "") -> None:
        params = MarketParams(credit0=10**12, audit_bps=0, prefer=prefer, proposal_ms=1, round_ms=1)
        self._consortium = consortium = Consortium(servers=_VALIDATORS, params=params)
        self.market, chain = consortium.market(), DevChain(consortium)
        self._height, self._now_ms = 0, 1_700_000_000_000
        users = [consortium.ue(number) for number in range(1 + waiting // _TASKS_PER_ACCOUNT)]
        facts = [*chain.register_all(), *(chain.deposit(user.address, 10**18) for user in users)]
        for number in range(_VALIDATORS, servers):
            key = SigningKey.derived(f"seller {number}")
            consortium.sellers.append(Seller(consortium, number, key))
            registered = ServerRegistered(number, key.address, key.address, bytes(32), stake=to_u96(10**18))
            facts.append(ChainFact(keccak(key.address), 0, 0, registered))
        facts.append(ChainFact(bytes(32), 0, 0, Head(1, self._now_ms // 1000)))
        quorum = consortium.keys[: self.market.execution.q]
        self._apply(self._tx(key, Kind.CHAIN_FACT, fact) for fact in facts for key in quorum)
        self._apply(self._advert(seller, tip=True) for seller in consortium.sellers)
        tasks, until_s = [], (self._now_ms - params.margin_ms) // 1000 + params.exit_delay_s
        for number in range(waiting + servers):
            user = users[number % len(users)]
            offer = user.long_offer(deadline_ms=self._now_ms + _LATER_MS, fuel_limit=10**10)
            tasks.append(self._tx(user.key, Kind.TASK, user.task(offer, user.voucher(10**18, until_s))))
        self._apply(tasks)
        for _ in range(5 + waiting // 100):  # each new task is examined once
            self._apply(())

    def _tx(self, key: SigningKey, kind: Kind, payload: object) -> OrderedTx:
        return make_ordered_tx(self._consortium.ledger_domain, key, kind, payload, seq=self._height)

    def _advert(self, seller: Seller, *, tip: bool = False) -> OrderedTx:
        advert = seller.long_advert(until_ms=self._now_ms + _LATER_MS, tip=tip, speed=10**9 + self._height)
        return self._tx(seller.key, Kind.ADVERT, advert)

    def _apply(self, txs: Iterable[OrderedTx]) -> None:
        self._height, self._now_ms = self._height + 1, self._now_ms + _BLOCK_MS
        proposer, name = self._consortium.keys[0].address, keccak(b"%d" % self._height)
        block = BlockContext(self._height, self._now_ms, name, proposer, NEWEST_VERSION)
        for outcome in self.market.apply(block, list(txs)).outcomes:
            if outcome.code:
                raise Broken(f"the market has refused a transaction of the benchmark: {code_name(outcome.code)}")

    def empty_block(self) -> Callable[[], None]:
        """Return what executes the next block. Its transactions are signed already."""
        return partial(self._apply, ())

    def block_with_result(self) -> Callable[[], None]:
        task = min(self.market.tasks(TaskState.ASSIGNED), key=lambda task: task.assigned_ms)
        assert task.executor is not None
        seller, holders = self._consortium.sellers[task.executor], set(range(_VALIDATORS)) - {task.executor}
        filing = seller.result(task.offer_id, seen_ms=self._now_ms, holders=sorted(holders))
        return partial(self._apply, [self._tx(seller.key, Kind.RESULT_HASH, filing)])

    def block_with_new_speed(self) -> Callable[[], None]:
        return partial(self._apply, [self._advert(self._consortium.sellers[-1])])


class BlockTimes(msgspec.Struct, frozen=True):
    """The median processor time of a block."""

    waiting: Annotated[int, "waiting tasks"]
    empty_ms: Annotated[float, "empty block, ms"]
    result_ms: Annotated[float, "with a result, ms"]
    advert_ms: Annotated[float, "with a changed advert, ms"]


class QueueResult(msgspec.Struct, frozen=True):
    machine: Machine
    servers: int
    rows: list[BlockTimes]


def bench_queue() -> QueueResult:
    rows = []
    for waiting in (50, 500, 5_000):
        busy = BusyMarket(waiting)
        blocks = busy.empty_block, busy.block_with_result, busy.block_with_new_speed
        rows.append(BlockTimes(waiting, *(median(_ms_of(block()) for _ in range(_REPEATS)) for block in blocks)))
    return QueueResult(Machine.measure(), SERVERS, rows)


def _ms_of(execute: Callable[[], None]) -> float:
    began = time.process_time()
    execute()
    return 1000 * (time.process_time() - began)
