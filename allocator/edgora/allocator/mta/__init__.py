"""Multi-task allocation between edge servers, a generalized assignment problem (mta.md).

This is one paper's folder. It imports the shared modules of `edgora.allocator`, never another paper. A new solver goes
into `solvers`, and a building block that solvers share goes next to `anytime`.

instance          random instances and instance files (section 2)
model             the instance and its formulas: feasibility, utilities, rewards, audit (sections 1 and 3)
solution          the solution file, built from a plan and scored against its instance (section 2)
solvers           all solvers, by name (sections 3 and 4)
problem           the entry for the problem registry
env               the Gymnasium environment
paper             the entry points through which the platform uses this package
goals             measures the solvers' speed and quality against their goals
reproduction      reproduces the paper's figures

The solvers `priced` and `exact` share these modules (section 4):

anytime           the steps of the search, each of which can be interrupted
budget            the time limit or iteration limit of a search
prices            dual prices of the server capacities, their upper bound, and the choice of the core problem
smoothed_dual     Newton's method for the dual prices
core_problem      the problem restricted to the tasks that a good plan may contain
ruin_recreate     a construction heuristic, and local search with simulated annealing
knapsack          the 0-1 knapsack problem of one server
exchange          cyclic exchanges between tasks of equal weight
lagrange          a tighter bound by Lagrangian relaxation, and a diving heuristic
bundle            the bundle method that minimises the Lagrangian bound
branch_and_bound  branch and bound over the plans near the Lagrangian bound

These modules maximise, so every bound is an upper bound. They use these terms:

pair              a server i and a task j, with value W_ij and weight w_ij
room              the capacity of a server, in units of weight
worth             the objective value of a plan
incumbent         the best plan found so far
gap               the upper bound minus the value of the incumbent
nu, u             the dual prices of the servers; the Lagrange multipliers of the tasks
reduced profit    W_ij - nu_i w_ij
reduced cost      how far a pair's reduced profit is below the best option for its task, rejection included
(n,m), (n,c)      array shapes: n servers, m tasks in the table, c tasks in the core problem
"""

from edgora.allocator.mta.instance import draw, nested
from edgora.allocator.mta.model import Audit, Instance, Model
from edgora.allocator.mta.solution import Score, Solution
from edgora.allocator.table import Table

__all__ = ["Audit", "Instance", "Model", "Score", "Solution", "Table", "draw", "nested"]
