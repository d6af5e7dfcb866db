"""Our provider for web3.py: one POST per call, under the rule of `edgora.outbound`, with the errors of `json_rpc`.

web3's own HTTP provider does not fit. It guards its sessions by one lock a process, which a cancelled call can leave
held for ever. It reads replies of any size, and logs its URL. And it repeats a send without saying so.
"""

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, cast

import httpx2

from edgora.adapters.chain.json_rpc import (
    DEFAULT_TRIES,
    NodeBehind,
    NonceTaken,
    RateLimited,
    is_already_known,
    rpc_exception,
)
from edgora.adapters.chain.libraries import AsyncJSONBaseProvider, AsyncWeb3, DecodingError, Web3Exception
from edgora.adapters.net.dial import url_origin
from edgora.outbound.clients import ReplyTooLarge, async_http_client, describe
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, TooLarge, Unavailable, Unknown
from edgora.wire.problems import proxy_refusal
from edgora.wire.urls import redact

if TYPE_CHECKING:
    from web3.types import RPCEndpoint, RPCResponse


_log = logging.getLogger(__name__)

_FIRST_BACKOFF_S = 0.5
_MAX_BACKOFF_S = 30.0
_MAX_WAIT_S = 60.0
"""The longest wait that a provider may ask for. If it asks for more, the call fails."""
_STALLED_S = 60
"""A newest block of this age may mean that its provider no longer follows the chain."""
_WAIT_STATUSES = frozenset((HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE))
"""The HTTP statuses with which Retry-After is a request to wait."""
_NULL_IS_AN_ANSWER = frozenset(("eth_getTransactionReceipt", "eth_getTransactionByHash"))
"""For these, null says that there is no such transaction yet. Otherwise it is how Besu says that history is gone."""
_UNREADABLE = (
    Web3Exception,
    DecodingError,
    ValueError,
    OverflowError,
    TypeError,
    LookupError,
    AttributeError,
    AssertionError,
)
"""What web3's formatters and our readers raise for a result of the wrong shape."""


def _now_s() -> float:
    return asyncio.get_running_loop().time()


class Provider(AsyncJSONBaseProvider):
    """The Ethereum node at one URL."""

    global_ccip_read_enabled = False  # or a contract's revert could make us fetch any URL (EIP-3668)

    def __init__(
        self, url: str, *, timeout_s: float = 10, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    ) -> None:
        super().__init__()
        self.url = url
        self.origin = url_origin(url)
        """The URL's scheme, host and port, for error messages.

        Those messages are public in /v1/status, and the rest of the URL may contain the user's API key.
        """
        self.changes = 0
        """How often another Ethereum node has taken over. Only a `Failover` has several."""
        # The default middleware asks for the chain id at every call, and refuses the blocks of Besu's QBFT.
        self.w3 = AsyncWeb3(self, middleware=[])
        self._sleep = sleep
        self._http = async_http_client(timeout=timeout_s, headers={"content-type": "application/json"})
        self._backoff_lock = asyncio.Lock()
        """Held by a call that backs off from a rate limit, so that all other calls wait too."""
        self._owed_wait_s, self._owed_until_s = 0.0, 0.0
        """The wait that the next call begins with, unless it comes after that time of the event loop."""

    async def close(self) -> None:
        await self._http.aclose()

    async def call(self, method: str, *params: object, tries: int = DEFAULT_TRIES) -> Any:
        """Call any method, and return its result as the JSON has it. Raises like `ask`."""
        return await self.ask(lambda: self.w3.manager.coro_request(cast("RPCEndpoint", method), params), tries=tries)

    async def ask[T](self, question: Callable[[], Awaitable[T]], *, tries: int = DEFAULT_TRIES) -> T:
        """Run `question`, which calls `w3` and reads the result. Repeat it while the node is rate-limited or behind.

        Raises RuleRefused for a revert, and Refused for an error that we know to be final. Anything else is
        Unavailable, a result that cannot be read too.
        """
        backoff_s = _FIRST_BACKOFF_S
        while True:
            await self._wait_as_owed()
            try:
                return await question()
            except _UNREADABLE as error:
                raise Unavailable(
                    f"the chain at {self.origin} gives an answer that cannot be read ({type(error).__name__})"
                ) from error
            except (RateLimited, NodeBehind) as error:
                tries -= 1
                if isinstance(error, RateLimited):
                    if error.requested_wait_s > _MAX_WAIT_S:
                        raise
                    if tries > 0:
                        self._owe(max(backoff_s, error.requested_wait_s), math.inf)
                    else:  # this call gives up, but the provider has asked it of the next one too
                        self._owe(error.requested_wait_s, _now_s() + error.requested_wait_s)
                elif tries > 0:
                    await self._sleep(backoff_s)
                if tries <= 0:
                    raise
                backoff_s = min(2 * backoff_s, _MAX_BACKOFF_S)

    def _owe(self, wait_s: float, until_s: float) -> None:
        self._owed_wait_s, self._owed_until_s = max(self._owed_wait_s, wait_s), max(self._owed_until_s, until_s)

    async def _wait_as_owed(self) -> None:
        """Calls that were limited together share one wait."""
        async with self._backoff_lock:
            while (wait_s := self._owed_wait_s) > 0 and _now_s() < self._owed_until_s:
                await self._sleep(wait_s)
                self._owed_wait_s -= wait_s
            self._owed_wait_s, self._owed_until_s = 0.0, 0.0

    async def make_request(self, method: "RPCEndpoint", params: Any) -> "RPCResponse":
        """Errors are raised here, not returned: web3 would take any error of `eth_call` for a revert."""
        if not self.origin:
            raise Refused("the chain's URL is not an HTTP URL", field="rpc", fix="give it as http://127.0.0.1:8545")
        status, content, retry_after = await self._post(method, self.encode_rpc_request(method, params))
        try:
            body: object = self.decode_rpc_response(content)
        except ValueError, RecursionError:
            body = None
        if not isinstance(body, Mapping) or ("result" not in body and body.get("error") is None):
            if retry_after or status in {HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.TOO_MANY_REQUESTS}:
                raise rpc_exception(method, {"message": HTTPStatus(status).phrase}, status, retry_after)
            is_other_server = status in {HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED}
            wrong_url = "give the chain's URL, such as http://127.0.0.1:8545; not that of a node or the page"
            cause, cure = proxy_refusal(status) or ("", wrong_url if is_other_server else None)
            detail = f"the chain at {self.origin} answers {method} with HTTP {status} and no JSON-RPC"
            raise Unavailable(f"{detail}: {cause}" if cause else detail, fix=cure)
        if (error := body.get("error")) is not None:
            error = dict(error) if isinstance(error, Mapping) else {"message": error}
            error["message"] = redact(str(error.get("message", "")), self.url)  # providers quote the key
            if not is_already_known(method, error):
                raise rpc_exception(method, error, status, retry_after)
        return {"jsonrpc": "2.0", "id": 0, "result": body.get("result")}

    async def _post(self, method: str, request: bytes) -> tuple[int, bytes, str]:
        """Return the HTTP status, the body, and the header Retry-After if that asks us to wait."""
        try:
            reply = await self._http.post(self.url.strip(), content=request)
        except (httpx2.HTTPError, httpx2.InvalidURL) as error:
            detail = f"the chain at {self.origin} does not answer {method}: {describe(error, self.url)}"
            if isinstance(error, ReplyTooLarge):
                raise (TooLarge if method == "eth_getLogs" else Unknown)(detail) from None  # fewer blocks will fit
            raise Unavailable(detail) from None
        retry_after = reply.headers.get("retry-after", "") if reply.status_code in _WAIT_STATUSES else ""
        return reply.status_code, reply.content, retry_after


class _OtherChain(Refused):
    """A provider has another chain id."""


def _asks_newest_block(method: str, params: Any) -> bool:
    return method == "eth_getBlockByNumber" and params[0] == "latest"


def _is_read(method: str) -> bool:
    return method.startswith(("eth_", "web3_")) and not method.startswith("eth_send")


def _quantity(result: Any, name: str) -> int | None:
    """Return a number of a block or receipt; None if that cannot be read."""
    with suppress(*_UNREADABLE):
        return int(result[name], 16)
    return None


def _lack(method: str, params: Any, answer: "RPCResponse | EdgoraError") -> str:
    """Return why this is not what was needed, or "" if every provider would have said the same."""
    if isinstance(answer, EdgoraError):
        is_about_question = isinstance(answer, RuleRefused if _is_read(method) else (Refused, NonceTaken))
        return "" if is_about_question else answer.detail
    if _asks_newest_block(method, params) and _quantity(answer["result"], "number") is None:
        return "it does not tell its newest block"
    if answer["result"] is None and _is_read(method) and method not in _NULL_IS_AN_ANSWER:
        return f"it has nothing for {method}"
    return ""


class Failover(Provider):
    """Several providers of one chain. One is in use at a time, and `url` and `origin` are that one's.

    Rule 1: if the provider in use cannot give what is needed, because it errs, hangs, stalls or lacks history, the next
            one that can is taken into use. If none can, it stays, and the caller gets its answer and may ask for less.
    Rule 2: a provider is taken into use only if it has the chain's id, and the newest block that we have seen. So a
            change never takes us backwards. To replace a stalled one it must be ahead: some chains make no empty blocks.
    Rule 3: a read is repeated at the next provider, a send never. The first may have taken the transaction, so a
            refusal by the second would mislead. `TxSender` sends the same bytes again, which are mined at most once.
    """

    def __init__(
        self, urls: Sequence[str], chain_id: int | None, *, timeout_s: float, sleep: Callable[[float], Awaitable[None]]
    ) -> None:
        """Without `chain_id`, the first provider that answers says which chain it is."""
        super().__init__(urls[0], timeout_s=timeout_s, sleep=sleep)
        self._providers = [Provider(url, timeout_s=timeout_s, sleep=sleep) for url in urls]
        self._chain_id = chain_id
        self._in_use: Provider | None = None
        self._newest_block = 0
        self._search_lock = asyncio.Lock()
        self._timeout_s = timeout_s
        self._rests_until_s = dict.fromkeys(self._providers, 0.0)
        """Searches leave out a provider that has asked us to wait, or that has kept the last search waiting."""
        self._objections: dict[Provider, EdgoraError] = {}
        """Why the last search has passed over each provider."""

    async def close(self) -> None:
        for provider in self._providers:
            await provider.close()
        await super().close()

    async def make_request(self, method: "RPCEndpoint", params: Any) -> "RPCResponse":
        for _ in self._providers:
            provider = self._in_use or await self._first_provider()
            answer = await self._answer(provider, method, params)
            if provider is self._in_use:
                await self._judge(provider, method, params, answer)
            # After a change, the former provider's answer may be ahead of the one now in use.
            if provider is self._in_use or not _is_read(method):
                if isinstance(answer, EdgoraError):
                    raise answer
                return answer
        raise Unavailable(f"every provider of the chain has failed to answer {method}")

    async def _answer(self, provider: Provider, method: str, params: Any) -> "RPCResponse | EdgoraError":
        try:
            return await provider.make_request(cast("RPCEndpoint", method), params)
        except EdgoraError as error:
            if isinstance(error, RateLimited):
                self._rests_until_s[provider] = _now_s() + min(error.requested_wait_s, _MAX_WAIT_S)
            return error

    async def _judge(self, provider: Provider, method: str, params: Any, answer: "RPCResponse | EdgoraError") -> None:
        """Apply rule 1 to an answer of the provider in use, and note the block that it shows."""
        result = None if isinstance(answer, EdgoraError) else answer["result"]
        if lack := _lack(method, params, answer):
            await self._search(provider, lack, question=(method, params) if _is_read(method) else None)
        elif _asks_newest_block(method, params):
            self._newest_block = _quantity(result, "number") or 0  # a chain that is rolled back does get shorter
            if (_quantity(result, "timestamp") or 0) < time.time() - _STALLED_S:
                await self._search(provider, f"it has stalled at block {self._newest_block}", lead=1)
        elif method == "eth_getTransactionReceipt":
            self._newest_block = max(self._newest_block, _quantity(result, "blockNumber") or 0)

    async def _first_provider(self) -> Provider:
        if invalid := [place for place, provider in enumerate(self._providers, 1) if not provider.origin]:
            fix = "give them as https://one.example,https://two.example"
            raise Refused(f"URL {invalid[0]} of the chain is not an HTTP URL", field="rpc", fix=fix)
        await self._search(None, "")
        if self._in_use is not None:
            return self._in_use
        if limits := [error for error in self._objections.values() if isinstance(error, RateLimited)]:
            raise min(limits, key=lambda error: error.requested_wait_s)  # `ask` waits, and tries again
        detail = ", and ".join(error.detail for error in self._objections.values())
        if all(isinstance(error, _OtherChain) for error in self._objections.values()):
            raise Refused(detail, field="rpc", fix="give the URLs of the chain that the consortium uses")
        raise Unavailable(detail)

    async def _search(
        self, former: Provider | None, lack: str, *, lead: int = 0, question: tuple[str, Any] | None = None
    ) -> None:
        """Replace `former` by the next provider that is fit, `lead` blocks ahead, and can answer `question`."""
        async with self._search_lock:
            if former is not self._in_use:  # calls that fail together share one change
                return
            candidates = self._providers
            if former is not None:
                place = candidates.index(former)
                candidates = candidates[place + 1 :] + candidates[:place]
                candidates = [provider for provider in candidates if self._rests_until_s[provider] <= _now_s()]
            for provider in candidates:
                if (newest := await self._newest_block_of(provider)) is None or newest < self._newest_block + lead:
                    continue
                if question is not None and not await self._can_answer(provider, *question):
                    continue
                if former is not None:
                    _log.warning("another provider is in use", extra={"origin": provider.origin, "detail": lack})
                    self.changes += 1
                self._in_use, self.url, self.origin = provider, provider.url, provider.origin
                return

    async def _can_answer(self, provider: Provider, method: str, params: Any) -> bool:
        if method == "eth_getLogs" and (first := params[0].get("fromBlock")):
            # For blocks that it has dropped, a client may list no logs and give no error.
            has_block = await self._can_answer(provider, "eth_getBlockByNumber", (first, False))
            if not has_block:
                return False
        return not _lack(method, params, await self._answer(provider, method, params))

    async def _newest_block_of(self, provider: Provider) -> int | None:
        """Return None if the provider does not answer, or breaks rule 2."""
        began_s = _now_s()
        try:
            newest = await self._check(provider)
        except EdgoraError as error:
            if type(self._objections.get(provider)) is not type(error):  # in an outage, every call searches
                _log.warning("a provider of the chain is passed over", extra={"detail": error.detail})
            self._objections[provider] = error
            if _now_s() - began_s >= self._timeout_s:  # on a quiet chain, it would hold up every poll
                self._rests_until_s[provider] = _now_s() + _MAX_WAIT_S
            return None
        self._objections.pop(provider, None)
        return newest

    async def _check(self, provider: Provider) -> int:
        async def number(read: Callable[[Any], str], method: str, *params: object) -> int:
            if isinstance(answer := await self._answer(provider, method, params), EdgoraError):
                raise answer
            with suppress(*_UNREADABLE):
                return int(read(answer["result"]), 16)
            raise Unavailable(f"the chain at {provider.origin} gives an answer to {method} that cannot be read")

        chain_id = await number(str, "eth_chainId")
        if self._chain_id not in {None, chain_id}:
            raise _OtherChain(f"the chain at {provider.origin} has id {chain_id}, not {self._chain_id}")
        self._chain_id = chain_id
        newest = await number(lambda block: block["number"], "eth_getBlockByNumber", "latest", False)
        if newest < self._newest_block:
            raise Unavailable(f"the chain at {provider.origin} is at block {newest}, behind {self._newest_block}")
        return newest
