"""Compiles the guest's most used files with the sandbox's Python, for `edgora.client.programs.guest_code`."""

from hashlib import sha256
from pathlib import Path

import msgspec

from edgora.client import Program
from edgora.client.programs.guest_code import BYTECODE, COMPILED, source_of
from edgora.compute.limits import MAX_WALL_MS, Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.units import Fuel, Millis, Octets

COMPILER = b"""
import ast, importlib.util, marshal, sys, zlib

class Untyped(ast.NodeTransformer):
    def visit_AnnAssign(self, node):
        return ast.copy_location(ast.Assign([node.target], node.value) if node.value else ast.Pass(), node)

tree = Untyped().visit(ast.parse(sys.stdin.read()))
for node in ast.walk(tree):
    node.annotation = node.returns = None
    node.col_offset = node.end_col_offset = -1
    node.end_lineno = getattr(node, "lineno", None)
code = compile(tree, sys.argv[1], "exec", optimize=2)
sys.stdout.buffer.write(importlib.util.MAGIC_NUMBER + zlib.compress(marshal.dumps(code), 9))
"""
"""It leaves out annotations and columns, which every task would carry and load."""


def bytecode() -> bytes:
    sandbox, limits, compiled = Sandbox(), Limits(Fuel(10**10), 4_096, Octets(2**20), Millis(MAX_WALL_MS)), {}
    for name in COMPILED:
        program = Program(COMPILER, source_of(name), args=[f"<edgora {name}>"], runtime="python")
        result = sandbox.run(None, program.input().pack(), limits, digest=program.info.digest, runtime="python")
        if result.code:
            raise SystemExit(f"{name} does not compile: {result.reason} {result.log.stderr.decode()}")
        written = ProgramOutput.unpack(result.output).stdout
        compiled[sha256(source_of(name)).digest()] = written[:4], written[4:]
    return msgspec.msgpack.encode(compiled)


if __name__ == "__main__":
    Path(str(BYTECODE)).write_bytes(bytecode())
