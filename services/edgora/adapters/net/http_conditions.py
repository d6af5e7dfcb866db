"""HEAD and conditional requests (RFC 9110, 9.3.2 and 13), the same for every service.

An application only has to answer GET, with `ETag` or `Last-Modified` where it has them. Before a conditional request
changes anything, its conditions are compared with the answer to a HEAD of the same URL.
"""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, MutableMapping
from contextlib import nullcontext
from dataclasses import asdict
from email.utils import mktime_tz, parsedate_tz
from typing import Any
from weakref import WeakValueDictionary

from edgora.wire.errors import Refused
from edgora.wire.problems import problem_from_error

_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[_Message]]
_Send = Callable[[_Message], Awaitable[None]]
_Fields = Iterable[tuple[bytes, bytes]]

_CONDITIONS = frozenset((b"if-match", b"if-none-match", b"if-modified-since", b"if-unmodified-since"))
_OF_THE_BODY = frozenset((b"content-type", b"content-length", b"content-range", b"content-encoding", b"allow"))
_NOT_FOR_A_PROBE = _CONDITIONS | _OF_THE_BODY | {b"range", b"transfer-encoding", b"expect"}
_TAG = re.compile(r'(?:W/)?"[^"]*"')


class PreconditionFailed(Refused):
    """A condition in a request's headers does not hold, so nothing was done."""

    code = "precondition_failed"
    status = 412

    def __init__(self, name: str, value: str) -> None:
        fix = "GET it again for its ETag, or leave the header out"
        super().__init__(f"{name}: {value[:80]} does not hold", field=name, fix=fix)


def failed_condition(scope: _Message, current: Mapping[str, str] | None) -> int | None:
    """Return 304 if the client's copy is current, or None if the request may go on. Raises PreconditionFailed.

    `current` has the headers of the resource, by their names in lower case. It is None if there is no resource.
    """
    tag, modified = (current or {}).get("etag", ""), (current or {}).get("last-modified")
    asked, is_read = _joined(scope["headers"]), scope["method"] in {"GET", "HEAD"}
    if (wanted := asked.get("if-match")) is not None:
        if current is None or not (wanted == "*" or (tag.startswith('"') and tag in _TAG.findall(wanted))):
            raise PreconditionFailed("If-Match", wanted)
    elif _is_later(modified, asked.get("if-unmodified-since")):
        raise PreconditionFailed("If-Unmodified-Since", asked["if-unmodified-since"])
    if (known := asked.get("if-none-match")) is None:
        return 304 if is_read and _is_later(modified, asked.get("if-modified-since")) is False else None
    tags = [one.removeprefix("W/") for one in _TAG.findall(known)]
    if current is None or not (known == "*" or tag.removeprefix("W/") in tags):
        return None
    if not is_read:
        raise PreconditionFailed("If-None-Match", known)
    return 304


def _is_later(date: str | None, other: str | None) -> bool | None:
    """Return None if either is no date, since such a condition is ignored."""
    try:
        first, second = parsedate_tz(date or ""), parsedate_tz(other or "")
        return mktime_tz(first) > mktime_tz(second) if first and second else None
    except ValueError, OverflowError:
        return None


class ConditionsMiddleware:
    """The outermost ASGI middleware. Its own answers keep the application's headers, such as those for CORS."""

    def __init__(self, app: Callable[[_Message, _Receive, _Send], Awaitable[None]]) -> None:
        self._app = app
        self._changing = WeakValueDictionary[str, asyncio.Lock]()
        """By path. Of two conditional changes, the second must see what the first has done."""

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        method = scope.get("method", "OPTIONS")  # which ignores conditions, as do lifespan and WebSockets
        is_conditional = method != "OPTIONS" and any(name in _CONDITIONS for name, _ in scope["headers"])
        if method == "HEAD":
            head = await self._head(scope, receive)
            if head is not None and not await _answer_instead(scope, head, send):
                await _answer(send, head["status"], head["headers"])
        elif not is_conditional:
            await self._app(scope, receive, send)
        elif method == "GET":
            await self._get(scope, receive, send)
        else:
            is_exclusive = method in {"PUT", "DELETE"}
            async with self._changing.setdefault(scope["path"], asyncio.Lock()) if is_exclusive else nullcontext():
                await self._change(scope, receive, send)

    async def _head(self, scope: _Message, receive: _Receive | None = None) -> _Message | None:
        """Return how the answer to HEAD begins, or else that to GET. A disconnect after that ends an event stream."""
        head: _Message | None = None
        has_begun, is_asked = asyncio.Event(), False

        async def receive_until_head() -> _Message:
            nonlocal is_asked
            if not is_asked:
                is_asked = True
                return {"type": "http.request", "body": b""}
            ends = [asyncio.ensure_future(end) for end in (has_begun.wait(), *([_hang_up(receive)] if receive else ()))]
            try:
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for end in ends:
                    end.cancel()
            return {"type": "http.disconnect"}

        async def keep_head(message: _Message) -> None:
            nonlocal head
            if message["type"] == "http.response.start":
                head = {"headers": [], **message}
                has_begun.set()

        for method in ("HEAD", "GET") if self._may_take_head(scope) else ("GET",):
            is_asked = False
            has_begun.clear()
            await self._app({**scope, "method": method}, receive_until_head, keep_head)
            if head is None or head["status"] != 405:
                break
        return head

    def _may_take_head(self, scope: _Message) -> bool:
        """Ask the routes of a Starlette application, so that its middleware does not see a 405 and then a GET."""
        routes = getattr(self._app, "routes", None)
        return routes is None or any(route.matches({**scope, "method": "HEAD"})[0].name == "FULL" for route in routes)

    async def _get(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        is_answered = False

        async def send_unless_answered(message: _Message) -> None:
            nonlocal is_answered
            if message["type"] == "http.response.start":
                is_answered = await _answer_instead(scope, message, send)
            if not is_answered:
                await send(message)

        await self._app(scope, receive, send_unless_answered)

    async def _change(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        head = await self._head({**scope, "headers": _without(scope["headers"], _NOT_FOR_A_PROBE)})
        assert head is not None  # its client never hangs up
        status = head["status"]
        if status == 429 or status >= 500:  # the condition cannot be checked now
            await _answer(send, status, [*_without(head["headers"], _OF_THE_BODY), (b"content-length", b"0")])
            return
        is_refused_anyway = status in {401, 403} or (status == 404 and scope["method"] != "PUT")
        if is_refused_anyway or not await _answer_instead(scope, head, send):
            await self._app(scope, receive, send)


async def _hang_up(receive: _Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


async def _answer_instead(scope: _Message, head: _Message, send: _Send) -> bool:
    """Send 304 or 412 if a condition fails for the resource whose answer begins with `head`. Return whether it did."""
    fields, exists = list(head.get("headers", ())), 200 <= head["status"] < 300
    if not exists and scope["method"] in {"GET", "HEAD"}:
        return False
    try:
        status = failed_condition(scope, _joined(fields) if exists else None)
    except PreconditionFailed as error:
        body = json.dumps(asdict(problem_from_error(error))).encode()
        own = [(b"content-type", b"application/problem+json"), (b"content-length", b"%d" % len(body))]
        kept = _without(fields, _OF_THE_BODY | {b"cache-control"})
        await _answer(send, error.status, [*kept, *own, (b"cache-control", b"no-store")], body)
        return True
    if status is not None:
        await _answer(send, status, _without(fields, _OF_THE_BODY))
    return status is not None


async def _answer(send: _Send, status: int, fields: _Fields, body: bytes = b"") -> None:
    await send({"type": "http.response.start", "status": status, "headers": fields})
    await send({"type": "http.response.body", "body": body})


def _without(fields: _Fields, names: frozenset[bytes]) -> list[tuple[bytes, bytes]]:
    return [(name, value) for name, value in fields if name.lower() not in names]


def _joined(fields: _Fields) -> dict[str, str]:
    """Return the headers by their names in lower case. Those that repeat become one list."""
    values: dict[str, list[str]] = {}
    for name, value in fields:
        values.setdefault(name.decode("latin-1").lower(), []).append(value.decode("latin-1").strip())
    return {name: ", ".join(each) for name, each in values.items()}
