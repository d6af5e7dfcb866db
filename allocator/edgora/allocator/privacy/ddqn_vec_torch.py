"""Trains ddqn-vec with torch. `deep_q` describes the algorithm, and collects the transitions for both libraries.

A seed gives the same first network and the same random numbers as in numpy.
"""

import copy
from itertools import pairwise

import torch
from torch import nn

from edgora.allocator.learn.network import Arrays, Floats
from edgora.allocator.learn.problem import Trained
from edgora.allocator.learn.torch_training import Request, TorchState, linear, policy_arrays, torch_defaults
from edgora.allocator.learn.training import train_agent
from edgora.allocator.privacy.deep_q import DdqnVec, DdqnVecAgent
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.training import read_training


class _TorchAgent(DdqnVecAgent):
    """The agent of ddqn-vec, with torch's networks, gradients and optimiser."""

    def __init__(self, options: DdqnVec, instance: Instance, seed: int, slots: int, device: torch.device) -> None:
        self._device = device
        super().__init__(options, instance, seed, slots)

    def create_network(self, inputs: int, outputs: int) -> None:
        layers = []
        for widths in pairwise((inputs, *self.options.hidden, outputs)):
            layers += [linear(*widths, self.rng), nn.ReLU()]
        self._inputs = inputs
        self._online = nn.Sequential(*layers[:-1]).to(self._device)  # the outputs have no ReLU
        self._target = copy.deepcopy(self._online).eval()
        self._optimizer = torch.optim.Adam(self._online.parameters(), lr=self.options.lr, fused=True)
        self.parts["torch"] = TorchState(self._optimizer, online=self._online, target=self._target)

    def predict(self, observations: Floats) -> Floats:
        with torch.no_grad():
            values: Floats = self._online(torch.from_numpy(observations).to(self._device)).cpu().numpy()
        return values

    def update(self, rate: float) -> None:
        rows = self.memory.sample(self.rng, self.options.batch)
        batch = {name: torch.from_numpy(array).to(self._device) for name, array in rows.items()}
        with torch.no_grad():
            best = (self._online(batch["after"]) + batch["known"]).argmax(dim=2, keepdim=True)
            next_value = (self._target(batch["after"]) + batch["known"]).gather(2, best)[..., 0]
            target = batch["rest"] - float(self.centre) + self.options.discount * next_value
        loss = nn.functional.mse_loss(self._online(batch["seen"]), target)

        self._optimizer.param_groups[0]["lr"] = rate
        self._optimizer.zero_grad()
        loss.backward()
        self._optimizer.step()
        with torch.no_grad():
            for slow, fast in zip(self._target.parameters(), self._online.parameters(), strict=True):
                slow.lerp_(fast, self.options.polyak)
        self.log_values(loss=loss.item())
        self.updates += 1

    def policy_arrays(self) -> Arrays:
        return policy_arrays(self._target, "q", self._inputs)


@torch_defaults()
def train(request: Request) -> Trained:
    """Train, or go on from the folder's checkpoint. Raises Refused."""
    instance, options, slots, settings, tensorboard = read_training(request.algo, DdqnVec, request.settings)
    torch.manual_seed(request.seed)
    agent = _TorchAgent(options, instance, request.seed, slots, torch.device(request.device))
    run = request.open_run("privacy", settings, slots, tensorboard=tensorboard)
    if not run.finished:
        train_agent(agent, run, options.log_every, options.policy_header(instance))
    return run.trained()
