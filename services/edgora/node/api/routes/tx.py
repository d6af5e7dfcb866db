"""POST /v1/tx and /v1/txs as plain ASGI applications (ledger.md 18). FastAPI routes would need twice the CPU time.

A request body is JSON, or the canonical MessagePack of SignedTx (application/msgpack, x-msgpack or octet-stream).
"""

import asyncio
from typing import Annotated, Any
from urllib.parse import parse_qs

import msgspec
from fastapi import APIRouter, Query
from pydantic import BaseModel, Field, TypeAdapter, ValidationError
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from edgora.node.api.middleware.ingress import client_address
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.serving.gateway import Gateway, Level, TxProgress
from edgora.node.view import resources
from edgora.web.parameters import MAX_TIMEOUT_MS
from edgora.web.problems import errors, extra_response, from_validation, problem, problem_response
from edgora.wire import rest
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import EdgoraError, TooLarge, WireError
from edgora.wire.ledger.blocks import SignedTx

MAX_TXS = 256
"""The maximum number of transactions in one request."""
_BINARY_TYPES = frozenset(("application/msgpack", "application/x-msgpack", "application/octet-stream"))
_tx_validator = TypeAdapter(rest.TxOrder)
_txs_validator = TypeAdapter(rest.TxOrders)
_encoder = msgspec.json.Encoder()


class Wait(BaseModel, extra="forbid"):
    """Query parameters: which level (admitted, committed or certified) to wait for, and for how long."""

    wait: Level = "committed"
    timeout_ms: Annotated[int, Field(ge=1, le=MAX_TIMEOUT_MS)] = 10_000


_query_validator = TypeAdapter(dict[str, Wait])
"""Validates {"query": parameters}. The wrapping makes errors name `query.wait`, as those of FastAPI do."""


def _parse_wait(query: bytes) -> Wait:
    """Parse the query string. Raises ValidationError."""
    params = parse_qs(query.decode("latin-1"), keep_blank_values=True)
    return _query_validator.validate_python({"query": {name: values[-1] for name, values in params.items()}})["query"]


def _outcome(progress: TxProgress) -> rest.TxOutcome:
    tx_hash, receipt = resources.hex_of(progress.tx_hash), progress.receipt
    if receipt is None:
        return rest.TxOutcome(tx_hash=tx_hash, level="ADMITTED", height=None, receipt=None)
    return rest.TxOutcome(
        tx_hash=tx_hash,
        level="CERTIFIED" if progress.certified else "COMMITTED",
        height=receipt.height,
        receipt=resources.receipt(receipt),
    )


def _is_binary(request: Request) -> bool:
    return request.headers.get("content-type", "").partition(";")[0].strip().lower() in _BINARY_TYPES


class _Handler:
    """An ASGI application for one path."""

    def __init__(self, gateway: Gateway, tx_limit: TokenBuckets) -> None:
        """`tx_limit` is the rate limit on transactions per client address."""
        self._gateway, self._tx_limit = gateway, tx_limit

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        try:
            response = await self._answer(request)
        except ValidationError as error:
            response = problem_response(from_validation(error.errors()))
        except EdgoraError as error:
            if isinstance(error, WireError):
                error.field = error.field or "body"
            response = problem_response(problem(error))
        await response(scope, receive, send)

    async def _answer(self, request: Request) -> Response:
        raise NotImplementedError


class PostTx(_Handler):
    """Submit one transaction, and respond once it has reached the level that `wait` asks for."""

    async def _answer(self, request: Request) -> Response:
        wait = _parse_wait(request.scope["query_string"])
        body = await request.body()
        signed = decode(body, SignedTx) if _is_binary(request) else resources.tx_of(_tx_validator.validate_json(body))
        self._tx_limit.take(client_address(request.scope))
        tx_hash = self._gateway.check(signed)
        progress = await self._gateway.order(signed, tx_hash, wait.wait, wait.timeout_ms)
        status = 200 if progress.receipt is not None else 202
        return Response(_encoder.encode(_outcome(progress)), status, media_type="application/json")


class PostTxs(_Handler):
    """Submit up to MAX_TXS transactions. Each gets its own result, and a refused one does not stop the others."""

    async def _answer(self, request: Request) -> Response:
        wait = _parse_wait(request.scope["query_string"])
        body = await request.body()
        if _is_binary(request):
            signed_txs = list(decode(body, tuple[SignedTx, ...]))
        else:
            signed_txs = [resources.tx_of(order) for order in _txs_validator.validate_json(body).txs]
        if len(signed_txs) > MAX_TXS:
            raise TooLarge(f"{len(signed_txs)} transactions in one request", field="txs", fix=f"send at most {MAX_TXS}")
        self._tx_limit.take(client_address(request.scope), len(signed_txs))
        items = await asyncio.gather(*(self._order_one(signed, wait) for signed in signed_txs))
        return Response(_encoder.encode(rest.TxOutcomes(items=list(items))), media_type="application/json")

    async def _order_one(self, signed: SignedTx, wait: Wait) -> rest.TxOutcome:
        try:
            tx_hash = self._gateway.check(signed)
            return _outcome(await self._gateway.order(signed, tx_hash, wait.wait, wait.timeout_ms))
        except EdgoraError as error:
            return rest.TxOutcome(
                tx_hash=resources.hex_of(self._gateway.hash_of(signed)),
                level="UNKNOWN",
                height=None,
                receipt=None,
                problem=problem(error),
            )


# ---- routes ----------------------------------------------------------------------------------------------------------


_BINARY_BODY = {
    "description": "JSON, or canonical MessagePack, which may also be sent as application/msgpack",
    "content": {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}},
}
_REACHED_RESPONSE: dict[int | str, dict[str, Any]] = {200: {"description": "the level that was asked for is reached"}}
_ADMITTED_RESPONSE = extra_response(202, rest.TxOutcome, "admitted to this node's pool, not yet committed")


def router(gateway: Gateway, tx_limit: TokenBuckets) -> APIRouter:
    """Build the routes of PostTx and PostTxs. The functions below are never called: they exist for OpenAPI."""
    routes = lazy_router(tags=["ledger"])
    routes.routes += [  # the first match wins, so these hide the functions below
        Route("/v1/tx", PostTx(gateway, tx_limit), methods=["POST"]),
        Route("/v1/txs", PostTxs(gateway, tx_limit), methods=["POST"]),
    ]
    binary = {"requestBody": _BINARY_BODY}

    @routes.post(
        "/v1/tx",
        operation_id="post_tx",
        openapi_extra=binary,
        responses=_REACHED_RESPONSE | _ADMITTED_RESPONSE | errors(401, 409, 413, 422, 503, 504),
    )
    async def post_tx(order: rest.TxOrder, wait: Annotated[Wait, Query()]) -> rest.TxOutcome:
        """Submit one signed transaction to the ledger."""
        raise NotImplementedError

    @routes.post(
        "/v1/txs", operation_id="post_txs", openapi_extra=binary, responses=_REACHED_RESPONSE | errors(413, 503)
    )
    async def post_txs(order: rest.TxOrders, wait: Annotated[Wait, Query()]) -> rest.TxOutcomes:
        """Submit several signed transactions to the ledger. Each gets its own result."""
        raise NotImplementedError

    return routes
