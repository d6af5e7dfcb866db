"""Multi-layer perceptrons in numpy: inference, training, and the file format.

A policy or checkpoint is one .npz file with arrays and a JSON header. It is portable and never uses pickle. Whatever a
file contains, `read` either returns arrays and a header, or raises Refused naming the file.
"""

import io
import json
from base64 import b64decode
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.formats.files import write_atomically
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused

Arrays = Mapping[str, NDArray[Any]]

_MAX_UNPACKED_BYTES = 2**31
"""Tables of a learner are mostly zeros, and shrink a lot. A file that claims more would exhaust the memory."""
_HEADER_KEY = "header"
MODULE = "module"
"""The prefix of the arrays that hold a torch module's own state. Only the program that defines it can run them."""


def encode_npz(arrays: Arrays, header: Mapping[str, object]) -> bytes:
    """Encode arrays and header as .npz. The header is JSON, which can hold the huge integers of an RNG's state."""
    file = io.BytesIO()
    text = np.frombuffer(json.dumps(header, sort_keys=True).encode(), dtype=np.uint8)
    np.savez(file, allow_pickle=False, **{_HEADER_KEY: text, **arrays})
    return file.getvalue()


def decode_npz(data: bytes | str, what: str, field: str = "policy") -> tuple[dict[str, NDArray[Any]], dict[str, Any]]:
    """Decode the arrays and the header from .npz bytes or their base64.

    If that fails, the Refused error calls the data `what` and blames the user's input `field`.
    """
    try:
        with np.load(io.BytesIO(b64decode(data) if isinstance(data, str) else data), allow_pickle=False) as file:
            if (size := sum(entry.file_size for entry in file.zip.infolist())) > _MAX_UNPACKED_BYTES:
                raise ValueError(f"it is too large: {size:,} bytes when unpacked")
            arrays = {name: file[name] for name in file.files}
        header = json.loads(arrays.pop(_HEADER_KEY).tobytes())
        if not isinstance(header, dict):
            raise TypeError("the header is not a JSON object")
    except Exception as error:  # a damaged file makes zipfile, numpy and json raise many exception types
        detail = f"{what} cannot be read: {type(error).__name__}: {error}"
        raise Refused(detail[:400], field=field) from None
    return arrays, header


def write(path: Path, arrays: Arrays, header: Mapping[str, object]) -> None:
    """Write the .npz file atomically."""
    write_atomically(path, encode_npz(arrays, header))


def read(path: Path, what: str, field: str = "policy") -> tuple[dict[str, NDArray[Any]], dict[str, Any]]:
    """Read the arrays and the header of an .npz file. `what` and `field` are as in `decode_npz`."""
    return decode_npz(read_file(path, _MAX_UNPACKED_BYTES, field), f"{what} {path}", field)


def read_header(path: Path) -> dict[str, Any]:
    """Read the header without the arrays. It is empty if the file is missing or damaged; `read` would say which."""
    try:
        with np.load(path, allow_pickle=False) as file:
            return dict(json.loads(file[_HEADER_KEY].tobytes()))
    except Exception:  # as in `decode_npz`
        return {}


def with_prefix(prefix: str, arrays: Arrays) -> dict[str, NDArray[Any]]:
    """Return the arrays with each name changed to `prefix.name`."""
    return {f"{prefix}.{name}": array for name, array in arrays.items()}


Floats = NDArray[np.floating[Any]]
Weights = Mapping[str, Floats]
"""A network's weights by name: `K.weight` (outputs, inputs) and `K.bias` for each layer K = 0, 1, ...

The optional `skip` (network outputs, network inputs) is a linear skip connection around all layers. It quickly learns
the part that is linear in the features, and extrapolates beyond the training data. The layers learn the rest.
"""


def initial_weights(rng: np.random.Generator, *widths: int, skip: bool = False) -> Weights:
    """Draw initial weights for layers of these widths, uniformly from -1 / sqrt(inputs) to 1 / sqrt(inputs)."""
    weights: dict[str, Floats] = {"skip": np.zeros((widths[-1], widths[0]), np.float32)} if skip else {}
    for k, inputs in enumerate(widths[:-1]):
        for name, shape in (("weight", (widths[k + 1], inputs)), ("bias", widths[k + 1])):
            weights[f"{k}.{name}"] = rng.uniform(-(inputs**-0.5), inputs**-0.5, shape).astype(np.float32)
    return weights


class Perceptron:
    """A network of fully connected layers with ReLU between them."""

    def __init__(self, layers: Weights) -> None:
        self.weights = layers
        self._last_layer = sum(name.endswith("weight") for name in self.weights) - 1

    @classmethod
    def of(cls, arrays: Arrays, prefix: str) -> "Perceptron":
        """Load the network stored as `PREFIX.0.weight` and so on. Raises Refused if layers are missing or invalid."""
        weights = {name.removeprefix(f"{prefix}."): w for name, w in arrays.items() if name.startswith(f"{prefix}.")}
        if not weights and any(name.startswith(f"{MODULE}.") for name in arrays):
            detail = (
                "policy: its torch module is more than linear layers with ReLU between them, so numpy cannot run it"
            )
            raise Refused(detail, field="policy", fix="name the class of the program that trained it: MODULE:Policy")
        if "0.weight" not in weights:
            raise Refused(f"policy: no layers {prefix}.*", field="policy")
        try:
            network = cls({name: weight.astype(np.float32) for name, weight in weights.items()})
            is_valid = bool(np.isfinite(network(np.zeros((1, network.inputs), np.float32))).all())
        except KeyError, IndexError, ValueError:
            is_valid = False
        if not is_valid:
            raise Refused(f"policy: the layers {prefix}.* do not fit each other", field="policy")
        return network

    @property
    def inputs(self) -> int:
        return int(self.weights["0.weight"].shape[1])

    @property
    def outputs(self) -> int:
        return len(self.weights[f"{self._last_layer}.weight"])

    def __call__(self, x: Floats) -> Floats:
        """(..., inputs) -> (..., outputs)."""
        columns = x.reshape(-1, x.shape[-1]).T  # with many samples and few features, columns are twice as fast
        output = self._affine(self._last_layer, self._layer_inputs(columns)[-1])
        if "skip" in self.weights:
            output += self.weights["skip"] @ columns
        return output.T.reshape(*x.shape[:-1], -1)

    def _layer_inputs(self, columns: Floats) -> list[Floats]:
        """Run the forward pass and return the input of each layer, with shape (width, n)."""
        inputs = [columns]
        for k in range(self._last_layer):
            hidden = self._affine(k, inputs[k])
            inputs.append(np.maximum(hidden, 0.0, out=hidden))
        return inputs

    def _affine(self, k: int, columns: Floats) -> Floats:
        output: Floats = self.weights[f"{k}.weight"] @ columns
        output += self.weights[f"{k}.bias"][:, None]
        return output

    def gradient(self, x: Floats, loss_gradient: Floats) -> Weights:
        """Backpropagate and return the gradient of the loss with respect to the weights.

        `x` (n, inputs) is the batch, and `loss_gradient` (n, outputs) is the derivative of the loss with respect to the
        outputs.
        """
        gradients: dict[str, Any] = {"skip": loss_gradient.T @ x} if "skip" in self.weights else {}
        delta = loss_gradient.T
        for k, layer_input in reversed(list(enumerate(self._layer_inputs(x.T)))):
            gradients |= {f"{k}.weight": delta @ layer_input.T, f"{k}.bias": delta.sum(axis=1)}
            delta = self.weights[f"{k}.weight"].T @ delta * (layer_input > 0.0)  # the derivative of ReLU
        return gradients


class TrainableNetwork(Perceptron):
    """A network trained with Adam (Kingma and Ba 2015). Its target network is a moving average of its weights."""

    def __init__(self, weights: Weights, polyak: float = 1.0) -> None:
        """At each step, the target network moves the fraction `polyak` of the way to the current weights."""
        super().__init__(weights)
        self._polyak = polyak
        self._steps = np.zeros((), np.int64)  # a 0-d array, so that a checkpoint can restore it in place
        self.target = Perceptron({name: weight.copy() for name, weight in weights.items()})
        # Adam's moments: moving averages of the gradient and of its square.
        self._mean, self._square = ({name: np.zeros_like(w) for name, w in weights.items()} for _ in range(2))

    def start_from(self, weights: Weights) -> None:
        """Copy trained weights into the network and its target. Raises Refused if they have other shapes."""
        if {name: w.shape for name, w in weights.items()} != {name: w.shape for name, w in self.weights.items()}:
            raise Refused("policy: its layers are not those that its training's settings name", field="policy")
        for name, weight in weights.items():
            self.weights[name][...] = self.target.weights[name][...] = weight

    def adam_step(self, x: Floats, loss_gradient: Floats, rate: float) -> None:
        """Take one Adam step at learning rate `rate` and update the target. See `gradient` for the other arguments."""
        self._steps += 1
        # The decays 0.9 and 0.999 and the 1e-8 below are Adam's usual beta1, beta2 and epsilon.
        mean_correction, square_correction = (1.0 - decay ** int(self._steps) for decay in (0.9, 0.999))
        for name, gradient in self.gradient(x, loss_gradient).items():
            mean, square = self._mean[name], self._square[name]
            weight, target = self.weights[name], self.target.weights[name]
            mean += 0.1 * (gradient - mean)  # 0.1 and 0.001 are 1 - decay
            square += 0.001 * (gradient * gradient - square)
            if self._steps % 64 == 0:
                # A dead unit's mean decays to subnormal numbers, which are slow. Long before, it moves no weight.
                mean[np.abs(mean) < 1e-25] = 0.0
            weight -= rate / mean_correction * mean / (np.sqrt(square / square_correction) + 1e-8)
            target += self._polyak * (weight - target)

    def arrays(self) -> dict[str, NDArray[Any]]:
        """Return the state for a checkpoint: the step count, both sets of weights, and Adam's moments."""
        groups = {"online": self.weights, "target": self.target.weights, "mean": self._mean, "square": self._square}
        state = {f"{group}.{name}": array for group, arrays in groups.items() for name, array in arrays.items()}
        return {"steps": self._steps, **state}
