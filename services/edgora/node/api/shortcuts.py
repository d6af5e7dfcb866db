"""A fast path for the three requests of a typical task: upload the input, submit the task, fetch the delivery.

FastAPI's overhead would exceed the work itself. All other requests go to FastAPI. So do invalid ones, because FastAPI
reports in detail what is wrong. Both paths call the same functions.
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

from edgora.node.api.edge import source_of
from edgora.node.api.parameters import DEFAULT_TIMEOUT_MS, MOST_TIMEOUT_MS
from edgora.node.api.problems import answer_to
from edgora.node.api.tasks import open_task_of
from edgora.node.api.uploaders import Uploader, uploader_of
from edgora.node.deliveries import Deliveries
from edgora.node.rates import Buckets
from edgora.node.submissions import Submissions
from edgora.node.uploads import Uploads
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

__all__ = ["Shortcuts", "UsualTask"]

_INPUT = re.compile("/v1/inputs/(0x[0-9a-f]{64})")
_DELIVERY = re.compile("/v1/tasks/(0x[0-9a-f]{64})/delivery")
_TIMEOUT = re.compile(b"timeout_ms=([1-9][0-9]{0,4})")
_IDEMPOTENCY_KEY = re.compile(b"[ -~]{1,128}")
_encoder = msgspec.json.Encoder()


@cache
def _reader(kind: type[Any]) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


def _json(answer: object, status: int, headers: dict[str, str] | None = None) -> Response:
    return Response(_encoder.encode(answer), status, headers, "application/json")


def _timeout_ms(query: bytes) -> int | None:
    """Return `timeout_ms`, or the default if the query is empty. Return None for any other or invalid query."""
    if not query:
        return DEFAULT_TIMEOUT_MS
    found = _TIMEOUT.fullmatch(query)
    return int(found[1]) if found and int(found[1]) <= MOST_TIMEOUT_MS else None


class UsualTask:
    """The request handlers of the fast path."""

    def __init__(self, uploads: Uploads, submissions: Submissions, deliveries: Deliveries, txs: Buckets) -> None:
        """`txs` is the rate limit on transactions per client address."""
        self._uploads, self._submissions, self._deliveries, self._txs = uploads, submissions, deliveries, txs

    def answer(self, scope: Scope, body: bytes) -> Coroutine[Any, Any, Response] | None:
        """Return the coroutine that computes the response, or None if the request is not for the fast path.

        Raises ValidationError if the body is invalid.
        """
        path, query, headers = scope["path"], scope["query_string"], dict(scope["headers"])
        is_json = headers.get(b"content-type") == b"application/json"
        match scope["method"]:
            case "PUT" if is_json and (found := _INPUT.fullmatch(path)):
                return self._put(found[1], _reader(rest.InputUpload).validate_json(body), uploader_of(scope))
            case "POST" if is_json and path == "/v1/tasks" and (timeout_ms := _timeout_ms(query)):
                key = headers.get(b"idempotency-key")
                if key is None or _IDEMPOTENCY_KEY.fullmatch(key):
                    submission = _reader(rest.TaskSubmission).validate_json(body)
                    return self._post(source_of(scope), submission, None if key is None else key.decode(), timeout_ms)
            case "GET" if (found := _DELIVERY.fullmatch(path)) and (timeout_ms := _timeout_ms(query)):
                return self._get(found[1], timeout_ms)
        return None

    async def _put(self, digest: str, upload: rest.InputUpload, uploader: Uploader) -> Response:
        stored, fresh = await self._uploads.put(digest, upload, uploader.owner_of)
        return _json(stored, 201 if fresh else 200)

    async def _post(self, source: str, body: rest.TaskSubmission, key: str | None, timeout_ms: int) -> Response:
        accepted = await open_task_of(self._submissions, self._txs, source, body, key, timeout_ms)
        return _json(accepted, 202, {"Location": accepted.location})

    async def _get(self, task: str, timeout_ms: int) -> Response:
        return _json(await self._deliveries.of_task(bytes.fromhex(task[2:]), timeout_ms), 200)


class Shortcuts:
    """ASGI middleware for the fast path. It must run behind `Edge`, which delivers each body in one message."""

    def __init__(self, app: ASGIApp, *, usual: UsualTask) -> None:
        self._app, self._usual = app, usual

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        read = [await receive()] if scope["method"] in {"PUT", "POST"} else []
        try:
            answer = self._usual.answer(scope, read[0].get("body", b"") if read else b"")
        except ValidationError:
            answer = None
        if answer is None:

            async def again() -> Message:
                return read.pop() if read else await receive()

            await self._app(scope, again, send)
            return
        try:
            response = await (answer if read else _unless_disconnected(answer, receive))
        except EdgoraError as error:
            response = answer_to(error)
        if response is not None:
            await response(scope, receive, send)


async def _unless_disconnected(answer: Coroutine[Any, Any, Response], receive: Receive) -> Response | None:
    """Await `answer`. If the client disconnects first, cancel it and return None.

    A client may disconnect because another node has already responded.
    """

    async def left() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    working, leaving = asyncio.ensure_future(answer), asyncio.ensure_future(left())
    try:
        await asyncio.wait((working, leaving), return_when=asyncio.FIRST_COMPLETED)
        return working.result() if working.done() else None
    finally:
        for task in (working, leaving):
            task.cancel()
