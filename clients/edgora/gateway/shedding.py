"""Refuses the callers whom an overloaded gateway could not answer in time.

This comes before FastAPI reads a request's parameters, which would take a third of the gateway's time under overload.
"""

import math
from contextlib import suppress

from pydantic import TypeAdapter, ValidationError
from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from edgora.gateway.jobs import Jobs
from edgora.gateway.jobs.preferences import read_preferences
from edgora.gateway.problems import problem_of, problem_response
from edgora.wire.errors import Refused, TooMany

_FREE_POSTS = ("/v1/jobs/", "/v2/repository/")
"""All other POSTs start a job."""
_BOOL = TypeAdapter(bool)


class SheddingMiddleware:
    def __init__(self, app: ASGIApp, *, jobs: Jobs) -> None:
        self._app, self._jobs = app, jobs

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        app = self._app
        if scope.get("method") == "POST" and not scope["path"].startswith(_FREE_POSTS):
            request = Request(scope)
            try:
                self._jobs.check_wait(float(request.headers.get("content-length", math.inf)))
            except TooMany as error:
                if await self._would_join_queue(request):
                    app = problem_response(problem_of(error), scope["path"])
        await app(scope, receive, send)

    async def _would_join_queue(self, request: Request) -> bool:
        """A background job waits elsewhere, and a known key has its job."""
        with suppress(Refused, ValidationError):  # the route says what is wrong
            preferred = await read_preferences(request)
            waits = preferred.wait_s is None and _BOOL.validate_python(request.query_params.get("wait", True))
            return waits and not self._jobs.table.has_key(preferred.key)
        return False
