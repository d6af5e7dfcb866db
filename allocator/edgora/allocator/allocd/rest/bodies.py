"""The bodies of the allocator's requests and answers."""

import asyncio
from collections.abc import Mapping

import msgspec
from fastapi import Request, Response
from starlette.requests import ClientDisconnect

from edgora.web.problems import SlowBody
from edgora.wire.errors import Refused, TooLarge

_BODY_S = 60.0
"""How long a body may take to arrive."""


def json_response(value: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    return Response(msgspec.json.encode(value), status, headers, "application/json")


async def read_body(request: Request, max_octets: int, what: str) -> bytes:
    """Read the request body. Raises SlowBody, or TooLarge as soon as it exceeds `max_octets`; `what` names it."""
    body = bytearray()
    try:
        async with asyncio.timeout(_BODY_S):
            async for chunk in request.stream():
                body += chunk
                if len(body) > max_octets:
                    raise TooLarge(f"{what} has at most {max_octets} bytes", field="body", fix="send a smaller one")
    except TimeoutError:
        raise SlowBody(f"{what} must arrive within {_BODY_S:.0f} s", field="body", fix="send it again") from None
    except ClientDisconnect:
        raise Refused("the caller hung up", field="body") from None
    return bytes(body)
