"""`edgora model` checks an ONNX model and saves one from Hugging Face. It needs no platform."""

import os
import shutil
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from edgora.cli.options import parse_pairs
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.client.tools import format_bytes, format_ms, hex0x, locate, require_libraries
from edgora.foundation.extras import install_command
from edgora.foundation.fsync import atomic_file
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.client.model_tools import Arrays, ModelFile


model_app = typer.Typer(help="Check an ONNX model, or save one from Hugging Face.", no_args_is_help=True)

Source = Annotated[str, typer.Argument(metavar="MODEL", help="An ONNX file, a folder, or OWNER/NAME on Hugging Face.")]

_TOLERANCE = 1e-4
_PICTURE_SIDE, _OTHER_LENGTH = 224, 16
_MAX_SAMPLE_ELEMENTS = 2**27


@model_app.command("check")
@cli_command(needs_extra="models")
def model_check(
    source: Source,
    axes: Annotated[
        list[str] | None,
        typer.Option("--axis", metavar="NAME=LENGTH", help="The length of an open axis of the made-up input."),
    ] = None,
    given: Annotated[
        list[str] | None, typer.Option("--input", metavar="NAME=FILE.npy", help="Your own array for an input.")
    ] = None,
    run: Annotated[bool, typer.Option(help="Also run it in the sandbox of this machine.")] = True,
) -> CommandResult:
    """Say what a model takes and gives, and whether servers can run it. Nothing is sent or paid.

    It is run twice in the sandbox, cold and warm, which shows its fuel and memory, and is compared with onnxruntime.
    """
    require_libraries(for_file=True)
    from edgora.client.model_tools import ModelFile

    file = ModelFile(locate(source).path)
    faults = [f"{fault.detail}; {fault.fix}" for fault in file.faults()]
    operators = {f"{domain}.{name}".lstrip("."): count for (domain, name), count in sorted(file.operators.items())}
    document: dict[str, Any] = {
        "file": str(file.path),
        "bytes": file.size,
        "weights": list(file.weights),
        "digest": hex0x(file.digest),
        "inputs": [info._asdict() for info in file.inputs],
        "outputs": [info._asdict() for info in file.outputs],
        "batches": file.takes_batches,
        "opsets": {domain or "ai.onnx": version for domain, version in file.opsets.items()},
        "operators": operators,
        "run": None,
    }
    rows = [
        ("model", f"{file.path}, {format_bytes(file.size)}" + "".join(f", with {name}" for name in file.weights)),
        ("digest", document["digest"]),
        *(("input", f"{info}{', optional' * info.is_optional}") for info in file.inputs),
        *(("output", str(info)) for info in file.outputs),
        ("batches", "`map` joins items along the first axis" if file.takes_batches else "`map` runs items one by one"),
        ("operators", ", ".join(operators)),
    ]
    if not faults:
        arrays = _inputs(file, parse_pairs(axes, "axis", "axis"), parse_pairs(given, "input", "input")) if run else {}
        if run and find_spec("wasmtime") is None:
            rows.append(("not run", f"the sandbox is not installed: {install_command('node')}"))
        elif run:
            document["run"] = _try(file, arrays, rows, faults)
    rows += [("FAULT", fault) for fault in faults]
    if not faults:
        rows.append(("ok", "servers can run it" if document["run"] else "the runtime has its operators and types"))
    lines = (f"{name:>9}  {text}" for name, text in rows)
    return CommandResult({**document, "ok": not faults, "faults": faults}, *lines, success=not faults)


def _inputs(file: "ModelFile", axes: Mapping[str, str], given: Mapping[str, str]) -> "Arrays":
    """Make up what is not given. Integers are 1, which is a valid mask and an index into any table."""
    import numpy as np

    from edgora.client.model_tools import checked

    named = sorted({axis for info in file.inputs for axis in info.shape or () if isinstance(axis, str)})
    for name, length in axes.items():
        if name not in named or not length.isdecimal():
            fix = f"give NAME=LENGTH for one of: {', '.join(named)}" if named else "the model has no named axes"
            raise Refused(f"--axis {name}={length} is not the length of an axis", field="axis", fix=fix)
    lengths = {name: int(length) for name, length in axes.items()}
    arrays: dict[str, Any] = {}
    for name, path in given.items():
        try:
            arrays[name] = np.load(path, allow_pickle=False)
        except ValueError, EOFError:
            raise Refused(f"{path} is not an array as numpy.save writes it", field="input") from None
    for info in file.inputs:
        pairs = zip(info.shape or (), getattr(arrays.get(info.name), "shape", ()), strict=False)
        lengths |= {axis: length for axis, length in pairs if isinstance(axis, str)}
    rng = np.random.default_rng(0)
    for info in file.inputs:
        if info.name not in arrays and not info.is_optional:
            declared = (None,) if info.shape is None else info.shape
            for number, axis in enumerate(declared):
                usual = 1 if not number else _PICTURE_SIDE if len(declared) == 4 else _OTHER_LENGTH
                lengths.setdefault(str(axis or number), 3 if "channel" in str(axis) else usual)
            shape = [axis if isinstance(axis, int) else lengths[str(axis or n)] for n, axis in enumerate(declared)]
            if np.prod(shape, dtype=object) > _MAX_SAMPLE_ELEMENTS:
                raise Refused(f"{info.name!r} would have the shape {shape}, which is too large to try", field="axis")
            if info.dtype == "str":
                arrays[info.name] = np.full(shape, "text", object)
            else:
                arrays[info.name] = (rng.random(shape) if "float" in info.dtype else np.ones(shape)).astype(info.dtype)
    return checked(arrays, file.inputs)


def _try(file: "ModelFile", arrays: "Arrays", rows: list[tuple[str, str]], faults: list[str]) -> dict[str, Any] | None:
    """Run the model, and add to `rows` and `faults`."""
    from edgora.client.model_tools import pack, unpack
    from edgora.compute.local_model import run_model
    from edgora.compute.sandbox import Sandbox
    from edgora.deploy.setup.runtimes import install_with_progress
    from edgora.wire.tasks.inputs import ProgramOutput
    from edgora.wire.tasks.models import unpack_tensors
    from edgora.wire.tasks.runtimes import ONNX, PAGE

    install_with_progress(ONNX, progress)
    sandbox, tensors = Sandbox(), unpack_tensors(pack(arrays))
    shapes = {name: list(array.shape) for name, array in arrays.items()}
    rows.append(("tried on", ", ".join(f"{name}{shape}" for name, shape in shapes.items())))
    cold = run_model(file.path, tensors, weights=list(file.weights), sandbox=sandbox)
    if cold.code:
        why = cold.log.stderr.decode(errors="replace").strip() or cold.reason
        faults.append(f"it fails in the sandbox: {why}; if the input is at fault, give --axis or --input")
        return None
    warm = run_model(file.path, tensors, weights=list(file.weights), sandbox=sandbox)
    memory = PAGE * warm.memory_pages
    rows.append(("sandbox", f"{warm.fuel_used:,} fuel, {format_bytes(memory)} of memory, {format_ms(warm.cpu_ms)}"))
    repeats = (cold.output, cold.fuel_used) == (warm.output, warm.fuel_used)
    if repeats:
        rows.append(("repeats", "a cold and a warm run agree on every bit and on the fuel"))
    else:
        faults.append("a cold and a warm run differ, so audits of this model would fail")
    difference = _compare(file, arrays, unpack(ProgramOutput.unpack(warm.output).stdout), rows)
    figures = {"fuel": warm.fuel_used, "memory_bytes": memory, "cpu_ms": warm.cpu_ms}
    return {"shapes": shapes, **figures, "repeats": repeats, "difference": difference}


def _compare(file: "ModelFile", arrays: "Arrays", ours: "Arrays", rows: list[tuple[str, str]]) -> float | None:
    """Return the largest difference from native onnxruntime, relative where values are above 1. None without one."""
    import numpy as np

    if find_spec("onnxruntime") is None:
        rows.append(("native", "not compared, because onnxruntime is not installed"))
        return None
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime

    try:
        outputs = onnxruntime.InferenceSession(file.path, providers=["CPUExecutionProvider"]).run(list(ours), arrays)
    except Exception as error:  # its errors have no common base
        rows.append(("native", f"not compared, because onnxruntime fails: {error}"))
        return None
    largest = 0.0
    for mine, theirs in zip(ours.values(), outputs, strict=True):
        if mine.shape != theirs.shape or mine.dtype.kind == "O":
            largest = max(largest, float(not np.array_equal(mine, theirs)))
        else:
            a, b = (
                np.nan_to_num(array.astype(np.float64), nan=1e300, posinf=2e300, neginf=-2e300)
                for array in (mine, theirs)
            )
            largest = max(largest, float(np.max(np.abs(a - b) / np.maximum(1, np.abs(b)), initial=0)))
    usual = "within" if largest <= _TOLERANCE else "which is usual only for quantised, float16 or random models: above"
    rows.append(("native", f"onnxruntime differs by {largest:.1e} at most, {usual} {_TOLERANCE:.0e}"))
    return largest


@model_app.command("save")
@cli_command(needs_extra="models")
def model_save(
    source: Source, out: Annotated[Path, typer.Argument(metavar="FILE.onnx", help="File to write.")]
) -> CommandResult:
    """Save a model as an ONNX file. If its makers publish none, it is converted, or exported by torch.

    edgora model save microsoft/resnet-50 resnet50.onnx
    """
    require_libraries()
    from edgora.client.model_tools import ModelFile

    if out.suffix.lower() != ".onnx" or not out.parent.is_dir():
        raise Refused(f"{out} is not the path of an .onnx file in a folder that is there", field="FILE.onnx")
    file = ModelFile(locate(source).path)
    copies = {out: file.path, **{out.parent / name: path for name, path in file.weights.items()}}
    for target in copies:
        if target.exists():
            raise Refused(f"{target} is there already", field="FILE.onnx", fix="remove it, or save to another folder")
    for target, path in reversed(copies.items()):
        target.parent.mkdir(parents=True, exist_ok=True)
        with path.open("rb") as original, atomic_file(target, flush=False, suffix=".part") as copy:
            shutil.copyfileobj(original, copy)
    document = {"files": [str(target) for target in copies], "bytes": file.size, "digest": hex0x(file.digest)}
    inputs, outputs = (", ".join(map(str, infos)) for infos in (file.inputs, file.outputs))
    return CommandResult(document, f"{out}, {format_bytes(file.size)}: ({inputs}) -> ({outputs})")
