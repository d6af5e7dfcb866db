"""Convert between errors and problem documents (RFC 9457)."""

from http import HTTPStatus

import msgspec

from edgora.wire.errors import (
    BadSignature,
    Conflict,
    EdgoraError,
    Forbidden,
    NoSpace,
    NotFound,
    Refused,
    RuleRefused,
    TooLarge,
    TooMany,
    Unavailable,
    Unknown,
    WireError,
)
from edgora.wire.rest import Problem

__all__ = ["error_from_problem", "error_from_response", "problem_from_error"]

_ERROR_CLASSES: dict[str, type[EdgoraError]] = {
    kind.code: kind for kind in (WireError, BadSignature, Forbidden, TooLarge, NotFound, Conflict, NoSpace, Unknown)
}
"""Error classes by code. `error_from_problem` handles the remaining codes itself."""


def problem_from_error(error: EdgoraError) -> Problem:
    return Problem(
        type=f"urn:edgora:problem:{error.code}",
        title=HTTPStatus(error.status).phrase,
        status=error.status,
        code=error.code,
        detail=error.detail,
        field=error.field,
        fix=error.fix,
        rule=error.rule if isinstance(error, RuleRefused) else None,
        retry_after_s=error.retry_after_s if isinstance(error, TooMany) else None,
    )


def error_from_problem(problem: Problem) -> EdgoraError:
    """Rebuild the error that a server reported. For an unknown code, the HTTP status decides the error class."""
    detail, field, fix = problem.detail, problem.field, problem.fix
    if problem.rule is not None:
        return RuleRefused(detail, rule=problem.rule, field=field, fix=fix)
    if problem.code == TooMany.code:
        return TooMany(detail, retry_after_s=problem.retry_after_s or 1, field=field, fix=fix)
    kind = _ERROR_CLASSES.get(problem.code, Refused if problem.status < 500 else Unavailable)
    return kind(detail, field=field, fix=fix)


def error_from_response(status: int, body: bytes, what: str) -> EdgoraError:
    """Return the error in an HTTP response. `what` names the request in a message that is built here.

    If the body is not a problem document, as for HEAD requests and proxy errors, the status decides the error class.
    """
    try:
        return error_from_problem(msgspec.json.decode(body, type=Problem))
    except (msgspec.DecodeError, UnicodeDecodeError):
        detail = f"{what}: HTTP {status}"
        if status == NotFound.status:
            return NotFound(detail)
        return Refused(detail) if status < 500 else Unavailable(detail)
