"""What Ethereum nodes and providers really answer, played to us.

Sources: geth core/txpool/errors.go and internal/ethapi/errors.go; Besu RpcErrorType.java; Nethermind TxPoolErrorMessages.cs and, of
older releases, AcceptTxResult.cs; Erigon txpoolcfg.go; docs.infura.io "Avoid rate limiting"; github.com/ethers-io/ethers.js/issues/4703
(Alchemy, Infura); github.com/INFURA/infura/issues/237; github.com/foundry-rs/foundry/issues/12687; EDR's node (Hardhat).
"""

import asyncio
from typing import Any

import pytest

from chain.provider import Reply, error, provider, result
from edgora.adapters.chain.json_rpc import NodeBehind, NonceTaken, RateLimited, Underpriced
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, TooLarge, Unavailable

MARKET = b"\5" * 20


class Pauses:
    """Sleeps at once, and remembers for how long."""

    def __init__(self) -> None:
        self.all: list[float] = []

    async def __call__(self, seconds: float) -> None:
        self.all.append(seconds)
        await asyncio.sleep(0)


SEND, READ, RECEIPT = "eth_sendRawTransaction", "eth_getBalance", "eth_getTransactionReceipt"
TOO_SOON = keccak(b"TaskMarketOfferOpen(bytes32)")[:4].hex() + "11" * 32
REPLIES = {
    "infura, too fast": (
        READ,
        error(-32005, "project ID request rate exceeded", {"backoff_seconds": 30.0}, status=429),
        RateLimited,
    ),
    "infura, a day's worth": (
        READ,
        error(-32005, "daily request count exceeded, request rate limited", status=429),
        RateLimited,
    ),
    "alchemy, too fast": (READ, error(429, "Your app has exceeded its compute units per second capacity"), RateLimited),
    "a proxy, too fast": (READ, (429, "slow down"), RateLimited),
    "geth, no receipts yet": (RECEIPT, error(-32000, "transaction indexing is in progress"), NodeBehind),
    "geth, a node behind": ("eth_getLogs", error(-32602, "block range extends beyond current head block"), NodeBehind),
    "besu, syncing": ("eth_call", error(-32008, "Initial sync is still in progress"), NodeBehind),
    "geth, old nonce": (SEND, error(-32000, "nonce too low: next nonce 5, tx nonce 4"), NonceTaken),
    "besu, old nonce": (SEND, error(-32001, "Nonce too low"), NonceTaken),
    "nethermind 1.20, old nonce": (
        SEND,
        error(-32010, "OldNonce, Current nonce: 5, nonce of rejected tx: 4"),
        NonceTaken,
    ),
    "geth, a dearer one waits": (SEND, error(-32000, "replacement transaction underpriced"), NonceTaken),
    "erigon, a dearer one waits": (SEND, error(-32000, "INTERNAL_ERROR: could not replace existing tx"), NonceTaken),
    "geth, cheap": (SEND, error(-32000, "transaction underpriced"), Underpriced),
    "besu, cheap": (SEND, error(-32009, "Gas price below configured minimum gas price"), Underpriced),
    "erigon, cheap": (SEND, error(-32000, "fee too low"), Underpriced),
    "geth, no money": (SEND, error(-32000, "insufficient funds for gas * price + value"), Refused),
    "besu, no money": (SEND, error(-32004, "Upfront cost exceeds account balance"), Refused),
    "besu, much gas": (SEND, error(-32005, "Transaction gas limit exceeds block gas limit"), TooLarge),
    "geth, many bytes": (SEND, error(-32000, "oversized data: transaction size 140000, limit 131072"), TooLarge),
    "nethermind, many bytes": (SEND, error(-32000, "transaction too large"), TooLarge),
    "linea, many bytes": (
        SEND,
        error(-32000, "Calldata of transaction is greater than the allowed max of 30000"),
        TooLarge,
    ),
    "geth, reverted": ("eth_call", error(3, "execution reverted", "0x" + TOO_SOON), RuleRefused),
    "besu, reverted": ("eth_call", error(3, "Execution reverted", "0x" + TOO_SOON), RuleRefused),
    "nethermind, reverted": ("eth_call", error(-32015, "VM execution error.", "Reverted 0x" + TOO_SOON), RuleRefused),
    "hardhat, reverted": (
        "eth_estimateGas",
        error(3, "VM Exception: reverted with an unrecognized custom error", {"data": "0x" + TOO_SOON}),
        RuleRefused,
    ),
    "a proxy without its node": (READ, (502, "<html>Bad Gateway</html>"), Unavailable),
    "neither result nor error": (READ, (200, {"jsonrpc": "2.0", "id": 1, "error": None}), Unavailable),
}


@pytest.mark.parametrize("case", REPLIES)
async def test_an_error_is_what_the_client_means_by_it(case: str) -> None:
    method, reply, kind = REPLIES[case]
    async with provider(lambda *_: reply) as url:
        chain = RpcChain(url, MARKET, sleep=Pauses())
        with pytest.raises(EdgoraError) as found:
            await chain.rpc(method)
        await chain.close()
    assert type(found.value) is kind
    if kind is RuleRefused:
        assert found.value.rule == "TaskMarketOfferOpen"


async def test_errors_do_not_tell_the_key_in_a_providers_url() -> None:
    async with provider(lambda *_: (502, "Bad Gateway")) as url:
        for secret in (f"{url}/v3/secret?key=secret", url.replace("//", "//secret:secret@")):
            chain = RpcChain(secret, MARKET)
            with pytest.raises(Unavailable) as found:
                await chain.latest()
            await chain.close()
            assert f"the chain at {url} answers" in found.value.detail
            assert "secret" not in found.value.detail


@pytest.mark.parametrize("url", ["", "localhost:8545", "http://", "http://127.0.0.1:99999", "http://[::1"])
async def test_what_is_no_url_is_refused_and_not_waited_for(url: str) -> None:
    chain = RpcChain(url, MARKET)
    with pytest.raises(Refused, match="not an HTTP URL"):
        await chain.latest()
    await chain.close()


async def test_a_space_behind_a_url_does_no_harm() -> None:
    async with provider(lambda *_: result("0x7")) as url:
        chain = RpcChain(f"{url} ", MARKET)
        assert await chain.chain_id() == 7
        await chain.close()


async def test_waits_grow_while_a_provider_is_busy_and_end_with_its_answer() -> None:
    replies = [error(-32005, "project ID request rate exceeded", {"backoff_seconds": 3.0}, status=429)]
    replies += [
        error(429, "compute units per second capacity"),
        (429, ""),
        error(-32000, "header not found"),
        result("0x7"),
    ]
    pauses = Pauses()
    async with provider(lambda *_: replies.pop(0)) as url:
        chain = RpcChain(url, MARKET, sleep=pauses)
        assert await chain.balance(MARKET) == 7
        await chain.close()
    assert pauses.all == [3.0, 1.0, 2.0, 4.0]


def infura(data: object) -> Reply:
    return error(-32005, "project ID request rate exceeded", data, status=429)


@pytest.mark.parametrize(
    ("request_to_wait", "wait_s"),
    [
        (infura({"backoff_seconds": 45}), 45),
        (infura({"rate": {"allowed_rps": 1, "backoff_seconds": 60}}), 60),
        ((429, "slow down", "Retry-After: 7"), 7),
        ((503, "maintenance", "Retry-After: 7"), 7),
        ((*infura({"backoff_seconds": 2}), "Retry-After: 9"), 9),
        ((429, "", "Retry-After: Wed, 21 Oct 2015 07:28:00 GMT"), 0.5),
        ((429, "", "Retry-After: soon"), 0.5),
        (infura({"backoff_seconds": "nan", "rate": {"backoff_seconds": [1]}}), 0.5),
        (infura({"rate": {"backoff_seconds": 61}}), None),
        ((429, "", "Retry-After: Fri, 31 Dec 2100 23:59:59 GMT"), None),
    ],
)
async def test_a_request_to_wait_is_honoured_for_up_to_a_minute(request_to_wait: Reply, wait_s: float | None) -> None:
    replies, pauses = [request_to_wait, result("0x7")], Pauses()
    async with provider(lambda *_: replies.pop(0)) as url:
        chain = RpcChain(url, MARKET, sleep=pauses)
        if wait_s is None:
            with pytest.raises(RateLimited):
                await chain.balance(MARKET)
        assert await chain.balance(MARKET) == 7
        await chain.close()
    assert pauses.all == ([] if wait_s is None else [wait_s])


async def test_the_next_call_waits_if_the_limited_one_gives_up() -> None:
    replies, pauses = [infura({"backoff_seconds": 60}), result("0x7"), result("0x7")], Pauses()
    async with provider(lambda *_: replies.pop(0)) as url:
        chain = RpcChain(url, MARKET, sleep=pauses)
        with pytest.raises(RateLimited):
            await chain.rpc(READ, tries=1)
        assert [await chain.balance(MARKET), await chain.balance(MARKET)] == [7, 7]
        await chain.close()
    assert pauses.all == [60]


@pytest.mark.slow
async def test_a_query_for_logs_that_hangs_is_asked_again_for_fewer_blocks() -> None:
    read: set[int] = set()

    def answer(_method: str, params: list[Any]) -> Reply | None:
        first, last = (int(params[0][name], 16) for name in ("fromBlock", "toBlock"))
        if last - first >= 999:
            return None
        read.update(range(first, last + 1))
        return result([])

    async with provider(answer) as url:
        chain = RpcChain(url, MARKET, call_timeout_s=1)
        assert await chain.events(1, 1_000) == []
        await chain.close()
    assert read == set(range(1, 1_001))


async def test_a_transaction_that_arrived_before_is_no_error() -> None:
    for words in ("already known", "AlreadyKnown", "Known transaction", "existing txn with same hash"):
        async with provider(lambda *_, words=words: error(-32000, words)) as url:
            chain = RpcChain(url, MARKET)
            assert await chain.broadcast(b"raw") == keccak(b"raw")
            await chain.close()


DEPOSITED = "0x" + keccak(b"Deposited(address,uint256)").hex()
LIMITS = {
    "infura": (10_000, error(-32602, "range 20000 exceeds limit of 10000")),
    "infura, many results": (
        700,
        error(-32005, "query returned more than 10000 results. Try with this block range [0x0, 0x9]."),
    ),
    "alchemy": (500, error(-32600, "You can make eth_getLogs requests with up to a 500 block range.", status=400)),
    "besu": (5_000, error(-32005, "Requested range exceeds maximum RPC range limit")),
    "quicknode, a trial": (5, error(-32614, "eth_getLogs is limited to a 5 range")),
    "a proxy": (900, (413, "Request Entity Too Large")),
    "a proxy that gives up": (900, (504, "Gateway Timeout")),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", LIMITS)
async def test_logs_are_read_whole_whatever_range_a_provider_allows(case: str) -> None:
    most, refusal = LIMITS[case]
    asked: list[int] = []

    def answer(method: str, params: list[Any]) -> Reply:
        first, last = (int(params[0][name], 16) for name in ("fromBlock", "toBlock"))
        if last - first >= most:
            return refusal
        asked.append(last - first + 1)
        place = {"transactionIndex": "0x0", "logIndex": "0x0", "blockHash": "0x" + "22" * 32}
        topics, wei = [DEPOSITED, "0x" + "00" * 12 + "33" * 20], "0x" + (1).to_bytes(32, "big").hex()
        blocks = range(-(-first // 100) * 100, last + 1, 100)  # a deposit in every hundredth block
        return result([place | {"blockNumber": hex(block), "topics": topics, "data": wei} for block in blocks])

    async with provider(answer) as url:
        chain = RpcChain(url, MARKET)
        found = await chain.events(1, 500 if most < 100 else 30_000)
        await chain.close()
    assert [fact.block_number for fact in found] == list(range(100, sum(asked) + 1, 100))
    assert sum(asked) == (500 if most < 100 else 30_000)
    assert max(asked) > most // 2, "windows grow again"


async def test_final_is_none_where_the_chain_does_not_say() -> None:
    block = {"number": "0x40", "timestamp": "0x1", "hash": "0x" + "11" * 32, "parentHash": "0x" + "11" * 32}
    for reply, final in (
        (result(block), 64),
        (result(None), None),
        (error(-39001, "Unknown block"), None),
        (error(-32000, "finalized block not found"), None),
        (error(-32602, "invalid argument 0: hex string without 0x prefix"), None),
    ):
        async with provider(lambda *_, reply=reply: reply) as url:
            chain = RpcChain(url, MARKET)
            assert await chain.finalised_block() == final
            await chain.close()
