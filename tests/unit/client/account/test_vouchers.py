"""What a voucher allows, whatever a node says of the account."""

from dataclasses import replace
from typing import Any

import pytest
from msgspec import structs

from edgora.client.account.funding import sign_voucher
from edgora.client.account.session import Session
from edgora.client.keys.trust import Trust, Untrusted
from edgora.client.keys.wallet import Wallet
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire import rest
from edgora.wire.chain.settlement import Voucher
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.market.transactions import VoucherPart
from edgora.wire.units import cost_wei
from unit.client.account.test_funding import account as told
from unit.client.account.test_quote import INFO
from unit.client.certified import WORLD, account
from unit.client.js_vectors import offer
from unit.client.scripted import Played, play

PAYER = Wallet(SigningKey.derived("payer"), SealingKey.generate())
MAXIMUM = cost_wei(offer().fuel_limit, offer().price)
NOW_MS = 1_790_000_000_000


def voucher_of(key: SigningKey, cap: int) -> VoucherPart:
    return VoucherPart(to_u96(cap), 1, key.sign(Voucher(cap, 1).digest(WORLD.genesis.market_domain())))


LAST = voucher_of(PAYER.signing, 1_000)


def signed(
    funds: rest.Account, spent: int, reserved: int, owed: int = 0, last: VoucherPart | None = LAST, lead_ms: int = 0
) -> tuple[int, int, Played]:
    """(cap, valid until) of the voucher that a client signs; and what it asked."""
    session = Session(["http://node0"], PAYER, trust=Trust(WORLD.genesis), info=INFO, max_owed_wei=owed)
    proven = account(PAYER.address, spent=spent, reserved=reserved, voucher=last)
    seen = play(sign_voucher(session, offer(), funds, NOW_MS + lead_ms), lambda _: proven, NOW_MS)
    voucher = seen.value()
    return from_u96(voucher.cap), voucher.valid_until_s, seen


def account_that(spent: int, reserved: int = 0, **more: Any) -> rest.Account:
    return replace(told(10**18, spent), reserved=str(reserved), **more)


def test_a_voucher_covers_what_is_spent_and_reserved_and_this_task() -> None:
    cap, _, seen = signed(account_that(700, 30), 700, 30)
    assert cap == 730 + MAXIMUM
    assert len(seen.asked) == 1, "a client that has just begun has the sum proven"


def test_what_the_client_can_account_for_needs_no_proof() -> None:
    for funds, owed in ((account_that(0), 0), (account_that(700, 30), 1_000)):
        cap, _, seen = signed(funds, 0, 0, owed)
        assert (cap, seen.asked) == (int(funds.spent) + int(funds.reserved) + MAXIMUM, [])


@pytest.mark.parametrize("lie", [{"spent": "1" + 26 * "0"}, {"reserved": "1" + 26 * "0"}])
def test_a_voucher_is_no_larger_than_the_task_though_a_node_says_that_more_is_spent(lie: dict[str, str]) -> None:
    cap, _, _ = signed(replace(account_that(700, 30), **lie), 700, 30)
    assert cap == 730 + MAXIMUM


def test_an_earlier_voucher_that_a_node_invents_makes_this_one_no_longer() -> None:
    _, usual, _ = signed(account_that(0), 0, 0)
    earlier = rest.Voucher(cap="1", valid_until_s=2**40 - 1)
    _, until, _ = signed(account_that(0, voucher=earlier), 0, 0)
    assert usual <= until <= usual + 5


@pytest.mark.parametrize(
    "last",
    [None, LAST, voucher_of(SigningKey.derived("another"), 2_000), structs.replace(LAST, cap=to_u96(2_000))],
    ids=["none", "smaller", "of another key", "changed"],
)
def test_a_quorum_is_believed_only_as_far_as_it_shows_our_signature(last: VoucherPart | None) -> None:
    with pytest.raises(Untrusted, match="shows your signature for only"):
        signed(account_that(1_001), 1_001, 0, last=last)


def test_the_nodes_clock_prolongs_a_voucher_by_at_most_a_day() -> None:
    _, usual, _ = signed(account_that(0), 0, 0)
    assert signed(account_that(0), 0, 0, lead_ms=86_400_000)[1] == usual + 86_400
    with pytest.raises(Untrusted, match="24 hours ahead"):
        signed(account_that(0), 0, 0, lead_ms=86_400_001)
