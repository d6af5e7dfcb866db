"""Routes for health, readiness, metrics and device positions, and the faucet of development chains."""

from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from typing import Annotated

from fastapi import APIRouter, Query, Request, Response

from edgora.node.api.routes.lazy import lazy_router
from edgora.node.serving.development import Faucet, Positions
from edgora.node.serving.roll_call import RollCall
from edgora.node.view.resources import unhex
from edgora.web.pages import page_if_asked
from edgora.web.parameters import Cursor, IdempotencyKey, OptionalLimit
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.errors import Forbidden, NotFound

_METRICS_MEDIA_TYPE = "text/plain; version=0.0.4; charset=utf-8"

_OrderId = Annotated[str, Query(max_length=64, description="Any random text. An order with the same id is paid once.")]
_SeriesNames = Annotated[
    tuple[str, ...], Query(alias="name[]", max_length=64, description="Only the series with these names.")
]
_Voting = Annotated[
    bool, Query(description="Count the node as ready only while it votes, as a disruption budget must.")
]


def router(
    check_readiness: Callable[[], Awaitable[rest.Health]],
    render_metrics: Callable[[Sequence[str]], Awaitable[bytes]],
    faucet: Faucet | None,
    installers: Sequence[Callable[[str], rest.Installation | None]] = (),
    *,
    now_ms: Callable[[], int] = lambda: 0,
    development: bool = False,
    why_not_voting: Callable[[], Awaitable[str]] | None = None,
) -> APIRouter:
    """Build the operations routes. On a `development` chain, a node may have a `faucet`."""
    routes = lazy_router(tags=["operations"])
    positions = Positions(now_ms)

    @routes.get("/healthz")
    async def healthz() -> rest.Health:
        """Whether the process is up."""
        return rest.Health(ok=True, detail="up")

    @routes.get("/readyz", responses={503: {"model": rest.Health, "description": "not ready"}})
    async def readyz(response: Response, voting: _Voting = False) -> rest.Health:
        """Whether this node is ready: it has an active view and no alarm, sees the chain, and lags by few blocks."""
        health = await check_readiness()
        if health.ok and voting and why_not_voting and (cause := await why_not_voting()):
            health = rest.Health(ok=False, detail=cause)
        response.status_code = 200 if health.ok else 503
        return health

    @routes.get(
        "/metrics",
        response_class=Response,
        responses={200: {"content": {"text/plain": {"schema": {"type": "string"}}}}},
        name="metrics",
    )
    async def get_metrics(names: _SeriesNames = ()) -> Response:
        """This node's metrics in the Prometheus text format."""
        return Response(await render_metrics(names), headers={"Content-Type": _METRICS_MEDIA_TYPE})

    # A fleet is a set of simulated UEs. They "follow" a research paper if they use its method.
    @routes.get("/v1/positions")
    async def list_positions(cursor: Cursor = None, limit: OptionalLimit = None) -> rest.PositionList:
        """The devices' positions and the papers that they follow, as a fleet reported them. They are not on the ledger."""
        known = positions.list()
        # Pages follow the start of the address, because each report reorders the list.
        items, next_cursor = page_if_asked(known.items, lambda item: int(item.ue[:12], 16), cursor, limit)
        return rest.PositionList(items=items, parts=known.parts, cursor=next_cursor, silent=known.silent)

    @routes.put("/v1/dev/positions", responses=errors(404, 413))
    async def tell_positions(report: rest.PositionReport) -> rest.PositionList:
        """Report the devices' positions and the papers that they follow, for the board. On development chains only."""
        if faucet is None and not development:
            raise NotFound("this is not a development chain", fix="nothing needs positions of devices: leave them out")
        return positions.update(report)

    def no_faucet(fix: str) -> NotFound:
        if development:
            return NotFound("this node has no faucet", fix=f"ask one whose /v1/info says `development`, or {fix}")
        return NotFound("this is not a development chain", fix=fix)

    @routes.post("/v1/dev/faucet", responses=errors(404, 409, 413, 504), name="faucet")
    async def use_faucet(
        order: rest.FaucetOrder, id: _OrderId = "", idempotency_key: IdempotencyKey = None
    ) -> rest.FaucetReceipt:
        """Deposit play money for an address. On development chains only."""
        if faucet is None:
            raise no_faucet("deposit with a transaction of your own: depositFor(address)")
        return await faucet.give(order, id, idempotency_key)

    @routes.post("/v1/dev/coins", status_code=204, responses=errors(404, 413, 504))
    async def top_up_wallet(order: rest.FaucetOrder) -> None:
        """Fill a wallet up to so much play money, with which it can deposit by itself. On development chains only."""
        if faucet is None:
            raise no_faucet("send ether from another wallet")
        await faucet.top_up(order)

    @routes.post("/v1/dev/runtimes/{name}", responses=errors(404))
    async def install_runtime(name: str) -> rest.Installation:
        """Have the node of a local platform install a runtime. Ask again to see how far it is."""
        if (installation := next(filter(None, (request(name) for request in installers)), None)) is None:
            raise NotFound("this node does not install that runtime on request", fix="ask its operator")
        return installation

    return routes


def lie_router(false_outputs: MutableMapping[bytes, bytes] | None) -> APIRouter:
    """Build the route for the board's show of a lie. Without `false_outputs`, which takes them by account, it refuses."""
    routes = lazy_router(tags=["operations"])

    @routes.put("/v1/dev/lie", status_code=204, responses=errors(403, 404, 413))
    async def order_lie(order: rest.LieOrder, request: Request) -> None:
        """Have this server lie about one verified task, and be fined. On development chains that allow faults only."""
        if false_outputs is None:
            fix = "set `allowed = true` under [faults] in the scenario; never where money is real"
            raise NotFound("only a node of a development chain whose scenario allows faults lies on request", fix=fix)
        if "origin" in request.headers:
            raise Forbidden("no web page may ask for a lie", field="Origin", fix="use the board's button")
        false_outputs[unhex(order.ue, "ue")] = unhex(order.output, "output")

    return routes


def tolerance_router(roll_call: RollCall) -> APIRouter:
    """Build the route for the health of the whole consortium."""
    routes = lazy_router(tags=["operations"])

    @routes.get("/v1/tolerance", responses=errors(503))
    async def get_tolerance() -> rest.Tolerance:
        """How many more validators may fail. The node asks each of them whether it votes."""
        return await roll_call.tolerance()

    return routes
