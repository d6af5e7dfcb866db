"""Amounts and addresses as people type them: exact, or refused with the field at fault."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.wire.chain.coins import format_ether, parse_address, parse_wei
from edgora.wire.errors import Refused

EIP_55 = ("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359")
"""From the standard's own text."""


@given(st.integers(1, 2**96 - 1))
def test_an_amount_is_read_as_it_is_shown(wei: int) -> None:
    assert parse_wei(format_ether(wei).replace(",", ""), "amount") == wei
    assert parse_wei(f"{wei}wei", "amount") == wei


@pytest.mark.parametrize(
    "text",
    ["", "1", "0ether", "0.0gwei", "-1ether", "1e18wei", "1,5ether", "0.1wei", "1.0000000001gwei", "1ETH", "٣ether"],
)
def test_what_is_no_amount_is_refused(text: str) -> None:
    with pytest.raises(Refused) as refused:
        parse_wei(text, "amount")
    assert refused.value.field == "amount"


@pytest.mark.parametrize("text", EIP_55)
def test_a_slip_of_the_hand_sends_no_money_elsewhere(text: str) -> None:
    assert parse_address(text, "to") == parse_address(text.lower(), "to") == bytes.fromhex(text[2:])
    for wrong in (text[:-1], text.swapcase().replace("0X", "0x"), "0x" + "0" * 40, text + "0"):
        with pytest.raises(Refused) as refused:
            parse_address(wrong, "to")
        assert refused.value.field == "to"
