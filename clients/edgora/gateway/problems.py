"""The gateway's own errors, and how an error looks in each of its three protocols."""

import errno
import logging
from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any

from fastapi.exceptions import RequestValidationError
from pydantic import ValidationError
from starlette.exceptions import HTTPException
from starlette.responses import JSONResponse, Response

from edgora.adapters.net.access import NoToken
from edgora.adapters.net.idempotency_key import KEY_HEADER, KeyReused
from edgora.client import NoResult, ProgramFailed, Untrusted
from edgora.gateway.spool import disk_full
from edgora.web.problems import WrongMethod
from edgora.wire.errors import Conflict, EdgoraError, NotFound, Refused, Unavailable
from edgora.wire.problems import problem_from_error
from edgora.wire.rest import Problem

__all__ = [
    "KEY_HEADER",
    "OPENAI_PATHS",
    "BeyondEnd",
    "Gone",
    "KeyReused",
    "OverLimit",
    "RequestLost",
    "RunFailed",
    "TaskLost",
    "cancelled",
    "ending",
    "is_unknown_to_nodes",
    "openai_error",
    "problem_of",
    "problem_response",
]

_log = logging.getLogger("edgora.gateway")
_OWN_PATHS = ("/v1/run", "/v1/programs", "/v1/jobs", "/v1/budget")
OPENAI_PATHS = ("/v1/embeddings", "/v1/models", "/v1/chat", "/v1/audio", "/v1/responses", "/v1/completions")
_FIELD_NAMES = dict.fromkeys(("FILE", "stdin", "photo"), "body") | {"budget": "limit"}
"""What the SDK's inputs are called in a request."""
_FAULTS_OF_THE_WORK = frozenset(("BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE"))


class Gone(Refused):
    """A result cannot be had any more without paying again."""

    code = "gone"
    status = 410

    def __init__(self, detail: str, *, field: str | None = None) -> None:
        super().__init__(detail, field=field, fix=f"to pay for it again, send it with a new {KEY_HEADER} or none")


class RequestLost(Refused):
    """A job cannot run from its stored request. A repeat with its key brings the request anew, and lets it go on."""

    code = Gone.code
    status = Gone.status

    def __init__(self, detail: str) -> None:
        super().__init__(detail, fix=f"send it again, with the same {KEY_HEADER} if it had one")


class OverLimit(Refused):
    code = "over_limit"
    status = 402


class RunFailed(Refused):
    """A program ran and was paid for, but did not end well."""

    code = ProgramFailed.code
    status = 422


class BeyondEnd(Refused):
    """A range of bytes that a file does not have."""

    status = 416


class _NodesLie(Unavailable):
    """To the SDK this is a bad signature, whose status a caller would take for a wrong token."""

    code = Untrusted.code
    status = 502


class TaskLost(Unavailable):
    """The platform has lost a job's task, for which the request is not to blame. To the SDK that is a refusal."""

    def __init__(self, detail: str) -> None:
        super().__init__(detail, field="task", fix="send it again")


class _LostUnpaid(TaskLost):
    """More nodes have said so than may lie, so a repeat cannot pay twice."""

    code = "task_lost"


def is_unknown_to_nodes(error: BaseException) -> bool:
    """Whether nodes lack something of a task, as while they start again. A model or file that a request names is not that."""
    return isinstance(error, NotFound) and error.field in {None, "id", "digest"}


def problem_of(error: BaseException) -> Problem:
    known: EdgoraError
    match error:
        case ProgramFailed():
            known = RunFailed(error.detail, fix=error.fix)
        case Untrusted():
            known = _NodesLie(error.detail, field=error.field, fix=error.fix)
        case NoResult() if error.reason not in _FAULTS_OF_THE_WORK:
            known = (_LostUnpaid if error.is_certain else TaskLost)(error.detail)
        case EdgoraError():
            known = error
        case OSError(errno=errno.ENOSPC | errno.EDQUOT):
            known = disk_full(error)
        case RequestValidationError() | ValidationError():
            known = _first_fault(error.errors())
        case HTTPException(status_code=405):
            known = WrongMethod("this path does not take that method", fix="/docs lists the requests")
        case HTTPException():
            known = NotFound("no such path", fix="/docs lists the requests")
        case _:
            _log.error("unexpected error", exc_info=error)
            known = EdgoraError("the gateway failed; its log says why")
    return replace(problem_from_error(known), field=_FIELD_NAMES.get(known.field or "", known.field))


def cancelled() -> Problem:
    return problem_of(Conflict("the job was cancelled"))


def ending() -> Unavailable:
    return Unavailable("the gateway is ending", fix="ask again when it is back")


def _first_fault(faults: Sequence[Any]) -> Refused:
    field = ".".join(str(part) for part in faults[0]["loc"] if part != "query") or "body"
    return Refused(f"{field}: {faults[0]['msg']}", field=field, fix="/docs says what it may be")


def _message(problem: Problem) -> str:
    return problem.detail if not problem.fix or problem.fix in problem.detail else f"{problem.detail}; {problem.fix}"


def openai_error(problem: Problem) -> dict[str, Any]:
    kind = "invalid_request_error" if problem.status < 500 else "server_error"
    code = "model_not_found" if (problem.code, problem.field) == (NotFound.code, "model") else problem.code
    named = f" ({code})" if code == "context_length_exceeded" else ""  # LangChain looks for it in the message
    return {"message": _message(problem) + named, "type": kind, "param": problem.field, "code": code}


def problem_response(problem: Problem, path: str, *, is_repeat_free: bool = False) -> Response:
    """Return the error in the form that the clients of this path show to their users.

    `is_repeat_free` says that the request has a key, under which a repeat goes on with the tasks that are paid.
    """
    headers = {} if problem.retry_after_s is None else {"Retry-After": str(problem.retry_after_s)}
    if problem.code == NoToken.code:
        headers["WWW-Authenticate"] = "Bearer"
    message = _message(problem)
    if path.startswith("/v2"):
        return JSONResponse({"error": message}, problem.status, headers)
    if path.startswith(OPENAI_PATHS):
        may_be_paid = problem.status >= 500 and not (is_repeat_free or problem.code == _LostUnpaid.code)
        if may_be_paid or problem.status == Conflict.status:  # OpenAI's clients would send both again, as new jobs
            headers["X-Should-Retry"] = "false"
        return JSONResponse({"error": openai_error(problem)}, problem.status, headers)
    document = asdict(problem)
    if path.startswith("/v1/") and not path.startswith(_OWN_PATHS):  # most likely, a client of OpenAI asks
        document["error"] = {"message": message, "type": "invalid_request_error", "param": None, "code": problem.code}
    return JSONResponse(document, problem.status, headers, "application/problem+json")
