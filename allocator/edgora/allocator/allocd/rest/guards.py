"""Who may call an allocator: the gateway's guards, set by environment variables."""

import os

from fastapi import FastAPI, Response
from starlette.middleware.cors import CORSMiddleware

from edgora.adapters.net.access import Access, GuardMiddleware, NoToken
from edgora.adapters.net.idempotency_key import REPLAYED_HEADER
from edgora.allocator.access_token import TOKEN_VARIABLE, read_token
from edgora.web.own_hosts import NAMES_FIX, NAMES_VARIABLE, ORIGINS_VARIABLE, OwnHosts, named_origins
from edgora.web.problems import problem, problem_response
from edgora.wire.errors import Refused
from edgora.wire.urls import is_loopback


def read_access(host: str) -> Access:
    """Return the rules for an allocator that listens on `host`. Raises Refused for a bad origin or token.

    Beyond loopback it answers to any name until its operator lists some, because a cluster's names are not ours.
    """
    names = os.environ.get(NAMES_VARIABLE, "").replace(",", " ").split()
    return Access(
        hosts=OwnHosts("allocator", NAMES_FIX, names, not is_loopback(host), named_origins()),
        origin_fix=f"if the page is yours, start the allocator with its address in {ORIGINS_VARIABLE}",
        token_variable=TOKEN_VARIABLE,
        token=read_token(),
        public_paths=("/readyz", "/metrics"),  # probes and Prometheus have no token
        has_any_name=not (names or is_loopback(host)),
    )


def add_guards(app: FastAPI, access: Access) -> None:
    app.state.access = access
    app.add_middleware(GuardMiddleware, access=access, refusal=_refusal)
    if access.hosts.origins:  # outermost, because a browser's preflight carries no token
        app.add_middleware(
            CORSMiddleware,
            allow_origins=list(access.hosts.origins),
            allow_methods=["*"],
            allow_headers=["*"],
            expose_headers=["Location", "Retry-After", REPLAYED_HEADER],
        )


def _refusal(error: Refused, _path: str) -> Response:
    return problem_response(problem(error), {"WWW-Authenticate": "Bearer"} if isinstance(error, NoToken) else None)
