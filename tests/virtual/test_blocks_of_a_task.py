"""How many blocks a task takes. Real nodes run in virtual time, and a real primary decides when each block is made."""

import asyncio

import httpx2
import msgspec
import pytest

from edgora.client.kernels import order_for_kernel
from edgora.deploy.scenario import Scenario
from edgora.lab.platform_sim import platform as simulated
from edgora.lab.platform_sim.instant_ledger import InstantLedger
from edgora.ledger.config import LedgerConfig, params_of
from edgora.ledger.effects import Boot, ClientTx, DurableState, TimerFired
from edgora.ledger.replica import Replica
from edgora.wire.ledger.application import Applied, Outcome
from edgora.wire.ledger.blocks import Kind
from virtual import Virtual

PRODUCT = b'{"a": [[2]], "b": [[3]]}'
QUICK_MS, SLOW_MS = 4, 220
"""The longest delay of a message. With the second, a call takes most of a second."""


class PacedLedger(InstantLedger):
    """It is the application of a lone replica, and makes each block that this commits."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._handed, self._timers, self._happened, self.snapshot = {}, {}, [], dict
        self.knows, self.may_validate, self.wake_at = self.executor.knows, None, self.market.wake_at
        self.is_seal_urgent, self.draw_patience_ms = self.market.is_seal_urgent, self.market.draw_patience_ms
        self.listeners.append(self._happened.append)
        config = LedgerConfig(
            validators=(self.keys[0].address,),
            index=0,
            domain=self.domain,
            genesis=self.head,
            params=params_of(self.genesis.consensus),
            version=self.genesis.version,
        )
        self._primary = Replica(config, self.keys[0], self)
        self._primary.step(self.clock.now_ms(), Boot(DurableState(None, (), 1, True)))

    @property
    def is_wake_urgent(self):
        return self.market.is_wake_urgent

    def _schedule(self):
        for name in self.pending.keys() - self._handed.keys():
            self._handed[name] = False
            asyncio.get_running_loop().call_later(self.delays.next_s("block"), self._hand_over, name)

    def _hand_over(self, name):
        self._handed[name] = True
        self._step(ClientTx(self.pending[name], name))

    def _step(self, event):
        for name, due_ms in () if self.frozen else self._primary.step(self.clock.now_ms(), event).timers:
            if name in self._timers:
                self._timers.pop(name).cancel()
            if due_ms is not None:
                self._timers[name] = self.clock.call_at(due_ms, lambda name=name: self._step(TimerFired(name)))

    def apply(self, _block, txs):
        noops = [name for name, one in self.pending.items() if one.tx.kind == Kind.NOOP and self._handed[name]]
        names = [*(one.hash for one in txs), *noops]
        self.make([self.pending.pop(name) for name in names], names)
        return Applied([Outcome(0)] * len(txs), {}, self._happened.pop())


@pytest.fixture
def paced(monkeypatch):
    monkeypatch.setattr(simulated, "InstantLedger", PacedLedger)
    params = msgspec.structs.replace(Scenario().market_params(), audit_bps=0)
    return lambda delay_ms, seed=0: Virtual(params=params, delay_ms=delay_ms, seed=seed)


@pytest.mark.parametrize("seed", range(3))
def test_a_lone_task_takes_at_most_eight_blocks_until_it_is_paid(paced, seed):
    async def use():
        async with platform.async_client() as edge:
            await edge.finish((await edge.run("matmul", PRODUCT)).tasks[0])
            await asyncio.sleep(7 + seed)
            first = ledger.head.height
            await edge.finish((await edge.run("matmul", PRODUCT)).tasks[0])
            return ledger.head.height - first

    with paced(QUICK_MS, seed) as platform:
        ledger = platform.simulated.ledger
        assert 6 <= platform.run(use()) <= 8


@pytest.mark.slow
@pytest.mark.parametrize(("delay_ms", "least_call_ms"), [(QUICK_MS, 0), (SLOW_MS // 2, 300), (SLOW_MS, 700)])
def test_calls_in_a_row_take_at_most_three_blocks_each(paced, delay_ms, least_call_ms):
    async def use():
        async with platform.async_client(verify=False) as edge:
            await edge.run("matmul", PRODUCT)
            first = ledger.head
            for _ in range(30):
                await edge.run("matmul", PRODUCT)
            return (ledger.head.height - first.height) / 30, (ledger.head.time_ms - first.time_ms) / 30

    with paced(delay_ms) as platform:
        ledger = platform.simulated.ledger
        blocks, call_ms = platform.run(use())
    assert call_ms >= least_call_ms
    assert 2 <= blocks <= 3


def test_whoever_needs_a_certificate_gets_a_block_at_once(paced):
    """As a client of release 0.3.0 asks for its result, which cannot check attestations."""

    async def use():
        async with platform.async_client() as edge, httpx2.AsyncClient(base_url=platform.urls[0]) as http:
            ticket = await edge.submit(order_for_kernel("matmul", PRODUCT, {}))
            began_ms = ledger.clock.now_ms()
            answer = await http.get(f"/v1/tasks/0x{ticket.task.hex()}/delivery", params={"timeout_ms": 9_000})
            assert answer.is_success, answer.text
            return [proof["name"] for proof in answer.json()["proofs"]["items"]], ledger.clock.now_ms() - began_ms

    with paced(QUICK_MS) as platform:
        ledger = platform.simulated.ledger
        proofs, waited_ms = platform.run(use())
    assert "RESULT_HASH" in proofs
    assert waited_ms < 200


@pytest.mark.slow
def test_a_reader_that_asks_for_each_new_transaction_keeps_no_ledger_busy(paced):
    async def use():
        async with platform.async_client() as edge, httpx2.AsyncClient(base_url=platform.urls[0]) as http:
            await edge.finish((await edge.run("matmul", PRODUCT)).tasks[0])
            first, levels = ledger.head.height, []
            for _ in range(10):
                blocks = map(ledger.store.block, range(ledger.head.height, 0, -1))
                newest = next(block.receipts[-1].tx_hash for block in blocks if block.receipts)
                levels.append((await http.get(f"/v1/tx/0x{newest.hex()}")).json()["level"])
            return ledger.head.height - first, levels[0]

    with paced(QUICK_MS) as platform:
        ledger = platform.simulated.ledger
        assert platform.run(use()) == (1, "CERTIFIED")
