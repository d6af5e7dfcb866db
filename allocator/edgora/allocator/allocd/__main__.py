"""Command line of the allocation service: run a policy for one node, accept long-running jobs, or both.

    python -m edgora.allocator.allocd --redis URL --node I --policy NAME [--solve-ms N] [--jobs DIR]
    python -m edgora.allocator.allocd --jobs DIR

The first form talks to the node over a bus: Redis streams, or the embedded one of `edgora up`. The exit code is 0 after
SIGINT or SIGTERM, 1 after a failure, and 2 for bad usage or a policy that cannot be served.
"""

import argparse
import asyncio
import os
import socket
import sys
from collections.abc import Coroutine
from pathlib import Path
from typing import Any

from edgora.foundation.gc_at_start import collect_seldom

if __name__ == "__main__":
    collect_seldom()

from fastapi import FastAPI

from edgora.adapters.bus.selection import open_bus
from edgora.adapters.net.web_server import WebServer
from edgora.allocator.allocd.app import Metrics, create_app
from edgora.allocator.allocd.crew import Assignment, Crew
from edgora.allocator.allocd.engine import ProcessEngine
from edgora.allocator.allocd.jobs import Jobs, Limits
from edgora.allocator.allocd.jobs.routes import create_jobs_app
from edgora.allocator.allocd.planner import Planner, PlanProcess
from edgora.allocator.allocd.rest.guards import add_guards, read_access
from edgora.allocator.allocd.worker import SOLE_NODE, AllocatorWorker
from edgora.foundation.stopping import stop_on_signal
from edgora.telemetry import logs
from edgora.telemetry.tracing import from_environment, open_tracing
from edgora.wire.errors import EdgoraError, Refused

_MIN_MEMORY_MB = 256
"""Lowest allowed --jobs-memory-mb. A job's libraries alone need this much."""


def _parse_arguments(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m edgora.allocator.allocd",
        description="Run an allocation policy for one node, accept long-running jobs, or both.",
    )
    parser.add_argument(
        "--redis", metavar="URL", help="Redis server of the node's bus, as redis://host:port/0; or EDGORA_REDIS_URL"
    )
    parser.add_argument("--prefix", default="edgora", help="prefix of the Redis stream names")
    parser.add_argument("--node", type=int, help="server id of the node")
    parser.add_argument(
        "--node-url", action="append", default=[], metavar="URL", help="a node to ask for live decisions; repeatable"
    )
    parser.add_argument("--policy", help="policy to run, named as in a scenario: SOLVER, PAPER:SOLVER or module:object")
    parser.add_argument(
        "--sole",
        metavar="POLICY",
        help="a scenario's `policy`: node 0 runs it, others while node 0 does not, and --policy only proposes grants",
    )
    parser.add_argument(
        "--known",
        action="append",
        default=[],
        metavar="POLICY",
        help="a user's policy to run if a quorum prefers it; repeatable",
    )
    parser.add_argument("--solve-ms", type=int, metavar="N", help="upper limit on a round's time budget, in ms")
    parser.add_argument(
        "--floor-bps",
        type=int,
        default=10_000,
        help="the market's floor_bps: minimum value of a proposal, in 1/10,000 of the greedy plan's value",
    )
    parser.add_argument("--seed", type=int, default=0, help="random seed of the policy")
    parser.add_argument(
        "--allocation",
        default="",
        help="user-defined policies that POST /plan may run, as a comma-separated list of PAPER:module:object",
    )
    parser.add_argument("--host", default="127.0.0.1", help="address that the REST API listens on")
    parser.add_argument("--port", type=int, default=8190, help="port that the REST API listens on")
    parser.add_argument(
        "--listen-fd", type=int, metavar="FD", help="inherited socket that listens on that port already"
    )
    parser.add_argument("--jobs", type=Path, metavar="DIR", help="accept long-running jobs and store them in DIR")
    limits = Limits()
    parser.add_argument(
        "--jobs-running", type=int, default=limits.running, metavar="N", help="maximum number of jobs that run at once"
    )
    parser.add_argument(
        "--jobs-memory-mb", type=int, default=limits.memory_mb, metavar="N", help="memory limit of each job, in MiB"
    )
    settings = parser.parse_args(arguments)
    if settings.redis is None and settings.node is not None:  # any user of a machine can read a process's arguments
        settings.redis = os.environ.get("EDGORA_REDIS_URL")
    node_options = [settings.redis is not None, settings.node is not None, settings.policy is not None]
    jobs_only = settings.jobs is not None and not any(node_options)
    if not (all(node_options) or jobs_only):
        parser.error("give --redis, --node and --policy to serve a node, or --jobs alone to take jobs")
    if settings.jobs_running < 1 or settings.jobs_memory_mb < _MIN_MEMORY_MB:
        parser.error(f"--jobs-running must be at least 1, --jobs-memory-mb at least {_MIN_MEMORY_MB}")
    return settings


async def serve(settings: argparse.Namespace) -> None:
    """Run the service until SIGINT or SIGTERM. Raises EdgoraError."""
    access, jobs = read_access(settings.host), None
    if settings.jobs is not None:
        jobs = Jobs(settings.jobs, Limits(running=settings.jobs_running, memory_mb=settings.jobs_memory_mb))
        await jobs.open()
        if settings.redis is None:
            app = create_jobs_app(jobs)
            add_guards(app, access)
            await _serve_until_signal(settings, app, jobs)
            return
    bus = open_bus(settings.redis, settings.prefix)
    tracing = open_tracing("allocator", str(settings.node), from_environment(os.environ))
    metrics = Metrics(settings.sole if settings.sole and settings.node == SOLE_NODE else settings.policy, settings.node)

    def make_worker(assignment: Assignment) -> AllocatorWorker:
        role, policy, floor_bps = assignment
        engine = ProcessEngine(policy, seed=settings.seed, floor_bps=floor_bps, sole=role == "sole")
        return AllocatorWorker(
            bus,
            settings.node,
            engine,
            solve_ms=settings.solve_ms,
            consumer=f"{socket.gethostname()}-{os.getpid()}",
            observe=metrics.observe,
            tracing=tracing,
            role=role,
            describe=engine.describe,
        )

    crew = Crew(
        bus,
        settings.node,
        make_worker,
        policy=settings.policy,
        floor_bps=settings.floor_bps,
        sole=settings.sole or "",
        known=settings.known,
    )
    plans = PlanProcess()
    planner = Planner(bus, plans.solve, own=settings.allocation)
    app = create_app(crew.status, metrics, planner, jobs, settings.node_url)
    add_guards(app, access)
    try:
        await _serve_until_signal(settings, app, jobs, crew.run())
    finally:
        await plans.aclose()
        await bus.close()
        tracing.close()


async def _serve_until_signal(
    settings: argparse.Namespace, app: FastAPI, jobs: Jobs | None, *work: Coroutine[Any, Any, object]
) -> None:
    """Serve `app` and run the `work` coroutines until a signal arrives or one of them ends. Re-raises its exception."""
    where = (settings.host, settings.port) if settings.listen_fd is None else socket.socket(fileno=settings.listen_fd)
    tasks = [asyncio.create_task(coroutine) for coroutine in (stop_on_signal().wait(), *work)]
    warm_ups = [asyncio.create_task(jobs.short.warm_up())] if jobs is not None else []
    servers: list[WebServer] = []
    try:
        servers.append(await WebServer.serve(app, where, has_websockets=False))
        done, _ = await asyncio.wait((servers[0].serving, *tasks), return_when=asyncio.FIRST_COMPLETED)
    finally:
        tasks += warm_ups
        for task in tasks:
            task.cancel()
        if jobs is not None:
            await jobs.close()  # also ends the open event streams
        await asyncio.gather(*tasks, *(web.stop() for web in servers), return_exceptions=True)
    for task in done:
        task.result()


def main(arguments: list[str]) -> int:
    settings = _parse_arguments(arguments)
    logs.configure()
    try:
        asyncio.run(serve(settings))
    except EdgoraError as error:
        sys.stderr.write(f"allocd: {error.detail}\n")
        return 2 if isinstance(error, Refused) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
