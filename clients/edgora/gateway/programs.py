"""The work of kernels, modules and scripts."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from edgora.client import KernelResult, Program, ProgramFailed, Result
from edgora.client.tools import (
    SANDBOX,
    KernelInput,
    KernelWork,
    budget_of,
    check_file,
    document_of,
    in_runtime,
    require_runtime,
    script_program,
)
from edgora.foundation.decoding import prepared
from edgora.gateway.catalogue import Entry
from edgora.gateway.jobs import JobPlan, Jobs, Output
from edgora.gateway.options import RunOptions
from edgora.gateway.scripts import check_script, fix_for_failure, read_script
from edgora.gateway.spool import Part
from edgora.kernels.bundled import result_suffix
from edgora.kernels.images import count_samples
from edgora.wire.errors import NotFound, OverBudget, Refused

_BYTES_PER_SAMPLE = 8
"""A picture exists decoded, in tiles, sealed, and as the result in the same forms."""
_SAMPLES_PER_PLACE = 450_000
"""A picture keeps processors busy. More pictures at once would all end later, and no more of them would end."""
MEMORY_PER_JSON_BYTE = 32
"""Two bytes of JSON can become a float of Python, and a place in a list and in two arrays."""


def only_file(name: str, parts: Sequence[Part]) -> Path:
    if len(parts) != 1:
        raise Refused(f"{name} takes one file, not {len(parts)}", field="body", fix="send each in its own request")
    return parts[0].path


def picture_plan(run: Callable[[Jobs, Output], Awaitable[None]], file: Path) -> JobPlan:
    """This reads only the picture's head, since a few kilobytes may unpack to hundreds of megabytes."""
    samples = count_samples(file)
    return JobPlan(run, 2 * file.stat().st_size + _BYTES_PER_SAMPLE * samples, places=samples // _SAMPLES_PER_PLACE)


@contextmanager
def _within_limit(jobs: Jobs, asked: int | None) -> Iterator[int]:
    """Yield the `max_cost` for the SDK. If that is the gateway's limit and too little, say so."""
    most = jobs.max_cost(asked)
    try:
        yield most
    except OverBudget:
        if most != asked:
            raise jobs.over_limit() from None
        raise


def kernel_work(entry: Entry, options: RunOptions, parts: Sequence[Part]) -> JobPlan:
    options.refuse(entry.name, "arg", "env", "output")
    own, file, asked = options.model_extra or {}, only_file(entry.name, parts), budget_of(options.max_cost)
    require_runtime(options.runtime, SANDBOX, entry.name)
    kernel = KernelWork(entry.name, own, **options.keywords("max_cost", "runtime"))
    is_picture = result_suffix(entry.name) == ".png"

    def read() -> KernelInput:
        check_file(entry.name, content := file.read_bytes(), "the body")
        return KernelInput(entry.name, content, own)

    async def run(jobs: Jobs, output: Output) -> None:
        given = await asyncio.to_thread(read)
        if jobs.channels.are_for(output.in_channel, options):
            key = entry.name, *options.keywords().items()  # its own options are part of each input
            with _within_limit(jobs, asked):
                result = await jobs.channels.call(output.in_channel, key, kernel, given)
        else:
            if len(given) > 1 or asked is not None:  # a quote fetches the list of servers anew
                quote = (await jobs.client.quote_kernel(kernel, given)).within(asked)
                kernel.keep_to(quote)
                # One task cannot stop half way, and if it is shared it would hold the money again.
                job = jobs.current()
                is_first_attempt = not (job.is_resumed or job.bill.promised or job.bill.costs)
                if len(given) > 1 and is_first_attempt:
                    jobs.budget.promise(quote.maximum)
            result = await jobs.client.run(kernel, given, max_cost=asked, share=True)
        output.media_type = "image/png" if is_picture else "application/json"
        await asyncio.to_thread(_keep_kernel_result, result, output)
        result.check()

    return picture_plan(run, file) if is_picture else JobPlan(run, MEMORY_PER_JSON_BYTE * file.stat().st_size)


def _keep_kernel_result(result: KernelResult, output: Output) -> None:
    if result.ok:
        output.content = output.folder.write(result.content)
    if output.in_channel.channel is None:
        output.proof = output.folder.write_with(result.save_proof)


def program_work(entry: Entry, options: RunOptions, parts: Sequence[Part]) -> JobPlan:
    assert entry.path is not None
    fix = "give the program a value with arg=VALUE or env=NAME=VALUE, or as a form's field; /docs lists the options"
    others = dict(options.model_extra or {})
    seed = others.pop("seed", None)  # it is no field of the options, because a kernel may have its own
    options.refuse(entry.name, *others, fix=fix)
    env = {}
    for variable in options.env:  # on the command line, a bare name would fetch the owner's value
        name, equals, env[name] = variable.partition("=")
        if not equals:
            raise Refused(f"{variable[:80]!r} has no value", field="env", fix="write NAME=VALUE")
    stdins = [part for part in parts if part.field in {"", "stdin"}]
    stdin = only_file("standard input", stdins) if stdins else b""
    asked = budget_of(options.max_cost)
    # The owner's script gets the modules and packages that it imports. A caller's would name files of this machine so.
    make: Any = partial(script_program, packages=()) if entry.kind == "script" and entry.upload is None else Program
    script, runtime = read_script(entry.path) if entry.kind == "script" else None, options.runtime or SANDBOX
    files = [(part.name, part.path) for part in parts if part not in stdins]
    # `script_program` checks the owner's imports, and Python's own variables can lead to further modules.
    is_checked = entry.upload is not None and not any(name.startswith("PYTHON") for name in env)

    async def run(jobs: Jobs, output: Output) -> None:
        in_channel = jobs.channels.are_for(output.in_channel, options, has_files=len(parts) > len(stdins))
        if script is not None and is_checked and not jobs.current().is_resumed:
            await check_script(jobs.client, script, [name for name, _ in files], runtime)
        with _within_limit(jobs, asked) as max_cost:
            program = await asyncio.to_thread(
                make,
                entry.path,
                b"" if in_channel else stdin,
                args=options.arg,
                env=env,
                files=files,
                max_cost=max_cost,
                seed=int(seed) if re.fullmatch("[0-9]{1,39}", str(seed)) else seed,
                accept_differences=True,  # this machine's files and variables are no caller's business
                **options.keywords("max_cost", "runtime"),
            )
            program.is_for_another = True
            program = in_runtime(program, options.runtime)
            if in_channel:
                key = program.fingerprint(), *options.keywords().items()
                try:
                    result = await jobs.channels.call(output.in_channel, key, program, stdin)
                except ProgramFailed as failed:
                    result = failed.result
            else:
                result = await jobs.client.run(program, share=True)
        await asyncio.to_thread(_keep_program_result, jobs, result, output)
        if max_cost != asked and result.over_budget:  # it ran as far as the rest of the limit could pay
            raise jobs.over_limit()
        if script is not None and not (result.ok or result.fix):
            result = replace(result, fix=fix_for_failure(jobs.client, output.stderr, runtime))
        result.check()
        if options.output is not None:
            if options.output not in output.files:
                wrote = ", ".join(list(output.files)[:20]) or "none"
                detail = f"{entry.name} wrote no file {options.output[:80]!r}, but {wrote}"
                raise NotFound(detail, field="output", fix="the job has all that it wrote")
            output.content = output.files[options.output]
        output.is_json = await asyncio.to_thread(
            _is_json, result.stdout if options.output is None else result.files[options.output]
        )

    return JobPlan(run, 2 * entry.path.stat().st_size)


def _is_json(content: bytes) -> bool:
    try:
        msgspec.json.decode(content, type=prepared(msgspec.Raw))  # this builds no values
    except msgspec.DecodeError, RecursionError:
        return False
    return True


def _keep_program_result(jobs: Jobs, result: Result, output: Output) -> None:
    output.exit_status, output.stderr = result.exit_status, result.stderr.decode(errors="replace")
    output.content = output.folder.write(result.stdout)
    output.files = {name: output.folder.write(content) for name, content in result.files.items()}
    if output.in_channel.channel is None:
        proof = document_of(jobs.client.trust, result.ticket, result.delivery, with_salt=True)
        output.proof = output.folder.write(msgspec.json.format(msgspec.json.encode(proof)))
