"""How a task asks an ONNX model, in the sandbox or natively, and how tensors travel.

The offer names the empty module, and has the model among its files, public or sealed. The input is a ProgramInput:

    argv    "onnx", the path of the model, then the outputs that are wanted; none means all, in the model's order
    stdin   the packed input tensors, inline or as an extent of one more file
    files   the model, and its external weights at the paths by which it names them from its own folder

The output is a ProgramOutput whose `stdout` has the packed output tensors. A model that does not load, or that refuses
its input, ends as TRAP with exit status 1, and the run's log has the cause as `stderr`.

Packed tensors are canonical MessagePack: an array of [name, type, shape, data].
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Final, NamedTuple, Self

import msgspec

from edgora.wire.encoding.codec import U8, U32, WireStruct, decode, encode
from edgora.wire.errors import Refused
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.runtimes import ONNX, PAGE, RUNTIMES

MAX_TENSORS: Final = 1024
MAX_RANK: Final = 32


class ElementType(NamedTuple):
    name: str
    """As numpy calls it."""
    size: int
    """In bytes."""


STRING: Final = 8
ELEMENT_TYPES: Final[Mapping[int, ElementType]] = {
    1: ElementType("float32", 4),
    2: ElementType("uint8", 1),
    3: ElementType("int8", 1),
    4: ElementType("uint16", 2),
    5: ElementType("int16", 2),
    6: ElementType("int32", 4),
    7: ElementType("int64", 8),
    STRING: ElementType("str", 0),
    9: ElementType("bool", 1),
    10: ElementType("float16", 2),
    11: ElementType("float64", 8),
    12: ElementType("uint32", 4),
    13: ElementType("uint64", 8),
}
"""The types that inputs and outputs may have, by their number in ONNX's `TensorProto.DataType`."""


class Tensor(WireStruct, frozen=True):
    name: str
    type: U8
    """A key of ELEMENT_TYPES."""
    shape: Annotated[tuple[U32, ...], msgspec.Meta(max_length=MAX_RANK)]
    data: bytes
    """The elements in row-major order, little-endian. Each string is UTF-8 followed by a NUL."""

    def check(self) -> None:
        """Raise Refused unless the data fit the type and the shape."""
        if not self.name or "\0" in self.name:
            raise Refused(f"{self.name!r} is not the name of a tensor", field="inputs")
        if self.type not in ELEMENT_TYPES:
            fix = f"use one of: {', '.join(kind.name for kind in ELEMENT_TYPES.values())}"
            raise Refused(f"{self.name!r} has the element type {self.type}", field="inputs", fix=fix)
        count, kind = math.prod(self.shape), ELEMENT_TYPES[self.type]
        if self.type == STRING:
            fits = self.data.count(0) == count and self.data[-1:] in {b"", b"\0"}
        else:
            fits = len(self.data) == count * kind.size
        if not fits:
            detail = f"the {len(self.data):,} bytes of {self.name!r} are not {kind.name} of shape {list(self.shape)}"
            raise Refused(detail, field="inputs")

    def __repr__(self) -> str:
        return f"Tensor({len(self.data)} bytes, hidden)"


_Tensors = Annotated[tuple[Tensor, ...], msgspec.Meta(max_length=MAX_TENSORS)]


def pack_tensors(tensors: Iterable[Tensor]) -> bytes:
    return encode(tuple(tensors))


def unpack_tensors(packed: bytes) -> tuple[Tensor, ...]:
    """Raises WireError, or Refused with a message for the task's owner alone."""
    tensors: tuple[Tensor, ...] = decode(packed, _Tensors)
    for tensor in tensors:
        tensor.check()
    if len({tensor.name for tensor in tensors}) < len(tensors):
        raise Refused("two tensors have the same name", field="inputs")
    return tensors


class ModelCall(NamedTuple):
    """What the command line of a task says."""

    model: str
    """The path of the ONNX file, among the input's files."""
    outputs: Sequence[str] = ()

    @property
    def argv(self) -> tuple[str, ...]:
        return (ONNX, self.model, *self.outputs)

    @classmethod
    def of(cls, task: ProgramInput) -> Self:
        """Raises Refused."""
        if len(task.argv) < 2 or not any(file.path == task.argv[1] and file.extent for file in task.files):
            raise Refused("the first argument is not the path of one of the task's files", field="model")
        if len(task.argv) - 2 > MAX_TENSORS:
            raise Refused(f"more than {MAX_TENSORS} outputs are wanted", field="outputs")
        return cls(task.argv[1], task.argv[2:])


def model_pages(model_bytes: int, input_bytes: int = 0) -> int:
    """Return the memory to offer at first in the sandbox. Loading holds the file, its parsed form and the weights."""
    wanted = 64 * 2**20 + 3 * model_bytes + 16 * input_bytes
    return min(-(-wanted // PAGE), RUNTIMES[ONNX].memory_pages)
