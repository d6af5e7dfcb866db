"""Rewrites a valid module so that it counts its own stack, and overflows at the same depth on every processor.

Machine code has frames of other sizes on x86 than on ARM. Here a frame's size follows from the module alone. A function
adds it to a global when it begins, keeps the sum in a local, and puts that back into the global before each call. So
nothing need be undone at a return or an exception. A tail call passes on the sum without its own frame.

A function that cannot recur and needs little stack with all that it calls is left as it is, and uses no more fuel.
Any change here that alters the output is a new generation of engines.
"""

from collections.abc import Sequence
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from typing import Final, NamedTuple

from edgora.compute.rewriting import Sections, code_section, function_bodies, instructions, leb, read_locals
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.module import RESERVED_PREFIX, Reader, Section

STACK_USED: Final = RESERVED_PREFIX + "stack"
"""The exported global. The host sets it to 0 before it calls the module."""
OVERFLOWED: Final = -1
"""Its value when the module has trapped at the limit."""
HEADROOM: Final = 4
"""The real stack is so many times the counted one."""

_FRAME_BYTES: Final = 48
_CODE_BYTES_PER_BYTE: Final = 32
"""Long functions spill values that have no local."""
_UNCOUNTED_BYTES: Final = 16 * 1024
_CALL, _CALL_INDIRECT, _RETURN_CALL, _RETURN_CALL_INDIRECT = _CALLS = b"\x10\x11\x12\x13"
_V128: Final = 0x7B


class _Type(NamedTuple):
    parameters: int
    stack_bytes: int
    """Of its parameters and results."""


class _Call(NamedTuple):
    offset: int
    callee: int | None
    """None if it is indirect."""


class _Function(NamedTuple):
    body: bytes
    code_offset: int
    locals: int
    """With the parameters."""
    frame_bytes: int
    calls: list[_Call]


def uncounted_overflow() -> Unavailable:
    """Where the real stack ends depends on the processor, so such a run must have no result."""
    return Unavailable(f"the module's frames are over {HEADROOM} times as large as portable engines count them")


def count_stack(module: Sections, limit_bytes: int) -> None:
    """Change a module that has passed `inspect` and `validate`."""
    functions = _read_functions(module)
    counted = _to_count(functions)
    used = module.append(Section.GLOBAL, b"\x7f\x01\x41\x00\x0b")  # a mutable i32 that begins as 0
    module.export(STACK_USED, b"\x03", used)
    module.content[Section.CODE] = code_section(
        [
            _counting_body(function, counted, leb(used), limit_bytes) if index in counted else function.body
            for index, function in functions.items()
        ]
    )


def _value_bytes(value_type: int) -> int:
    return 16 if value_type == _V128 else 8


def _read_functions(module: Sections) -> dict[int, _Function]:
    """Return the module's own functions by index. `inspect` allows only types of one byte, and imports of functions."""
    types, reader = [], module.reader(Section.TYPE)
    for _ in range(reader.u32()):
        _, parameters, results = reader.octet(), reader.take(reader.u32()), reader.take(reader.u32())
        types.append(_Type(len(parameters), sum(map(_value_bytes, parameters + results))))
    type_of, reader = [], module.reader(Section.IMPORT)
    for _ in range(imported := reader.u32()):
        _, _, _, index = reader.name(), reader.name(), reader.octet(), reader.u32()
        type_of.append(types[index])
    reader = module.reader(Section.FUNCTION)
    type_of += [types[reader.u32()] for _ in range(reader.u32())]
    bodies = enumerate(function_bodies(module.reader(Section.CODE).octets), imported)
    return {index: _read_function(body, type_of[index], types, type_of) for index, body in bodies}


def _read_function(body: bytes, own: _Type, types: Sequence[_Type], type_of: Sequence[_Type]) -> _Function:
    reader = Reader(body, 0, len(body))
    groups = read_locals(reader)
    code_offset, calls, passed_bytes = reader.offset, [], 0
    for offset in instructions(reader, _CALLS):
        index, is_direct = reader.u32(), body[offset] in {_CALL, _RETURN_CALL}
        if not is_direct:
            reader.u32()  # the table
        calls.append(_Call(offset, index if is_direct else None))
        passed_bytes = max(passed_bytes, (type_of if is_direct else types)[index].stack_bytes)
    local_bytes = sum(count * _value_bytes(value_type) for count, value_type in groups)
    frame_bytes = _FRAME_BYTES + own.stack_bytes + local_bytes + passed_bytes + len(body) // _CODE_BYTES_PER_BYTE
    return _Function(body, code_offset, own.parameters + sum(count for count, _ in groups), frame_bytes, calls)


def _to_count(functions: dict[int, _Function]) -> set[int | None]:
    """Return the functions that must count, and None for whatever is called indirectly."""
    callees: dict[int | None, set[int | None]] = {None: {None}}
    for number, function in functions.items():
        callees[number] = {call.callee for call in function.calls if call.callee is None or call.callee in functions}
    order, needs = TopologicalSorter(callees), dict[int | None, int]()
    with suppress(CycleError):  # it still yields all that lead to no cycle
        order.prepare()
    while ready := order.get_ready():
        for index in ready:
            assert index is not None
            needs[index] = functions[index].frame_bytes + max((needs[each] for each in callees[index]), default=0)
        order.done(*ready)
    return {index for index in callees if index not in needs or needs[index] > _UNCOUNTED_BYTES}


def _constant(value: int) -> bytes:
    """i32.const, for 0 <= value < 2**28. A last byte of 0 keeps the signed encoding positive."""
    return b"\x41" + bytes(octet | 0x80 for octet in leb(value)) + b"\x00"


def _counting_body(function: _Function, counted: set[int | None], used: bytes, limit_bytes: int) -> bytes:
    body, total, frame = function.body, leb(function.locals), _constant(function.frame_bytes)
    reader = Reader(body, 0, len(body))
    output = bytearray(leb(reader.u32() + 1) + body[reader.offset : function.code_offset] + b"\x01\x7f")
    # if ((total = used + frame) > limit) { used = OVERFLOWED; unreachable }
    output += b"\x23%b%b\x6a\x22%b%b\x4b" % (used, frame, total, _constant(limit_bytes))
    output += b"\x04\x40\x41\x7f\x24%b\x00\x0b" % used
    before_call = b"\x20%b\x24%b" % (total, used)  # used = total
    before_tail_call = b"\x20%b%b\x6b\x24%b" % (total, frame, used)  # used = total - frame
    copied = function.code_offset
    for offset, callee in function.calls:
        if callee in counted:
            is_tail_call = body[offset] in {_RETURN_CALL, _RETURN_CALL_INDIRECT}
            output += body[copied:offset] + (before_tail_call if is_tail_call else before_call)
            copied = offset
    return bytes(output) + body[copied:]
