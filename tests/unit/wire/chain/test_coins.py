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
    ("wei", "spellings"),
    [
        (
            10**16,
            ["0.01 ETH", ".01eth", "0,01\u00a0ETH", "\u039e0.01", "ETH 0.01", "1e-2 Ether", "\u200e0.010 ETH\r\n"],
        ),
        (5 * 10**9, ["5 Gwei", "5GWEI", "5,000,000,000 wei", "5\u202f000\u202f000\u202f000 Wei", "5e9wei"]),
        (12345 * 10**8, ["1,234.5 gwei", "1.234,5 gwei", "1 234,5 gwei", "1\u2019234.5 gwei", "1_234.5gwei"]),
        (10**18, ["1.000 ETH"]),
    ],
)
def test_an_amount_is_read_as_wallets_write_it(wei: int, spellings: list[str]) -> None:
    assert [parse_wei(text, "amount") for text in spellings] == [wei] * len(spellings)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "1",
        "0ether",
        "0.0gwei",
        "-1ether",
        "1e99wei",
        "1,500ether",
        "1,00,0wei",
        "1.000.5ether",
        "$5",
        "ETH",
        "0.1wei",
        "1.0000000001gwei",
        "1BTC",
        "٣ether",
    ],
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
