"""Rewrites a valid module so that the host controls its memory and its start.

wasmtime's C API does not tell when it refuses a `memory.grow`, and the program often says no more than "exit 1". So
each such instruction becomes a call of an added function, which asks the host. It does so through an added table,
because an import would move every function's index. The start function is exported instead of run, so that it can be
metered and stopped like the rest.

Everything is added at the end of its index space, so no index changes.
"""

import re
from typing import Final

from edgora.compute.rewriting import Sections, code_section, function_bodies, leb, rewrite, sized
from edgora.wire.tasks.module import RESERVED_PREFIX, Reader, Section

# The linkers take their helpers from here. Any edit of theirs would make every machine build its runtimes again.
__all__ = ["GROW_TABLE", "START", "code_section", "function_bodies", "instrument", "leb", "rewrite", "sized"]

GROW_TABLE: Final = RESERVED_PREFIX + "grow"
"""An exported table. The host puts its own `memory.grow` into the one element."""
START: Final = RESERVED_PREFIX + "start"

_MEMORY_GROW: Final = 0x40
_MAYBE_GROWS: Final = re.compile(rb"\x40\x80{0,4}\x00")
"""`memory.grow 0`. Few functions contain these bytes, and only those are decoded."""
_FUNCTION, _TABLE = b"\x00", b"\x01"  # kinds of export


def instrument(wasm: bytes, imported_functions: int) -> bytes:
    """Return the rewritten module, without custom sections. `wasm` must have passed `inspect` and `validate`."""
    module = Sections(wasm)
    content = module.content
    grow_type = module.append(Section.TYPE, b"\x60\x01\x7f\x01\x7f")  # (i32) -> i32
    grow = imported_functions + module.append(Section.FUNCTION, leb(grow_type))
    table = module.append(Section.TABLE, b"\x70\x01\x01\x01")  # exactly one funcref
    module.export(GROW_TABLE, _TABLE, table)
    if start := content.pop(Section.START, None):
        module.export(START, _FUNCTION, Reader(start, 0, len(start)).u32())
    content[Section.CODE] = _redirect_grows(content.get(Section.CODE, b"\0"), call=b"\x10" + leb(grow))
    # No locals; local.get 0; i32.const 0; call_indirect; end
    module.append(Section.CODE, sized(b"\x00\x20\x00\x41\x00\x11" + leb(grow_type) + leb(table) + b"\x0b"))
    return module.binary()


def _redirect_grows(code: bytes, call: bytes) -> bytes:
    def redirect(immediates: Reader) -> bytes:
        immediates.u32()
        return call

    bodies = function_bodies(code)
    return code_section([rewrite(b, _MEMORY_GROW, redirect) if _MAYBE_GROWS.search(b) else b for b in bodies])
