"""Task allocation: the papers' problems, their solvers, and the service that allocates live rounds.

    papers, registry        the registered papers, one folder each; solving a problem by name
    solvers                 base classes for all problems and solvers
    decisions               base classes for problems that give each user a server and resource shares
    table, greedy           the assignment table, and the policies that need no paper
    conic, compiled         tools for solvers: convex programs, loops compiled with numba

    live, policies          a live round as an assignment table; looking up its policy by name
    radio_plan              plans for fleets: servers, bandwidth, transmit powers, clock rates
    plan_messages, plan_arrays, measured_objective  a fleet plan's JSON types, its request as arrays, its measured objective
    mining                  the interface between a mining UE and a paper
    allocd                  the service

    arrays, files, spreadsheets range-checked numbers; instances and solutions as JSON; instances as CSV or Parquet
    claims                  checking a solution's claimed numbers against recomputed ones
    radio, neighbourhoods, traces rates and path loss; real positions of stations and users; public trace files
    learn, envs             reinforcement learning; the problems as Gymnasium environments
    experiment              sweeps over settings and seeds
    goals, reproduce, growth    measuring the papers' goals, figures and solver times

`solve` is imported on first use, so importing the package loads neither NumPy nor a solver.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from edgora.allocator.registry import solve

__all__ = ["solve"]


def __getattr__(name: str) -> object:
    if name == "solve":
        from edgora.allocator import registry

        return registry.solve
    raise AttributeError(f"module 'edgora.allocator' has no attribute {name!r}")
