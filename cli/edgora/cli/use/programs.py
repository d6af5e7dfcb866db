"""Your own program on the command line: from options to a `Program`, its plan as a table, and its result."""

import os
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from rich.table import Table

from edgora.cli.options import parse_pairs
from edgora.cli.output import COLUMNS, build_table, for_commands, progress, sanitise
from edgora.cli.use.jobs import SubmitOptions
from edgora.cli.use.orders import read_input, read_module
from edgora.client import Plan, Program, Result
from edgora.client.tools import exact_price, format_bytes, format_money, format_ms, hex0x, in_runtime, script_program
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

STDOUT = Path("-")
_MAX_SHOWN_BYTES = 2**20
"""The most output that goes to a terminal or into a JSON document."""
_SHORT_LINES = 24


def build_program(job: SubmitOptions, *, lock: bool = False) -> Program:
    """Raises Refused for anything that can be found wrong without a platform."""
    assert job.module is not None
    options = parse_pairs(job.arg, "arg", field="arg")
    if unknown := sorted(options.keys() - {"args"}):
        fix = "give its arguments after --"
        raise Refused(f"a module of one's own has the option args only, not {unknown[0]}", field=unknown[0], fix=fix)
    stdin: Path | bytes = b"" if job.file is None else job.file
    if job.file == STDOUT:
        stdin = read_input(job.file, "FILE", RUNTIMES[WASI].file_bytes)
    if job.is_script and job.module.is_file() and not job.module.stat().st_size:
        raise Refused(f"{job.module} is empty", field="FILE", fix="is it the right file?")
    if job.file is not None and (
        not stdin if isinstance(stdin, bytes) else stdin.is_file() and not stdin.stat().st_size
    ):
        progress.print(f"{job.file} is empty, so the program gets no input", soft_wrap=True)
    make: Callable[..., Program] = partial(script_program, packages=job.packages or ()) if job.is_script else Program
    try:
        program = make(
            read_module(job.module) if job.module.suffix == ".wat" or job.module == STDOUT else job.module,
            *(() if job.file is None else (stdin,)),  # a script is watched for reading only if it is given none
            args=[*options.get("args", "").split(), *job.words],
            env=parse_pairs([_with_value(variable) for variable in job.env or ()], "env", field="env"),
            files=list(map(_named_path, job.files or ())),
            public_files=list(map(_named_path, job.public_files or ())),
            memory=job.memory,
            fuel_limit=job.fuel_limit,
            output_bytes=job.output_bytes,
            lock=lock,
            seed=job.seed,
            accept_differences=job.accept_differences,
            name="task" if job.is_metered_by_hand else job.module.stem,
            **job.keywords("memory", "runtime"),
        )
        return in_runtime(program, job.runtime)
    except Refused as error:
        options_of = {"stdin": "FILE", "output_bytes": "max_output", "packages": "package"}
        if job.is_script:
            options_of |= {"module": "FILE", "function": "FILE"}
        error.field = options_of.get(error.field or "", error.field)
        raise


def _with_value(variable: str) -> str:
    if "=" in variable:
        return variable
    if variable not in os.environ:
        raise Refused(f"--env {variable}: you have no such variable", field="env", fix=f"write {variable}=VALUE")
    return f"{variable}={os.environ[variable]}"


def _named_path(text: str) -> str | tuple[str, str]:
    name, equals, path = text.partition("=")
    if not text or (equals and not path and not os.path.lexists(text)):  # "" would be the working folder
        raise Refused(f"--file {text!r} names no path", field="file")
    return (name, path) if equals and not os.path.lexists(text) else text


def check_out_dir(folder: Path | None) -> None:
    """Raise Refused if the folder cannot be made or written. Call this before paying for the task."""
    if folder is None:
        return
    existing = next(path for path in (folder, *folder.absolute().parents) if os.path.lexists(path))
    if not existing.is_dir():
        raise Refused(f"{existing} is not a folder", field="out_dir")
    if not os.access(existing, os.W_OK | os.X_OK):
        raise Refused(f"{existing} cannot be written", field="out_dir", fix="name a folder that you can write to")


def plan_table(program: Program, plan: Plan) -> Table:
    quote, rows = plan.quote, []
    if program.has_files:
        count = sum(len(file.entries) for file in program.files)
        rows.append(("files", f"{count:,} with {format_bytes(sum(file.size for file in program.files))}"))
    if program.fuel_limit is not None:
        rows.append(("fuel limit", f"{program.fuel_limit:,}"))
    per_second = format_money(exact_price(plan.price, "price") * plan.ladder.speed)
    rows += [
        ("processor time", f"{format_ms(round(1000 * plan.seconds))} at most"),
        ("memory", f"{format_bytes(plan.memory)} at most"),
        ("output", f"{format_bytes(plan.output_bytes)} at most"),
        ("price", f"{plan.price} gwei/Mfuel, about {per_second} a second"),
    ]
    rows.append(("maximum cost", f"{format_money(plan.maximum)}; you pay for what is used"))
    rows.append(checking_row(plan.checking, quote.runs))
    if program.patience_ms is not None:
        rows.append(deadline_row(plan.late_cost))
    if quote.settling:
        rows.append(("of that for gas", f"{format_money(quote.settling)} a task; less if settled with others"))
    if plan.expected_cost is not None:
        rows.append(("expected cost", f"{format_money(plan.expected_cost)}, going by its last run"))
    expected = "not known before its first run" if plan.expected_ms is None else format_ms(plan.expected_ms)
    rows += [
        ("expected time", f"{expected}; {takers(plan.servers)}"),
        ("input goes to", f"server {quote.source} at {quote.source_url}"),
        *(("not", refusal) for refusal in quote.refusals),
    ]
    return build_table(f"quote for your {'module' if program.module else 'script'}", "what | value", rows)


def checking_row(wei: int, runs: int) -> tuple[str, str]:
    if not wei:
        return "checked", "no; the result is one server's word"
    return "of that for checking", f"{format_money(wei)}; {runs} servers compute it, and each is paid"


def deadline_row(late_cost: int) -> tuple[str, str]:
    paid = f"up to {format_money(late_cost)} if the run has had its processor time; free if its server was late"
    return "past the deadline", paid if late_cost else "free"


def takers(servers: int) -> str:
    return "1 server takes it" if servers == 1 else f"{servers} servers take it"


class Saved(NamedTuple):
    """What `save_result` wrote, and what is left to show."""

    out: Path | None
    files: Sequence[Path]
    stdout: bytes
    unsaved: Sequence[str]

    def document(self, result: Result) -> dict[str, Any]:
        """Return what the report of a program has beyond that of its last task."""
        return {
            "cost_wei": str(result.cost),
            "output_octets": len(result.stdout),
            "reason": result.reason,
            "fix": for_commands(result.fix) or None,
            "exit_status": result.exit_status,
            "attempts": result.attempts,
            "seconds": result.seconds,
            "uploaded_bytes": result.uploaded,
            "stdout": self.stdout.decode(errors="replace") if len(self.stdout) <= _MAX_SHOWN_BYTES else None,
            "out": self.out and str(self.out),
            "files": list(result.files),
            "saved": list(map(str, self.files)),
        }


def save_result(result: Result, out: Path | None, out_dir: Path | None) -> Saved:
    """Write a program's files to `out_dir`. `out` gets its file of that name if it wrote one, and else its stdout."""
    files = [] if out_dir is None or not result.files else result.save(out_dir)
    unsaved = [] if files else list(result.files)
    if out is None or out == STDOUT:
        return Saved(None, files, result.stdout, unsaved)
    name = next((name for name in (out.as_posix().lstrip("/"), out.name) if name in result.files), None)
    if name is not None:
        out.write_bytes(result.files[name])
        return Saved(out, files, result.stdout, [other for other in unsaved if other != name])
    if not (result.ok or result.stdout):  # an earlier result in that file stays
        return Saved(None, files, b"", unsaved)
    out.write_bytes(result.stdout)
    return Saved(out, files, b"", unsaved)


def write_stdout(content: bytes) -> bool:
    """Pass output on as it is. A terminal gets only text, without control characters; return False for anything else."""
    if sys.stdout.isatty():
        try:
            text = content.decode() if len(content) <= _MAX_SHOWN_BYTES else "\0"
        except UnicodeDecodeError:
            return False
        if "\0" in text:
            return False
        sys.stdout.write("".join(f"{sanitise(line.expandtabs())}\n" for line in text.splitlines()))
    else:
        sys.stdout.flush()
        sys.stdout.buffer.write(content)
    sys.stdout.flush()
    return True


def is_short_text(content: bytes) -> bool:
    """Whether a result is text that fits on a screen."""
    if len(content) > _SHORT_LINES * COLUMNS or content.count(b"\n") > _SHORT_LINES:
        return False
    text = content.decode(errors="replace")
    return "\ufffd" not in text and "".join(text.split()).isprintable()


def print_streams(result: Result, saved: Saved, *, shows_stdout: bool, options: str = "") -> list[str]:
    """Print what the program printed. Return lines about its files, and about what was neither shown nor saved.

    `options` are those with which another command finds the same platform and key.
    """
    for line in result.stderr.decode(errors="replace").splitlines():
        progress.print(line.expandtabs(), highlight=False, soft_wrap=True)
    if (unconfirmed := result.unconfirmed) is not None and unconfirmed.stdout:
        heading = f"edgora: only server {result.servers[0]} vouches for this stdout:"
        for line in (heading, *unconfirmed.stdout[:_MAX_SHOWN_BYTES].decode(errors="replace").splitlines()):
            progress.print(line.expandtabs(), highlight=False, soft_wrap=True)
    fetch, notes = f"edgora tasks fetch {hex0x(result.task)[:14]}{options}", []
    if saved.stdout and not shows_stdout and is_short_text(saved.stdout):
        write_stdout(saved.stdout.removesuffix(b"\n") + b"\n")  # the report follows on the same stream
    elif saved.stdout and not (shows_stdout and write_stdout(saved.stdout)):
        notes.append(f"its output has {format_bytes(len(saved.stdout))}; save it with `{fetch} --out FILE`")
    if saved.files:
        notes.append(f"saved {_some(list(map(str, saved.files)))}")
    if saved.unsaved:
        notes.append(f"it wrote {_some(saved.unsaved)}; save with `{fetch} --out-dir FOLDER`")
    return notes


def _some(names: Sequence[str]) -> str:
    return ", ".join(names[:3]) + (f" and {len(names) - 3:,} more" if len(names) > 3 else "")


def exit_status_of(result: Result) -> int:
    """Return the program's own exit status. A crash, a limit and a status that a shell cannot hold give 1."""
    status = result.exit_status
    return 0 if result.ok else status if status is not None and 0 < status < 256 else 1
