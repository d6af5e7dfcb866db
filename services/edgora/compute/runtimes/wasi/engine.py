"""The engine of the `wasi` runtime, and its id. Servers with the same id compute the same bits and the same fuel.

On x86-64, NaNs are not made canonical; sandbox.md says why their bits are the same everywhere. That needs a fixed target
with an instruction for every operation. So relaxed SIMD takes the target's meaning: its "deterministic" multiply-add
would call the host's `fma`.

The portable engine gives the same on every processor: its NaNs are canonical, and modules count their own stack.
"""

import hashlib
import itertools
import json
import struct
import threading
from functools import cache
from importlib.metadata import version
from typing import Final

import wasmtime

from edgora.compute import native
from edgora.compute.counted_stack import HEADROOM
from edgora.compute.runtimes.classic.engine import (
    METERING,
    SETTINGS,
    TARGET,
    TARGET_NAME,
    assemble,
    configure,
    first_line,
)
from edgora.compute.runtimes.wasi import buffers, costs
from edgora.wire.tasks.module import BadModule

_STACK_BYTES: Final = 8 * 2**20
"""The stack that a program gets on Linux."""
COUNTED_STACK_BYTES: Final = 2 * _STACK_BYTES
"""The same in the portable engine, which counts most frames as larger than they are."""
_HOST_STACK_BYTES: Final = 2 * 2**20
"""Host calls run on the same stack, on top of the program's deepest frame."""
_NANS_ARE_DEFINED: Final = TARGET_NAME == "x86_64-unknown-linux-gnu"

_SETTINGS: Final = SETTINGS | {
    "epoch_interruption": False,  # slices of fuel interrupt a run
    "cranelift_nan_canonicalization": not _NANS_ARE_DEFINED,
    "wasm_relaxed_simd_deterministic": not _NANS_ARE_DEFINED,
    "max_wasm_stack": _STACK_BYTES,
    "gc_support": True,  # exceptions live on the collected heap
    "wasm_exceptions": True,
    "wasm_multi_memory": True,  # for `buffers`; a task's module has one memory
}
_PORTABLE_SETTINGS: Final = _SETTINGS | {
    "cranelift_nan_canonicalization": True,
    "wasm_relaxed_simd_deterministic": True,
    "max_wasm_stack": HEADROOM * COUNTED_STACK_BYTES,
}
_BEHAVIOUR_VERSION: Final = 1
"""Increase it whenever the same run gives another output, trace or amount of fuel, in an installed runtime too."""


def new_engine(*, parallel: bool = False, optimise: bool = True, portable: bool = False) -> wasmtime.Engine:
    """Create an engine. One that compiles in `parallel` gives the same machine code. Tasks need it `optimise`d."""
    effort = {} if optimise else {"cranelift_opt_level": "none"}
    settings = _PORTABLE_SETTINGS if portable else _SETTINGS
    config = configure(settings | effort | {"parallel_compilation": parallel})
    native.set_stack_size(config, int(settings["max_wasm_stack"]) + _HOST_STACK_BYTES)
    return wasmtime.Engine(config)


_first_engine = cache(new_engine)
_making_engine = threading.Lock()


def shared_engine(*, portable: bool = False) -> wasmtime.Engine:
    """Return the engine of all runs in this process."""
    with _making_engine:  # `cache` alone gives each of the first threads its own, and modules work only with theirs
        return _first_engine(portable=portable)


@cache
def engine_id() -> str:
    """Return the wasmtime version, the compilation target, and a digest of the configuration and the metering."""
    return _id_of(TARGET_NAME, [_SETTINGS, TARGET], portable=False)


@cache
def portable_id() -> str:
    """Return the one id of the portable engines, this one and the classic one. It names no processor."""
    return _id_of("portable", [_PORTABLE_SETTINGS, SETTINGS, METERING], portable=True)


def _id_of(target: str, settings: list[object], *, portable: bool) -> str:
    prices = {name: value for name, value in vars(costs).items() if name.isupper()}
    parts = [*settings, _BEHAVIOUR_VERSION, prices, buffers.MODULES, list(nan_results(portable=portable).values())]
    digest = hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()
    return f"wasmtime {version('wasmtime')} {target} {digest[:16]}"


def validate(wasm: bytes) -> None:
    """Check the whole binary without compiling it. Raises BadModule."""
    try:
        wasmtime.Module.validate(shared_engine(), wasm)
    except wasmtime.WasmtimeError as error:
        if "legacy" in str(error):
            raise BadModule(
                "the module uses the legacy encoding of exceptions (try, catch); the standard one (try_table) is offered",
                fix="compile with -mllvm -wasm-use-legacy-eh=false, or convert it: wasm-opt --translate-to-exnref",
            ) from None
        raise BadModule(f"not a valid module: {first_line(error)}") from None


_OPERATIONS: Final = ("add", "sub", "mul", "div", "min", "max")
_OPERANDS: Final = (
    0x0000_0000_0000_0000,
    0x0000_0000_0000_0001,  # a subnormal number, which a library may have told the processor to take for zero
    0x7FF0_0000_0000_0000,  # infinity
    0x7FF8_0000_0000_0001,  # two quiet NaNs
    0xFFF8_0000_0000_0002,
    0x7FF0_0000_0000_0003,  # a signalling NaN
)


def nan_results(*, portable: bool = False) -> dict[tuple[str, int, int], int]:
    """Return the bits that this machine computes for (operation, bits, bits), on doubles that give NaNs."""
    stores = "".join(
        f"(f64.store offset={16 + 8 * index} (local.get 0) "
        f"(f64.{name} (f64.load (local.get 0)) (f64.load offset=8 (local.get 0))))"
        for index, name in enumerate(_OPERATIONS)
    )
    text = f'(module (memory (export "memory") 1) (func (export "run") (param i32) {stores}))'
    store = wasmtime.Store(engine := shared_engine(portable=portable))
    store.set_fuel(10**6)
    exports = wasmtime.Instance(store, wasmtime.Module(engine, assemble(text)), []).exports(store)
    memory, run = exports["memory"], exports["run"]
    assert isinstance(memory, wasmtime.Memory)
    assert isinstance(run, wasmtime.Func)
    _, view = native.memory_view(store, memory)
    results = {}
    for pair in itertools.product(_OPERANDS, _OPERANDS):
        struct.pack_into("<2Q", view, 0, *pair)
        run(store, 0)
        for name, bits in zip(_OPERATIONS, struct.unpack_from(f"<{len(_OPERATIONS)}Q", view, 16), strict=True):
            results[name, pair[0], pair[1]] = bits
    return results
