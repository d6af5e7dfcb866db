"""Error responses of the board, in the nodes' format: problem+json with a stable code (RFC 9457)."""

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from edgora.foundation.container_advice import adapted
from edgora.wire.errors import EdgoraError
from edgora.wire.rest import Problem


async def answer_problem(_: Request, error: Exception) -> Response:
    """Convert an `EdgoraError` or a Starlette `HTTPException` into a problem+json response."""
    if isinstance(error, EdgoraError):
        status, code, detail = error.status, error.code, error.detail
        field, fix = error.field, error.fix and adapted(error.fix)
    else:
        assert isinstance(error, HTTPException)
        status, code, detail = error.status_code, f"http_{error.status_code}", error.detail
        field, fix = None, None
    document = Problem(
        type=f"urn:edgora:problem:{code}", title=detail, status=status, code=code, detail=detail, field=field, fix=fix
    )
    return Response(msgspec.json.encode(document), status, media_type="application/problem+json")
