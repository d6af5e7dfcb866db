"""Write an ONNX graph around weights from a safetensors file, or around a network that is ONNX already.

The bytes must be the same on every machine, because servers that convert a model independently form one class. So
weights are only copied and transposed, all arithmetic on them is left to the runtime, and no version is recorded.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from onnx import GraphProto, ModelProto, TensorProto, helper, numpy_helper
from safetensors import safe_open

Config = Mapping[str, Any]
FLOAT, INT64 = TensorProto.FLOAT, TensorProto.INT64
_OPSET, _IR_VERSION = 17, 8
"""The first with LayerNormalization, which every onnxruntime since 2022 reads."""
_AXES_AS_INPUT = {"Unsqueeze": 13, "ReduceSum": 13, "ReduceL2": 18}
"""From this opset on. Before it they are an attribute."""


class Graph:
    """Each method adds nodes and returns the name of their result. A missing weight raises SafetensorError."""

    def __init__(self, weights: Path | None = None, *, network: Path | None = None) -> None:
        """A `network` keeps its weights and opsets. Its nodes are set aside until `add_network`."""
        file: Any = weights and safe_open(weights, "numpy")
        self._file = file
        self._model = ModelProto(ir_version=_IR_VERSION, opset_import=[helper.make_opsetid("", _OPSET)])
        if network is not None:
            self._model.ParseFromString(network.read_bytes())
            self._model.ir_version = max(self._model.ir_version, _IR_VERSION)
        self._graph: GraphProto = self._model.graph
        self._graph.name = "model"
        self._network, self._prefix = GraphProto(node=self._graph.node), "" if network is None else "edgora/"
        for part in (self._graph.node, self._graph.input, self._graph.output, self._graph.value_info):
            del part[:]
        self._opset = max(one.version for one in self._model.opset_import if one.domain in {"", "ai.onnx"})
        self._names = frozenset(self._file.keys() if weights else ())
        self._constants: dict[tuple[str, tuple[int, ...], bytes], str] = {}

    def has(self, weight: str) -> bool:
        return weight in self._names

    def read(self, weight: str) -> NDArray[np.float32]:
        return np.asarray(self._file.get_tensor(weight), np.float32)

    def weight(self, name: str, values: NDArray[Any] | None = None) -> str:
        self._graph.initializer.append(numpy_helper.from_array(self.read(name) if values is None else values, name))
        return name

    def floats(self, values: float | Sequence[Any] | NDArray[Any]) -> str:
        return self._constant(np.asarray(values, np.float32))

    def ints(self, values: int | Sequence[int]) -> str:
        return self._constant(np.asarray(values, np.int64))

    def _constant(self, values: NDArray[Any]) -> str:
        key = values.dtype.name, values.shape, values.tobytes()
        if key not in self._constants:
            self._constants[key] = self.weight(f"{self._prefix}constant_{len(self._constants)}", values)
        return self._constants[key]

    def input(self, name: str, kind: int, shape: Sequence[int | str]) -> str:
        self._graph.input.append(helper.make_tensor_value_info(name, kind, shape))
        return name

    def output(self, name: str, value: str, kind: int, shape: Sequence[int | str]) -> None:
        self._graph.node.append(helper.make_node("Identity", [value], [name]))
        self._graph.output.append(helper.make_tensor_value_info(name, kind, shape))

    def op(self, operator: str, *inputs: str, **attributes: Any) -> str:
        name = f"{self._prefix}{operator}_{len(self._graph.node)}"
        self._graph.node.append(helper.make_node(operator, inputs, [name], **attributes))
        return name

    def _along(self, operator: str, x: str, axis: int, **attributes: Any) -> str:
        if self._opset >= _AXES_AS_INPUT[operator]:
            return self.op(operator, x, self.ints([axis]), **attributes)
        return self.op(operator, x, axes=[axis], **attributes)

    def add_network(self, inputs: Mapping[str, str]) -> None:
        """`inputs` has a value for each of the network's inputs that this graph does not have itself."""
        self._graph.node.extend(helper.make_node("Identity", [value], [name]) for name, value in inputs.items())
        self._graph.node.extend(self._network.node)

    def to_bytes(self) -> bytes:
        return self._model.SerializeToString(deterministic=True)

    # ---- layers, whose weights are named as in torch

    def pixels(self, processing: Config, height: int | str, width: int | str) -> str:
        """Add the input `pixels`, and return it normalised and with its channels first."""
        pixels = self.input("pixels", TensorProto.UINT8, ["batch", height, width, 3])
        x = self.op("Cast", self.op("Transpose", pixels, perm=[0, 3, 1, 2]), to=FLOAT)
        mean, deviation = (self.floats(np.reshape(processing[key], (3, 1, 1))) for key in ("image_mean", "image_std"))
        return self.op("Div", self.op("Sub", self.op("Div", x, self.floats(255)), mean), deviation)

    def pooled(self, states: str, mask: str, *, takes_first: bool, normalises: bool) -> str:
        """A text's vector is the mean of its tokens' states, or with `takes_first` the state of the first."""
        if takes_first:
            vectors = self.op("Gather", states, self.ints(0), axis=1)
        else:
            masked = self.op("Mul", states, self._along("Unsqueeze", mask, 2))
            count = self.op("Max", self._along("ReduceSum", mask, 1), self.floats(1e-9))
            vectors = self.op("Div", self._along("ReduceSum", masked, 1, keepdims=0), count)
        if not normalises:
            return vectors
        return self.op("Div", vectors, self.op("Max", self._along("ReduceL2", vectors, 1), self.floats(1e-12)))

    def linear(self, x: str, layer: str) -> str:
        product = self.op("MatMul", x, self.weight(f"{layer}.weight", self.read(f"{layer}.weight").T))
        return self.op("Add", product, self.weight(f"{layer}.bias"))

    def layer_norm(self, x: str, layer: str, epsilon: float = 1e-5) -> str:
        scale, bias = self.weight(f"{layer}.weight"), self.weight(f"{layer}.bias")
        return self.op("LayerNormalization", x, scale, bias, epsilon=epsilon)

    def convolution(self, x: str, layer: str, norm: str | None = None, stride: int = 1) -> str:
        """It has a bias, or is followed by the batch normalisation `norm`."""
        kernel = self.read(f"{layer}.weight")
        side = kernel.shape[-1]
        weights = [self.weight(f"{layer}.weight", kernel), *([] if norm else [self.weight(f"{layer}.bias")])]
        x = self.op("Conv", x, *weights, kernel_shape=[side] * 2, pads=[side // 2] * 4, strides=[stride] * 2)
        if norm is None:
            return x
        statistics = (self.weight(f"{norm}.{part}") for part in ("weight", "bias", "running_mean", "running_var"))
        return self.op("BatchNormalization", x, *statistics)

    def attention(self, query: str, key: str, value: str, size: int, heads: int, mask: str | None = None) -> str:
        """All are [batch, tokens, size]. `mask` is added to the scores."""

        def split(x: str, order: list[int]) -> str:
            return self.op("Transpose", self.op("Reshape", x, self.ints([0, 0, heads, size // heads])), perm=order)

        scores = self.op("MatMul", split(query, [0, 2, 1, 3]), split(key, [0, 2, 3, 1]))
        scores = self.op("Div", scores, self.floats(np.sqrt(size // heads)))  # IEEE 754 fixes every bit of a root
        shares = self.op("Softmax", scores if mask is None else self.op("Add", scores, mask), axis=-1)
        mixed = self.op("Transpose", self.op("MatMul", shares, split(value, [0, 2, 1, 3])), perm=[0, 2, 1, 3])
        return self.op("Reshape", mixed, self.ints([0, 0, size]))
