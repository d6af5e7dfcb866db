"""The tasks of a user's own kernel or WASI program, which `fleet.kernels` names by its path (city.md).

A device runs each task once in its own sandbox before it sends it. That gives a program's limits, and the output with
which the server's is compared.
"""

import importlib.util
import os
import shlex
import struct
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import cache, lru_cache, partial
from pathlib import Path

from edgora.client import Order
from edgora.client.kernels import order_within_bounds
from edgora.compute.generations import NEWEST
from edgora.compute.kernels.builder import with_includes
from edgora.compute.limits import Limits, RunResult
from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.sandbox import Sandbox
from edgora.kernels import Kernel, names, parse_manifest
from edgora.kernels.folder import KernelFolder, input_files
from edgora.reading.text import decode_text
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file
from edgora.wire.errors import EdgoraError, NotFound, Refused
from edgora.wire.market.transactions import MAX_INPUT, ResultCode
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import inspect, module_digest
from edgora.wire.tasks.runtimes import CLASSIC, PAGE, RUNTIMES, WASI
from edgora.wire.units import Fuel, Millis, Octets, ceil_div

_Task = tuple[Order, Callable[[bytes], bool]]
"""An order, and the check of its output."""

_FIELD = "fleet.kernels"
_TRIAL_MS = Millis(60_000)
_MAX_OUTPUT_BYTES = RUNTIMES[CLASSIC].output_bytes


def files_of(path: Path) -> list[Path]:
    """Return the files of the task type at `path`, which is a folder or a module."""
    return [*sorted(filter(Path.is_file, path.iterdir())), *input_files(path)] if path.is_dir() else [path]


def draw_own_task(path: Path, seed: int) -> _Task:
    """Return the order that this seed gives, and its check. Raises NotFound or Refused."""
    if not os.path.exists(path):  # noqa: PTH110 - Path.exists raises for a long name
        fix = "name one of them, or the path of your own kernel's folder or WASI program"
        raise NotFound(f"no kernel {str(path)!r}; there are {', '.join(names())}", field=_FIELD, fix=fix)
    try:
        return _load(path.absolute(), tuple(file.stat().st_mtime_ns for file in files_of(path)))(seed)
    except EdgoraError as error:
        raise Refused(f"{path}: {error.detail}", field=_FIELD, fix=error.fix) from error
    except Exception as error:  # the folder's code may raise anything
        raise Refused(f"{path} raised {type(error).__name__}: {error}", field=_FIELD) from error


@lru_cache(maxsize=32)
def _load(path: Path, _changed_ns: tuple[int, ...]) -> Callable[[int], _Task]:
    """Return what draws a task from a seed. The files' times make a notebook read an edited folder again."""
    is_folder = path.is_dir()
    wasm = _read_module(_module_in(path) if is_folder else path)
    if is_folder and (path / f"{path.name}.json").exists():
        return partial(_kernel_task, _read_kernel(path, wasm), wasm)
    if not is_folder and path.stem == path.parent.name and path.with_suffix(".json").exists():
        raise Refused("this is a kernel's module", fix=f"name its folder, {path.parent}")
    inspect(wasm, WASI)
    if (path / "__init__.py").exists():
        raise Refused("only a kernel's __init__.py is used", fix=f"add the manifest {path.name}.json, or remove it")
    words = shlex.split(_read_text(path / "args.txt")) if (path / "args.txt").exists() else []
    inputs = [read_file(file, MAX_INPUT, _FIELD) for file in input_files(path)] or [b""]
    task_for = cache(partial(_program_task, wasm, "\0".join(words).encode()))
    return lambda seed: task_for(inputs[seed % len(inputs)])


def _module_in(folder: Path) -> Path:
    for suffix in (".wat", ".wasm"):  # the source first, as a binary beside it may be stale
        if (file := folder / f"{folder.name}{suffix}").exists():
            return file
    raise Refused("the folder has no module", fix=f"add {folder.name}.wasm or {folder.name}.wat")


def _read_text(file: Path) -> str:
    return decode_text(read_file(file, SMALL_FILE_BYTES, _FIELD), file.name)


def _read_module(file: Path) -> bytes:
    if file.suffix == ".wat":
        return assemble(with_includes(_read_text(file)))
    return read_file(file, RUNTIMES[WASI].module_bytes, _FIELD)


def _read_kernel(path: Path, wasm: bytes) -> KernelFolder:
    manifest = parse_manifest(path.name, read_file(path / f"{path.name}.json", SMALL_FILE_BYTES, _FIELD))
    digest = inspect(wasm).digest.hex()
    if manifest.digest not in {"", digest}:
        raise Refused(f"the module's digest is {digest}, unlike the manifest's", fix='write that, or "digest": ""')
    if manifest.splittable and path.name not in names():
        raise Refused("devices split only bundled kernels", fix='write "splittable": false')
    if (path / "args.txt").exists():
        raise Refused("args.txt is only for a program", fix="give a kernel its arguments as the manifest's example")
    code = None
    if (file := path / "__init__.py").exists():
        spec = importlib.util.spec_from_file_location(f"_edgora_kernel_{path.name}", file)
        assert spec is not None
        assert spec.loader is not None
        code = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(code)
    return KernelFolder(path, manifest, code)


def _kernel_task(folder: KernelFolder, wasm: bytes, seed: int) -> _Task:
    args, data = folder.demo_input(folder.manifest, seed)
    order = order_within_bounds(Kernel(folder.manifest, wasm), TaskInput(args, data).pack())
    expected = _trial(order, "check the module, and the bounds in its manifest").output
    try:
        folder.to_file(expected)
    except struct.error:
        raise Refused(
            f"its output of {len(expected)} bytes does not fit its manifest", fix='correct "fields"'
        ) from None
    if folder.check is not None and not folder.check(folder.manifest.unpack(args), data, expected):
        raise Refused(f"its check() rejects the module's output for seed {seed}", fix="correct one of the two")
    return order, lambda output: output == expected


def _program_task(wasm: bytes, args: bytes, data: bytes) -> _Task:
    most = RUNTIMES[WASI]
    order = Order(
        module=wasm,
        plaintext=TaskInput(args, data).pack(),
        fuel_limit=most.fuel,
        output_octets=_MAX_OUTPUT_BYTES,
        memory_pages=most.memory_pages,
        runtime=WASI,
    )
    trial = _trial(order, "try it with `edgora kernel check`; a folder can give it args.txt and inputs")
    # With some to spare, since a server's engine may be of another generation.
    order = replace(
        order,
        fuel_limit=min(most.fuel, trial.fuel_used + trial.fuel_used // 10 + 1_000),
        output_octets=max(1, len(trial.output)),
        memory_pages=min(most.memory_pages, max(trial.memory_pages, ceil_div(trial.log.peak_memory, PAGE)) + 256),
    )
    return order, lambda output: output == trial.output


def _trial(order: Order, fix: str) -> RunResult:
    limits = Limits(Fuel(order.fuel_limit), order.memory_pages, Octets(order.output_octets), _TRIAL_MS)
    digest = module_digest(order.module)
    result = _sandbox().run(order.module, order.plaintext, limits, digest=digest, runtime=order.runtime)
    if result.code is not ResultCode.OK:
        raise Refused(f"a trial run ended with {result.code.name}: {result.reason}", fix=fix)
    return result


@cache
def _sandbox() -> Sandbox:
    return Sandbox(generation=NEWEST)
