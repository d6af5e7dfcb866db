"""Follow element types through a graph, to find operators that the runtime has only for other types.

ONNX's own inference would copy the weights, and it is native code that a damaged file can crash.
"""

from collections.abc import Iterator, Mapping

import onnx

from edgora.wire.tasks.models import ELEMENT_TYPES
from edgora.wire.tasks.operators import LACKED_TYPES, OPERATORS


def lacked_kernels(graph: onnx.GraphProto, opset: int) -> Iterator[tuple[str, str]]:
    """Yield pairs of operator and type. A value whose type does not follow from the standard is taken to be right."""
    types = {value.name: value.type.tensor_type.elem_type for value in graph.input}
    types |= {tensor.name: tensor.data_type for tensor in graph.initializer}
    for node in graph.node:
        if node.domain in {"", "ai.onnx"} and node.op_type in OPERATORS[""] and onnx.defs.has(node.op_type, opset):
            first = ELEMENT_TYPES.get(types.get(node.input[0], 0)) if node.input else None
            if first is not None and first.name in LACKED_TYPES.get(node.op_type, ()):
                yield node.op_type, first.name
            types |= _output_types(node, onnx.defs.get_schema(node.op_type, opset), types)


def _output_types(node: onnx.NodeProto, schema: onnx.defs.OpSchema, types: Mapping[str, int]) -> dict[str, int]:
    if node.op_type in {"Cast", "Constant"}:
        stated = next(
            (a.i if a.name == "to" else a.t.data_type for a in node.attribute if a.name in {"to", "value"}), 0
        )
        return dict.fromkeys(node.output, stated)
    bound = {
        formal.type_str: types[name]
        for formal, name in zip(schema.inputs, node.input, strict=False)
        if formal.is_homogeneous and types.get(name)
    }
    outputs = zip(schema.outputs, node.output, strict=False)
    return {name: bound.get(formal.type_str, 0) for formal, name in outputs if name and formal.is_homogeneous}
