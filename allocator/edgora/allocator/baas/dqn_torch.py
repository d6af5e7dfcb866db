"""The BaaS paper's DQN and double DQN in torch, top to bottom. Copy this file and change it (policies.md).

    python dqn_torch.py --algo ddqn --device cpu --set slots=8000
    edgora evaluate baas --policy dqn_torch:Policy --seeds 2000..2015

An action a gives each of M servers one of U users, or none if allowed, and one of 5 levels of hash power.
Such joint actions are too many to list, so the network outputs heads, and Q is a sum of them:

    Q(s, a) = V(s) + sum over servers q_m(s, u_m) + sum over servers h_m(s, level_m)

The best users are then an assignment problem, and each server's best level is an argmax. With the target network Q':

    dqn     y = r + gamma max_a Q'(s', a)
    ddqn    y = r + gamma Q'(s', argmax_a Q(s', a))

The ablation `no-alloc` requests 60 MHash/s for every server, and `no-select` plays a random matching. The network
sees users and servers in the order of `options.view`, so its heads belong to places in that order. With
`weights=shared` it reads one row for each server, and gives that server's heads.

`baas.ddqn` is the same algorithm in numpy, and draws the same random numbers from a seed.
"""

import copy
from itertools import pairwise
from pathlib import Path

import msgspec
import numpy as np
import torch
from torch import nn

from edgora.allocator.baas.ddqn import Arguments, policy_header
from edgora.allocator.baas.instance import Instance, Stream
from edgora.allocator.baas.model import IDLE, LEVELS, Choice, Params, Slots
from edgora.allocator.baas.policies import greedy_heads, network_inputs, network_sizes
from edgora.allocator.baas.recorded import Recording, batch_of, environment_settings, read_environment
from edgora.allocator.baas.solvers import epsilon_greedy
from edgora.allocator.baas.training import Memory, implied_settings
from edgora.allocator.formats.arrays import Ints, Settings
from edgora.allocator.formats.files import read_settings
from edgora.allocator.learn.problem import Trained
from edgora.allocator.learn.torch_training import (
    Request,
    TorchState,
    linear,
    load_module,
    policy_arrays,
    run_script,
    torch_defaults,
)
from edgora.allocator.learn.training import CheckpointArrays, LinearSchedule, Loop, TrainingState
from edgora.wire.errors import Refused

ALGORITHMS = ("ddqn", "dqn", "ddqn-no-alloc", "ddqn-no-select", "dqn-no-alloc", "dqn-no-select")
OUT = Path("runs", Path(__file__).stem)
"""Where the script trains by default, and where `Policy` looks."""


class Options(Arguments, frozen=True):
    """The keys of `--set`; `--help` lists them with their defaults. A field that you add here is a key too."""


class QNetwork(nn.Module):  # type: ignore[misc]  # torch is optional, so its types are not read
    """Maps states (batch, features) to heads (batch, 1 + U M + 5 M): V, then q by user and server, then h."""

    def __init__(self, params: Params, options: Options, rng: np.random.Generator) -> None:
        super().__init__()
        self.inputs, head_count = network_sizes(params, shared=options.weights == "shared")
        widths = (self.inputs, *options.hidden)
        layers = []
        for inputs, outputs in pairwise(widths):
            layers += [linear(inputs, outputs, rng), nn.ReLU()]
        self.body = nn.Sequential(*layers)
        self.heads = linear(widths[-1], head_count, rng)

    def forward(self, states: torch.Tensor) -> torch.Tensor:
        return join_heads(self.heads(self.body(states)))


def join_heads(outputs: torch.Tensor) -> torch.Tensor:
    """Join the servers' rows of heads (batch, M, 1 + U + 5). A flat network's heads are joined already."""
    if outputs.dim() == 2:
        return outputs
    V, q, h = outputs.tensor_split([1, -len(LEVELS)], dim=2)
    return torch.cat((V.mean(dim=1), q.transpose(1, 2).flatten(1), h.flatten(1)), dim=1)


def read_options(algo: str, settings: Settings) -> tuple[Params, Recording | None, Options]:
    """Split the settings into those of the environment and those of the algorithm. Raises Refused."""
    params, recording, options = read_environment(settings, f"baas train {algo}")
    return params, recording, read_settings(options, Options, f"baas algorithm {algo}")


@torch_defaults()
def train(request: Request) -> Trained:
    algo, seed, device = request.algo, request.seed, torch.device(request.device)
    is_double, ablation = algo.startswith("ddqn"), algo.partition("dqn-")[2]
    params, recording, options = read_options(algo, request.settings)
    U, M, is_shared = params.U, params.M, options.weights == "shared"
    copies = min(options.copies, options.slots)
    updates_per_slot = options.updates_per_slot or (1.0 if options.copies == 1 else 0.1)
    schedule = LinearSchedule(options.epsilon, options.epsilon_last, options.epsilon_share * options.slots)

    # Seeds, the environments, the networks.
    torch.manual_seed(seed)
    explore_rng, rng = (np.random.default_rng(part) for part in np.random.SeedSequence(seed).spawn(2))
    stream = Stream(params, np.random.default_rng(seed), copies)
    envs = batch_of(stream, recording)
    q_network = QNetwork(params, options, rng).to(device)
    target_network = copy.deepcopy(q_network).eval()
    optimizer = torch.optim.Adam(q_network.parameters(), lr=options.rate, fused=True)
    capacity = min(options.memory, options.slots + options.copies)
    memory = Memory(params, capacity, by_server=options.reward == "server", is_drawn=recording is None)
    warm = np.array([0.0, 0.0, np.inf, -np.inf])  # count, sum, minimum and maximum of the rewards during warm-up

    def observe(slots: Slots) -> torch.Tensor:
        return torch.from_numpy(network_inputs(slots, shared=is_shared)).to(device)

    def q_value(heads: torch.Tensor, assign: Ints, level: Ints) -> torch.Tensor:
        """Return Q(s, a) (batch, 1), or with `reward=server` each server's part of it (batch, M).

        `assign` and `level` (batch, M) are each server's user and level.
        """
        V, q, h = heads.split([1, U * M, M * len(LEVELS)], dim=1)
        users, levels = torch.from_numpy(assign).to(device), torch.from_numpy(level).to(device)
        parts = V.expand(-1, M) / M
        if ablation != "no-select":
            parts = parts + q.reshape(-1, U, M).gather(1, users.clamp(min=0)[:, None])[:, 0] * (users != IDLE)
        if ablation != "no-alloc":
            parts = parts + h.reshape(-1, M, len(LEVELS)).gather(2, levels[:, :, None])[:, :, 0]
        values = parts if options.reward == "server" else parts.sum(dim=1, keepdim=True)
        return values.sigmoid() if options.output == "sigmoid" else values

    # A checkpoint holds whatever is named here, and the loop resumes from it.
    state = TrainingState(
        copies,
        stream.rng,
        explore_rng,
        rng,
        environment=envs,
        memory=memory,
        tables=CheckpointArrays(warm=warm),
        torch=TorchState(optimizer, online=q_network, target=target_network),
    )
    settings = {**environment_settings(params, recording), **msgspec.structs.asdict(options)}
    run = request.open_run(
        "baas", settings, options.slots, tensorboard=options.tensorboard, implied=implied_settings(algo)
    )
    if run.finished:
        return run.trained()
    loop = Loop(state, run, options.log_slots)

    for slot in loop:  # counts the slots of all copies
        # Act in every copy of the environment.
        slots, epsilon = envs.slots, schedule.at(slot)
        seen = options.view.see(slots)
        with torch.no_grad():
            heads = q_network(observe(seen.slots)).cpu().numpy()
        assign, level = greedy_heads(heads, slots, ablation, np.random.default_rng(explore_rng.integers(2**63)))
        best = seen.from_places(Choice(assign, np.asarray(LEVELS)[level]))
        choice = epsilon_greedy(slots, best, explore_rng, epsilon, by_server=is_shared)
        result = options.earned(envs.step(choice), params)
        memory.remember(slots, result, choice.request, envs.next_slots)
        state.log_values(reward=result.reward, epsilon=epsilon)

        count, total, low, high = warm
        if slot < options.warm_slots:
            reward = options.rewards(result).ravel()
            warm[:] = count + len(reward), total + reward.sum(), min(low, *reward), max(high, *reward)
            count, total, low, high = warm
        if slot + copies < options.warm_slots:
            continue

        # Learn.
        for _ in range(int((slot + copies) * updates_per_slot) - int(slot * updates_per_slot)):
            batch = memory.transitions(rng, options.batch).seen(options.view)
            if options.output == "sigmoid":  # the paper's output holds (0, 1); later rewards may exceed the warm-up's
                reward = (1.0 - options.gamma) * (batch.reward - low) / (2.0 * (high - low or 1.0))
            else:  # uncentred, V would be in the hundreds, and its error would hide differences of 1 between actions
                reward = batch.reward - total / count
            with torch.no_grad():
                after = observe(batch.after)
                target_heads = target_network(after)
                chooser = q_network(after) if is_double else target_heads
                assign, level = greedy_heads(chooser.cpu().numpy(), batch.after, ablation, rng)
                target = torch.tensor(reward, dtype=torch.float32, device=device)
                target += options.gamma * q_value(target_heads, assign, level)
            predicted = q_value(q_network(observe(batch.slots)), batch.assign, np.searchsorted(LEVELS, batch.power))
            loss = nn.functional.mse_loss(predicted, target)

            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
            with torch.no_grad():
                for slow, fast in zip(target_network.parameters(), q_network.parameters(), strict=True):
                    slow.lerp_(fast, options.polyak)
            state.log_values(loss=loss.item())
            state.updates += 1

    if loop.is_complete:
        loop.finish(policy_arrays(q_network, "net", q_network.inputs), policy_header(algo, params, options))
    return run.trained()


class Policy:
    """Decides with the trained `QNetwork`, whatever its layers. Commands and scenarios name it `MODULE:Policy`."""

    def __init__(self, out: Path = OUT) -> None:
        self._rng = np.random.default_rng(0)
        self._network = load_module(out / "policy.npz", self._build)

    def _build(self, algo: str, settings: Settings) -> QNetwork:
        self._ablation = algo.partition("dqn-")[2]
        self._params, _, options = read_options(algo, {**implied_settings(algo), **settings})
        self._view, self._is_shared = options.view, options.weights == "shared"
        return QNetwork(self._params, options, self._rng)

    def propose(self, instance: Instance, budget_s: float) -> dict[str, object]:  # noqa: ARG002  # it answers at once
        slots = instance.first
        trained, asked = (f"U={p.U} M={p.M} profile={p.profile} obs={p.obs}" for p in (self._params, slots.params))
        if trained != asked:
            raise Refused(f"was trained for {trained}, not for {asked}", field="policy")
        seen = self._view.see(slots)
        heads = self._network(torch.from_numpy(network_inputs(seen.slots, shared=self._is_shared))).numpy()
        assign, level = greedy_heads(heads, slots, self._ablation, self._rng, idle=self._params.idle)
        choice = seen.from_places(Choice(assign, np.asarray(LEVELS)[level]))
        return {"assign": choice.assign[0], "request": choice.request[0]}


if __name__ == "__main__":
    run_script(train, __file__, ALGORITHMS, Options, OUT)
