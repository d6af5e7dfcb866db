"""stable-baselines3's DQN with DRLO's options, on DRLO's environment. `make test-slow` installs what this needs."""

from collections.abc import Mapping, Sequence
from typing import Any

import gymnasium
import numpy as np
import stable_baselines3 as sb3
import torch
from stable_baselines3.common.type_aliases import ReplayBufferSamples
from stable_baselines3.common.utils import polyak_update

import edgora.allocator.privacy.env  # noqa: F401  # registers the environment
from edgora.allocator.privacy.slot import State
from edgora.allocator.privacy.trained import features

SCALE = 0.02
"""DRLO's unit of rewards."""


def dqn(instance: Any, hidden: list[int], seed: int, **more: Any) -> Any:
    env = gymnasium.make("edgora/Privacy-v0", slots=1_000_000)
    env = gymnasium.wrappers.TransformReward(env, lambda reward: SCALE * reward)
    return sb3.DQN(
        "MlpPolicy",
        env,
        learning_rate=1e-3,
        buffer_size=100_000,
        batch_size=128,
        learning_starts=128,
        train_freq=1,
        tau=0.005,
        target_update_interval=1,
        gamma=instance.constants.gamma,
        max_grad_norm=float("inf"),
        policy_kwargs={"net_arch": hidden},
        seed=seed,
        device="cpu",
        **more,
    )


def learned(model: Any, first: Mapping[str, np.ndarray], batches: Sequence[Mapping[str, Any]]) -> dict[str, np.ndarray]:
    """The weights after an update with each batch, under the names that a checkpoint of ours has."""
    layers = {f"q_net.{2 * int(name[0])}{name[1:]}": torch.from_numpy(weight) for name, weight in first.items()}
    for net in (model.q_net, model.q_net_target):
        net.load_state_dict({**net.state_dict(), **layers})
    model._logger = sb3.common.logger.configure(None, [])
    queue = iter(batches)

    def given(*_: Any, **__: Any) -> ReplayBufferSamples:
        batch = {name: torch.from_numpy(rows) for name, rows in next(queue).items()}
        never = torch.zeros((len(batch["reward"]), 1))
        action, reward = (batch[name].reshape(-1, 1) for name in ("action", "reward"))
        return ReplayBufferSamples(batch["seen"], action, batch["after"], never, reward)

    model.replay_buffer.sample = given
    for _ in batches:
        model.train(1, 128)
        polyak_update(model.q_net.parameters(), model.q_net_target.parameters(), model.tau)
    weights = {}
    for which, net in (("online", model.q_net), ("target", model.q_net_target)):
        for name, tensor in net.state_dict().items():
            _, layer, kind = name.split(".")
            weights[f"network.{which}.{int(layer) // 2}.{kind}"] = tensor.numpy()
    return weights


class Greedy:
    """The policy that the network has learned."""

    def __init__(self, model: Any, instance: Any) -> None:
        self._net, self._instance = model.q_net, instance

    def act(self, state: State) -> Any:
        seen = features(state, self._instance)[:, 0]
        with torch.no_grad():
            best = self._net(torch.from_numpy(seen)).argmax(dim=1).numpy()
        return (best == 1)[:, None, None]
