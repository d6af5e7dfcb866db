"""Waiting for a deposit, driven by hand against one scripted node."""

from collections.abc import Iterable
from itertools import chain, repeat

import pytest

from edgora.client.account.funding import fund
from edgora.client.account.session import Session
from edgora.client.keys.trust import Trust
from edgora.client.keys.wallet import Wallet
from edgora.client.network.steps import Http, Unreachable
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire import rest
from edgora.wire.errors import Unavailable
from unit.client.account.test_quote import INFO
from unit.client.certified import WORLD
from unit.client.scripted import Nodes, play, status

NODE = "http://node0"


def account(balance: int, spent: int) -> rest.Account:
    return rest.Account(
        address="0x" + 40 * "0",
        known=True,
        balance=str(balance),
        spent=str(spent),
        reserved="0",
        free=str(balance),
        voucher=None,
        exit_at_ms=None,
        unfinished=0,
        lanes=[],
        height=5,
        time_ms=900,
    )


def test_a_deposit_is_seen_though_an_earlier_task_is_paid_meanwhile() -> None:
    accounts = iter((account(100, 0), account(60, 40), account(1_060, 40)))
    seen = play(fund(payer(), 1_000), node(accounts))
    assert seen.value().balance == "1060"


def test_a_deposit_may_take_longer_than_it_used_to() -> None:
    late = chain([account(0, 0)] * 31, [account(1_000, 0)])  # a minute of growing pauses
    seen = play(fund(payer(), 1_000), node(late))
    assert seen.value().balance == "1000"
    assert seen.clock_ms > 60_000
    assert len(seen.told) == 2, "a wait is told once"


def test_a_wait_that_ends_says_what_the_ledger_lacks() -> None:
    words = "2 of 4 validators are connected, 3 are needed; silent: 2, 3"
    seen = play(fund(payer(), 1_000, patience_ms=5_000), node(repeat(account(0, 0)), status("NO_QUORUM", words)))
    assert 5_000 <= seen.clock_ms < 6_000
    with pytest.raises(Unavailable, match=words):
        seen.value()


def test_the_faucet_can_tell_a_repeated_request_from_a_new_one() -> None:
    answer, asked = node((account(0, 0), account(1_000, 0))), list[str]()

    def loses_an_answer(step: Http) -> object:
        if "/faucet" in step.url:
            asked.append(step.url)
            if len(asked) == 1:
                return Unreachable("timed out")
        return answer(step)

    assert play(fund(payer(), 1_000), loses_an_answer).value().balance == "1000"
    assert asked[0] == asked[1]
    assert len(asked[0].partition("?id=")[2]) == 32


def payer() -> Session:
    return Session([NODE], Wallet(SigningKey.derived("payer"), SealingKey.generate()), trust=Trust(WORLD.genesis))


def node(accounts: Iterable[rest.Account], standing: rest.Status | None = None) -> Nodes:
    told, receipt = iter(accounts), rest.FaucetReceipt(address="0x" + 40 * "0", wei="1000", chain_tx="0x" + 64 * "0")
    servers = rest.ServerList(items=[], height=5, time_ms=900)
    fixed = {"/v1/dev/faucet": receipt, "/v1/info": INFO, "/v1/status": standing or status(), "/v1/servers": servers}
    return lambda step: fixed.get(step.url.removeprefix(NODE).partition("?")[0]) or next(told)
