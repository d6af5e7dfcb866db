"""Long-running jobs on an allocator: `edgora jobs submit|list|show|watch|cancel|resume|fetch|remove|serve`.

The commands call the allocator's REST API (`/jobs`), and --json prints its responses. Progress goes to stderr.

Exit codes: 0 ok, 1 the allocator cannot be reached or the watched job did not finish, 2 bad usage or a refused request.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from edgora.cli.options import Json
from edgora.cli.output import CommandResult, announce_server, build_table, cli_command, progress
from edgora.cli.research.allocate import ProblemName, Seed, Settings, settings_of
from edgora.cli.research.learning import LearnableProblem, seed_range
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import atomic_file
from edgora.reading.text import parse_json
from edgora.reading.user_files import read_file
from edgora.wire.errors import EdgoraError, NoRoute, Refused, Unavailable
from edgora.wire.problems import error_from_response, or_no_route
from edgora.wire.urls import base_url, redact, shown_url

if TYPE_CHECKING:
    import httpx2


Document = dict[str, Any]
"""A JSON object of the REST API: a request, a job or an event."""

_MAX_INSTANCE_BYTES = 2**27
"""Several times what an allocator takes, because a file may be indented or in UTF-16."""
_ERROR_BYTES = 64 * 1024
"""How much of an error response is read."""
_TIMEOUT_S = 180.0
"""The request timeout. It is long because a submit loads the job's libraries and a cancel waits for a checkpoint."""
_STREAM_TIMEOUT_S = 60.0
"""The read timeout of an event stream. The allocator sends a heartbeat every 15 s."""
_PAUSE_S = 1.0
"""The delay before `_watch` reconnects."""
_MAX_RECONNECTS = 5
"""How often in a row `_watch` reconnects before it gives up."""
_FINAL_STATES = frozenset({"finished", "failed", "cancelled", "interrupted"})

AllocatorUrl = Annotated[
    str,
    typer.Option(
        "--allocator", metavar="URL", envvar="EDGORA_ALLOCATOR", help="URL of the allocator that runs the jobs."
    ),
]
JobId = Annotated[str, typer.Argument(metavar="ID", help="The job, as `edgora jobs list` names it.")]
WatchFlag = Annotated[bool, typer.Option("--watch", help="Show progress until the job ends.")]
_LOCAL_ALLOCATOR = "http://127.0.0.1:8190"

jobs_app = typer.Typer(name="jobs", help="Run long jobs on an allocator: train, evaluate, solve.", no_args_is_help=True)
submit_app = typer.Typer(name="submit", help="Queue a job.", no_args_is_help=True)
jobs_app.add_typer(submit_app)


def app_commands(app: typer.Typer) -> None:
    """Register the `jobs_app` command group."""
    app.add_typer(jobs_app)


@submit_app.command()
@cli_command()
def train(
    problem: LearnableProblem,
    algo: Annotated[str, typer.Option("--algo", metavar="NAME", help="One of the problem's learners.")],
    seed: Seed = 0,
    settings: Settings = None,
    watch: WatchFlag = False,
    allocator: AllocatorUrl = _LOCAL_ALLOCATOR,
) -> CommandResult:
    """Queue a job that trains a policy, like `edgora train`.

    Download the trained policy with `edgora jobs fetch`.
    """
    request = {"kind": "train", "problem": problem, "algo": algo, "seed": seed, "settings": settings_of(settings)}
    return _queued_result(_request(allocator, "POST", "/jobs", request), allocator, watch=watch)


@submit_app.command()
@cli_command()
def evaluate(
    problem: LearnableProblem,
    policy: Annotated[
        str,
        typer.Option("--policy", metavar="NAME|job:ID", help="A solver, or the policy that a training job produced."),
    ],
    seeds: Annotated[str, typer.Option("--seeds", metavar="A..B", help="Range of environment seeds, inclusive.")],
    settings: Settings = None,
    trace: Annotated[bool, typer.Option("--trace", help="Also write trace.npz.")] = False,
    watch: WatchFlag = False,
    allocator: AllocatorUrl = _LOCAL_ALLOCATOR,
) -> CommandResult:
    """Queue a job that evaluates a policy, like `edgora evaluate`."""
    seed_numbers = seed_range(seeds)
    request = {
        "kind": "evaluate",
        "problem": problem,
        "policy": policy,
        "seeds": [seed_numbers[0], seed_numbers[-1]],
        "trace": trace,
        "settings": settings_of(settings),
    }
    return _queued_result(_request(allocator, "POST", "/jobs", request), allocator, watch=watch)


@submit_app.command()
@cli_command()
def solve(
    problem: ProblemName,
    solver: Annotated[str, typer.Option("--solver", metavar="NAME", help="One of the problem's solvers.")],
    instance: Annotated[
        Path | None, typer.Option("--instance", metavar="FILE", help="Instance to solve. Default: a random instance.")
    ] = None,
    draw_seed: Annotated[int, typer.Option("--draw-seed", min=0, metavar="N", help="Seed of the random instance.")] = 0,
    draw: Annotated[
        list[str] | None,
        typer.Option("--draw", metavar="KEY=VALUE", help="Setting of the random instance; may be repeated."),
    ] = None,
    seed: Seed = 0,
    time_limit: Annotated[
        float | None, typer.Option("--time-limit", metavar="S", help="Time limit in wall-clock seconds.")
    ] = None,
    settings: Settings = None,
    trace: Annotated[
        bool, typer.Option("--trace", help="Also write trace.npz, if the problem has time slots.")
    ] = False,
    watch: WatchFlag = False,
    allocator: AllocatorUrl = _LOCAL_ALLOCATOR,
) -> CommandResult:
    """Queue a job that solves an instance, like `edgora draw` and `edgora solve`."""
    request: Document = {
        "kind": "solve",
        "problem": problem,
        "solver": solver,
        "seed": seed,
        "time_limit_s": time_limit,
        "trace": trace,
        "draw_seed": draw_seed,
        "draw": settings_of(draw),
        "settings": settings_of(settings),
    }
    if instance is not None:
        content = read_file(instance, _MAX_INSTANCE_BYTES, "--instance")
        request["instance"] = parse_json(content, Document, str(instance), "--instance", "an instance in JSON")
    return _queued_result(_request(allocator, "POST", "/jobs", request), allocator, watch=watch)


@jobs_app.command("list")
@cli_command()
def listing(
    state: Annotated[
        str | None, typer.Option("--state", help="Only jobs in this state: queued, running, finished, failed, ...")
    ] = None,
    allocator: AllocatorUrl = _LOCAL_ALLOCATOR,
) -> CommandResult:
    """List jobs, newest first."""
    page = _request(allocator, "GET", "/jobs" if state is None else f"/jobs?state={state}")
    rows = [
        (
            job["id"],
            job["request"]["kind"],
            job["request"]["problem"],
            job["state"],
            _format_progress(job["progress"]).strip(),
            job["why"],
        )
        for job in page["items"]
    ]
    return CommandResult(
        page, build_table(f"jobs at {redact(allocator)}", "id | kind | problem | state | done | why", rows)
    )


@jobs_app.command("show")
@cli_command()
def one(job: JobId, allocator: AllocatorUrl = _LOCAL_ALLOCATOR) -> CommandResult:
    """Show a job's state and files."""
    return _job_result(_request(allocator, "GET", f"/jobs/{job}"))


@jobs_app.command()
@cli_command()
def watch(job: JobId, allocator: AllocatorUrl = _LOCAL_ALLOCATOR) -> CommandResult:
    """Show a job's progress until it ends.

    Exits with 1 if the job ends in a state other than `finished`.
    """
    return _watch(allocator, job)


@jobs_app.command()
@cli_command()
def cancel(job: JobId, allocator: AllocatorUrl = _LOCAL_ALLOCATOR) -> CommandResult:
    """Cancel a job. A training job saves a checkpoint first."""
    return _job_result(_request(allocator, "POST", f"/jobs/{job}/cancel"))


@jobs_app.command()
@cli_command()
def resume(job: JobId, watch: WatchFlag = False, allocator: AllocatorUrl = _LOCAL_ALLOCATOR) -> CommandResult:
    """Requeue a job that ended without finishing.

    A training job continues from its checkpoint.
    """
    return _queued_result(_request(allocator, "POST", f"/jobs/{job}/resume"), allocator, watch=watch)


@jobs_app.command()
@cli_command()
def fetch(
    job: JobId,
    out: Annotated[Path, typer.Option("--out", metavar="DIR", help="Folder to download into.")],
    names: Annotated[
        list[str] | None, typer.Option("--file", metavar="NAME", help="Download only this file; may be repeated.")
    ] = None,
    allocator: AllocatorUrl = _LOCAL_ALLOCATOR,
) -> CommandResult:
    """Download a job's files."""
    record = _request(allocator, "GET", f"/jobs/{job}")
    try:
        out.mkdir(parents=True, exist_ok=True)
        file_names = names or [file["name"] for file in record["files"]]
        written = [str(_download(allocator, job, name, out)) for name in file_names]
    except OSError as error:
        raise Refused(f"--out {out} cannot be written: {error}", field="--out") from None
    return CommandResult({"id": job, "files": written}, *(written or ["the job has left no file yet"]))


@jobs_app.command()
@cli_command()
def remove(job: JobId, allocator: AllocatorUrl = _LOCAL_ALLOCATOR) -> CommandResult:
    """Delete a job that has ended, and its files."""
    _request(allocator, "DELETE", f"/jobs/{job}")
    return CommandResult({"id": job, "removed": True}, f"{job} is forgotten")


@jobs_app.command()
@cli_command(needs_extra="node,solve")
def serve(
    folder: Annotated[Path, typer.Option("--folder", metavar="DIR", help="Folder that stores the jobs.")],
    host: Annotated[str, typer.Option(help="Address to listen on.")] = "127.0.0.1",
    port: Annotated[
        int, typer.Option(help="Port to listen on. Cannot be 0, because clients must know the port.", min=1, max=65_535)
    ] = 8190,
    running: Annotated[int, typer.Option("--running", min=1, max=64, help="Number of jobs that run at once.")] = 1,
    memory_mb: Annotated[int, typer.Option("--memory-mb", min=256, help="Memory limit per job, in MiB.")] = 2048,
    as_json: Json = False,
) -> None:
    """Run a job server on this machine until Ctrl-C. Needs no platform."""
    from edgora.allocator.allocd.__main__ import main

    url = f"http://{host}:{port}"
    announce_server(f"jobs: {url}/jobs", {"allocator": url}, as_json=as_json)
    arguments = ["--jobs", str(folder), "--host", host, "--port", str(port), "--jobs-running", str(running)]
    raise typer.Exit(main([*arguments, "--jobs-memory-mb", str(memory_mb)]))


# ---- requests to the allocator ---------------------------------------------------------------------------------------


@contextmanager
def _stream_request(
    allocator: str, method: str, path: str, *, timeout_s: float = _TIMEOUT_S, endless: bool = False, **options: Any
) -> Iterator["httpx2.Response"]:
    """Send a request and yield the streaming response.

    `endless` lifts the limit of the reply, for callers that do not keep it in memory.
    Raises Unavailable if the allocator does not answer, and the allocator's own error if it rejects the request.
    """
    import httpx2

    from edgora.allocator.access_token import token_headers
    from edgora.outbound.clients import ENDLESS, describe, http_client

    try:
        with (
            http_client(base_url=base_url(allocator), timeout=timeout_s, headers=token_headers()) as http,
            http.stream(method, path, extensions=ENDLESS if endless else None, **options) as reply,
        ):
            if reply.status_code >= 300:
                raise _response_error(allocator, reply.status_code, next(reply.iter_bytes(_ERROR_BYTES), b""))
            yield reply
    except (httpx2.HTTPError, httpx2.InvalidURL, msgspec.DecodeError, UnicodeDecodeError) as error:
        detail = f"the allocator at {shown_url(allocator)} does not answer: {describe(error)}"
        fix = "start one that takes jobs: edgora jobs serve --folder DIR, or edgora allocators --jobs DIR"
        raise Unavailable(detail, field="--allocator", fix=fix) from None


def _request(allocator: str, method: str, path: str, body: Document | None = None) -> Document:
    with _stream_request(allocator, method, path, json=body) as reply:
        content = reply.read()
        return msgspec.json.decode(content, type=prepared(Document)) if content else {}


def _response_error(allocator: str, status: int, content: bytes) -> EdgoraError:
    """Convert an error response to an exception."""
    error = or_no_route(error_from_response(status, content, allocator))
    if isinstance(error, NoRoute):
        fix = "start it with --jobs DIR, or name another with --allocator"
        return Refused(f"the allocator at {allocator} takes no jobs", field="--allocator", fix=fix)
    return error


def _download(allocator: str, job: str, name: str, out: Path) -> Path:
    """Download one file into `out` atomically, and return its path. Raises EdgoraError or OSError."""
    path = out / Path(name).name
    with (
        _stream_request(allocator, "GET", f"/jobs/{job}/files/{name}", endless=True) as reply,
        atomic_file(path, flush=False) as file,
    ):
        file.writelines(reply.iter_bytes())
    if progress.is_terminal:
        progress.print(f"{path}")
    return path


# ---- output ----------------------------------------------------------------------------------------------------------


def _queued_result(job: Document, allocator: str, *, watch: bool) -> CommandResult:
    if not watch:
        return _job_result(job)
    progress.print(f"job {job['id']}", highlight=False)
    return _watch(allocator, job["id"])


def _watch(allocator: str, job: str) -> CommandResult:
    """Print a job's progress to stderr until it ends, and return its final state. Reconnects after a failure."""
    last_event_id = 0
    failures = 0
    while True:
        try:
            for event in _stream_events(allocator, job, last_event_id):
                last_event_id = event["id"]
                failures = 0
                progress.print(_format_event(event), highlight=False, soft_wrap=True)
            record = _request(allocator, "GET", f"/jobs/{job}")
        except Unavailable:
            if failures >= _MAX_RECONNECTS:
                raise
            failures += 1
            time.sleep(_PAUSE_S)
            continue
        if record["state"] in _FINAL_STATES:
            return _job_result(record, good=record["state"] == "finished")


def _stream_events(allocator: str, job: str, last_event_id: int) -> Iterator[Document]:
    import httpx2

    headers = {"Accept": "text/event-stream", "Last-Event-ID": str(last_event_id)}
    path = f"/jobs/{job}/events"
    with _stream_request(allocator, "GET", path, timeout_s=_STREAM_TIMEOUT_S, endless=True, headers=headers) as reply:
        for message in httpx2.EventSource(reply):  # it limits each event
            if message.data:
                yield msgspec.json.decode(message.data, type=prepared(Document))


def _format_event(event: Document) -> str:
    update = event.get("progress")
    if update is None:
        return f"{event['state']}: {event['why']}"
    return _format_progress(update) + _format_metrics(update)


def _format_metrics(update: Document) -> str:
    return "".join(f"  {name} {value:.4g}" for name, value in update["figures"].items())


def _format_progress(update: Document | None) -> str:
    """Return the progress as a percentage, or as a count if the total is unknown (0)."""
    if not update:
        return ""
    return f"{100.0 * update['done'] / update['total']:5.1f} %" if update["total"] else f"{update['done']}"


def _job_result(job: Document, *, good: bool = True) -> CommandResult:
    files = [f"  {file['name']}  {file['octets']:,} bytes" for file in job["files"]]
    return CommandResult(job, f"{job['id']}  {job['state']}: {job['why']}", *files, success=good)
