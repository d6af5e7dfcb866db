"""A `TrainableNetwork` whose gradients and Adam steps torch computes. Importing this module imports torch."""

import numpy as np
import torch
from torch.nn import functional

from edgora.allocator.learn.network import Floats, TrainableNetwork, Weights


class TorchNetwork(TrainableNetwork):
    """Trains on the cpu, where tensors share memory with the numpy arrays. So decisions and checkpoints use numpy."""

    def __init__(self, weights: Weights, polyak: float = 1.0) -> None:
        super().__init__(weights, polyak)
        self._parameters = {name: torch.from_numpy(weight).requires_grad_() for name, weight in weights.items()}
        self._optimizer = torch.optim.Adam(self._parameters.values(), fused=True)
        for name, parameter in self._parameters.items():
            mean, square = torch.from_numpy(self._mean[name]), torch.from_numpy(self._square[name])
            self._optimizer.state[parameter] = {"step": torch.zeros(()), "exp_avg": mean, "exp_avg_sq": square}

    def adam_step(self, x: Floats, loss_gradient: Floats, rate: float) -> None:
        for state in self._optimizer.state.values():
            state["step"].fill_(int(self._steps))  # a checkpoint restores only `_steps`
        self._optimizer.param_groups[0]["lr"] = rate
        self._optimizer.zero_grad()
        self._forward(_tensor(x)).backward(_tensor(loss_gradient))
        self._optimizer.step()
        self._steps += 1
        with torch.no_grad():
            for name, parameter in self._parameters.items():
                torch.from_numpy(self.target.weights[name]).lerp_(parameter, self._polyak)

    def _forward(self, x: torch.Tensor) -> torch.Tensor:
        parameters = self._parameters
        output = x
        for k in range(self._last_layer + 1):
            output = functional.linear(
                output.relu() if k else output, parameters[f"{k}.weight"], parameters[f"{k}.bias"]
            )
        return output + functional.linear(x, parameters["skip"]) if "skip" in parameters else output


def _tensor(array: Floats) -> torch.Tensor:
    return torch.from_numpy(np.ascontiguousarray(array, dtype=np.float32))
