"""BaaS (blockchain as a service): which user each edge server serves, and its hash power for mining (baas.md).

This folder holds all that is specific to that paper. It imports the allocator's shared modules, and no other paper.

model         constants, the state of a time slot, and the result of an action (section 1)
instance      random instances and their files (section 2); a batch simulator that uses the same random numbers
solution      builds a solution from a plan and scores it against its instance

Policies. A new one gets an entry in `policies.SOLVERS`:

solvers       algorithms that know the model (sections 3 and 4)
policies      trained policies, their input features, and all solvers by name

Learning. A new algorithm is one file, with an entry in `policies.LEARNERS`:

view          the order in which the paper's learners see users and servers
training      the base class, options and replay buffer that the learners share
qlearning     the paper's tabular baseline
dqn_torch     the paper's DQN and double DQN, and their ablations: a torch program to copy
ddqn          the same in numpy, for installations without torch
pair_q        regression on the results of served pairs of a user and a server
struct_ddqn   double DQN with one small network that all pairs share

What the platform and its users call:

paper         the entry points that the platform uses
problem       the problem's entry in the registry
learning      training and evaluation
rounds        the same policies in live rounds of the market
small_rounds  live rounds of any size, for a learner that knows one user and a few servers
env           the Gymnasium environment
flat_env      a second environment, with one discrete action per user
goals         measures scores and times against their limits
reproduction  the paper's figures and tables
"""

from edgora.allocator.baas.instance import Instance, draw
from edgora.allocator.baas.model import Choice, Params, SlotResult, Slots, play_slot
from edgora.allocator.baas.solution import Plan, Score, Solution

__all__ = ["Choice", "Instance", "Params", "Plan", "Score", "SlotResult", "Slots", "Solution", "draw", "play_slot"]
