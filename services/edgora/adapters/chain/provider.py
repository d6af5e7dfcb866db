"""Our provider for web3.py: one POST per call, under the rule of `edgora.outbound`, with the errors of `json_rpc`.

web3's own HTTP provider does not fit. It guards its sessions by one lock a process, which a cancelled call can leave
held for ever. It reads replies of any size, and logs its URL. And it repeats a send without saying so.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, TypeVar, cast

import httpx2

from edgora.adapters.chain.json_rpc import DEFAULT_TRIES, NodeBehind, RateLimited, is_already_known, rpc_exception
from edgora.adapters.chain.libraries import AsyncJSONBaseProvider, AsyncWeb3, DecodingError, Web3Exception
from edgora.adapters.net.dial import url_origin
from edgora.outbound.clients import ReplyTooLarge, async_http_client, describe
from edgora.wire.errors import EdgoraError, Refused, TooLarge, Unavailable, Unknown
from edgora.wire.problems import proxy_refusal
from edgora.wire.urls import redact

if TYPE_CHECKING:
    from web3.types import RPCEndpoint, RPCResponse

__all__ = ["Failover", "Provider"]

_log = logging.getLogger(__name__)
T = TypeVar("T")

_FIRST_BACKOFF_S = 0.5
_MAX_BACKOFF_S = 30.0
_UNREADABLE = (Web3Exception, DecodingError, ValueError, TypeError, LookupError, AttributeError, AssertionError)
"""What web3's formatters and our readers raise for a result of the wrong shape."""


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

    async def close(self) -> None:
        await self._http.aclose()

    async def call(self, method: str, *params: object, tries: int = DEFAULT_TRIES) -> Any:
        """Call any method, and return its result as the JSON has it. Raises like `ask`."""
        return await self.ask(lambda: self.w3.manager.coro_request(cast("RPCEndpoint", method), params), tries=tries)

    async def ask(self, question: Callable[[], Awaitable[T]], *, tries: int = DEFAULT_TRIES) -> T:
        """Run `question`, which calls `w3` and reads the result. Repeat it while the node is rate-limited or behind.

        Raises RuleRefused for a revert, and Refused for an error that we know to be final. Anything else is
        Unavailable, a result that cannot be read too.
        """
        backoff_s = _FIRST_BACKOFF_S
        while True:
            async with self._backoff_lock:  # wait while another call backs off from a rate limit
                pass
            try:
                return await question()
            except _UNREADABLE as error:
                raise Unavailable(
                    f"the chain at {self.origin} gives an answer that cannot be read ({type(error).__name__})"
                ) from error
            except (RateLimited, NodeBehind) as error:
                tries -= 1
                requested_s = error.requested_wait_s if isinstance(error, RateLimited) else 0.0
                if tries <= 0 or requested_s > _MAX_BACKOFF_S:
                    raise
                if isinstance(error, RateLimited):
                    async with self._backoff_lock:
                        await self._sleep(max(backoff_s, requested_s))
                else:
                    await self._sleep(backoff_s)
                backoff_s = min(2 * backoff_s, _MAX_BACKOFF_S)

    async def make_request(self, method: "RPCEndpoint", params: Any) -> "RPCResponse":
        """Errors are raised here, not returned: web3 would take any error of `eth_call` for a revert."""
        if not self.origin:
            raise Refused("the chain's URL is not an HTTP URL", field="rpc", fix="give it as http://127.0.0.1:8545")
        status, content = await self._post(method, self.encode_rpc_request(method, params))
        try:
            body: object = self.decode_rpc_response(content)
        except (ValueError, RecursionError):
            body = None
        if not isinstance(body, Mapping) or ("result" not in body and body.get("error") is None):
            if status in {HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.TOO_MANY_REQUESTS}:
                raise rpc_exception(method, {"message": HTTPStatus(status).phrase}, status)
            is_other_server = status in {HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED}
            wrong_url = "give the chain's URL, such as http://127.0.0.1:8545; not that of a node or the page"
            cause, cure = proxy_refusal(status) or ("", wrong_url if is_other_server else None)
            detail = f"the chain at {self.origin} answers {method} with HTTP {status} and no JSON-RPC"
            raise Unavailable(f"{detail}: {cause}" if cause else detail, fix=cure)
        if (error := body.get("error")) is not None:
            error = dict(error) if isinstance(error, Mapping) else {"message": error}
            error["message"] = redact(str(error.get("message", "")), self.url)  # providers quote the key
            if not is_already_known(method, error):
                raise rpc_exception(method, error, status)
        return {"jsonrpc": "2.0", "id": 0, "result": body.get("result")}

    async def _post(self, method: str, request: bytes) -> tuple[int, bytes]:
        try:
            reply = await self._http.post(self.url.strip(), content=request)
        except (httpx2.HTTPError, httpx2.InvalidURL) as error:
            detail = f"the chain at {self.origin} does not answer {method}: {describe(error, self.url)}"
            if isinstance(error, ReplyTooLarge):
                raise (TooLarge if method == "eth_getLogs" else Unknown)(detail) from None  # fewer blocks will fit
            raise Unavailable(detail) from None
        return reply.status_code, reply.content


class _OtherChain(Refused):
    """A provider has another chain id."""


def _asks_newest_block(method: str, params: Any) -> bool:
    return method == "eth_getBlockByNumber" and params[0] == "latest"


class Failover(Provider):
    """Several providers of one chain. One is in use until it fails, and `url` and `origin` are that one's.

    Rule 1: a provider is taken into use only if it has the chain's id, and the newest block that we have seen. So a
            change of provider never takes us backwards.
    Rule 2: a provider has failed if it gives no JSON-RPC answer, limits our requests, or cannot tell its newest block.
            Any other error is about the question.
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
        self._searches = 0
        self._objections: dict[Provider, EdgoraError] = {}
        """Why the last search has passed over each provider."""

    async def close(self) -> None:
        for provider in self._providers:
            await provider.close()
        await super().close()

    async def make_request(self, method: "RPCEndpoint", params: Any) -> "RPCResponse":
        is_send = method.startswith("eth_send")
        for _ in self._providers:
            provider = self._in_use or await self._first_provider()
            try:
                response = await provider.make_request(method, params)
            except EdgoraError as error:
                has_failed = type(error) in {Unavailable, RateLimited} or _asks_newest_block(method, params)  # rule 2
                if has_failed and provider is self._in_use:
                    await self._search(error.detail)
                if is_send or provider is self._in_use:
                    raise
                continue
            if is_send or provider is self._in_use:  # else its answer may be ahead of the one now in use
                self._note_block(method, params, response["result"])
                return response
        raise Unavailable(f"every provider of the chain has failed to answer {method}")

    def _note_block(self, method: str, params: Any, result: Any) -> None:
        with suppress(TypeError, LookupError, ValueError):  # the caller judges the answer
            if _asks_newest_block(method, params):
                self._newest_block = int(result["number"], 16)  # a chain that is rolled back does get shorter
            elif method == "eth_getTransactionReceipt":
                self._newest_block = max(self._newest_block, int(result["blockNumber"], 16))

    async def _first_provider(self) -> Provider:
        if invalid := [place for place, provider in enumerate(self._providers, 1) if not provider.origin]:
            fix = "give them as https://one.example,https://two.example"
            raise Refused(f"URL {invalid[0]} of the chain is not an HTTP URL", field="rpc", fix=fix)
        await self._search("")
        if self._in_use is not None:
            return self._in_use
        detail = ", and ".join(error.detail for error in self._objections.values())
        if all(isinstance(error, _OtherChain) for error in self._objections.values()):
            raise Refused(detail, field="rpc", fix="give the URLs of the chain that the consortium uses")
        raise Unavailable(detail)

    async def _search(self, failure: str) -> None:
        """Take the next provider into use that passes rule 1. If none does, the one in use stays."""
        searches = self._searches
        async with self._search_lock:
            if searches != self._searches:  # calls that fail together share one search
                return
            candidates = self._providers
            if self._in_use is not None:
                place = candidates.index(self._in_use)
                candidates = candidates[place + 1 :] + candidates[:place]
            for provider in candidates:
                if await self._is_fit(provider):
                    if self._in_use is not None:
                        _log.warning("another provider is in use", extra={"origin": provider.origin, "detail": failure})
                        self.changes += 1
                    self._in_use, self.url, self.origin = provider, provider.url, provider.origin
                    break
            self._searches += 1

    async def _is_fit(self, provider: Provider) -> bool:
        try:
            await provider.ask(lambda: self._check(provider), tries=1)
        except EdgoraError as error:
            if type(self._objections.get(provider)) is not type(error):  # in an outage, every call searches
                _log.warning("a provider of the chain is passed over", extra={"detail": error.detail})
            self._objections[provider] = error
            return False
        self._objections.pop(provider, None)
        return True

    async def _check(self, provider: Provider) -> None:
        chain_id = int(await provider.call("eth_chainId", tries=1), 16)
        if self._chain_id not in {None, chain_id}:
            raise _OtherChain(f"the chain at {provider.origin} has id {chain_id}, not {self._chain_id}")
        self._chain_id = chain_id
        newest = int((await provider.call("eth_getBlockByNumber", "latest", False, tries=1))["number"], 16)
        if newest < self._newest_block:
            raise Unavailable(f"the chain at {provider.origin} is at block {newest}, behind {self._newest_block}")
