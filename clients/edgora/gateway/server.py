"""A gateway as a server in a running event loop."""

import asyncio
import errno
import importlib.metadata
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from fastapi import Depends, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.security import HTTPBearer
from pydantic import ValidationError
from starlette.exceptions import HTTPException
from starlette.middleware.cors import CORSMiddleware
from starlette.routing import Match

from edgora.adapters.net.web_server import WebServer
from edgora.client import Wallet
from edgora.gateway import embeddings, generation, health, inference, job_routes, routes
from edgora.gateway.access import AccessMiddleware
from edgora.gateway.answers import JOB_HEADERS
from edgora.gateway.catalogue import Catalogue
from edgora.gateway.channels import Channels
from edgora.gateway.document import completed
from edgora.gateway.fields import IGNORED_HEADER, TRUNCATED_HEADER
from edgora.gateway.jobs import Jobs
from edgora.gateway.jobs.folder import open_folder
from edgora.gateway.models import RUNTIME_HEADER, Models
from edgora.gateway.problems import problem_response
from edgora.gateway.settings import GatewaySettings
from edgora.gateway.shedding import SheddingMiddleware
from edgora.web.api_pages import api_pages
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.rest import Problem

_ABOUT = "Plain REST for Edgora. This gateway holds its owner's key: it seals each input, pays, and checks the result."
_LINKS = {
    "docs": "every request, to try out",
    "v1/programs": "what it runs",
    "v1/jobs": "what it has run",
    "v1/budget": "what it may still spend",
}
_METHODS = ("DELETE", "GET", "HEAD", "POST", "PUT")
_STOP_S = 10
"""How long a gateway that ends tries to cancel its tasks on the ledger."""


@asynccontextmanager
async def serve(
    settings: GatewaySettings,
    nodes: Sequence[str],
    wallet: Wallet,
    genesis_id: str | None = None,
    *,
    inside: bool = False,
) -> AsyncIterator[str]:
    """Serve until the block ends, and yield the URL. Port 0 picks a free one. Raises Refused."""
    with _listen(settings) as listener, open_folder(settings, wallet) as folder:
        channels_of = partial(Channels, by_default=settings.channels)
        jobs = Jobs(settings, folder, nodes, genesis_id, inside=inside, channels_of=channels_of)
        app = _build_app(settings, jobs, folder.catalogue)
        host = "127.0.0.1" if settings.host in {"0.0.0.0", "::"} else settings.host
        jobs.resume()
        settling = asyncio.create_task(jobs.keep_settling())
        async with AsyncExitStack() as last:
            try:
                last.push_async_callback((await WebServer.serve(app, listener, grace_s=1, has_websockets=False)).stop)
                yield f"http://{f'[{host}]' if ':' in host else host}:{listener.getsockname()[1]}"
            finally:
                settling.cancel()
                await jobs.close(_STOP_S)  # first, so that callers who wait get an answer


def _listen(settings: GatewaySettings) -> socket.socket:
    """The socket listens at once, so of two gateways that start together only one gets the port."""
    try:
        family = socket.AF_INET6 if ":" in settings.host else socket.AF_INET
        listener = socket.create_server((settings.host, settings.port), family=family)
    except OSError as error:
        address, fix = f"{settings.host}:{settings.port}", "give another with --listen"
        if error.errno == errno.EADDRINUSE:
            fix += "; `edgora up` and `edgora demo --serve` start a gateway of their own"
            raise Refused(f"{address} is taken", field="listen", fix=fix) from None
        raise Refused(f"{address} cannot be used: {error.strerror}", field="listen", fix=fix) from None
    # asyncio does this only for sockets that it made. Without it, an answer's body waits 40 ms behind its head.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener


def _build_app(settings: GatewaySettings, jobs: Jobs, catalogue: Catalogue) -> FastAPI:
    app = FastAPI(
        title="Edgora gateway",
        version=importlib.metadata.version("edgora"),
        description=_ABOUT,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        responses={"4XX": {"model": Problem, "description": "What is wrong, and what to do."}},
        # Only so that /docs has a field for the token. `AccessMiddleware` checks it.
        dependencies=[Depends(HTTPBearer(auto_error=False))] if settings.token else [],
    )
    app.include_router(api_pages(app.title, _ABOUT, _LINKS))
    models = Models(jobs.client, jobs.channels)
    for protocol in (routes, inference, embeddings):
        app.include_router(protocol.router(jobs, catalogue, models))
    app.include_router(job_routes.router(jobs))
    app.include_router(generation.router(jobs, is_play=settings.is_play))
    app.include_router(health.router(jobs))
    derived = app.openapi
    app.openapi = lambda: completed(derived())  # type: ignore[method-assign]  # FastAPI's way to extend it

    async def answer_error(request: Request, error: Exception) -> Response:
        response = problem_response(jobs.problem_of(error), request.scope["path"])
        if response.status_code == 405:
            response.headers["Allow"] = ", ".join(method for method in _METHODS if takes(request, method))
        return response

    def takes(request: Request, method: str) -> bool:
        is_routed = any(route.matches({**request.scope, "method": method})[0] is Match.FULL for route in app.routes)
        return is_routed or (method == "HEAD" and takes(request, "GET"))  # see `ConditionsMiddleware`

    for kind in (EdgoraError, RequestValidationError, ValidationError, HTTPException, Exception):
        app.add_exception_handler(kind, answer_error)
    app.add_middleware(SheddingMiddleware, jobs=jobs)
    app.add_middleware(AccessMiddleware, settings=settings)
    if settings.origins:  # outermost, because a browser's preflight carries no token
        app.add_middleware(
            CORSMiddleware,
            allow_origins=settings.origins,
            allow_methods=["*"],
            allow_headers=["*"],
            expose_headers=[
                *JOB_HEADERS,
                RUNTIME_HEADER,
                IGNORED_HEADER,
                TRUNCATED_HEADER,
                inference.JSON_LENGTH,
                "Accept-Ranges",
                "Content-Range",
                "ETag",
                "Location",
                "Retry-After",
                "X-Should-Retry",
            ],
        )
    return app
