"""The C programs in the folder `c`, compiled by one compiler (Zig's clang) for this machine and for the sandbox."""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from edgora.wire.errors import Unavailable

_FLAGS = ("-O2", "-s", "-ffp-contract=off")  # a fused multiply-add would round otherwise than the module does


class Compiled(NamedTuple):
    native: Path
    module: Path

    def run_natively(self, *args: object, stdin: bytes = b"") -> tuple[bytes, float]:
        """Return the output and the seconds."""
        began = time.perf_counter()
        done = subprocess.run([self.native, *map(str, args)], input=stdin, capture_output=True, check=True)
        return done.stdout, time.perf_counter() - began


def compile_c(name: str, folder: Path) -> Compiled:
    """Compile `c/NAME.c` into the absolute `folder`. The first call on a machine also builds the C library, which takes a minute."""
    # Zig finds its cached C library again only from the same working folder.
    (zig_folder,) = import_module("ziglang").__path__
    compiled = Compiled(folder / name, folder / f"{name}.wasm")
    command = [sys.executable, "-m", "ziglang", "cc", *_FLAGS, str(Path(__file__).with_name("c") / f"{name}.c")]

    def build(options: list[str]) -> None:
        done = subprocess.run([*command, *options], cwd=zig_folder, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Unavailable(f"{name}.c does not compile: {done.stderr.strip()}")

    targets = ["-lm", "-o", str(compiled.native)], ["-target", "wasm32-wasi", "-msimd128", "-o", str(compiled.module)]
    with ThreadPoolExecutor() as threads:
        list(threads.map(build, targets))
    return compiled
