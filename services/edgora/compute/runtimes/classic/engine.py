"""The engine of the classic runtime and its configuration, from which that of `wasi` is derived.

`ENGINE` identifies the version and the configuration. Only servers with the same one audit each other, because other
versions may count fuel differently. Machine code targets a fixed CPU baseline instead of the host's CPU. Otherwise a module could
overflow its stack on one server and not on another.

No two runs share an engine at a time, so that interrupting one run does not affect the others.
"""

import json
import platform
from collections.abc import Mapping
from importlib.metadata import version
from typing import Final

import wasmtime

from edgora.compute.counted_stack import HEADROOM
from edgora.compute.limits import MAX_MODULE
from edgora.compute.runtimes.classic.wasi import HOST_CALL, HOST_VECTOR
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import TooLarge
from edgora.wire.tasks.module import BadModule

STACK_OCTETS: Final = 512 * 1024
"""The maximum WASM stack size in bytes. It is far below the stack size of a Python thread."""
_MAX_WAT_CHARACTERS: Final = 4 * MAX_MODULE

SETTINGS: Final[dict[str, bool | int | str]] = {
    "consume_fuel": True,
    "epoch_interruption": True,
    "cranelift_nan_canonicalization": True,
    "cranelift_opt_level": "speed",
    "max_wasm_stack": STACK_OCTETS,
    "parallel_compilation": False,
    "gc_support": False,
    "wasm_bulk_memory": True,
    "wasm_multi_value": True,
    "wasm_reference_types": True,
    "wasm_simd": True,
    "wasm_relaxed_simd": True,
    "wasm_relaxed_simd_deterministic": True,
    "wasm_tail_call": True,
    "wasm_threads": False,
    "shared_memory": False,
    "wasm_memory64": False,
    "wasm_multi_memory": False,
    "wasm_gc": False,
    "wasm_function_references": False,
    "wasm_exceptions": False,
    "wasm_stack_switching": False,
    "wasm_custom_page_sizes": False,
    "wasm_wide_arithmetic": False,
    "wasm_component_model": False,
}
_TARGETS: Final[dict[tuple[str, str], tuple[str, tuple[str, ...]]]] = {
    # x86-64-v2, which all server processors have supported since 2009
    ("Linux", "x86_64"): (
        "x86_64-unknown-linux-gnu",
        ("has_sse3", "has_ssse3", "has_sse41", "has_sse42", "has_popcnt"),
    ),
    ("Linux", "aarch64"): ("aarch64-unknown-linux-gnu", ()),
}
"""The target triple and the CPU features to compile for, by (system, machine). Other machines compile natively."""
_METERING_VERSION: Final = 1
"""The version of the fuel accounting. Increase it whenever the same run is charged a different amount of fuel."""
METERING: Final = (_METERING_VERSION, HOST_CALL, HOST_VECTOR)
"""With the fuel charged for a host call and for each of its buffers."""

TARGET: Final = _TARGETS.get((platform.system(), platform.machine()))
TARGET_NAME: Final = f"{platform.system()}-{platform.machine()}-native" if TARGET is None else TARGET[0]


def _engine_id() -> str:
    config_json = json.dumps([SETTINGS, TARGET, *METERING], sort_keys=True)
    return f"wasmtime {version('wasmtime')} {TARGET_NAME} {keccak(config_json.encode()).hex()[:16]}"


ENGINE: Final = _engine_id()
"""The wasmtime version, the compilation target and a digest of the configuration."""


def new_engine(*, portable: bool = False) -> wasmtime.Engine:
    """Create an engine. Machine code that one such engine compiled runs in any other."""
    return wasmtime.Engine(configure(SETTINGS | {"max_wasm_stack": STACK_OCTETS * (HEADROOM if portable else 1)}))


def configure(settings: Mapping[str, bool | int | str]) -> wasmtime.Config:
    """Return a configuration with these settings that compiles for TARGET."""
    config = wasmtime.Config()
    for name, value in settings.items():
        setattr(config, name, value)
    if TARGET is not None:
        triple, features = TARGET
        config.target = triple
        for feature in features:
            config.cranelift_flag_enable(feature)
    return config


def assemble(text: str) -> bytes:
    """Convert a module from the text format (WAT) to a binary. Raises BadModule or TooLarge."""
    if len(text) > _MAX_WAT_CHARACTERS:
        raise TooLarge(f"{len(text)} characters of WAT; at most {_MAX_WAT_CHARACTERS} are allowed")
    try:
        return bytes(wasmtime.wat2wasm(text))
    except wasmtime.WasmtimeError as error:
        raise BadModule(f"not a module in the text format: {error}") from None


def validate(wasm: bytes) -> None:
    """Check the whole binary without compiling it. Raises BadModule."""
    try:
        wasmtime.Module.validate(new_engine(), wasm)
    except wasmtime.WasmtimeError as error:
        raise BadModule(f"not a valid module: {first_line(error)}") from None


def compile_module(wasm: bytes, *, stores_canonical_nans: bool = False) -> bytes:
    """Compile a module to machine code, with no limit on time or memory. Raises BadModule.

    If the module is known to show only canonical NaNs, the engine need not check the result of each operation.
    """
    engine = wasmtime.Engine(configure(SETTINGS | {"cranelift_nan_canonicalization": not stores_canonical_nans}))
    try:
        return bytes(wasmtime.Module(engine, wasm).serialize())
    except wasmtime.WasmtimeError as error:
        raise BadModule(f"not a valid module: {first_line(error)}") from None


def first_line(error: wasmtime.WasmtimeError) -> str:
    """Shorten an engine's error for a message."""
    return str(error).strip().splitlines()[0][:200]
