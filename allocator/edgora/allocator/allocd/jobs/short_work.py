"""The requests that are answered at once: draw, solve and score. This code runs in the process of `short_runner`.

Each function takes a body and returns an answer as bytes, so that the service parses no instance.
"""

import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from logging.handlers import BufferingHandler
from pathlib import Path
from typing import Annotated, Any

import msgspec

from edgora.allocator import papers, registry
from edgora.allocator.allocd.jobs.process import field_prefix, resolve_settings
from edgora.allocator.allocd.jobs.requests import MAX_REQUEST_OCTETS, Name, Settings, read_request, refuse_paths
from edgora.allocator.formats.arrays import Seed, StrictStruct
from edgora.wire.encoding.exact_json import exact_json
from edgora.wire.encoding.large_json import members
from edgora.wire.errors import Refused, TooLarge

JOB_FIX = 'ask for less, or POST it to /jobs with "kind": "solve" and its "problem"'
_MAX_SOLVE_S = 30.0
_MOST_WARNINGS = 10


class DrawRequest(StrictStruct, frozen=True):
    """What `edgora draw` takes. GET /problems lists the `settings`."""

    seed: Seed = 0
    settings: Settings = {}


class _AboutInstance(StrictStruct, frozen=True, kw_only=True):
    instance: dict[str, Any] | None = None
    draw_seed: Seed = 0
    draw: Settings = {}


class SolveRequest(_AboutInstance, frozen=True, kw_only=True):
    """What `edgora solve` takes. Without an `instance`, one is drawn with `draw_seed` and the settings `draw`.

    GET /solvers lists the `settings`. At `time_limit_s`, the solver returns its best plan so far.
    """

    solver: Name
    seed: Seed = 0
    time_limit_s: Annotated[float, msgspec.Meta(gt=0, le=_MAX_SOLVE_S)] | None = None
    settings: Settings = {}


class ScoreRequest(_AboutInstance, frozen=True, kw_only=True):
    """What `edgora score` takes. Without an `instance`, one is drawn with `draw_seed` and the settings `draw`."""

    solution: dict[str, Any]


def import_solvers() -> None:
    for library in ("cvxpy", "numba"):
        with suppress(ImportError):  # numba is optional
            import_module(library)
    for name in papers.names():
        registry.problem(name)


def draw(name: str, body: bytes) -> bytes:
    request, problem = _read(body, DrawRequest), registry.problem(name)
    with field_prefix("settings", request.settings):
        instance = problem.draw(request.seed, request.settings)
    return _answer(problem.dump_instance(instance))


def solve(name: str, body: bytes, root: Path) -> bytes:
    """`root` holds the jobs, whose trained policies a request may name."""
    request, problem = _read(body, SolveRequest), registry.problem(name)
    refuse_paths(request.settings)
    settings = resolve_settings(request.settings, root)
    if request.solver not in problem.solvers:
        fix = f"use one of {', '.join(problem.solvers)}"
        raise Refused(f"{name} has no solver {request.solver!r}", field="solver", fix=fix)
    with field_prefix("settings", {**settings, "file": None}):
        wanted_s = registry.policy(name, request.solver, settings=settings).limit_s(request.time_limit_s)
    with _caught_warnings() as warnings:
        instance = _instance(problem, request)
    with field_prefix("settings", {**settings, "file": None}):
        limit_s = min(wanted_s or _MAX_SOLVE_S, _MAX_SOLVE_S)
        solution = registry.solve(
            name, request.solver, instance, seed=request.seed, time_limit_s=limit_s, settings=settings
        )
    if warnings:
        solution = msgspec.structs.replace(solution, info={**(solution.info or {}), "warnings": warnings})
    return _answer(problem.dump_solution(solution))


@contextmanager
def _caught_warnings() -> Iterator[list[str]]:
    """Collect the first warnings of the readers, such as of two spellings of a name. A caller cannot see our log."""
    warnings, logger, handler = list[str](), logging.getLogger("edgora.allocator"), BufferingHandler(sys.maxsize)
    handler.setLevel(logging.WARNING)
    logger.addHandler(handler)
    try:
        yield warnings
    finally:
        logger.removeHandler(handler)
        warnings += (record.getMessage() for record in handler.buffer[:_MOST_WARNINGS])


def score(name: str, body: bytes) -> bytes:
    request, problem = _read(body, ScoreRequest), registry.problem(name)
    instance = _instance(problem, request)
    with field_prefix("solution"):
        fields = members(msgspec.Raw(msgspec.json.encode(request.solution)))
        fields.pop("trace", None)  # a path, which a score would open on this machine
        report = problem.score(instance, problem.load_solution(msgspec.json.encode(fields), instance))
    return _answer(msgspec.json.encode(report))


def _read[T](body: bytes, kind: type[T]) -> T:
    try:
        return read_request(body or b"{}", kind, "the body")
    except Refused as error:
        error.field = "body" if error.field == "$" else (error.field or "body").partition("[...]")[0]
        if not isinstance(error, TooLarge):
            error.fix = JOB_FIX if error.field == "time_limit_s" else None
        raise


def _instance(problem: registry.Problem, request: _AboutInstance) -> Any:
    if request.instance is None:
        with field_prefix("draw", request.draw):
            return problem.draw(request.draw_seed, request.draw)
    if request.draw or request.draw_seed:
        raise Refused("an instance is given, so none is drawn", field="draw", fix="leave out draw and draw_seed")
    with field_prefix("instance"):
        return problem.load_instance(msgspec.json.encode(request.instance))


def _answer(document: bytes) -> bytes:
    if len(document) > MAX_REQUEST_OCTETS:
        raise TooLarge(f"the answer would have more than {MAX_REQUEST_OCTETS} bytes", field="body", fix=JOB_FIX)
    return exact_json(msgspec.Raw(document))
