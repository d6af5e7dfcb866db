"""Privacy-aware offloading of mining tasks (privacy.md).

slot        the state before a slot, the decisions, and the result
model       constants, instances and their files; the energy, latency, privacy and reward of a slot (sections 1 and 2)
evaluation  simulates batches of systems, and evaluates a policy exactly or by simulation (section 6)
solution    builds a solution from a policy and scores it against its instance
problem     the problem's entry in the registry
env         the Gymnasium and PettingZoo environments; no other module here imports those libraries
mining      adapts the model to one UE that mines
paper       the entry points that the platform uses

exact       value iteration for a single miner, and the exact long-run averages of any policy
observer    how often a policy lets an observer guess the channel
policies    the policy interface, the policies that need no training, and the joint decision of several miners
training    code that all learners share
trained     learned policies and their file format, policy.npz
learning    the entry points for training and evaluation

qlearning   the paper's tabular learners: RLO, RL-privacy and CMDP
drlo_torch  the paper's deep learner DRLO: a torch program to copy
deep_q      DRLO in numpy, and our ddqn-vec
afterstate  our learner of the value of a slot's remaining buffer

goals         the speed and quality goals of the benchmarks
reproduction  the paper's figures and tables

No other paper's folder is imported. A new learner subclasses `training.Learner` and `training.Agent`, and gets a line
in `problem.LEARNERS`. A policy that needs no training goes into `policies.RULES`.
"""

from edgora.allocator.privacy.model import Instance, Model, SlotResult, draw
from edgora.allocator.privacy.policies import Plan, Policy
from edgora.allocator.privacy.slot import State
from edgora.allocator.privacy.solution import Score, Solution

__all__ = ["Instance", "Model", "Plan", "Policy", "Score", "SlotResult", "Solution", "State", "draw"]
