"""The privacy paper's DRLO (algorithm 2) in torch, top to bottom. Copy this file and change it (policies.md).

    python drlo_torch.py --device cpu --set slots=10000
    edgora evaluate privacy --policy drlo_torch:Policy --seeds 0

N miners have M streams of data each, and in every slot a miner chooses which streams to offload to the edge server.
All miners share one network. By default it decides for one stream at a time, from the paper's state: the stream's new
data, its buffered data and the channel. `privacy.view` has that view and a wider one.

DRLO is DQN with one update per slot. No state is terminal, so with the target network Q' of eq. 17:

    y = r + gamma max_a Q'(s', a)
    y = r + gamma Q'(s', argmax_a Q(s', a))     with double=true

`privacy.deep_q` has the same algorithm in numpy, and draws the same random numbers from a seed.
"""

import copy
from itertools import pairwise
from pathlib import Path

import numpy as np
import torch
from torch import nn

from edgora.allocator.formats.arrays import Ints, Settings
from edgora.allocator.learn.problem import Trained
from edgora.allocator.learn.replay import Replay
from edgora.allocator.learn.torch_training import (
    Request,
    TorchState,
    linear,
    load_module,
    policy_arrays,
    run_script,
    torch_defaults,
)
from edgora.allocator.learn.training import LinearSchedule, Loop, TrainingState
from edgora.allocator.privacy.deep_q import Drlo
from edgora.allocator.privacy.evaluation import Simulation
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.slot import Bits, State
from edgora.allocator.privacy.training import EVALUATION_INTERVAL, evaluate_greedy, read_training, with_former_defaults
from edgora.allocator.privacy.view import MinerView, offloaded, view_of
from edgora.wire.errors import Refused

__all__ = ["Options", "Policy", "QNetwork", "offloaded", "train"]

OUT = Path("runs", Path(__file__).stem)
"""Where the script trains by default, and where `Policy` looks."""


class Options(Drlo, frozen=True):
    """The keys of `--set`; `--help` lists them with their defaults. A field that you add here is a key too."""


class QNetwork(nn.Module):  # type: ignore[misc]  # torch is optional, so its types are not read
    """Maps observations (..., features) to Q-values (..., heads, choices)."""

    def __init__(self, instance: Instance, options: Options, rng: np.random.Generator) -> None:
        super().__init__()
        self.view = view_of(options.view, instance)
        self.heads, self.choices = self.view.heads, self.view.choices
        widths = (self.view.inputs, *options.hidden)
        layers = []
        for inputs, outputs in pairwise(widths):
            layers += [linear(inputs, outputs, rng), nn.ReLU()]
        self.body = nn.Sequential(*layers)
        self.values = linear(widths[-1], self.heads * self.choices, rng)

    def forward(self, observations: torch.Tensor) -> torch.Tensor:
        return self.values(self.body(observations)).unflatten(-1, (self.heads, self.choices))


class Greedy:
    """Every miner takes the actions that the network values most."""

    def __init__(self, network: QNetwork, instance: Instance, device: torch.device) -> None:
        self._network, self._device = network, device
        self._view = type(network.view)(instance)

    def choose(self, state: State) -> Ints:
        """Return each head's best choice (systems, rows, heads)."""
        observations = torch.from_numpy(self._view.observe(state)).to(self._device)
        with torch.no_grad():
            best = self._network(observations.flatten(0, 1)).argmax(dim=-1)
        choices: Ints = best.unflatten(0, observations.shape[:2]).cpu().numpy()
        return choices

    def act(self, state: State) -> Bits:
        return self._view.offloaded(self.choose(state))


@torch_defaults()
def train(request: Request) -> Trained:
    seed, device = request.seed, torch.device(request.device)
    instance, options, slots, settings, tensorboard = read_training(request.algo, Options, request.settings)
    schedule = LinearSchedule(options.epsilon_first, options.epsilon_last, options.explore * slots)

    # Seeds, the environment, the networks. The suffixes 2 and 3 keep these draws apart from those of any evaluation.
    torch.manual_seed(seed)
    env = Simulation(instance, 1, (seed, 2))
    rng = np.random.default_rng([seed, 3])
    q_network = QNetwork(instance, options, rng).to(device)
    target_network = copy.deepcopy(q_network).eval()
    optimizer = torch.optim.Adam(q_network.parameters(), lr=options.lr, fused=True)
    greedy = Greedy(q_network, instance, device)
    view = q_network.view
    observation = ((view.inputs,), np.float32)
    memory = Replay(
        min(options.replay, (slots + 1) * view.rows),
        {
            "seen": observation,
            "action": ((q_network.heads,), np.int64),
            "reward": ((), np.float32),
            "after": observation,
        },
    )

    # A checkpoint holds whatever is named here, and the loop resumes from it.
    torch_state = TorchState(optimizer, online=q_network, target=target_network)
    state = TrainingState(1, env.rng, rng, environment=env, memory=memory, torch=torch_state)
    run = request.open_run("privacy", settings, slots, tensorboard=tensorboard)
    if run.finished:
        return run.trained()
    loop = Loop(state, run, options.log_every)

    for slot in loop:
        # Every row of the view acts, and adds one transition. There is one system, so [0] drops that axis.
        seen, epsilon = view.observe(env.state)[0], schedule.at(slot)
        best = greedy.choose(env.state)[0]
        explores = rng.random(best.shape) < epsilon
        action = np.where(explores, rng.integers(0, q_network.choices, best.shape), best)
        result = env.step(view.offloaded(action[None]))
        reward = options.reward_scale * view.rewards(result.reward[0])
        memory.add(seen=seen, action=action, reward=reward, after=view.observe(env.state)[0])
        state.log_values(epsilon=epsilon, reward=result.reward, privacy=result.P)

        # Learn.
        if len(memory) >= options.batch:
            batch = {
                name: torch.from_numpy(rows).to(device) for name, rows in memory.sample(rng, options.batch).items()
            }
            with torch.no_grad():
                target_values = target_network(batch["after"])
                chooser = q_network(batch["after"]) if options.double else target_values
                next_value = target_values.gather(2, chooser.argmax(dim=2, keepdim=True))
                target = batch["reward"][:, None, None] + instance.constants.gamma * next_value
            predicted = q_network(batch["seen"]).gather(2, batch["action"][:, :, None])
            loss = nn.functional.huber_loss(predicted, target)

            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            with torch.no_grad():
                for slow, fast in zip(target_network.parameters(), q_network.parameters(), strict=True):
                    slow.lerp_(fast, options.polyak)
            state.log_values(loss=loss.item())
            state.updates += 1

        if (slot + 1) % EVALUATION_INTERVAL == 0 and loop.logs_after(slot):
            state.log_values(**evaluate_greedy(greedy, instance))

    if loop.is_complete:
        loop.finish(policy_arrays(q_network, "q", view.inputs), options.policy_header(instance))
    return run.trained()


class Policy:
    """Decides with the trained `QNetwork`, whatever its layers. Commands and scenarios name it `MODULE:Policy`."""

    def __init__(self, out: Path = OUT) -> None:
        self._network = load_module(out / "policy.npz", self._build)

    def _build(self, algo: str, settings: Settings) -> QNetwork:
        training = read_training(algo, Options, settings if "view" in settings else with_former_defaults(settings))
        self._trained_for = training.instance
        return QNetwork(training.instance, training.options, np.random.default_rng(0))

    def propose(self, instance: Instance, budget_s: float) -> Greedy:  # noqa: ARG002  # it answers at once
        trained = self._trained_for
        # A network for one stream fits every system. One for a miner has inputs that depend on the system.
        is_same = (trained.M, trained.N > 1) == (instance.M, instance.N > 1)
        if isinstance(self._network.view, MinerView) and not is_same:
            detail = f"was trained for N={trained.N} M={trained.M}, which does not fit N={instance.N} M={instance.M}"
            raise Refused(detail, field="policy")
        return Greedy(self._network, instance, torch.device("cpu"))


if __name__ == "__main__":
    run_script(train, __file__, ("DRLO",), Options, OUT)
