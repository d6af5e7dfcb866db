"""Loads a model into ONNX Runtime, and runs it. The host calls the C API that the package made for JavaScript.

Each is a run in the sense of `wasi.execution`, and ends in the same ways. Whatever ONNX Runtime refuses is a
TRAP with exit status 1. A model may have corrupted the memory, so no address that is read from it is trusted.

What happens here decides fuel and traces: a change needs a new `_BEHAVIOUR_VERSION` of the engine.
"""

import ctypes
import math
import posixpath
import re
import struct
from array import array
from collections.abc import Sequence
from functools import partial
from typing import Any, Final, cast

from edgora.compute.limits import Limits, Readable, RunResult
from edgora.compute.runtimes.installed.onnx.linker import GLOBALS, HOST_TABLE, THROWN
from edgora.compute.runtimes.wasi import costs, instrument
from edgora.compute.runtimes.wasi.execution import OWN_CALL, Code, Ending, WasiRun, Watch, execute
from edgora.compute.runtimes.wasi.file_system import File
from edgora.compute.runtimes.wasi.host import OutputTooLong
from edgora.compute.runtimes.wasi.image import Image
from edgora.wire.errors import Refused, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.models import (
    ELEMENT_TYPES,
    MAX_RANK,
    MAX_TENSORS,
    STRING,
    ModelCall,
    Tensor,
    model_pages,
    pack_tensors,
    unpack_tensors,
)
from edgora.wire.tasks.runtimes import PAGE

_U32: Final = 2**32 - 1
_ALL_OPTIMISATIONS, _ONLY_FATAL_LOGS, _ON_THE_CPU = 99, 4, 1
_READ_WEIGHTS: Final = 1078380
"""The number of the piece of JavaScript that copies external weights."""
_ARGUMENT_FORMATS: Final = {"i": "<I", "p": "<I", "j": "<Q", "d": "<d"}
_LONGEST_TEXT: Final = 4096
_FREE_BLOCKS: Final = tuple(2**power for power in range(30, 19, -1))
_INPUT_COPIES: Final = 3
"""How often the host holds the input while it checks it."""
_NUL: Final = re.compile(b"\0")
_SOURCE_PLACE: Final = re.compile(r"\S+\.(?:cc|h|cpp):\d+ (?:[^()]*\([^()]*\)(?: const)? )?")
"""ONNX Runtime's messages name the C++ file and function, which tell a user nothing."""


def load(
    code: Code, plaintext: bytes, sources: Sequence[Readable], limits: Limits, watch: Watch, file: int
) -> RunResult:
    """Load a task's model. If that ends OK, the empty `file` has become its Image."""
    return execute(code, b"", plaintext, sources, limits, watch, new_run=partial(_Load, file))


def infer(
    code: Code, plaintext: bytes, sources: Sequence[Readable], limits: Limits, watch: Watch, file: int
) -> RunResult:
    """Run a task from the Image of its model, which fits its limit on memory."""
    return execute(code, b"", plaintext, sources, limits, watch, new_run=partial(_Inference, file))


def _failure(message: str) -> Ending:
    return Ending(ResultCode.TRAP, "the model failed", 1, stderr=_SOURCE_PLACE.sub("", message).strip().encode())


class _Session(WasiRun):
    """What loading and running share: the calls of the C API, and access to the memory."""

    def __init__(self, file: int, *arguments: Any) -> None:
        super().__init__(*arguments)
        assert isinstance(self._task, ProgramInput)  # `runtime` has checked it
        self._file, self._model_call = file, ModelCall.of(self._task)
        self._extents = {each.path: each.extent for each in self._task.files if each.extent}

    def _instantiate(self) -> None:
        super()._instantiate()
        self._export(HOST_TABLE).set(self._store, 0, self._host_function(OWN_CALL))

    def _api(self, name: str, *arguments: int, returns: bool = True) -> int:
        self.charge(costs.CALL)
        self._fuel.set(self._limits.fuel - self._used)
        try:
            return self._call(name, *arguments, returns=returns) & _U32
        except Ending as ending:
            if ending.code is ResultCode.TRAP and (thrown := self._export(THROWN).value(self._store) & _U32):
                self._look_at_memory()
                raise _failure(self._text(thrown)) from None
            raise
        finally:
            self._look_at_memory()

    def _make(self, name: str, *arguments: int) -> int:
        """Call a function that returns a handle."""
        if not (handle := self._api(name, *arguments)):
            raise self._last_error()
        return handle

    def _do(self, name: str, *arguments: int) -> None:
        """Call a function that returns an error's code."""
        if self._api(name, *arguments):
            raise self._last_error()

    def _ask(self, name: str, *arguments: int, results: int) -> Sequence[int]:
        """Call a function whose last parameters are the addresses of its results."""
        at = self._allocate(4 * results)
        self._do(name, *arguments, *range(at, at + 4 * results, 4))
        return tuple(self._words(at, results))

    def _last_error(self) -> Ending:
        at = self._allocate(8)
        self._api("OrtGetLastError", at, at + 4)
        return _failure(self._text(self._words(at, 2)[1]))

    def _grow(self, more_pages: int) -> int:
        if (
            pages := super()._grow(more_pages)
        ) == _U32:  # going on without it would make the result depend on the limit
            raise Ending(ResultCode.MEMORY)
        return pages

    def _allocate(self, size: int) -> int:
        if size >= 2**31 or not (address := self._api("malloc", max(size, 1))):
            raise _failure(f"{size:,} bytes do not fit the address space")
        return address

    def _put(self, data: bytes) -> int:
        address = self._allocate(len(data))
        self.charge(costs.COPIED_BYTE * len(data))
        self._span(address, len(data))[:] = data
        return address

    def _put_words(self, words: Sequence[int]) -> int:
        return self._put(array("I", words).tobytes())

    def _span(self, address: int, size: int) -> memoryview:
        if address + size > len(self._host.memory):
            raise Ending(ResultCode.TRAP, "memory out of bounds")
        return self._host.memory[address : address + size]

    def _words(self, address: int, count: int) -> Sequence[int]:
        return self._span(address, 4 * count).cast("I") if count else ()

    def _text(self, address: int) -> str:
        return bytes(self._host.memory[address : address + _LONGEST_TEXT]).partition(b"\0")[0].decode(errors="replace")


class _Load(_Session):
    _may_grow = True
    _is_loaded = False

    def _run(self) -> None:
        self._api(instrument.START, returns=False)
        self._api("_start", returns=False)
        self._do("OrtInit", 1, _ONLY_FATAL_LOGS)
        # No arena and no plan of the memory: both pay off from the second run on, and each run is the first.
        options = self._make("OrtCreateSessionOptions", _ALL_OPTIMISATIONS, 0, 0, 0, 0, 0, 0, _ONLY_FATAL_LOGS, 0, 0)
        model = self._extents[self._model_call.model]
        address = self._allocate(model.size)
        self._host.files.read(File(model), 0, self._span(address, model.size))
        session = self._make("OrtCreateSession", address, model.size, options)
        self._api("free", address, returns=False)
        run_options = self._make("OrtCreateRunOptions", _ONLY_FATAL_LOGS, 0, 0, 0)
        self._clear_free_memory()
        values = [session, run_options, *(self._export(name).value(self._store) for name in GLOBALS)]
        try:
            Image.write(self._file, *self._look_at_memory(), values)
        except OSError:
            raise MemoryError from None
        self._is_loaded = True

    def _clear_free_memory(self) -> None:
        """Fill the large free blocks with zeros, which an image leaves out. They are half of the memory by now."""
        self._may_grow, blocks = False, []
        for size in _FREE_BLOCKS:
            while address := self._api("malloc", size):
                self.charge(costs.COPIED_BYTE * size)
                ctypes.memset((ctypes.c_char * size).from_buffer(self._span(address, size)), 0, size)
                blocks.append(address)
        for address in blocks:
            self._api("free", address, returns=False)

    def _grow(self, more_pages: int) -> int:
        if not self._may_grow:
            return _U32
        try:
            return super()._grow(more_pages)
        except Ending:  # a client that knew only the next step would have to try many times
            likely = model_pages(sum(extent.size for extent in self._extents.values())) * PAGE
            self._refused_bytes = max(self._refused_bytes, likely)
            raise

    def _own_call(self, code: int, kinds: int, address: int, /) -> int:
        if code != _READ_WEIGHTS:
            return 0
        arguments = []
        for kind in self._text(kinds)[:4].ljust(4, "i"):
            form = struct.Struct(_ARGUMENT_FORMATS.get(kind, "<I"))
            address += -address % form.size
            (value,) = form.unpack(self._span(address, form.size))
            arguments.append(int(value) if 0 <= value < 2**63 else 2**63)
            address += form.size
        name, offset, size, target = self._text(arguments[0]), *arguments[1:]
        path = posixpath.normpath(posixpath.join(posixpath.dirname(self._model_call.model), name))
        if (extent := self._extents.get(path)) is None:
            raise _failure(f"the model has weights in {name!r}, which is not among the task's files")
        if offset + size > extent.size:
            raise _failure(f"the model has weights up to byte {offset + size:,} of {name!r}, which has {extent.size:,}")
        self._host.files.read(File(extent), offset, self._span(target, size))
        return 0

    def _out_of_fuel(self) -> Ending:
        self._used = self._limits.fuel
        return _failure(f"loading the model takes more than the {self._limits.fuel:,} fuel that its size allows")

    def _trace(self, memory: tuple[int, memoryview]) -> bytes:
        return b"" if self._is_loaded else super()._trace(memory)


class _Inference(_Session):
    def _instantiate(self) -> None:
        super()._instantiate()
        image = Image.read(self._file)
        self._start_from(image, self._file)
        self._session, self._run_options, *values = image.values
        for name, value in zip(GLOBALS, values, strict=True):
            self._export(name).set_value(self._store, value)

    def _run(self) -> None:
        input_count, output_count = self._ask("OrtGetInputOutputCount", self._session, results=2)
        names, inputs = self._put_inputs(input_count)
        wanted = [self._put(f"{name}\0".encode()) for name in self._model_call.outputs]
        if not wanted and output_count > MAX_TENSORS:
            raise _failure(f"the model has {output_count:,} outputs; name at most {MAX_TENSORS:,}")
        wanted = wanted or [self._describe(input_count + index)[0] for index in range(output_count)]
        outputs = self._put_words([0] * len(wanted))
        given = self._put_words(names), self._put_words(inputs), len(inputs)
        self._do("OrtRun", self._session, *given, self._put_words(wanted), len(wanted), outputs, self._run_options)
        tensors, size = [], 0
        for name, output in zip(wanted, list(self._words(outputs, len(wanted))), strict=True):
            tensors.append(self._take(self._text(name), output, size))
            size += len(tensors[-1].data)
        self._host.stdout += pack_tensors(tensors)

    def _put_inputs(self, input_count: int) -> tuple[list[int], list[int]]:
        """Return the addresses of the inputs' names, and their handles."""
        stdin = self._host.stdin
        self.reserve(_INPUT_COPIES * stdin.size)
        packed = bytearray(stdin.size)
        self._host.files.read(stdin, 0, memoryview(packed))
        self.charge(costs.STORED_BYTE * _INPUT_COPIES * stdin.size)
        try:
            tensors = unpack_tensors(cast(bytes, packed))  # decoded alike, without a copy
        except (WireError, Refused) as error:
            raise _failure(f"the input is not packed tensors: {error.detail}") from None
        given = {tensor.name for tensor in tensors}
        for name, is_tensor in map(self._describe, range(input_count)):
            if is_tensor and self._text(name) not in given:  # an operator would read it from address 0
                raise _failure(f"the input {self._text(name)!r} is missing")
        names = [self._put(f"{tensor.name}\0".encode()) for tensor in tensors]
        handles = list(map(self._put_tensor, tensors))
        self.reserve(-_INPUT_COPIES * stdin.size)
        return names, handles

    def _put_tensor(self, tensor: Tensor) -> int:
        data, size = self._put(tensor.data), len(tensor.data)
        if tensor.type == STRING:  # the API takes the address of each
            count = math.prod(tensor.shape)
            self.charge(costs.STEP * count)
            start, data, size = data, self._allocate(4 * count), 4 * count
            addresses, offset = self._span(data, size), 0
            for index, end in enumerate(_NUL.finditer(tensor.data)):
                struct.pack_into("<I", addresses, 4 * index, start + offset)
                offset = end.end()
        shape = self._put_words(tensor.shape)
        return self._make("OrtCreateTensor", tensor.type, data, size, shape, len(tensor.shape), _ON_THE_CPU)

    def _describe(self, index: int) -> tuple[int, bool]:
        """Return the address of a name, and whether it is that of a tensor. Outputs are numbered after the inputs."""
        name, metadata = self._ask("OrtGetInputOutputMetadata", self._session, index, results=2)
        return name, self._words(metadata, 1)[0] != 0

    def _take(self, name: str, handle: int, earlier_bytes: int) -> Tensor:
        kind, address, shape_address, rank = self._ask("OrtGetTensorData", handle, results=4)
        if kind not in ELEMENT_TYPES or rank > MAX_RANK:
            raise _failure(f"the output {name!r}, of element type {kind} and rank {rank}, cannot be returned")
        shape = tuple(self._words(shape_address, rank))
        count = math.prod(shape)
        data = (
            self._strings(address, count) if kind == STRING else self._span(address, count * ELEMENT_TYPES[kind].size)
        )
        if earlier_bytes + len(data) > self._limits.output_octets:
            raise OutputTooLong(earlier_bytes + len(data))
        self.charge(costs.STORED_BYTE * len(data))
        return Tensor(name, kind, shape, bytes(data))

    def _strings(self, address: int, count: int) -> bytearray:
        """The API gives the address of each string. They follow each other, and only the last ends with a NUL."""
        starts, data = self._words(address, count), bytearray()
        self.charge(costs.STEP * count)
        for index, start in enumerate(starts):
            rest = self._host.memory[start : starts[index + 1] if index + 1 < count else None]
            data += rest[: end.start() if (end := _NUL.search(rest)) else None]
            data.append(0)
            if len(data) > self._limits.output_octets:
                break
        return data
