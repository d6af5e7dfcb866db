"""The contract that is deployed already pays fine prices: the market's own batch, settled to the wei (market.md 6)."""

import pytest
from msgspec.structs import replace

from chain.evm_world import World
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.market.transactions import OfferFlag
from unit.market.cores import CORES_PARAMS, Cores


@pytest.mark.parametrize(
    ("fuel", "fine_price", "wei"),
    [
        (1, 1, 1_000),  # the least that can be paid
        (1_800_000_000_001, 20, 36_000_000_020_000),  # ten minutes of a core at 0.02 gwei/Mfuel
        (10**13, 1_001, 10_010_000_000_000_000),  # the most fuel
    ],
)
def test_a_verified_long_task_is_paid_as_the_ledger_booked_it(fuel: int, fine_price: int, wei: int) -> None:
    ledger = Cores(replace(CORES_PARAMS, credit0=2 * 10**13), capacity=2 * 10**13, fine_ask=1)
    ledger.start(fuel_limit=fuel, fine_price=fine_price, flags=OfferFlag.AUDITABLE | OfferFlag.VERIFY)
    ledger.ends(fuel_used=fuel)
    auditor = ledger.confirm(fuel_used=fuel)
    payload = decode_payload(ledger.market.batch().record.payload, 4)

    chain = World()
    ue = chain.ue("ue")
    (section,) = payload.sections
    chain.settle(payload._replace(sections=(chain.section(ue, section.lines, cap=section.cap),)))
    assert ledger.bill() == 2 * wei
    assert chain.view("account", ue.address)[:2] == (10**18 - 2 * wei, 2 * wei)
    assert [chain.view("earned", i)[0] for i in (0, auditor)] == [wei, wei]
