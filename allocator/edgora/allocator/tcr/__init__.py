"""The TCR problem: maximise the trust-cost ratio of users who offload to servers that also run a blockchain (tcr.md).

model        instances, settings, delays, energies, trust, constraints and the audit (section 1)
instance     drawing, validating, reading and writing instances (section 2)
solution     building a solution from a decision, and scoring it (section 2)
problem      the problem's entry in the registry
env          the problem as a Gymnasium environment
plans        conversion of a live fleet into an instance
paper        the entry points that the platform uses

The platform's own solvers (section 4), lowest layer first:

terms        delays, energies and trust with their derivatives
interior     a batched primal-dual interior-point method
resources    the best resources of a fixed association (a server for each user), found by that method
local_search local search over associations, guided by Lagrange multipliers
closed_form  the closed-form optimum when nothing is offloaded
pairs        upper bounds on the Lagrangian subproblem of one user on one server
bound        a proven upper bound on TCR, built from the bounds of `pairs`
solvers      priced, exact and gucro-exact, and the paper's baselines rucaa and gucaa

The paper's algorithms (section 3):

association  part 1: each user's server and offloaded share
powers       part 2: bandwidths, powers and CPU frequencies
dashf        dashf alternates both parts; aauco runs only part 1, gucro only part 2

Measurements:

goals        the goals of `edgora bench allocator`
reproduction the paper's table and figures

This package imports the allocator's shared modules, never another paper. A new solver is listed in `problem.SOLVERS`.
"""

from edgora.allocator.tcr.instance import draw
from edgora.allocator.tcr.model import Audit, Decision, Instance, Model, Terms
from edgora.allocator.tcr.solution import Score, Solution

__all__ = ["Audit", "Decision", "Instance", "Model", "Score", "Solution", "Terms", "draw"]
