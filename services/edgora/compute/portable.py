"""Rewrites a valid module for the portable engines, where wasmtime's settings leave a difference between processors."""

import re
import struct
from typing import Final

from edgora.compute.counted_stack import count_stack
from edgora.compute.rewriting import Sections, code_section, function_bodies, rewrite, skip_vector_immediates
from edgora.wire.tasks.module import Reader, Section

_VECTOR: Final = 0xFD
_MAYBE_MULTIPLY_ADDS: Final = re.compile(rb"\xfd[\x85-\x88][\x02\x82]")
_TIMES_ONE: Final = {
    **dict.fromkeys((0x105, 0x106), b"\xfd\x0c%b\xfd\xe6\x01" % struct.pack("<4f", 1, 1, 1, 1)),
    **dict.fromkeys((0x107, 0x108), b"\xfd\x0c%b\xfd\xf2\x01" % struct.pack("<2d", 1, 1)),
}
"""What follows each relaxed multiply-add. On x86 that is a call of the host's `fma`, whose NaNs wasmtime does not make
canonical. Those of a product it does."""


def made_portable(wasm: bytes, stack_bytes: int) -> bytes:
    """Return the rewritten module, without custom sections. `wasm` must have passed `inspect` and `validate`."""
    module = Sections(wasm)
    count_stack(module, stack_bytes)
    bodies = function_bodies(module.content[Section.CODE])
    module.content[Section.CODE] = code_section(
        [rewrite(body, _VECTOR, _with_canonical_nans) if _MAYBE_MULTIPLY_ADDS.search(body) else body for body in bodies]
    )
    return module.binary()


def _with_canonical_nans(reader: Reader) -> bytes:
    start, opcode = reader.offset - 1, reader.u32()
    skip_vector_immediates(reader, opcode)
    return reader.octets[start : reader.offset] + _TIMES_ONE.get(opcode, b"")
