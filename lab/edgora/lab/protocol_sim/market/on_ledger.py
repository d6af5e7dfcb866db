"""Runs the market and all its participants on a simulated ledger, and checks its invariants after every block.

`load` decides which transactions to send. This module signs and sends them, with at most one pending transaction
per lane, a numbered sequence of one sender's transactions.
"""

import random
from collections.abc import Sequence

from edgora.lab.protocol_sim.machines.environment import LEDGER_DOMAIN, Environment
from edgora.lab.protocol_sim.market.actors import Consortium
from edgora.lab.protocol_sim.market.invariants import Watch
from edgora.lab.protocol_sim.market.load import MarketLoad, Order
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import KeyRegistry
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.history import Operation
from edgora.lab.protocol_sim.workload.load import RETRY_MS, Load
from edgora.market.machine import Market
from edgora.wire.codes import NOT_EXECUTED
from edgora.wire.ledger.application import Application, Applied
from edgora.wire.ledger.blocks import LedgerCode, OrderedTx, Receipt, Tx, max_faulty
from edgora.wire.market.transactions import MarketParams

TICK_MS = 100
"""The interval at which the participants poll the market state."""

TASKS_PER_S = 4.0


def _market_params(n: int) -> MarketParams:
    """Return market parameters with short periods and many audits, so that timed events occur within one run."""
    f = max_faulty(n)  # the number of faulty servers that n servers tolerate
    return MarketParams(
        batch_ms=2_000,
        audit_bps=3_000,
        audit_max_ms=3_000,
        draw_ms=1_000,
        file_ms=10_000 * (f + 1),
        margin_ms=20_000,
        auditors=2 * f,
    )


class MarketWorldLoad(Load):
    """The load that drives all market participants of a consortium on a simulated ledger."""

    def __init__(self, options: Schedule, registry: KeyRegistry) -> None:
        super().__init__(random.Random(f"market world:{options.seed}"))
        self._registry = registry
        self._consortium = Consortium(
            f"sim {options.n}",
            servers=options.n,
            params=_market_params(options.n),
            ledger_domain=LEDGER_DOMAIN,
            version=options.version,
        )
        self.validators = [registry.wrap(key) for key in self._consortium.keys]
        # `liars` holds server numbers. With None, `MarketLoad` picks its own. Those lie only in the market: they use
        # the ledger correctly, so `_submit` counts them as honest senders.
        liars = None if options.byzantine is None else frozenset({options.byzantine})
        self._byzantine_addresses = {self._consortium.keys[liar].address for liar in liars or ()}
        self._participants = MarketLoad(self._consortium, options.seed, ues=4, tasks_per_s=TASKS_PER_S, liars=liars)

    def application(self) -> Application:
        return self._consortium.market()

    def start(self, world: Environment) -> None:
        self._world = world
        market = world.reference.application  # the reference executes the committed blocks again
        assert isinstance(market, Market)
        self._market = market
        self._invariants = Watch(market, self._participants.honest)
        world.at(world.now + TICK_MS, self._tick)

    def _tick(self) -> None:
        world = self._world
        world.at(world.now + TICK_MS, self._tick)
        if not self._stopped:
            for order in self._participants.orders(self._market, world.epoch_ms + world.now):
                if not self._pending_count(order.key.address, order.lane):
                    self._submit(order)
        self._retry()

    def _retry(self) -> None:
        """Resend the transactions that have had no answer for `RETRY_MS`, or drop them if they have expired."""
        world = self._world
        for operation in list(self._waiting.values()):
            if world.now - operation.sent_ms < RETRY_MS:
                continue
            operation.honest &= self._market.knows(
                operation.tx.tx.sender
            )  # its last lock may have gone since it signed
            expired = world.height > operation.tx.tx.valid_until
            if expired and operation.hash not in world.reference.first_receipt:
                self._forget(operation)  # if the transaction is still needed, `MarketLoad` orders it again
            else:
                self._send(operation)

    def _submit(self, order: Order) -> None:
        """Sign and send an order."""
        sender = order.key.address
        valid_until = self._world.height + self._rng.choice((60, 150, 250))  # in blocks
        tx = Tx(order.kind, sender, order.lane, self._next_seq[sender, order.lane], valid_until, order.payload)
        # The ledger owes an answer only to an honest sender.
        honest = sender not in self._byzantine_addresses and self._market.knows(sender)
        self._send(self._open_operation(self._registry.wrap(order.key), tx, honest=honest))

    def _answer(self, operation: Operation, receipt: Receipt) -> None:
        # A DUPLICATE is not executed, but an earlier transaction has used its sequence number.
        seq_is_used = receipt.code == LedgerCode.DUPLICATE or receipt.code not in NOT_EXECUTED
        if seq_is_used:
            tx = operation.tx.tx
            self._next_seq[tx.sender, tx.lane] = tx.seq + 1
        super()._answer(operation, receipt)

    def check(self, txs: Sequence[OrderedTx], applied: Applied) -> None:
        violations = self._invariants.observe(txs, applied)
        if violations:
            raise Violation("J", "; ".join(violations))  # "J" stands for all market invariants
