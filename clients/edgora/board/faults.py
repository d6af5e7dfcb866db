"""The board's two routes for injecting faults into nodes and healing them.

    GET  /faults   {"nodes": [{"index": 0, "state": "up", "lie": null, "since_ms": ...}, ...]}
    POST /faults   {"node": 0, "act": "kill|pause|cut|lie|heal",
                    "lie": "equivocate|false_allocation|false_result|..."}

The routes exist only if the scenario allows faults. POST has two defences against cross-site request forgery: it
requires a custom header, which forces a CORS preflight, and it checks the Origin header.

With containers, the sidecar `edgora faults` serves the same routes to the board (`fault_service`).
"""

from urllib.parse import urlsplit

import msgspec
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from edgora.board.problems import answer_problem
from edgora.board.settings import proxy_origins
from edgora.foundation.decoding import prepared
from edgora.ports.faults import FaultList, FaultOrder, Faults
from edgora.web.own_hosts import OwnHosts, OwnHostsMiddleware
from edgora.wire.errors import EdgoraError, Forbidden, Refused, TooLarge

HEADER = "X-Edgora-Board"
"""The header that every POST must set to 1. The board's page sets it, and scripts must set it too."""
_MAX_ORDER_OCTETS = 1_024
_order_decoder = msgspec.json.Decoder(prepared(FaultOrder))


def fault_routes(faults: Faults) -> list[Route]:
    """Return the fault routes, to be passed to `build_board`."""

    async def list_faults(_: Request) -> Response:
        return json_response(FaultList(nodes=tuple(await faults.nodes())))

    async def apply_fault(request: Request) -> Response:
        require_same_origin(request)
        return json_response(await faults.act(await _read_order(request)))

    return [Route("/faults", list_faults, methods=["GET"]), Route("/faults", apply_fault, methods=["POST"])]


def fault_service(faults: Faults, names: list[str]) -> Starlette:
    """Build the sidecar's application. It answers only requests whose Host header is in `names`."""

    async def healthz(_: Request) -> Response:
        return json_response({"ok": True, "detail": "up"})

    return Starlette(
        routes=[Route("/healthz", healthz), *fault_routes(faults)],
        middleware=[
            Middleware(
                OwnHostsMiddleware,
                hosts=OwnHosts("service", "start it with that name in --name", names, has_loopback=False),
            )
        ],
        exception_handlers={HTTPException: answer_problem, EdgoraError: answer_problem},
    )


def json_response(document: object) -> Response:
    return Response(msgspec.json.encode(document), media_type="application/json", headers={"Cache-Control": "no-store"})


def require_same_origin(request: Request) -> None:
    """Raise Forbidden if the request lacks `HEADER` or comes from a page of another origin."""
    if request.headers.get(HEADER) != "1":
        raise Forbidden(f"{HEADER} is missing", field=HEADER, fix=f"send the header {HEADER}: 1")
    origin = request.headers.get("origin")
    if origin is None:
        return  # not a browser: browsers send Origin with every POST
    if origin in proxy_origins():
        return
    origin_url = urlsplit(origin)
    if (origin_url.scheme, origin_url.netloc) != (request.url.scheme, request.headers.get("host")):
        raise Forbidden(f"a page of {origin} may not give orders here", field="Origin", fix="use the board's own page")


async def _read_order(request: Request) -> FaultOrder:
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > _MAX_ORDER_OCTETS:
            raise TooLarge(f"a fault order has at most {_MAX_ORDER_OCTETS} bytes", field="body")
    try:
        return _order_decoder.decode(bytes(body))
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        sentence, _, path = str(error).partition(" - at ")  # msgspec writes: Expected `int` - at `$.node`
        field = path.strip("`$.") or "body"
        raise Refused(
            f"{field}: {sentence}", field=field, fix='send {"node": 0, "act": "kill|pause|cut|lie|heal"}'
        ) from None
