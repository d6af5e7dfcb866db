"""The allocation service: it runs one policy on the rounds of one node (market.md 4).

The service holds no key. If it stops, fails or is late, the market falls back to its greedy plan and reports why.

Solvers and models belong in the package above; this one only runs them and talks to the bus and to HTTP clients.

    worker     reads rounds from the bus and publishes a proposal for each, or the reason why there is none
    engine     runs the policy outside the event loop, in a thread or a child process
    planner    computes radio plans for fleets and sends each server its part
    jobs       long-running training, evaluation and solver jobs
    child      a child process for work that may hang or crash; used by engine, planner and jobs
    rest       what all routes share: bodies, guards and the OpenAPI document
    app        the REST API: health, status, metrics and plans
    __main__   `python -m edgora.allocator.allocd`
"""

from edgora.allocator.allocd.engine import Engine, ProcessEngine, ThreadEngine
from edgora.allocator.allocd.planner import Planner, solve_in_child, solve_in_thread
from edgora.allocator.allocd.worker import AllocatorWorker, WorkerStatus

__all__ = [
    "AllocatorWorker",
    "Engine",
    "Planner",
    "ProcessEngine",
    "ThreadEngine",
    "WorkerStatus",
    "solve_in_child",
    "solve_in_thread",
]
