"""Error responses. Each is a problem document (RFC 9457) with a stable code, the offending field and a suggested fix.

Documents are built from the errors in `wire.errors`. FastAPI's own errors are converted to those first. No request
should end in status 500.
"""

import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus
from types import NoneType
from typing import Any

import msgspec
from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException

from edgora.wire.errors import EdgoraError, NotFound, Refused
from edgora.wire.problems import problem_from_error
from edgora.wire.rest import Problem
from edgora.wire.rest.shapes import WrongChecksum

PROBLEM_JSON = "application/problem+json"
_log = logging.getLogger("edgora.api")
_encoder = msgspec.json.Encoder()

_JSON_FIX = "send well-formed JSON in UTF-8"
_FIX_BY_KIND = {
    "missing": "add the field",
    "less_than_equal": "send a smaller number",
    "less_than": "send a smaller number",
    "greater_than_equal": "send a larger number",
    "unexpected_keyword_argument": "remove the field; this version does not know it",
    "extra_forbidden": "remove the field; this version does not know it",
    "json_invalid": _JSON_FIX,
    "int_type": "send a JSON integer, without quotes",
    "int_parsing": "give a decimal integer",
    "string_type": "send a JSON string",
    "dataclass_type": "send a JSON object",
    "list_type": "send a JSON array",
    "literal_error": "use one of the values that the message names",
}
"""The `fix` for each kind (pydantic's `type`) of validation error."""
_WITHOUT_VALUE = frozenset(("missing", "unexpected_keyword_argument", "extra_forbidden"))
"""The kinds of validation error whose message does not quote the offending value."""
_FIX_BY_CODE = {
    "bad_encoding": "build it with the SDK, or see /openapi.json for what the field may be",
    "bad_module": "export one memory named memory, and either alloc and run, or _start",
    "unavailable": "try again in a moment, or use another node",
}
"""The default `fix` by error code, for errors that have no fix of their own."""


def problem(error: EdgoraError) -> Problem:
    """Return the problem document for an error."""
    problem = problem_from_error(error)
    return replace(problem, fix=problem.fix or _FIX_BY_CODE.get(error.code))


def problem_response(document: Problem, headers: Mapping[str, str] | None = None) -> Response:
    extra = dict(headers or {})
    if document.retry_after_s is not None:
        extra["Retry-After"] = str(document.retry_after_s)
    return Response(_encoder.encode(document), document.status, extra, PROBLEM_JSON)


class SlowBody(Refused):
    code = "slow_body"
    status = 408


class WrongMethod(Refused):
    code = "method_not_allowed"
    status = 405


async def _handle_error(_: Request, error: Exception) -> Response:
    return error_response(error)


def error_response(error: Exception) -> Response:
    """Return the response for a request that raised `error`."""
    match error:
        case EdgoraError():
            if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                _log.warning("request failed", extra={"code": error.code, "detail": error.detail})
            return problem_response(problem(error))
        case RequestValidationError():
            return problem_response(from_validation(error.errors()))
        case HTTPException(status_code=404):
            converted: EdgoraError = NotFound("no such path", fix="see /openapi.json for the paths")
        case HTTPException(status_code=405):
            converted = WrongMethod("this path does not take that method", fix="see the Allow header")
        case HTTPException():  # FastAPI could not read the body
            converted = Refused("the body is not JSON", field="body", fix=_JSON_FIX)
        case _:
            _log.error("unexpected error", exc_info=error)
            converted = EdgoraError("this node failed; its log says why", fix="try another node")
    return problem_response(problem(converted), getattr(error, "headers", None))


def _field_name(location: Sequence[Any]) -> str:
    """Format a pydantic error location: `offer.fuel_limit` for a body field, `query.limit` for a parameter."""
    names = [str(part) for part in location] or ["body"]
    return ".".join(names[1:]) if names[0] == "body" and len(names) > 1 else ".".join(names)


def from_validation(found: Sequence[Any]) -> Problem:
    """Return the problem document for the first of pydantic's validation errors."""
    first = found[0]
    kind, message = str(first["type"]), str(first["msg"])
    value = first.get("input")
    if kind == "json_invalid":
        return problem(Refused("the body is not JSON", field="body", fix=_JSON_FIX))
    field = _field_name(first["loc"])
    if field == "body" and isinstance(value, bytes):  # FastAPI did not parse the body as JSON
        fix = "send the header Content-Type: application/json"
        return problem(Refused("the body does not say that it is JSON", field="header.Content-Type", fix=fix))
    if field == "body" and kind == "missing":
        return problem(Refused("the body is empty", field=field, fix="send a JSON object"))
    if isinstance(cause := first.get("ctx", {}).get("error"), WrongChecksum):
        return problem(Refused(f"{field}: {cause}", field=field, fix="copy the address again"))
    if kind == "dataclass_type":
        message = "Input should be a JSON object"
    if kind not in _WITHOUT_VALUE and isinstance(value, (str, int, float, NoneType)):
        message += f", not {json.dumps(value)[:60]}"
    return problem(Refused(f"{field}: {message}", field=field, fix=_fix_of(field, kind, first.get("ctx", {}))))


def _fix_of(field: str, kind: str, context: Mapping[str, Any]) -> str:
    if field == "query.cursor":
        return "send the cursor of the page before, or none for the first page"
    if kind == "string_pattern_mismatch" and "0x" in context["pattern"]:
        return "write bytes as lower-case 0x-hex of the right length"
    return _FIX_BY_KIND.get(kind, "see /openapi.json for what the field may be")


def errors(*statuses: int) -> dict[int | str, dict[str, Any]]:
    """Return the `responses=` entries that declare a problem document for each of `statuses`."""
    content = {PROBLEM_JSON: {"schema": {"$ref": "#/components/schemas/Problem"}}}
    return {status: {"description": HTTPStatus(status).phrase, "content": content} for status in statuses}


def extra_response(status: int, model: type, description: str) -> dict[int | str, dict[str, Any]]:
    """Return the `responses=` entry that declares an additional status with `model` as its body."""
    return {status: {"model": model, "description": description}}


def install(app: FastAPI) -> None:
    """Register the exception handlers that turn every error into a problem document."""
    for kind in (EdgoraError, RequestValidationError, HTTPException, Exception):
        app.add_exception_handler(kind, _handle_error)
