"""What the installer reads from a model's graph: its inputs, the work of each operator, and what proves a run."""

from collections.abc import Iterator, Mapping, Sequence
from math import prod
from pathlib import PurePosixPath
from typing import Final

import onnx
from onnx import GraphProto, ModelProto, NodeProto, TensorProto, helper

from edgora.compute.runtimes.own_models.folder import Input
from edgora.wire.errors import Refused

ValueShapes = Mapping[str, Sequence[int]]
"""The shape of every value of a graph in one run."""

_FIX: Final = "leave it to the sandbox, which needs no installation"
_RANDOM: Final = frozenset(
    ("Bernoulli", "Multinomial", "RandomNormal", "RandomNormalLike", "RandomUniform", "RandomUniformLike")
)
_REPEATING: Final = frozenset(("BeamSearch", "GreedySearch", "Loop", "Sampling", "WhisperBeamSearch"))
_NO_TENSOR: Final = frozenset(
    (
        "Optional",
        "SequenceConstruct",
        "SequenceEmpty",
        "SequenceErase",
        "SequenceInsert",
        "SequenceMap",
        "SplitToSequence",
    )
)
_VIEWS: Final = frozenset(("Dropout", "Flatten", "Identity", "Reshape", "Squeeze", "Unsqueeze"))
_MOVES: Final = _VIEWS | {"Cast", "Concat", "Expand", "Neg", "Pad", "Tile", "Transpose"}
"""Operators whose input can be read from their output."""
_MATRIX_PRODUCTS: Final = frozenset(
    (
        *("DynamicQuantizeMatMul", "FusedGemm", "FusedMatMul", "Gemm", "MatMul", "MatMulInteger"),
        *("MatMulIntegerToFloat", "MatMulNBits", "QGemm", "QLinearMatMul"),
    )
)
_KERNEL_INPUT: Final = {"Conv": 1, "ConvInteger": 1, "FusedConv": 1, "QLinearConv": 3}
_RECURRENT: Final = frozenset(("GRU", "LSTM", "RNN"))
_ATTENTION: Final = frozenset(("Attention", "GroupQueryAttention", "MultiHeadAttention", "QAttention"))


def _subgraphs(node: NodeProto) -> Iterator[GraphProto]:
    for attribute in node.attribute:
        yield from [attribute.g] if attribute.HasField("g") else attribute.graphs


def _all_graphs(graph: GraphProto) -> Iterator[GraphProto]:
    yield graph
    for node in graph.node:
        for inner in _subgraphs(node):
            yield from _all_graphs(inner)


def _reads(node: NodeProto) -> set[str]:
    """The values that a node reads, also within its branches."""
    return {*node.input, *(name for inner in _subgraphs(node) for part in inner.node for name in _reads(part))} - {""}


def _tensors(graph: GraphProto) -> Iterator[TensorProto]:
    yield from graph.initializer
    sparse = list(graph.sparse_initializer)
    for attribute in (attribute for node in graph.node for attribute in node.attribute):
        yield from (attribute.t, *attribute.tensors)
        sparse += (attribute.sparse_tensor, *attribute.sparse_tensors)
    yield from (part for tensor in sparse for part in (tensor.values, tensor.indices))


def weight_locations(model: ModelProto) -> list[str]:
    """Return the files of external weights, sorted."""
    tensors = (
        tensor
        for graph in _all_graphs(model.graph)
        for tensor in _tensors(graph)
        if tensor.data_location == TensorProto.EXTERNAL
    )
    entries = (entry for tensor in tensors for entry in tensor.external_data)
    return sorted({str(PurePosixPath(entry.value)) for entry in entries if entry.key == "location"})


class Graph:
    def __init__(self, model: ModelProto) -> None:
        """Raises Refused for a model that cannot be audited or priced natively."""
        self._model, graph = model, model.graph
        operators = {node.op_type for part in _all_graphs(graph) for node in part.node}
        if random := sorted(operators & _RANDOM):
            raise Refused(f"the model draws random numbers ({random[0]}), so no audit could repeat a run", fix=_FIX)
        if repeating := sorted(operators & _REPEATING):
            raise Refused(f"the model has a {repeating[0]}, so its work does not follow from its shapes", fix=_FIX)
        self.weights = {tensor.name: tuple(tensor.dims) for tensor in graph.initializer}
        inputs = (_input(value) for value in graph.input if value.name not in self.weights)
        self.inputs = tuple(sorted(inputs, key=lambda tensor: tensor.name))
        self.optional = tuple(value.name for value in graph.input if value.name in self.weights)
        self.outputs = tuple(value.name for value in graph.output)
        varying = {tensor.name for tensor in self.inputs}
        self._computed = set(varying)
        """The values that depend on what is in the inputs, and not only on their shapes."""
        self.nodes: list[NodeProto] = []
        """Those that run for each input. onnxruntime folds the others into weights."""
        for node in graph.node:
            reads = _reads(node)
            if reads & varying:
                self.nodes.append(node)
                varying.update(node.output)
            if reads & self._computed and node.op_type not in {"Shape", "Size"}:
                self._computed.update(node.output)
        self.measured = [name for node in graph.node if node.op_type not in _NO_TENSOR for name in node.output if name]
        """The values whose shapes `with_shapes` reveals."""

    def with_output(self, value: str) -> bytes:
        """Return the model with an inner value as a further output."""
        return self._extended(GraphProto(output=[onnx.ValueInfoProto(name=value)]))

    def with_shapes(self) -> tuple[bytes, list[str]]:
        """Return the model with a further output for the shape of each of `measured`, and the names of those."""
        names = [f"edgora shape {index}" for index in range(len(self.measured))]
        nodes = [helper.make_node("Shape", [value], [name]) for value, name in zip(self.measured, names, strict=True)]
        outputs = [onnx.ValueInfoProto(name=name) for name in names]
        return self._extended(GraphProto(node=nodes, output=outputs)), names

    def _extended(self, more: GraphProto) -> bytes:
        """Protocol buffers merge when they are joined, which saves a copy of the weights."""
        joined: bytes = self._model.SerializeToString() + ModelProto(graph=more).SerializeToString()
        return joined

    @staticmethod
    def written(node: NodeProto) -> list[str]:
        """The values for which a node needs new memory."""
        return [] if node.op_type in _VIEWS else [name for name in node.output if name]

    def last_readers(self) -> dict[str, int]:
        """For each value, the index in `nodes` of the last one that needs its memory."""
        last = dict.fromkeys(self.outputs, len(self.nodes))
        for index, node in reversed(list(enumerate(self.nodes))):
            needed = max(index, last.get(node.output[0], index)) if node.op_type in _VIEWS else index
            for name in _reads(node):
                last[name] = max(last.get(name, 0), needed)
        return last

    @staticmethod
    def products(node: NodeProto, shapes: ValueShapes) -> int:
        """The multiplications of a matrix product, a convolution or their like; 0 for other operators."""
        operator, inputs = node.op_type, [shapes.get(name, ()) for name in node.input]
        output = shapes.get(node.output[0], ())
        attributes = {attribute.name: attribute for attribute in node.attribute}
        if operator in _MATRIX_PRODUCTS:
            is_transposed = "transA" in attributes and attributes["transA"].i
            return prod(output) * inputs[0][-2 if is_transposed else -1]
        if operator in _KERNEL_INPUT:
            return prod(output) * prod(inputs[_KERNEL_INPUT[operator]][1:])
        if operator == "ConvTranspose":
            return prod(inputs[0]) * prod(inputs[1][1:])
        if operator in _RECURRENT:
            return prod(inputs[0][:2]) * (prod(inputs[1]) + prod(inputs[2]))
        if operator in _ATTENTION:
            projection = prod(inputs[0][:-1]) * prod(inputs[1]) if len(inputs) > 1 and len(inputs[1]) == 2 else 0
            return projection + 2 * prod(output) * output[-2]
        if operator == "Einsum":
            operands = attributes["equation"].s.decode().replace(" ", "").partition("->")[0].split(",")
            lengths: dict[str | int, int] = {}
            for letters, shape in zip(operands, inputs, strict=True):
                before, _, after = letters.partition("...")
                lengths.update(zip([*before, *range(len(shape) - len(before + after)), *after], shape, strict=True))
            return prod(lengths.values())
        return 0

    def proving_activation(self, shapes: ValueShapes) -> str:
        """Return the inner activation that proves a run. Raises Refused if there is none.

        An auditor can open the executor's output, so it must not be readable from that, and most of the work
        must come before it. One that is larger than the output cannot follow from it. What enters a matrix product is
        seldom fused away.
        """
        revealed = set(self.outputs)
        for node in reversed(self.nodes):
            if node.op_type in _MOVES and revealed.intersection(node.output):
                revealed.update(node.input)
        work = [self.products(n, shapes) + sum(prod(shapes.get(v, ())) for v in self.written(n)) for n in self.nodes]
        ancestors: dict[str, int] = {}  # a bit for each node
        for index, node in enumerate(self.nodes):
            bits = 0 if node.op_type in _MOVES else 1 << index
            for name in _reads(node):
                bits |= ancestors.get(name, 0)
            ancestors.update(dict.fromkeys(node.output, bits))
        behind = {
            name: sum(part for part, bit in zip(work, reversed(f"{bits:b}"), strict=False) if bit == "1")
            for name, bits in ancestors.items()
            if bits and name and name in self._computed and name in shapes and name not in revealed
        }
        if not behind:
            raise Refused("the model has no inner activation that could prove a run", fix=_FIX)
        entering = {node.input[0] for node in self.nodes if self.products(node, shapes)}
        output_size = sum(prod(shapes[name]) for name in self.outputs)

        def rank(name: str) -> tuple[bool, bool, bool, int]:
            is_late = 2 * behind[name] >= sum(work)
            return is_late, is_late and prod(shapes[name]) > output_size, is_late and name in entering, behind[name]

        return max(behind, key=rank)


def _input(value: onnx.ValueInfoProto) -> Input:
    tensor = value.type.tensor_type
    if tensor.elem_type in {TensorProto.UNDEFINED, TensorProto.STRING} or not tensor.HasField("shape"):
        raise Refused(f"the input {value.name!r} is no tensor of numbers with a stated rank", fix=_FIX)
    shape = tuple(
        dim.dim_value if dim.dim_value > 0 else dim.dim_param or f"{value.name}[{axis}]"
        for axis, dim in enumerate(tensor.shape.dim)
    )
    return Input(value.name, helper.tensor_dtype_to_np_dtype(tensor.elem_type).name, shape)
