"""Simulations: what they show is the protocol's, repeats, and depends on how fast the servers are."""

import msgspec
import pytest

from edgora.lab.protocol_sim.performance.processors import CpuCosts
from edgora.lab.protocol_sim.performance.simulator import Measurement, PerformanceSettings, PerformanceSimulation
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.transactions import MarketParams
from support.plugins.sizes import sized

PRICES = CpuCosts(
    message=40,
    step=40,
    check=50,
    sign=35,
    execute=300,
    follow=50,
    block=1_000,
    request=2_000,
    ask=500,
    run=2_000,
    phone=2_000,
)


def watched(
    servers: int = 4, phones: int = 8, prices: CpuCosts = PRICES, span_ms: int = 700, **more: object
) -> Measurement:
    market = MarketParams(batch_ms=3_000, file_ms=10_000 * (max_faulty(servers) + 1))
    simulation = PerformanceSimulation(
        PerformanceSettings(servers=servers, phones=phones, cpu_costs=prices, market=market, **more)
    )  # type: ignore[arg-type]
    simulation.start()
    simulation.measure(200)
    return simulation.measure(span_ms)


@pytest.mark.slow
def test_a_seed_says_everything() -> None:
    first = watched(seed=3, span_ms=200)
    assert first == watched(seed=3, span_ms=200)
    assert first != watched(seed=4, span_ms=200)


@pytest.mark.slow
@pytest.mark.parametrize("servers", [4, sized(7, 10)])
def test_a_block_costs_two_messages_for_each_pair_of_servers(servers: int) -> None:
    seen = watched(servers, phones=4)
    assert seen.views == 0
    assert seen.messages / seen.blocks == pytest.approx(2 * servers * (servers - 1), rel=0.25)


@pytest.mark.slow
def test_overloaded_servers_are_busy_and_late() -> None:
    slow = msgspec.structs.replace(PRICES, request=40_000, run=40_000)
    usual, late = watched(), watched(prices=slow, span_ms=1_500)
    assert usual.delivered / usual.seconds > 2 * late.delivered / late.seconds
    assert max(late.latency_ms) > 2 * max(usual.latency_ms)
    assert late.busy_us / late.seconds > 1.5 * usual.busy_us / usual.seconds


@pytest.mark.slow
def test_servers_on_one_core_do_no_more_than_it_can() -> None:
    alone, shared = watched(phones=16), watched(phones=16, one_core=True)
    assert shared.busy_us <= 1_010_000 * shared.seconds
    assert shared.delivered < alone.delivered


def test_phones_with_one_task_are_all_served() -> None:
    market = MarketParams(batch_ms=3_000)
    simulation = PerformanceSimulation(
        PerformanceSettings(servers=4, phones=60, cpu_costs=PRICES, market=market, one_task_each=True)
    )
    simulation.start()
    seen = simulation.measure(60_000, tasks=60)
    assert seen.delivered == 60
    assert seen.seconds < 60
