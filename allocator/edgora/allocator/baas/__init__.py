"""BaaS (blockchain as a service): which user each edge server serves, and its hash power for mining (baas.md).

model       constants, the state of a time slot, and the result of an action (section 1)
instance    random instances and their files (section 2); a batch simulator that uses the same random numbers
solution    builds a solution from a plan and scores it against its instance
problem     the problem's entry in the registry
env         the Gymnasium environment
flat_env    a second environment, with one discrete action per user
rounds      runs the same policies in live rounds of the market
paper       the entry points that the platform uses

solvers     algorithms that know the model (sections 3 and 4)
policies    trained policies, their input features, and all solvers by name
training    code that all learners share
learning    the entry points for training and evaluation

pair_q, struct_ddqn, ddqn and qlearning each hold one learning algorithm.
"""

from edgora.allocator.baas.instance import Instance, draw
from edgora.allocator.baas.model import Choice, Outcome, Params, SlotResult, Slots, settle
from edgora.allocator.baas.solution import Plan, Score, Solution

__all__ = [
    "Choice",
    "Instance",
    "Outcome",
    "Params",
    "Plan",
    "Score",
    "SlotResult",
    "Slots",
    "Solution",
    "draw",
    "settle",
]
