"""The web server of the board, a platform's live page: static files, /board.json, models and, if enabled, fault injection.

/board.json configures the page and lists the nodes, from which all data on the page comes, through the board's relay.
The Content-Security-Policy allows scripts, styles and images only from the board, and connections only to the board and
to the servers that it does not relay. Requests with a foreign Host header are refused,
which prevents DNS rebinding.

Run it with `edgora board`, or with `python -m edgora.board.app` from a process manager.
"""

import argparse
import asyncio
import importlib.metadata
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
import segno
from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.cors import CORSMiddleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.adapters.faults.http_faults import HttpFaults
from edgora.adapters.net.http_relay import HttpRelay
from edgora.adapters.net.web_server import run_web_server
from edgora.allocator import papers
from edgora.board.faults import fault_routes
from edgora.board.kernels import shipped_kernels
from edgora.board.lie_show import LieShow
from edgora.board.models import ServedModels, model_routes
from edgora.board.nodes import BoardNode, BoardNodes
from edgora.board.problems import answer_problem
from edgora.board.relay import calls_route, relay_route, solver_route
from edgora.board.settings import BoardSettings, proxy_names, proxy_origins
from edgora.board.trainings import trainings_route
from edgora.foundation.stopping import cancel_and_wait
from edgora.web.own_hosts import NAMES_FIX, OwnHosts, OwnHostsMiddleware, named_origins
from edgora.wire.errors import EdgoraError, NotFound, Refused
from edgora.wire.urls import NOT_A_NODE_FIX

STATIC = Path(__file__).parent / "static"
JS_CLIENT_FOLDER = Path(__file__).parent.parent / "js"
"""The folder of the JavaScript client, which is served at /static/edgora."""
VERSION = importlib.metadata.version("edgora")
_SECURITY_HEADERS = {
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "X-Frame-Options": "DENY",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(self), geolocation=(), microphone=(self)",
}
_REVALIDATE = "no-cache"
"""Browsers may cache files but must revalidate them, so a board update shows at the next page load."""


def content_security_policy(urls: Sequence[str]) -> str:
    """Return the Content-Security-Policy for a page that connects to the nodes at `urls`."""
    return "; ".join(
        (
            "default-src 'none'",
            "script-src 'self' 'wasm-unsafe-eval'",  # kernels run in the page, too
            "style-src 'self'",
            "img-src 'self' data: blob:",
            " ".join(("connect-src 'self'", *urls, *(f"ws{url.removeprefix('http')}" for url in urls))),
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
        )
    )


class _SecurityHeaders:
    """ASGI middleware that adds the security headers to every response."""

    def __init__(self, app: ASGIApp, *, node_origins: Callable[[], Sequence[str]]) -> None:
        """`node_origins` returns the other origins that the page may currently connect to."""
        self._app = app
        self._node_origins = node_origins

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in _SECURITY_HEADERS.items():
                    headers[name] = value
                headers["Content-Security-Policy"] = content_security_policy(self._node_origins())
                headers.setdefault("Cache-Control", _REVALIDATE)
            await send(message)

        await self._app(scope, receive, send_with_headers)


class _SharedFiles:
    """ASGI middleware that lets the pages of `origins` read the JavaScript client and the models, and nothing else."""

    def __init__(self, app: ASGIApp, *, origins: Sequence[str]) -> None:
        self._app = app
        self._shared = CORSMiddleware(app, allow_origins=origins) if origins else app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_shared = scope["type"] == "http" and scope["path"].startswith(("/static/edgora/", "/models/"))
        await (self._shared if is_shared else self._app)(scope, receive, send)


class _OwnFilesCompressed:
    """ASGI middleware that compresses all but what the board relays: that is small, a stream, or encrypted."""

    def __init__(self, app: ASGIApp) -> None:
        self._app, self._compressed = app, GZipMiddleware(app, compresslevel=6)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await (self._app if scope.get("path", "").startswith("/nodes/") else self._compressed)(scope, receive, send)


def build_board(
    settings: BoardSettings,
    nodes: BoardNodes,
    faults: Sequence[BaseRoute] = (),
    allocator: Callable[[], str] | None = None,
) -> Starlette:
    """Build the board's application. `faults` holds the fault panel's routes, if the scenario allows faults.

    `allocator` returns the URL of one that starts after the board, in place of `settings.allocator`.
    """
    static = StaticFiles(directory=STATIC)
    kernels = shipped_kernels()
    questions = papers.outside_descriptions()
    shelf = ServedModels(settings.models)
    relay = HttpRelay()
    allocator_url = allocator or (lambda: settings.allocator)
    phone_link = None
    if settings.phones_url:
        phone_link = {
            "url": settings.phones_url,
            "code": segno.make_qr(settings.phones_url).svg_data_uri(scale=8, light="white"),
        }

    async def page(request: Request) -> Response:
        return await static.get_response("index.html", request.scope)

    async def board_json(request: Request) -> Response:
        listed_nodes = nodes.nodes
        if settings.certificate:  # a phone reaches no other origin
            listed_nodes = tuple(
                BoardNode(index=n.index, url=f"{request.base_url}nodes/{n.index}") for n in listed_nodes
            )
        document = {
            "version": VERSION,
            "scenario": settings.scenario,
            "nodes": listed_nodes,
            "relayed": sorted(nodes.relayed),
            "allocator": bool(allocator_url()),
            "faults": bool(faults),
            "shows_lies": nodes.lies_on_request,
            "development": nodes.development,
            "kernels": kernels,
            "papers": questions,
            "models": shelf.listing(),
            "models_fix": shelf.fix(),
            "phones": phone_link,
            "rivals": settings.rivals,
            "chain_rpc": settings.chain_rpc,
        }
        return Response(
            msgspec.json.encode(document), media_type="application/json", headers={"Cache-Control": "no-store"}
        )

    async def healthz(_: Request) -> Response:
        return Response(msgspec.json.encode({"ok": True, "detail": "up"}), media_type="application/json")

    async def not_a_node(request: Request) -> Response:
        fix = f"give the URL of a node: --node {nodes.nodes[0].url}" if nodes.nodes else NOT_A_NODE_FIX
        raise NotFound(f"{request.base_url} is the platform's page, not a node", field="node", fix=fix)

    lies = LieShow(settings, nodes)

    @asynccontextmanager
    async def lifespan(_: Starlette) -> AsyncIterator[None]:
        discovery = asyncio.create_task(nodes.run())
        try:
            yield
        finally:
            await cancel_and_wait(discovery)
            await lies.close()
            await relay.close()

    def node_origins() -> list[str]:
        """Return the origins that the page connects to besides the board's."""
        return [] if settings.certificate else [node.url for node in nodes.nodes if node.index not in nodes.relayed]

    names = {settings.host, *proxy_names()} - {"0.0.0.0", "::"}  # these mean "all interfaces" and name no host
    hosts = OwnHosts("board", NAMES_FIX, names, origins=proxy_origins())
    return Starlette(
        routes=[
            Route("/", page),
            Route("/board.json", board_json),
            Route("/healthz", healthz),
            Route("/v1/{resource:path}", not_a_node),
            trainings_route(),
            *model_routes(shelf),
            *faults,
            *lies.routes(),
            relay_route(nodes, relay),
            calls_route(nodes, relay),
            solver_route(allocator_url, relay),
            Mount("/static/edgora", StaticFiles(directory=JS_CLIENT_FOLDER)),
            Mount("/static", static),
        ],
        middleware=[
            Middleware(_SecurityHeaders, node_origins=node_origins),
            Middleware(OwnHostsMiddleware, hosts=hosts),
            Middleware(_SharedFiles, origins=named_origins()),
            Middleware(_OwnFilesCompressed),
        ],
        exception_handlers={HTTPException: answer_problem, EdgoraError: answer_problem},
        lifespan=lifespan,
    )


def run_board(settings: BoardSettings) -> None:
    """Serve until SIGINT or SIGTERM."""
    panel = fault_routes(HttpFaults(settings.faults)) if settings.faults else ()
    app = build_board(settings, BoardNodes(settings), panel)
    run_web_server(app, (settings.host, settings.port), grace_s=2, certificate=settings.certificate)


def parse_listen_address(text: str) -> tuple[str, int]:
    """Parse HOST:PORT into host and port. Raises Refused if the text is malformed."""
    host, colon, port = text.rpartition(":")
    if not (colon and host and port.isascii() and port.isdigit() and int(port) <= 65_535):
        raise Refused(f"{text!r} is not of the form host:port", field="listen", fix="give --listen 127.0.0.1:8080")
    return host.strip("[]"), int(port)


def main(arguments: list[str] | None = None) -> int:
    """Run the board. Return the exit status: 0 after a signal, 2 if the start is refused, 1 for other errors."""
    parser = argparse.ArgumentParser(prog="edgora.board.app", description="Serve a live web page of the platform.")
    parser.add_argument("--node", action="append", default=[], help="base URL of a node; repeat for more nodes")
    parser.add_argument("--listen", default="127.0.0.1:8080", help="host:port to listen on")
    parser.add_argument("--scenario", default="", help="name shown on the page")
    parser.add_argument("--inside", action="store_true", help="the node URLs are internal to the deployment")
    parser.add_argument("--faults", default="", help="base URL of the fault sidecar; enables the fault panel")
    parser.add_argument("--model", action="append", default=[], help="classify, detect, embed, or a model's folder")
    parser.add_argument("--chain-rpc", default="", help="URL of the chain that the page offers to add to a wallet")
    parser.add_argument("--allocator", default="", help="base URL of the allocator on which visitors try solvers")
    parser.add_argument("--phones", default="", help="URL at which phones open the page; shown as a QR code")
    parser.add_argument("--certificate", type=Path, help="PEM file with key and certificate; enables TLS, for phones")
    options = parser.parse_args(sys.argv[1:] if arguments is None else arguments)
    try:
        host, port = parse_listen_address(options.listen)
        settings = BoardSettings(
            nodes=tuple(options.node),
            inside=options.inside,
            host=host,
            port=port,
            scenario=options.scenario,
            faults=options.faults,
            phones_url=options.phones,
            certificate=options.certificate,
            models=tuple(options.model),
            chain_rpc=options.chain_rpc,
            allocator=options.allocator,
        )
        run_board(settings)
    except EdgoraError as error:
        sys.stderr.write(f"{error.detail}\n" + (f"{error.fix}\n" if error.fix else ""))
        return 2 if isinstance(error, Refused) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
