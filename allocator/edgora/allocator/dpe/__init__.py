"""The DPE problem: maximise the data processing efficiency of users and edge servers (dpe.md).

model        instances, delays, energies, efficiency ratios and the audit (section 1)
instance     drawing, validating, reading and writing instances (section 2)
solution     building a solution from a decision, and scoring it (section 2)
problem      the problem's entry in the registry
env          the problem as a Gymnasium environment
plans        conversion of a live fleet into an instance
paper        the entry points that the platform uses

The platform's own solvers, lowest layer first. F1 to F10 are the facts that dpe.md 4 lists.

pairs        constants and the transmission cost of every user-server pair
newton       Newton steps for the resources of many pairs, in NumPy or compiled by numba
continuous   the optimal resources of a fixed association (a server for each user), with a certificate (F3-F6)
dual         the Lagrangian dual bound and its minimisation (F7)
priced       enumeration of the associations that the dual bound does not exclude (F9)
solvers      exact, for up to 12 users (F8), and the paper's baselines rucaa, gucaa and gucro

The paper's algorithms:

association  the association step: a semidefinite relaxation and its roundings
fractional   the resource step: fractional programming
daur         daur alternates both steps; aauco runs one association step

Measurements:

goals        the speed and quality goals of the benchmarks
reproduction the paper's table and figures

No other paper's folder is imported. A new solver gets its own module and a line in `problem.SOLVERS`.
"""

from edgora.allocator.dpe.instance import draw, make_instance
from edgora.allocator.dpe.model import Audit, Decision, DrawSettings, Instance, Model, Terms

__all__ = ["Audit", "Decision", "DrawSettings", "Instance", "Model", "Terms", "draw", "make_instance"]
