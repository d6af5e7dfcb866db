"""What differs for a server without a vote: it attests nothing, and is missed although no voter is."""

import asyncio
from decimal import Decimal

import pytest

from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.lab.platform_sim.platform import ADVERT
from edgora.wire.market.events import TaskAssigned
from support.platforms.embedded import spin
from virtual import Virtual

SELLER = 4


@pytest.fixture
def platform():
    adverts = [*[ADVERT] * SELLER, ADVERT.model_copy(update={"ask": Decimal("0.001")})]
    with Virtual(strangers=1, adverts=adverts, runner=lambda _: EchoRunner()) as running:
        yield running


def test_a_seller_takes_the_first_task_of_an_idle_market_and_sends_nothing_that_is_refused(platform):
    ledger = platform.simulated.ledger
    with platform.client(platform.funded(), platform.urls[SELLER:]) as edge:
        assert not ledger.market.execution.chain_seen()
        task = edge.finish(edge.compute(spin(source=SELLER, verify=False, servers="any")).task)
    assert (task.state, task.offer.source) == ("SETTLED", SELLER)
    own = platform.simulated.signing[SELLER].address
    sent = [
        pair for stored in ledger.store.blocks.values() for pair in zip(stored.block.txs, stored.receipts, strict=True)
    ]
    assert {receipt.code for signed, receipt in sent if signed.tx.sender == own} == {0}


def test_the_task_of_a_seller_that_loses_its_links_moves_within_seconds(platform):
    ledger, assigned = platform.simulated.ledger, []

    def kill_first_executor(events):
        for event in events:
            if isinstance(event, TaskAssigned):
                assigned.append((event.executor, ledger.head.time_ms))
                if len(assigned) == 1:
                    dying.append(asyncio.ensure_future(platform.simulated.reboot(SELLER, 600)))

    dying = []
    ledger.listeners.append(kill_first_executor)
    with platform.client() as edge:
        assert edge.compute(spin(patience_ms=300_000, fuel_limit=10**10, verify=False, servers="any")).code == 0
    (first, first_ms), (second, second_ms) = assigned
    assert first == SELLER != second
    assert second_ms - first_ms < 10_000
