"""Task allocation: the papers' problems, their solvers, and the service that allocates live rounds.

Each paper has a folder (baas, dpe, mta, privacy, tcr). The modules next to them hold what papers share, and reach a
paper only by name, through `papers`. A new paper gets a new folder and an entry point.

Problems and solvers:

papers              the registered papers, and the parts that each one offers
registry            looking up problems and policies by name, and solving an instance
solvers             base classes for all problems and solvers
decisions           base classes for problems that give each user a server and resource shares
table               the assignment table: tasks, servers, values and room
claims              checking a solution's claimed numbers against recomputed ones
radio               rates, path loss and fading
conic, compiled     tools for solvers: convex programs, loops compiled with numba
learn, envs         reinforcement learning; the problems as Gymnasium environments

The live platform:

live                a market round as an assignment table, and a plan as a proposal
policies, greedy    looking up a round's policy by name; the policies that need no paper
radio_plan          plans for fleets: servers, bandwidth, transmit powers, clock rates
plan_messages       the JSON types of a fleet's plan and of its request
plan_arrays         that request as arrays
measured_objective  the objective that a fleet achieved under its plan
mining              the interface between a mining UE and a paper
allocd              the service

Input and output:

arrays              range-checked numbers and arrays
files               instances, solutions and settings as JSON; atomic writes
spreadsheets        instances as CSV or Parquet
traces              public trace files of positions and arrival times
neighbourhoods      real positions of stations and users, sampled from such traces

Measurements:

experiment          sweeps over settings and seeds
goals, reproduce    the papers' goals; their tables and figures
growth              solver times by instance size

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
