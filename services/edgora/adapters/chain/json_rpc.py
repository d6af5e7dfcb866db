"""A JSON-RPC client for an Ethereum node: one POST per call, typed errors, and retries with exponential backoff.

Ethereum clients share no error codes, so errors are classified by their message. The patterns come from the sources of
geth (core/txpool/errors.go, internal/ethapi/errors.go, eth/filters), Besu (RpcErrorType.java), Nethermind
(AcceptTxResult.cs), Erigon (txpoolcfg.go) and EDR, and from responses of Infura and Alchemy.
tests/chain/test_json_rpc.py replays these responses.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any, cast

import httpx2

from edgora.adapters.chain.contract_abi import interface
from edgora.adapters.net.dial import url_origin
from edgora.wire.errors import EdgoraError, Refused, Unavailable

__all__ = ["JsonRpc", "NodeBehind", "NonceTaken", "RateLimited", "Underpriced", "rpc_exception"]

_FIRST_BACKOFF_S = 0.5
_MAX_BACKOFF_S = 30.0
_DEFAULT_TRIES = 6
"""The default number of attempts per call, including the first."""
_LIMIT_CODES = frozenset((-32005, -32007))
"""The error codes of a provider's limits. Only the message tells a rate limit from other limits."""


class RateLimited(Unavailable):
    """The provider's rate limit was hit. `requested_wait_s` is the wait that the provider asked for, or 0."""

    requested_wait_s = 0.0


class NodeBehind(Unavailable):
    """The Ethereum node has not yet seen or indexed the requested block or transaction."""


class NonceTaken(Unavailable):
    """Another transaction of the sender has this nonce. It is mined, or pending with a fee that ours does not beat."""


class Underpriced(Refused):
    """The transaction's fee is below the Ethereum node's minimum."""


def _any_of(*parts: str) -> re.Pattern[str]:
    return re.compile("|".join(parts), re.IGNORECASE)


_RATE_LIMITED = _any_of(r"\brate\b", "request count", "request limit", "too many requests", "units per second", "quota")
_ALREADY_KNOWN = _any_of("already known", "alreadyknown", "known transaction", "same hash", "already imported")
_ERROR_PATTERNS: tuple[tuple[re.Pattern[str], type[EdgoraError]], ...] = (
    (
        _any_of(
            "indexing is in progress",
            "beyond current head",
            "header not found",
            "unknown block",
            "block not found",
            "state (is )?not available",
            "missing trie node",
            "sync is still in progress",
            "is syncing",
        ),
        NodeBehind,
    ),
    (_any_of("nonce too low", "oldnonce", "replacement", "could not replace"), NonceTaken),
    (
        _any_of("underpriced", "fee ?too ?low", "price below", "less than block base fee", "too low for the next"),
        Underpriced,
    ),
)
_NO_FUNDS = _any_of("insufficient ?funds", "upfront cost", "enough funds")


def _revert_data(code: object, message: str, data: object) -> bytes | None:
    """Return the revert data of a JSON-RPC error, or None if the error is not a revert.

    Nethermind writes "Reverted 0x…". EDR and Ganache wrap the data in an object.
    """
    if isinstance(data, Mapping):
        data = data.get("data", data.get("result"))
    match = re.search(r"0x((?:[0-9a-f]{2})*)$", data, re.IGNORECASE) if isinstance(data, str) else None
    has_data = match and match[1]
    if code != 3 and "revert" not in message.lower() and not has_data:  # geth reports a revert with code 3
        return None
    return bytes.fromhex(match[1]) if match else b""


def rpc_exception(method: str, error: Mapping[str, Any], status: int = 200) -> EdgoraError:
    """Convert the `error` object of a JSON-RPC response to an exception. `status` is the HTTP status."""
    code, message, data = error.get("code"), str(error.get("message", "")), error.get("data")
    if HTTPStatus.TOO_MANY_REQUESTS in {status, code} or (code in _LIMIT_CODES and _RATE_LIMITED.search(message)):
        rate_limited = RateLimited(f"the chain's provider limits requests: {message}")
        rate_limited.requested_wait_s = float(data.get("backoff_seconds", 0)) if isinstance(data, Mapping) else 0.0
        return rate_limited
    if (revert_data := _revert_data(code, message, data)) is not None:
        return interface().refusal(revert_data)  # a RuleRefused, decoded with our contract's ABI
    detail = f"the chain refused {method}: {message}"
    if _NO_FUNDS.search(message):
        return Refused(detail, field="sender", fix="send ether to the account that pays")
    for pattern, kind in _ERROR_PATTERNS:
        if pattern.search(message):
            return kind(detail)
    return Refused(detail)


class JsonRpc:
    """A client for the Ethereum node at one URL."""

    def __init__(
        self, url: str, *, timeout_s: float = 10, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    ) -> None:
        self.url = url
        self._sleep = sleep
        self.origin = url_origin(url)
        """The URL's scheme, host and port, for error messages.

        Those messages are public in /v1/status, and the rest of the URL may contain the user's API key.
        """
        self._http = httpx2.AsyncClient(timeout=timeout_s, trust_env=False)
        self._backoff_lock = asyncio.Lock()
        """Held by a call that backs off from a rate limit, so that all other calls wait too."""

    async def close(self) -> None:
        await self._http.aclose()

    async def call(self, method: str, *params: object, tries: int = _DEFAULT_TRIES) -> Any:
        """Call a method and return its result. Retry with backoff while the node is rate-limited or behind.

        Raises Unavailable, RuleRefused for a revert, or Refused with the node's message.
        """
        if not self.origin:
            raise Refused("the chain's URL is not an HTTP URL", field="rpc", fix="give it as http://127.0.0.1:8545")
        backoff_s = _FIRST_BACKOFF_S
        while True:
            async with self._backoff_lock:  # wait while another call backs off from a rate limit
                pass
            try:
                return await self._post(method, params)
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

    async def _post(self, method: str, params: tuple[object, ...]) -> Any:
        call = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        try:
            reply = await self._http.post(self.url, json=call)
        except httpx2.HTTPError as error:
            raise Unavailable(f"the chain at {self.origin} does not answer {method}: {error!r}") from error
        try:
            body = reply.json()
        except ValueError:
            body = None
        if not isinstance(body, Mapping) or ("result" not in body and body.get("error") is None):
            if reply.status_code in {HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.TOO_MANY_REQUESTS}:
                raise rpc_exception(method, {"message": reply.reason_phrase}, reply.status_code)
            raise Unavailable(
                f"the chain at {self.origin} answers {method} with HTTP {reply.status_code} and no JSON-RPC"
            )
        rpc_error = cast("Mapping[str, Any] | None", body.get("error"))
        if rpc_error is None:
            return body["result"]
        if method == "eth_sendRawTransaction" and _ALREADY_KNOWN.search(str(rpc_error.get("message", ""))):
            return None  # the node already has this transaction
        raise rpc_exception(method, rpc_error, reply.status_code)
