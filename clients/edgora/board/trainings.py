"""The logs of training that ship with the weights of the papers' live learners."""

import json
from pathlib import Path

from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from edgora.allocator import papers

_LIVE_LOGS = "*/weights/*-1x*.jsonl"
"""PAPER/weights/SOLVER-SIZE. On a platform, a learner decides for one device at a time."""


def trainings_route() -> Route:
    """Serves each log's slots and rewards, by `PAPER:SOLVER`."""

    def answer(_: Request) -> JSONResponse:
        curves = {}
        for log in sorted(Path(papers.__file__).parent.glob(_LIVE_LOGS)):
            rows = map(json.loads, log.read_text("utf-8").splitlines())
            name = f"{log.parents[1].name}:{log.stem.rpartition('-')[0]}"
            curves[name] = [(row["slot"], row["reward"]) for row in rows]
        return JSONResponse(curves)

    return Route("/trainings.json", answer)
