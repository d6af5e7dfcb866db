"""`edgora kernel check`: check offline whether servers would accept a user's module, and what a run of it needs."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer
from rich.console import Console

from edgora.cli.options import Json
from edgora.cli.output import build_table, cli_command, console, print_json, progress
from edgora.cli.use.jobs import Env, Files, OutDir, SubmitOptions
from edgora.cli.use.limits import Memory
from edgora.cli.use.programs import STDOUT, build_program, check_out_dir, write_stdout
from edgora.cli.use.submit import check_writable, print_log
from edgora.cli.use.unsent_input import refuse_unsent_input
from edgora.client import Program
from edgora.client.tools import LocalFile, edgora_home, format_bytes, save_files
from edgora.foundation.systems import shell_line
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.files import CHUNK_BYTES
from edgora.wire.tasks.inputs import ProgramOutput, TaskInput
from edgora.wire.tasks.module import ModuleInfo
from edgora.wire.tasks.runtimes import CLASSIC, INSTALLED, PAGE, RUNTIMES, WASI
from edgora.wire.units import Fuel, Millis, Octets

if TYPE_CHECKING:
    from edgora.compute.limits import RunResult


_SHOWN_BYTES: Final = 2**16
_SHOWN_LINES: Final = 20
"""The report has the end of standard output, within both limits."""

kernel_app = typer.Typer(no_args_is_help=True, help="Check your own WebAssembly modules.")


@kernel_app.command("check")
@cli_command(needs_extra="node")
def kernel_check(
    file: Annotated[Path, typer.Argument(help="The module (.wasm, .wat), or a Python script.")],
    words: Annotated[list[str] | None, typer.Argument(metavar="[-- ARGS]", help="The program's arguments.")] = None,
    data: Annotated[Path | None, typer.Option("--input", help="Input file for the trial run; - for stdin.")] = None,
    args: Annotated[str, typer.Option("--args", help="Arguments for the run, separated by spaces.")] = "",
    files: Files = None,
    env: Env = None,
    out: Annotated[
        Path | None,
        typer.Option("--out", help="Save the program's file of this name, or else its stdout, here; - for stdout."),
    ] = None,
    out_dir: OutDir = None,
    memory: Memory = None,
    seconds: Annotated[
        int, typer.Option("--seconds", min=1, max=3600, help="Stop the trial run after this many seconds.")
    ] = 60,
    classic: Annotated[bool, typer.Option("--classic", help="Use the classic runtime, on which kernels run.")] = False,
    as_json: Json = False,
) -> None:
    """Validate a module and run it once on this machine.

    Shows how the run ended, the fuel and memory that it used, and its output. Exits with 0 if the run succeeded, 1 if
    it failed, and 2 if no server would accept the module.
    """
    job = SubmitOptions(
        file=data,
        module=file,
        arg=[f"args={args}"] if args else None,
        files=files,
        env=env,
        memory=memory,
        words=words or (),
    )
    if classic and (files or env):
        raise Refused("the classic runtime has no files or variables", field="classic", fix="leave --classic out")
    if out == STDOUT and as_json:
        raise Refused("--json and --out - both need standard output", field="out", fix="name a file")
    check_writable(None if out == STDOUT else out, None)
    check_out_dir(out_dir)
    program = build_program(replace(job, accept_differences=True))
    if data is None:
        refuse_unsent_input(program, "add --input -")
    result = _run(program, CLASSIC if classic else program.runtime, Millis(1000 * seconds))
    if data is None:
        refuse_unsent_input(program, "add --input -", has_run=True)
    is_packed = result.output and not classic
    output = ProgramOutput.unpack(result.output) if is_packed else ProgramOutput(result.output)
    _save(output, out, out_dir, is_ok=not result.code)
    if as_json:
        print_json(_result_document(program.info, result, output))
    else:
        to = progress if out == STDOUT else console
        _print_result(to, file, program.info, result, output)
        if not result.code:
            to.print(f"have it run: {shell_line(*_submit_command(job, out, out_dir))}", soft_wrap=True)
    if result.code:  # 0 is OK
        raise typer.Exit(1)


@dataclass(frozen=True, slots=True)
class _Chunks:
    """A file as the sandbox reads it, which is a chunk at a time."""

    file: LocalFile

    @property
    def size(self) -> int:
        return self.file.size

    def read(self, offset: int, count: int) -> bytes:
        index, start = divmod(offset, CHUNK_BYTES)
        return self.file.read_chunk(index)[start : start + count]


def _run(program: Program, runtime: str, wall_ms: Millis) -> "RunResult":
    from edgora.compute.generations import NEWEST
    from edgora.compute.limits import Limits
    from edgora.compute.runtimes.wasi.compiler import LARGE_MODULE_BYTES
    from edgora.compute.sandbox import Sandbox

    most = RUNTIMES[runtime]
    pages = most.memory_pages if program.memory_pages is None else program.memory_pages
    if pages > most.memory_pages:
        detail = f"{format_bytes(pages * PAGE)} of memory; at most {format_bytes(most.memory_pages * PAGE)} are allowed"
        raise Refused(detail, field="memory")
    limits = Limits(Fuel(most.fuel), pages, Octets(most.output_bytes), wall_ms, has_caller_time=True)
    if runtime in INSTALLED:
        from edgora.deploy.setup.runtimes import install_with_progress

        install_with_progress(runtime, progress)
    code_folder = _code_folder() if len(program.module) >= LARGE_MODULE_BYTES else None
    sandbox = Sandbox(cache_folder=code_folder, generation=NEWEST)
    with progress.status(f"compiling {format_bytes(len(program.module))}"):
        digest = sandbox.prepare(program.module, runtime)
    if runtime == CLASSIC:
        plaintext = TaskInput("\0".join(program.args).encode(), program.stdin_bytes()).pack()
    else:
        plaintext = program.plaintext([b""] * len(program.files))
    with progress.status("running"):
        sources = [_Chunks(file) for file in program.files]
        return sandbox.run(program.module, plaintext, limits, digest=digest, runtime=runtime, files=sources)


def _code_folder() -> Path | None:
    """Return where to keep the machine code of large modules, which take minutes to compile."""
    with suppress(OSError):
        for folder in (edgora_home(), edgora_home() / "compiled"):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        return folder
    return None


def _save(output: ProgramOutput, out: Path | None, out_dir: Path | None, *, is_ok: bool) -> None:
    files = {file.path: file.content for file in output.files}
    if out_dir is not None and files:
        save_files(out_dir, files)
    if out == STDOUT:
        if not write_stdout(output.stdout):
            progress.print("the output is not for a terminal; redirect it, or name a file with --out")
    elif out is not None:
        content = files.get(out.as_posix().lstrip("/"), files.get(out.name, output.stdout))
        if content or is_ok:  # else an earlier result stays
            out.write_bytes(content)


def _submit_command(job: SubmitOptions, out: Path | None, out_dir: Path | None) -> Sequence[str]:
    options = [
        ("--module", job.module),
        *(("--arg", value) for value in job.arg or ()),
        *(("--file", value) for value in job.files or ()),
        *(("--env", value) for value in job.env or ()),
        ("--memory", job.memory),
        ("--out", out),
        ("--out-dir", out_dir),
    ]
    given = [str(word) for option in options if option[1] is not None for word in option]
    stdin = [] if job.file is None else ["-", "--yes"] if str(job.file) == "-" else [str(job.file)]
    return ["edgora", "submit", *stdin, *given, *(("--", *job.words) if job.words else ())]


def _result_document(info: ModuleInfo, result: "RunResult", output: ProgramOutput) -> dict[str, Any]:
    return {
        "module": f"0x{info.digest.hex()}",
        "form": info.form.value,
        "octets": info.octets,
        "imports": info.imports,
        "starts_with_pages": info.memory_pages,
        "code": result.code.name,
        "fuel_used": result.fuel_used,
        "memory_pages": result.memory_pages,
        "output_octets": len(output.stdout),
        "wall_ms": result.wall_ms,
        "cpu_ms": result.cpu_ms,
        "reason": result.reason,
        "exit_status": result.log.exit_status,
        "stdout": output.stdout.decode(errors="replace") if len(output.stdout) <= _SHOWN_BYTES else None,
        "stderr": result.log.stderr.decode(errors="replace"),
        "files": [file.path for file in output.files],
    }


def _print_result(to: Console, file: Path, info: ModuleInfo, result: "RunResult", output: ProgramOutput) -> None:
    peak = max(result.log.peak_memory, result.memory_pages * PAGE)
    has_exited = result.reason == f"exit status {result.log.exit_status}"  # to many programs a status is an answer
    rows = [
        ("form", "WASI command" if info.form.value == "wasi" else "library with alloc and run"),
        ("size", f"{info.octets:,} bytes"),
        ("memory", f"{format_bytes(info.memory_pages * PAGE)} at the start, {format_bytes(peak)} at most"),
        ("trial run", f"{result.reason if has_exited else result.code.name} after {result.wall_ms / 1000:.2f} s"),
        ("fuel", f"{result.fuel_used:,}"),
        ("output", f"{len(output.stdout):,} bytes"),
        *(("file", f"{made.path}: {len(made.content):,} bytes") for made in output.files[:_SHOWN_LINES]),
    ]
    if len(output.files) > _SHOWN_LINES:
        rows.append(("", f"and {len(output.files) - _SHOWN_LINES:,} more"))
    to.print(build_table(f"module {file}", "what | value", rows))
    if to is console and b"\0" not in (tail := output.stdout[-_SHOWN_BYTES:]):
        for line in tail.decode(errors="replace").splitlines()[-_SHOWN_LINES:]:
            console.print(f"stdout: {line.expandtabs()}", highlight=False, soft_wrap=True)
    print_log(None if has_exited else result.reason, result.log.stderr.decode(errors="replace"), to)
    if result.code is ResultCode.WALL:
        to.print("fix: give it more --seconds")
    elif result.log.memory_wanted and result.log.memory_wanted <= RUNTIMES[WASI].memory_pages * PAGE:
        to.print("fix: give it more --memory, or leave that out")


def app_commands(app: typer.Typer) -> None:
    app.add_typer(kernel_app, name="kernel")
