"""Our provider for web3.py: one POST per call, under the rule of `edgora.outbound`, with the errors of `json_rpc`.

web3's own HTTP provider does not fit. It guards its sessions by one lock a process, which a cancelled call can leave
held for ever. It reads replies of any size, and logs its URL. And it repeats a send without saying so.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, TypeVar, cast

import httpx2

from edgora.adapters.chain.json_rpc import DEFAULT_TRIES, NodeBehind, RateLimited, is_already_known, rpc_exception
from edgora.adapters.chain.libraries import AsyncJSONBaseProvider, AsyncWeb3, DecodingError, Web3Exception
from edgora.adapters.net.dial import url_origin
from edgora.outbound.clients import ReplyTooLarge, async_http_client, describe
from edgora.wire.errors import Refused, TooLarge, Unavailable, Unknown
from edgora.wire.problems import proxy_refusal
from edgora.wire.urls import redact

if TYPE_CHECKING:
    from web3.types import RPCEndpoint, RPCResponse

__all__ = ["Provider"]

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
