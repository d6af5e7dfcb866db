"""The REST API of the allocation service.

The service's worker reads rounds (allocations of open tasks to servers) from the bus, and its engine solves them.

GET /healthz   200 while the process is alive
GET /readyz    200 if the engine is ready and the bus is reachable; otherwise 503 with the state of both
GET /status    counters and the last round
GET /metrics   Prometheus metrics
POST /plan     takes a PlanRequest, sends each server its UEs' shares (computing speeds), and returns the RadioPlan
/papers        live decisions, as a node knows them (node_routes)
/jobs          long-running jobs, if the service was started with a jobs folder (jobs.routes)
/problems      likewise: draws, solves and scores at once (jobs.problem_routes)
"""

from collections.abc import Callable, Sequence

import msgspec
from fastapi import APIRouter, FastAPI, Request, Response
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, Counter, Gauge, Histogram, generate_latest

from edgora.allocator.allocd.jobs import Jobs
from edgora.allocator.allocd.jobs.routes import base_app
from edgora.allocator.allocd.node_routes import node_router
from edgora.allocator.allocd.planner import Planner
from edgora.allocator.allocd.rest.bodies import json_response, read_body
from edgora.allocator.allocd.rest.document import SCHEMAS, content, request_body, responses
from edgora.allocator.allocd.worker import WorkerStatus
from edgora.allocator.fleet.plan_messages import PlanRequest, RadioPlan, read_request
from edgora.ports.bus import Answer, Proposed
from edgora.wire.errors import Refused

MAX_REQUEST_OCTETS = 1_048_576
"""Maximum size of a plan request in bytes: about four times the size for 256 UEs and 64 servers."""
_USER = {
    "bits": 1e6,
    "fuel": 1e8,
    "output_bits": 1e4,
    "splittable": True,
    "clock": 10**8,
    "compute_w": 1,
    "power_w": 0.2,
}
_SERVER = {"speed": 10**9, "slots": 2, "uplink": 10**7, "bandwidth_hz": 1e7, "power_w": 10, "compute_w": 20}
_PLAN_EXAMPLES = {
    policy: {
        "policy": policy,
        "users": [{"ue": f"0x{i:040x}", "position_m": [100 * i, 50], **_USER} for i in (1, 2)],
        "servers": [{"id": 65_000 + i, "position_m": [300 * i, 0], **_SERVER} for i in (0, 1)],
    }
    for policy in ("tcr:dashf", "dpe:daur")
}
"""No platform has these servers, so trying an example changes no live shares."""


class Metrics:
    """The Prometheus metrics of one worker. Pass `observe` to the worker as its callback."""

    def __init__(self, policy: str, node: int) -> None:
        self.registry = CollectorRegistry()
        self._labels = {"policy": policy, "node": str(node)}
        names = list(self._labels)
        self._answers = Counter(
            "edgora_allocd_answers",
            "Rounds answered, by outcome: proposed or the reason's code.",
            [*names, "outcome"],
            registry=self.registry,
        )
        self._seconds = Histogram(
            "edgora_allocd_solver_seconds",
            "Wall seconds from a round to its proposal.",
            names,
            buckets=(0.005, 0.01, 0.02, 0.04, 0.06, 0.1, 0.15, 0.25, 0.5, 1.0),
            registry=self.registry,
        )
        self._ready = Gauge("edgora_allocd_ready", "1 while rounds can be served.", names, registry=self.registry)

    def observe(self, answer: Answer) -> None:
        if isinstance(answer, Proposed):
            self._answers.labels(**self._labels, outcome="proposed").inc()
            self._seconds.labels(**self._labels).observe(answer.allocation.solver_ms / 1000.0)
        else:
            self._answers.labels(**self._labels, outcome=answer.reason.code).inc()

    def exposition(self, *, ready: bool) -> bytes:
        self._ready.labels(**self._labels).set(ready)
        return generate_latest(self.registry)


def create_app(
    status: Callable[[], WorkerStatus],
    metrics: Metrics,
    planner: Planner,
    jobs: Jobs | None = None,
    nodes: Sequence[str] = (),
) -> FastAPI:
    """Create the application that serves a worker's status and metrics, the planner, and optionally the jobs.

    `nodes` are the URLs at which it asks for live decisions.
    """
    router = APIRouter(tags=["service"])

    @router.get("/readyz", responses={503: content({"type": "object"})})
    async def readyz(response: Response) -> dict[str, object]:
        current = status()
        response.status_code = 200 if current.ready else 503
        return {"ready": current.ready, "engine": current.engine_ready, "bus": current.bus_problem or "reached"}

    @router.get("/status")
    async def state() -> dict[str, object]:
        current = status()
        return {
            **msgspec.to_builtins(current),
            "ready": current.ready,
            "plans": planner.plans,
            "plan_fallbacks": planner.fallbacks,
            "last_plan": None if planner.last is None else (planner.last.fallback or planner.last.status),
        }

    @router.get("/metrics", response_class=Response, responses={200: content({"type": "string"}, "text/plain")})
    async def exposition() -> Response:
        return Response(metrics.exposition(ready=status().ready), media_type=CONTENT_TYPE_LATEST)

    @router.post(
        "/plan",
        response_class=Response,
        responses=responses(200, RadioPlan, 400, 404, 408, 413, 429),
        openapi_extra=request_body(SCHEMAS.of(PlanRequest), _PLAN_EXAMPLES),
    )
    async def plan(request: Request) -> Response:
        """Plan a fleet's radio and computing shares. The servers that it names then pace live tasks by them."""
        # Without the guards, any web page open on this machine could change the shares.
        if "origin" in request.headers and not hasattr(request.app.state, "access"):
            raise Refused("a page of a browser cannot ask for plans", field="header.Origin")
        radio_plan = await planner.plan(read_request(await read_body(request, MAX_REQUEST_OCTETS, "a plan request")))
        return json_response(radio_plan)

    return base_app("Edgora allocator", jobs, node_router(nodes), router)
