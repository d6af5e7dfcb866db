"""What a page in a browser may ask of a node."""

import pytest

from edgora.wire.rest.cors import is_open_to_browsers

ACCOUNT = "/accounts/0x" + "11" * 20


@pytest.mark.parametrize("what", ["exit", "move", "withdraw"])
def test_a_page_takes_a_deposit_wherever_its_user_signs(what: str) -> None:
    assert is_open_to_browsers("POST", f"{ACCOUNT}/{what}")


@pytest.mark.parametrize("path", ["/tx", "/txs", "/dev/positions", f"{ACCOUNT}/moves", f"{ACCOUNT}/../move"])
def test_a_page_writes_nothing_else(path: str) -> None:
    assert not is_open_to_browsers("POST", path)
