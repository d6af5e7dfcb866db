"""The part of every self-test that attends to a long sequence.

onnxruntime can sum attention in blocks that fit the processor's L2 cache, and its bits then depend on that cache's size.
Workers switch this off. Should a version of the library do it all the same, a model's own trials would be too short to
show it, and longer ones would delay each worker by seconds. So the operators run here alone, in milliseconds.
"""

from hashlib import sha256
from typing import Final

import numpy as np

from edgora.compute.runtimes.own_models.folder import Input
from edgora.compute.runtimes.own_models.session import Session, trial_inputs

_WIDTH, _NEW, _POSITIONS = 128, 8, 4_100
"""More positions than the block for a cache of 16 MiB has."""
_CONTRIBUTED: Final = "com.microsoft"
_ELEMENT_TYPES: Final = {"float32": 1, "int32": 6}


def long_attention_digest() -> bytes:
    """Raises RunFailed."""
    shapes = {"new": (1, _NEW, _WIDTH), "all": (1, _POSITIONS, _WIDTH), "past": (1, 1, _POSITIONS - _NEW, _WIDTH)}
    inputs = trial_inputs([Input(name, "float32", shape) for name, shape in shapes.items()], {})
    inputs |= {"last": np.array([_POSITIONS - 1], np.int32), "total": np.array(_POSITIONS, np.int32)}
    nodes = (
        _node(_CONTRIBUTED, "MultiHeadAttention", "new all all", "multi", "num_heads"),
        _node(
            _CONTRIBUTED,
            "GroupQueryAttention",
            "new new new past past last total",
            "group k v",
            "num_heads kv_num_heads",
        ),
        _node("", "Attention", "new all all", "standard", "q_num_heads kv_num_heads"),
    )
    outputs = ("multi", "group", "standard")
    model = _model(nodes, {name: _ELEMENT_TYPES[array.dtype.name] for name, array in inputs.items()}, outputs)
    return sha256(b"".join(array.tobytes() for array in Session(model).run(inputs, outputs))).digest()


# The numbers below are those of onnx.proto. To import the package onnx would cost each worker 13 MB and a longer start.


def _node(domain: str, operator: str, inputs: str, outputs: str, ones: str) -> bytes:
    """`ones` are the attributes, all of which are 1."""
    attributes = (_field(1, name) + _field(3, 1) + _field(20, 2) for name in ones.split())
    ends = _field(1, *inputs.split()) + _field(2, *outputs.split())
    return ends + _field(4, operator) + _field(5, *attributes) + _field(7, domain)


def _model(nodes: tuple[bytes, ...], input_types: dict[str, int], outputs: tuple[str, ...]) -> bytes:
    inputs = (_field(1, name) + _field(2, _field(1, _field(1, kind))) for name, kind in input_types.items())
    graph = _field(1, *nodes) + _field(11, *inputs) + _field(12, *(_field(1, name) for name in outputs))
    opsets = _field(2, 23), _field(1, _CONTRIBUTED) + _field(2, 1)
    return _field(1, 10) + _field(7, graph) + _field(8, *opsets)


def _field(number: int, *values: int | str | bytes) -> bytes:
    """Return a field of a protocol buffer, once for each value."""
    written = b""
    for value in values:
        if isinstance(value, int):
            written += _varint(number << 3) + _varint(value)
        else:
            content = value.encode() if isinstance(value, str) else value
            written += _varint(number << 3 | 2) + _varint(len(content)) + content
    return written


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)
