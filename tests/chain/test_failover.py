"""A chain with two providers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest

from chain.provider import Reply, error, provider, result
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.errors import Refused, Unavailable, Unknown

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
    calls: list[str] = field(default_factory=list)

    def __call__(self, method: str, _params: list[Any]) -> Reply:
        self.calls.append(method)
        if method == self.fails_from:
            self.failure = GONE
        block = {"number": hex(self.head), "hash": "0x01", "parentHash": "0x00", "timestamp": "0x1", "transactions": []}
        answers = {
            "eth_chainId": result(hex(self.chain_id)),
            "eth_getBlockByNumber": result(block | {"gasLimit": hex(30_000_000)}),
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
        assert not second.calls, "a method that a provider lacks is no failure"
        first.failure = failure
        assert (await chain.latest()).number == 11
        first.failure, first.head, second.failure = None, 12, failure
        assert (await chain.latest()).number == 12
    assert "another provider is in use" in caplog.text
    assert SECRET not in str([vars(record) for record in caplog.records if record.name.startswith("edgora")])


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
