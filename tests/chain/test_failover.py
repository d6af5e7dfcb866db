"""A chain with two providers."""

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest

from chain.provider import Reply, error, provider, result
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.ports.chain import HistoryExpired
from edgora.wire.errors import Refused, RuleRefused, Unavailable, Unknown

SECRET = "Key0Of1The2Provider3"
GONE = (502, "bad gateway")
SEND = "eth_sendRawTransaction"


@dataclass
class Host:
    head: int = 10
    chain_id: int = 5
    failure: Reply | None = None
    fails_from: str = ""
    """The method from whose first call on it is gone."""
    age_s: int = -3_600
    """Of its newest block. The default stays fresh however slowly a test runs."""
    oldest: int = 0
    gap: Reply | None = None
    """The answer for blocks and logs before `oldest`. Without one, it gives no block and an empty list."""
    calls: list[str] = field(default_factory=list)

    def __call__(self, method: str, params: list[Any]) -> Reply:
        self.calls.append(method)
        if method == self.fails_from:
            self.failure = GONE
        first = params[0]["fromBlock"] if method == "eth_getLogs" else params[0] if "Block" in method else ""
        if first.startswith("0x") and int(first, 16) < self.oldest:
            return self.gap or result([] if method == "eth_getLogs" else None)
        block = {"number": hex(self.head), "hash": "0x01", "parentHash": "0x00", "transactions": []}
        block["timestamp"] = hex(int(time.time()) - self.age_s)
        answers = {
            "eth_chainId": result(hex(self.chain_id)),
            "eth_getBlockByNumber": result(block | {"gasLimit": hex(30_000_000)}),
            "eth_getLogs": result([]),
            "eth_call": error(3, "execution reverted", "0x"),
            "eth_getProof": error(-32601, "the method eth_getProof does not exist"),
        }
        return self.failure or answers.get(method, result("0x7"))


@asynccontextmanager
async def chain_of(first: Host, second: Host, chain_id: int | None = 5) -> AsyncIterator[RpcChain]:
    async with provider(first) as one, provider(second) as two:
        urls = f"{one}/v3/{SECRET}, {two}/?key={SECRET}"
        chain = RpcChain(urls, bytes(20), chain_id=chain_id)
        try:
            yield chain
        finally:
            await chain.close()


@pytest.mark.parametrize("failure", [GONE, (429, "slow down"), error(-32002, f"{SECRET} has expired", status=401)])
async def test_the_next_provider_answers_when_one_fails(failure: Reply, caplog: pytest.LogCaptureFixture) -> None:
    first, second = Host(), Host(head=11)
    async with chain_of(first, second) as chain:
        assert await chain.storage_root(await chain.latest()) is None
        assert (await chain.latest()).number == 10, "a provider stays if the next lacks the method too"
        first.failure = failure
        assert (await chain.latest()).number == 11
        first.failure, first.head, second.failure = None, 12, failure
        assert (await chain.latest()).number == 12
    assert "another provider is in use" in caplog.text
    assert SECRET not in str([vars(record) for record in caplog.records if record.name.startswith("edgora")])


async def test_a_revert_is_an_answer() -> None:
    second = Host()
    async with chain_of(Host(), second) as chain:
        with pytest.raises(RuleRefused):
            await chain.rpc("eth_call", {}, "latest")
    assert not second.calls


async def test_a_stalled_provider_is_left_only_for_one_that_is_ahead() -> None:
    first, second = Host(age_s=3_600), Host(age_s=3_600)
    async with chain_of(first, second) as chain:
        assert (await chain.latest()).number == 10
        assert chain.provider.changes == 0, "the chain may make no empty blocks"
        second.head = 11
        assert (await chain.latest()).number == 11
        assert chain.provider.changes == 1


PRUNED = error(4444, "pruned history unavailable")


@pytest.mark.parametrize("gap", [PRUNED, None, error(-32603, "Internal error"), error(-32602, "not in your plan")])
async def test_history_that_one_provider_lacks_comes_from_the_next(gap: Reply | None) -> None:
    async with chain_of(Host(oldest=5, gap=gap), Host()) as chain:
        assert await chain.block(4) is not None


async def test_logs_that_one_provider_has_dropped_come_only_from_one_that_has_their_blocks() -> None:
    second = Host(oldest=5)
    async with chain_of(Host(oldest=5, gap=PRUNED), second) as chain:
        with pytest.raises(HistoryExpired):
            await chain.events(4, 9)
        second.oldest = 4
        assert await chain.events(4, 9) == []


async def test_a_provider_that_has_asked_for_a_wait_is_left_alone() -> None:
    first, second = Host(), Host(age_s=3_600)
    async with chain_of(first, second) as chain:
        await chain.latest()
        first.failure = 429, "", "Retry-After: 60"
        await chain.balance(bytes(20))
        first.calls.clear()
        await chain.latest()
    assert not first.calls


async def test_a_provider_that_lags_is_used_once_it_has_caught_up() -> None:
    first, second = Host(), Host(head=9)
    async with chain_of(first, second) as chain:
        await chain.latest()
        first.failure = GONE
        with pytest.raises(Unavailable, match="HTTP 502"):
            await chain.latest()
        second.head = 10
        assert (await chain.latest()).number == 10


@pytest.mark.parametrize("known_id", [5, None])
async def test_a_provider_of_another_chain_is_never_used(known_id: int | None) -> None:
    first, second = Host(), Host(head=99, chain_id=6)
    async with chain_of(first, second, known_id) as chain:
        await chain.latest()
        first.failure = GONE
        with pytest.raises(Unavailable):
            await chain.latest()
    assert second.calls == ["eth_chainId"]


async def test_a_start_passes_over_what_is_wrong_and_refuses_if_all_are() -> None:
    async with chain_of(Host(chain_id=6), Host()) as chain:
        assert await chain.chain_id() == 5
    async with chain_of(Host(chain_id=6), Host(failure=GONE)) as chain:
        with pytest.raises(Unavailable, match=r"has id 6, not 5, and .* HTTP 502"):
            await chain.chain_id()
    async with chain_of(Host(chain_id=6), Host(chain_id=7)) as chain:
        with pytest.raises(Refused, match="has id 7, not 5"):
            await chain.chain_id()
    async with provider(Host()) as url:
        chain = RpcChain(f"{url},{url.replace('http', 'ws')}", bytes(20))
        with pytest.raises(Refused, match="URL 2 of the chain is not an HTTP URL"):
            await chain.chain_id()
        await chain.close()


async def test_only_its_sender_sends_a_transaction_again() -> None:
    first, second = Host(fails_from=SEND), Host()
    async with chain_of(first, second) as chain:
        with pytest.raises(Unknown):
            await chain.broadcast(b"signed")
        assert SEND not in second.calls
        await chain.broadcast(b"signed")
    assert (first.calls.count(SEND), second.calls.count(SEND)) == (1, 1)


async def test_a_nonce_and_its_dry_run_come_from_one_provider() -> None:
    """The first may count a pending copy of the call that the second has not heard of."""
    async with chain_of(Host(fails_from="eth_estimateGas"), Host()) as chain:
        with pytest.raises(Unavailable, match="nothing was sent"):
            await chain.build_tx(b"\1" * 20, b"\2" * 20, b"", 1)
        assert (await chain.build_tx(b"\1" * 20, b"\2" * 20, b"", 1))["nonce"] == 7
