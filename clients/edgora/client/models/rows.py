"""Follow the first axis through a graph, to find whether items that are joined along it affect each other.

A value "has rows" if, for joined items, it is the join of what it would be for each item alone.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Literal

import onnx

Rows = Literal["apart", "mixed", "unknown"]


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


QUANTISING = _names("DynamicQuantizeLinear DynamicQuantizeMatMul DynamicQuantizeLSTM")
"""They take one scale from the whole batch."""
_ELEMENTWISE = _names(
    "Abs Add And Binarizer Cast CategoryMapper Ceil Celu Clip Cos Div Elu Equal Erf Exp Floor Gelu Greater GreaterOrEqual "
    "HardSigmoid HardSwish Identity IsInf IsNaN LabelEncoder LeakyRelu Less LessOrEqual Log Max Mean Min Mish Mod Mul Neg "
    "Not Or PRelu Pow Reciprocal Relu Round Selu Sigmoid Sign Sin Softplus Softsign Sqrt Sub Sum Tanh Where Xor"
)
_PER_ROW = _names(
    "ArrayFeatureExtractor AveragePool BatchNormalization Conv ConvTranspose GlobalAveragePool GlobalMaxPool "
    "GroupNormalization Imputer InstanceNormalization LinearRegressor MaxPool Normalizer SVMRegressor Scaler TreeEnsemble "
    "TreeEnsembleRegressor"
)
"""The standard defines their first axis as the batch."""
_CLASSIFIERS = _names("LinearClassifier SVMClassifier TreeEnsembleClassifier")
_DEFAULT_AXIS = {"ArgMax": 0, "ArgMin": 0, "Gather": 0, "Split": 0, "Concat": 0, "Flatten": 1} | dict.fromkeys(
    ("Softmax", "LogSoftmax", "Hardmax", "LayerNormalization", "LpNormalization", "TopK"), -1
)
_LOOKED_UP = -1
"""In place of a rank: class labels in the shape [1, rows], which skl2onnx then reshapes."""


class _Mixed(Exception):
    pass


def follow_rows(graph: onnx.GraphProto) -> Rows:
    """Return "apart" or "mixed" only where the operators show it."""
    values = _Values(graph)
    try:
        for node in graph.node:
            values.follow(node)
    except _Mixed:
        return "mixed"
    except LookupError, ValueError, TypeError, AttributeError:  # a damaged graph, which the runtime will name
        return "unknown"
    return "apart" if all(values.ranks.get(value.name, 0) > 0 for value in graph.output) else "unknown"


class _Values:
    def __init__(self, graph: onnx.GraphProto) -> None:
        self._constants = {tensor.name: tensor for tensor in graph.initializer}
        inputs = (value for value in graph.input if value.name not in self._constants)
        self.ranks = {value.name: rank for value in inputs if (rank := len(value.type.tensor_type.shape.dim))}
        """Of the values that have rows."""
        self._shapes: dict[str, int] = {}
        """The lengths of the vectors that hold the number of rows, and then only constants."""

    def follow(self, node: onnx.NodeProto) -> None:
        operator, inputs = node.op_type, [name for name in node.input if name]
        given = {one.name: one.t if one.HasField("t") else one.ints or one.i for one in node.attribute}
        varying = [name for name in inputs if name not in self._constants]
        if node.domain not in {"", "ai.onnx", "ai.onnx.ml"}:
            return
        if operator == "Constant" and isinstance(value := given.get("value"), onnx.TensorProto):
            self._constants[node.output[0]] = value
        elif operator == "Shape" and self.ranks.get(inputs[0], 0) > 0:
            if (given.get("start", 0), given.get("end")) == (0, 1):
                self._shapes[node.output[0]] = 1
        elif operator == "Concat" and varying == inputs[:1] and inputs[0] in self._shapes:
            self._shapes[node.output[0]] = self._shapes[inputs[0]] + sum(self._constants[n].dims[0] for n in inputs[1:])
        elif operator == "Reshape" and inputs[0] in self.ranks:
            if inputs[1] in self._shapes:
                self.ranks[node.output[0]] = self._shapes[inputs[1]]
            elif (shape := self._integers(inputs[1]))[:1] == [-1] or (
                shape[:1] == [0] and self.ranks[inputs[0]] > 0 and not given.get("allowzero")  # 0 copies the axis
            ):
                self.ranks[node.output[0]] = len(shape)
        elif operator == "Gather" and not varying and not given.get("axis"):
            table, indices = (self._constants[name].dims for name in inputs)
            # Only its shape is known, as of a weight in another file.
            self._constants[node.output[0]] = onnx.TensorProto(
                dims=[*indices, *table[1:]], data_location=onnx.TensorProto.EXTERNAL
            )
        elif operator == "Cast" and inputs[0] in self.ranks:
            self.ranks[node.output[0]] = self.ranks[inputs[0]]
        elif varying and all(self.ranks.get(name, 0) > 0 for name in varying):
            self.ranks.update(zip(node.output, self._output_ranks(node, inputs, varying, given), strict=False))

    def _output_ranks(
        self, node: onnx.NodeProto, inputs: list[str], varying: list[str], given: Mapping[str, Any]
    ) -> Sequence[int]:
        operator, rank = node.op_type, self.ranks[varying[0]]
        constants = [self._constants[name].dims for name in inputs if name not in varying]
        if any(self.ranks[name] != rank for name in varying):
            return ()
        if operator in _ELEMENTWISE:
            return [rank] * all(len(dims) < rank or (len(dims) == rank and dims[0] == 1) for dims in constants)
        if varying == inputs[1:] and operator == "Gather" and not given.get("axis"):
            return [rank + len(constants[0]) - 1]
        if varying == inputs[1:] and operator == "ArrayFeatureExtractor" and len(constants[0]) == 1:
            return [_LOOKED_UP]
        if varying == inputs and operator == "MatMul" and rank > 2:  # one product for each row, as in attention
            return [rank]
        is_bias_varying = operator == "Gemm" and varying == inputs[::2]
        if varying != (inputs if operator == "Concat" else inputs[:1]) and not is_bias_varying:
            return ()
        if given.get("training_mode"):
            raise _Mixed
        if operator in _PER_ROW and rank > 1:
            return [rank]
        if operator in _CLASSIFIERS and rank == 2:
            return [1, 2]
        if operator == "OneHotEncoder":
            return [rank + 1]
        if operator in {"MatMul", "Gemm"} and rank > 1 and len(constants[0]) == 2 and not given.get("transA"):
            return [rank]
        if operator == "Transpose" and given.get("perm", [1])[0] == 0:
            return [rank]
        if operator in _DEFAULT_AXIS:
            axes = [given.get("axis", _DEFAULT_AXIS[operator])]
        elif operator.startswith("Reduce") or operator in {"Squeeze", "Unsqueeze", "CumSum"}:
            axes = self._integers(inputs[1]) if inputs[1:] else list(given.get("axes", ()))
        else:
            return ()
        rank += len(axes) * (operator == "Unsqueeze")
        if not axes or any(axis % rank == 0 for axis in axes):
            if operator in {"Squeeze", "Unsqueeze", "Flatten", "Concat", "Split"}:  # rows move, and may move back
                return ()
            raise _Mixed
        if operator == "Squeeze" or not given.get("keepdims", 1):
            rank -= len(axes)
        elif operator == "Gather":
            rank += len(constants[0]) - 1
        return [2 if operator == "Flatten" else rank] * len(node.output)

    def _integers(self, name: str) -> list[int]:
        tensor = self._constants.get(name)
        if tensor is None or tensor.data_location == onnx.TensorProto.EXTERNAL:
            return []
        return [int(number) for number in onnx.numpy_helper.to_array(tensor).flat]
