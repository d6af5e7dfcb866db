"""The gateway's routes for operators: /healthz, /readyz and /metrics."""

from collections import Counter
from typing import get_args

from fastapi import APIRouter, Response
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, Gauge, generate_latest

from edgora.gateway.jobs import Jobs, JobState
from edgora.wire.rest import Health


def router(jobs: Jobs) -> APIRouter:
    routes = APIRouter(include_in_schema=False)

    @routes.get("/healthz")
    async def healthz() -> dict[str, bool]:
        return {"ok": True}

    @routes.get("/readyz")
    async def readyz(response: Response) -> Health:
        if (trouble := await jobs.quorum.trouble()) is None:
            return Health(ok=True, detail="a node answers, and has a quorum")
        response.status_code = 503
        return Health(ok=False, detail=trouble.detail)

    @routes.get("/metrics")
    async def metrics() -> Response:
        registry, budget = CollectorRegistry(), jobs.budget
        for name, meaning, value in (
            ("ready", "1 if a node answers, and has a quorum", await jobs.quorum.trouble() is None),
            ("limit_wei", "The spending limit", budget.limit),
            ("spent_wei", "What counts against the limit", budget.spent),
            ("held_wei", "The most that unfinished tasks can cost", budget.held),
            ("unfetched_bytes", "The room that unfetched results take", jobs.table.unfetched_bytes),
        ):
            Gauge(f"edgora_gateway_{name}", meaning, registry=registry).set(value)
        counts = Counter(job.state for job in jobs.table.summaries())
        by_state = Gauge("edgora_gateway_jobs", "The jobs that the gateway keeps", ["state"], registry=registry)
        for state in get_args(JobState):
            by_state.labels(state).set(counts[state])
        return Response(generate_latest(registry), media_type=CONTENT_TYPE_LATEST)

    return routes
