"""Convert between errors and problem documents (RFC 9457)."""

from http import HTTPStatus

import msgspec

from edgora.foundation.container_advice import adapted
from edgora.foundation.decoding import prepared
from edgora.wire.errors import (
    BadSignature,
    Conflict,
    EdgoraError,
    Forbidden,
    NoRoute,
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

_ERROR_CLASSES: dict[str, type[EdgoraError]] = {
    kind.code: kind for kind in (WireError, BadSignature, Forbidden, TooLarge, NotFound, Conflict, NoSpace, Unknown)
}
"""Error classes by code. `error_from_problem` handles the remaining codes itself."""
_MOVED = ("redirects the request", "use the address that it redirects to; usually that is https:// for http://")
_NO_SERVER = ("cannot reach it", "check that the server runs, and the address that the proxy forwards to")
_PROXY_REFUSALS: dict[int, tuple[str, str]] = {
    **dict.fromkeys((301, 302, 303, 307, 308), _MOVED),
    401: ("wants a login", "check the key in the URL, or write USER:PASSWORD@ before its host"),
    403: ("forbids the request", "check the key in the URL, or ask its operator to admit your address"),
    407: ("wants a user and password", "write USER:PASSWORD@ before the host in HTTP_PROXY"),
    413: ("refuses a request of this size", "raise its limit; in nginx, set `client_max_body_size 65m`"),
    429: ("limits the rate of requests", "try again later, or ask its operator for a higher limit"),
    502: _NO_SERVER,
    503: _NO_SERVER,
    504: ("gave up waiting for it", "raise its timeout; in nginx, set `proxy_read_timeout 300s`"),
}
"""What a proxy means by a status, and the cure. Our servers say the same only in a problem document."""


def problem_from_error(error: EdgoraError) -> Problem:
    return Problem(
        type=f"urn:edgora:problem:{error.code}",
        title=HTTPStatus(error.status).phrase,
        status=error.status,
        code=error.code,
        detail=error.detail,
        field=error.field,
        fix=error.fix and adapted(error.fix),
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
        return error_from_problem(msgspec.json.decode(body, type=prepared(Problem)))
    except msgspec.DecodeError, UnicodeDecodeError:
        detail, fix = f"{what}: HTTP {status}", None
        if status == NotFound.status:
            return NotFound(detail)
        if not what.startswith("HEAD ") and (refusal := proxy_refusal(status)) is not None:
            detail, fix = f"{detail}: {refusal[0]}", refusal[1]
        kind = TooLarge if status == TooLarge.status else Refused if status < 500 else Unavailable
        return kind(detail, field="proxy" if fix else None, fix=fix)


def or_no_route(error: EdgoraError) -> EdgoraError:
    """A server tells a missing resource from a missing route only by naming it."""
    return NoRoute(error.detail, fix=error.fix) if isinstance(error, NotFound) and not error.field else error


def is_from_stranger(status: int, body: bytes) -> bool:
    """Return whether a request to a node was refused by something else: a node says why in a problem document."""
    return status in {400, 404, 405} and b"urn:edgora:problem" not in body


def proxy_refusal(status: int) -> tuple[str, str] | None:
    """Return the cause and the cure of a status that came without the server's own kind of body, if proxies send it."""
    if status not in _PROXY_REFUSALS:
        return None
    cause, fix = _PROXY_REFUSALS[status]
    return f"a proxy in front of the server {cause}", fix
