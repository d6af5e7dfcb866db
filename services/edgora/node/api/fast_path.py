"""A fast path for the three requests of a typical task: upload the input, submit the task, fetch the delivery.

These three bypass FastAPI, whose overhead would exceed the work itself. All other requests go to FastAPI. So do invalid
ones, because FastAPI reports in detail what is wrong. Both paths call the same functions.
"""

import asyncio
import re
from collections.abc import Coroutine
from functools import cache
from typing import Any

import msgspec
from pydantic import TypeAdapter, ValidationError
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.node.api.middleware.ingress import client_address
from edgora.node.api.middleware.problems import error_response
from edgora.node.api.middleware.uploaders import Uploader, uploader_of
from edgora.node.api.routes.parameters import DEFAULT_TIMEOUT_MS, MAX_TIMEOUT_MS
from edgora.node.api.routes.tasks import handle_submission
from edgora.node.data.deliveries import Deliveries
from edgora.node.data.uploads import Uploads
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.serving.submissions import Submissions
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

__all__ = ["FastPath", "FastPathMiddleware"]

_INPUT_PATH = re.compile("/v1/inputs/(0x[0-9a-f]{64})")
_DELIVERY_PATH = re.compile("/v1/tasks/(0x[0-9a-f]{64})/delivery")
_TIMEOUT_QUERY = re.compile(b"timeout_ms=([1-9][0-9]{0,4})")
_IDEMPOTENCY_KEY = re.compile(b"[ -~]{1,128}")
_encoder = msgspec.json.Encoder()


@cache
def _validator(kind: type[Any]) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


def _json_response(body: object, status: int, headers: dict[str, str] | None = None) -> Response:
    return Response(_encoder.encode(body), status, headers, "application/json")


def _timeout_ms(query: bytes) -> int | None:
    """Return `timeout_ms`, or the default if the query is empty. Return None for any other or invalid query."""
    if not query:
        return DEFAULT_TIMEOUT_MS
    match = _TIMEOUT_QUERY.fullmatch(query)
    return int(match[1]) if match and int(match[1]) <= MAX_TIMEOUT_MS else None


class FastPath:
    """The request handlers of the fast path."""

    def __init__(
        self, uploads: Uploads, submissions: Submissions, deliveries: Deliveries, tx_limit: TokenBuckets
    ) -> None:
        """`tx_limit` is the rate limit on transactions per client address."""
        self._uploads, self._submissions, self._deliveries, self._tx_limit = uploads, submissions, deliveries, tx_limit

    def match_request(self, scope: Scope, body: bytes) -> Coroutine[Any, Any, Response] | None:
        """Return the coroutine that computes the response, or None if the request is not for the fast path.

        Raises ValidationError if the body is invalid.
        """
        path, query, headers = scope["path"], scope["query_string"], dict(scope["headers"])
        is_json = headers.get(b"content-type") == b"application/json"
        match scope["method"]:
            case "PUT" if is_json and (matched := _INPUT_PATH.fullmatch(path)):
                return self._put_input(matched[1], _validator(rest.InputUpload).validate_json(body), uploader_of(scope))
            case "POST" if is_json and path == "/v1/tasks" and (timeout_ms := _timeout_ms(query)):
                key = headers.get(b"idempotency-key")
                if key is None or _IDEMPOTENCY_KEY.fullmatch(key):
                    submission = _validator(rest.TaskSubmission).validate_json(body)
                    return self._post_task(
                        client_address(scope), submission, None if key is None else key.decode(), timeout_ms
                    )
            case "GET" if (matched := _DELIVERY_PATH.fullmatch(path)) and (timeout_ms := _timeout_ms(query)):
                return self._get_delivery(matched[1], timeout_ms)
        return None

    async def _put_input(self, digest: str, upload: rest.InputUpload, uploader: Uploader) -> Response:
        stored, is_new = await self._uploads.put(digest, upload, uploader.owner_of)
        return _json_response(stored, 201 if is_new else 200)

    async def _post_task(
        self, client: str, body: rest.TaskSubmission, idempotency_key: str | None, timeout_ms: int
    ) -> Response:
        accepted = await handle_submission(self._submissions, self._tx_limit, client, body, idempotency_key, timeout_ms)
        return _json_response(accepted, 202, {"Location": accepted.location})

    async def _get_delivery(self, task: str, timeout_ms: int) -> Response:
        return _json_response(await self._deliveries.wait_for_delivery(bytes.fromhex(task[2:]), timeout_ms), 200)


class FastPathMiddleware:
    """Tries the fast path first. It must run behind `IngressMiddleware`, which delivers each body in one message."""

    def __init__(self, app: ASGIApp, *, fast_path: FastPath) -> None:
        self._app, self._fast_path = app, fast_path

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        buffered = [await receive()] if scope["method"] in {"PUT", "POST"} else []
        try:
            handler = self._fast_path.match_request(scope, buffered[0].get("body", b"") if buffered else b"")
        except ValidationError:
            handler = None
        if handler is None:  # FastAPI takes over, and must receive the body again

            async def replay() -> Message:
                return buffered.pop() if buffered else await receive()

            await self._app(scope, replay, send)
            return
        try:
            # Only a GET has no buffered body. It may wait long, so it is cancelled if the client leaves.
            response = await (handler if buffered else _unless_disconnected(handler, receive))
        except EdgoraError as error:
            response = error_response(error)
        if response is not None:
            await response(scope, receive, send)


async def _unless_disconnected(handler: Coroutine[Any, Any, Response], receive: Receive) -> Response | None:
    """Await `handler`. If the client disconnects first, cancel it and return None.

    A client may ask several nodes for the same delivery, and disconnect once one has responded.
    """

    async def wait_for_disconnect() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    response = asyncio.ensure_future(handler)
    disconnect = asyncio.ensure_future(wait_for_disconnect())
    try:
        await asyncio.wait((response, disconnect), return_when=asyncio.FIRST_COMPLETED)
        return response.result() if response.done() else None
    finally:
        for task in (response, disconnect):
            task.cancel()
