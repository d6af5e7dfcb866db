"""Seeded commands that nest every numeric and vector instruction on unusual operands, and recur to some depth.

The instructions are not listed here. They are all opcodes without immediates that the engine's validator takes.
"""

import random
import struct
from functools import cache
from itertools import product

from edgora.compute.rewriting import Sections, code_section, function_bodies, leb
from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.runtimes.wasi.engine import validate
from edgora.wire.tasks.module import BadModule, Section

I32, I64, F32, F64, V128 = TYPES = range(5)
LOADS, STORES = (b"\x28", b"\x29", b"\x2a", b"\x2b", b"\xfd\x00"), (b"\x36", b"\x37", b"\x38", b"\x39", b"\xfd\x0b")
TRAPPING = {bytes([code]) for start in (0x6D, 0x7F, 0xA8, 0xAE) for code in range(start, start + 4)}
"""Integer divisions, and conversions to integers."""
FLOATS = (0.0, -0.0, 0.5, -1.5, 2.5, 2.0**31, -(2.0**63), 1e-45, 5e-324, 3e38, float("inf"), float("-inf"))
WORDS = (0, 1, 2**32 - 1, 2**31, 0x7FC0_0001, 0xFF80_0002, 0x7FF0_0003, 0xFFF8_0004, 0x8000_8000, 0x8080_8080)
OPERAND_BYTES = 1024
"""At the start of the memory. Results follow, within what the classic runtime's proof samples."""


def access(opcode, address):
    return opcode + b"\x00" + leb(address)


def load(kind, address):
    return b"\x20\x01" + access(LOADS[kind], address)


def store(kind, address, value):
    return b"\x41\x00" + value + access(STORES[kind], address)


@cache
def frame(operands, depth):
    data = "".join(f"\\{byte:02x}" for byte in operands)
    return assemble(f"""(module (memory (export "memory") 1) (data (i32.const 0) "{data}")
      (func (param $depth i32) (param $base i32))
      (func (export "_start") (call 0 (i32.const {depth}) (i32.const 0))))""")


def command(code, operands=b"", depth=0):
    module = Sections(frame(operands, depth))
    module.content[Section.CODE] = code_section([b"\0%b\x0b" % code, function_bodies(module.content[Section.CODE])[1]])
    return module.binary()


def is_valid(opcode, takes, gives):
    try:
        validate(command(store(gives, 0, b"".join(load(kind, 0) for kind in takes) + opcode)))
    except BadModule:
        return False
    return True


@cache
def operations():
    """Triples of an opcode, the types that it takes, and the one that it gives."""
    opcodes = [bytes([code]) for code in range(0x45, 0xC5)] + [b"\xfc" + leb(code) for code in range(8)]
    opcodes += [b"\xfd" + leb(code) for code in (*range(14, 21), *range(35, 84), *range(94, 276))]
    takes = [(kind,) * count for kind in TYPES[::-1] for count in (2, 1)] + [(V128, I32), (V128,) * 3]
    found = (next((each for each in product([code], takes, TYPES[::-1]) if is_valid(*each)), None) for code in opcodes)
    return list(filter(None, found))


def random_module(seed):
    chance = random.Random(seed)
    safe = [operation for operation in operations() if operation[0] not in TRAPPING]

    def value(kind, levels):
        if levels and chance.random() < 0.4:
            return applied(chance.choice([each for each in safe if each[2] == kind]), levels - 1)
        return load(kind, 8 * chance.randrange(OPERAND_BYTES // 8 - 1))

    def applied(operation, levels):
        return b"".join(value(kind, levels) for kind in operation[1]) + operation[0]

    def operand():
        floats, words = chance.choices(FLOATS, k=2), chance.choices(WORDS, k=2)
        packed = struct.pack("<d", floats[0]), struct.pack("<2f", *floats), struct.pack("<2I", *words)
        return chance.choice((*packed, chance.randbytes(8)))

    chosen = [*chance.sample(safe, 190), chance.choice([each for each in operations() if each[0] in TRAPPING])]
    stores = [store(each[2], OPERAND_BYTES + 16 * at, applied(each, 2)) for at, each in enumerate(chosen)]
    # Store $depth; if it is not 0, call this function with one less and return.
    recursion = store(I32, 4092, b"\x20\x00") + b"\x20\x00\x04\x40\x20\x00\x41\x01\x6b\x20\x01\x10\x00\x0f\x0b"
    operands = b"".join(operand() for _ in range(OPERAND_BYTES // 8))
    return command(recursion + b"".join(stores), operands, chance.choice((0, 1, 10, 100, 1000, 10**6)))
