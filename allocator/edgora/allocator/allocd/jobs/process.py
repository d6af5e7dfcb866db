"""The child process of a job: how the service starts it, and the code that runs inside it.

A process either checks a request, by running only the job's setup, or runs the job. It has operating system limits on
memory and file size. It also runs at a lower priority, so that live rounds on the same cores come first.

`root` is the folder that holds one folder per job, named by the job's id.
"""

import asyncio
import contextlib
import importlib
import math
import os
import resource
import sys
import tempfile
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from itertools import count
from pathlib import Path
from typing import IO, Any

import msgspec
import psutil

from edgora.allocator import registry
from edgora.allocator.allocd.child import ChildDied, ChildProcess, send_to_parent
from edgora.allocator.allocd.jobs.folder import Folder, exclusive
from edgora.allocator.allocd.jobs.requests import (
    EvaluateJob,
    Job,
    JobRequest,
    SolveJob,
    Step,
    TrainJob,
    read_job,
    referenced_job_id,
    to_json_object,
)
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import write_atomically, write_json
from edgora.allocator.learn.card import train_with_card
from edgora.allocator.learn.problem import Learning, Note, Progress, Stopped, ignore_progress
from edgora.foundation.decoding import prepared
from edgora.wire.errors import NotFound, Refused, Unavailable

GRACE_S = 30.0
"""Seconds that a job gets to stop after it is asked to. Its process then exits by force."""
_CHECK_TIMEOUT_S = 120.0
"""Timeout of a check, in seconds. A check has to start Python, import libraries and draw a random instance."""
_MAX_FILE_OCTETS = 2**31
"""Maximum size, in bytes, of any file that a job writes."""
_NICENESS = 10
_ONE_THREAD = {f"{library}_NUM_THREADS": "1" for library in ("OMP", "OPENBLAS", "MKL", "RAYON", "NUMBA")}
"""Limits a job to one thread, so that its results do not depend on the core count and other cores stay free."""


class JobOutcome(msgspec.Struct, frozen=True):
    """The outcome of a job that did not fail."""

    finished: bool
    """False if the job was stopped before it finished."""
    result: dict[str, Any] | None = None


class _EvaluationStopped(Exception):
    """Aborts an evaluation, which has no checkpoint to save."""


# ---- in the service --------------------------------------------------------------------------------------------------


async def check_in_child(request: JobRequest | bytes, root: Path, memory_mb: int) -> JobRequest:
    """Parse and validate a request in a child process, with a timeout. Raises the errors of the job's setup.

    The instance of the returned request is JSON text, which the service only copies.
    """
    child = await start_child("check")
    try:
        async with asyncio.timeout(_CHECK_TIMEOUT_S):
            return await child.call(_check_job, request, root, memory_mb)
    except TimeoutError:
        detail = f"checking the request took more than {_CHECK_TIMEOUT_S:.0f} s"
        raise Refused(detail, field="job", fix="ask for less") from None
    except ChildDied as error:
        raise Unavailable(f"the process that checks requests ended with {error.detail}", field="job") from None
    except NotFound as error:  # an unknown name in the request is a 400, not a 404
        raise Refused(error.detail, field=error.field, fix=error.fix) from None
    finally:
        await child.kill()


async def run_in_child(
    folder: Folder, memory_mb: int, stop: asyncio.Event, on_progress: Callable[[Step], Awaitable[None]]
) -> JobOutcome:
    """Run a job until it ends or `stop` is set. Raises the job's own errors, and ChildDied if its process dies."""
    with folder.log.open("wb") as log:
        child = await start_child(str(folder.path), log)
    working = asyncio.create_task(child.call(_execute_job, folder.path, memory_mb, on_message=on_progress))
    stopping = asyncio.create_task(stop.wait())
    try:
        await asyncio.wait((working, stopping), return_when=asyncio.FIRST_COMPLETED)
        child.close_stdin()
        async with asyncio.timeout(GRACE_S + 5.0):  # after GRACE_S, the process should have exited by itself
            outcome: JobOutcome = await working
            return outcome
    except TimeoutError:
        raise ChildDied("signal 9") from None  # the `finally` block kills it
    finally:
        working.cancel()
        stopping.cancel()
        await child.kill()


async def start_child(name: str, log: IO[bytes] | None = None) -> ChildProcess:
    # `name` only labels the child in process listings.
    return await ChildProcess.start(name, stderr=log, env={**os.environ, **_ONE_THREAD}, start_new_session=True)


# ---- in the child process --------------------------------------------------------------------------------------------


def call_limited[T](memory_mb: int, work: Callable[..., T], *arguments: object) -> T:
    """Apply a job's priority and its memory and file size limits to this process, then call `work`."""
    _lower_priority()
    memory = memory_mb * 2**20
    with contextlib.suppress(ValueError, OSError):  # macOS refuses limits on memory
        resource.setrlimit(resource.RLIMIT_DATA, (memory, memory))
    resource.setrlimit(resource.RLIMIT_FSIZE, (_MAX_FILE_OCTETS, _MAX_FILE_OCTETS))
    try:
        return work(*arguments)
    except MemoryError:
        detail = "the job does not fit into the memory that this allocator gives to one"
        fix = (
            "to solve, take a smaller instance or another solver, such as priced; to train, fewer copies or less memory"
        )
        raise Refused(detail, field="settings", fix=fix) from None


def _lower_priority() -> None:
    os.nice(max(0, _NICENESS - os.nice(0)))


def _load_library(request: JobRequest) -> int:
    """Import torch if the job may train with it, and return the MiB that this took.

    They come on top of the job's limit, because a build for CUDA reserves gigabytes that it never touches.
    """
    if not isinstance(request, TrainJob) or request.settings.get("library") == "numpy":
        return 0
    if not _has_torch_program(registry.learning(request.problem), request.algo):
        return 0
    _lower_priority()
    before = _data_mb()
    with contextlib.suppress(ImportError, OSError):  # the training takes numpy, or says what is wrong
        importlib.import_module("torch")
    return _data_mb() - before


def _data_mb() -> int:
    """What counts towards the limit on memory. Only Linux tells, and only there is a limit."""
    return int(getattr(psutil.Process().memory_info(), "data", 0)) // 2**20


def _check_job(given: JobRequest | bytes, root: Path, memory_mb: int) -> JobRequest:
    request = read_job(given) if isinstance(given, bytes) else given
    if isinstance(request, TrainJob) and {"library", "device"} & request.settings.keys():
        memory_mb += _load_library(request)
    call_limited(memory_mb, validate_request, request, root)
    if isinstance(request, SolveJob) and request.instance is not None:
        return msgspec.structs.replace(request, instance=msgspec.Raw(msgspec.json.encode(request.instance)))
    return request


def validate_request(request: JobRequest, root: Path) -> None:
    """Run a job's setup without starting the actual work. Raises EdgoraError if the request is invalid."""
    settings = resolve_settings(request.settings, root)
    match request:
        case TrainJob():
            # Training validates all its inputs before the first time slot, so start it and stop it at once.
            with tempfile.TemporaryDirectory() as folder, field_prefix("settings", settings):
                learning = registry.learning(request.problem)
                out = Path(folder) / "run"
                if _has_torch_program(learning, request.algo) and "device" not in settings:
                    settings = {"library": "numpy", **settings}  # it takes the same settings, and loads seconds sooner
                learning.train(request.algo, out, request.seed, settings, ignore_progress, lambda: True)
        case EvaluateJob():
            learning = registry.learning(request.problem)
            with field_prefix("settings", settings):
                learning.check_evaluation(str(_policy_path(request.policy, root, "policy")), _seeds(request), settings)
        case SolveJob():
            problem = registry.problem(request.problem)
            if request.trace:
                settings["trace"] = str(root / "trace.npz")  # a solver that cannot write a trace refuses this
            with field_prefix("settings", request.settings):
                registry.policy(request.problem, request.solver, seed=request.seed, settings=settings)
            if request.instance is None:
                with field_prefix("draw", request.draw):
                    problem.draw(request.draw_seed, request.draw)
            else:
                with field_prefix("instance"):
                    problem.load_instance(msgspec.json.encode(request.instance))


@contextlib.contextmanager
def field_prefix(prefix: str, keys: Mapping[str, object] | None = None) -> Iterator[None]:
    """Rewrite the field name of a Refused error to its path in the request: `U` becomes `settings.U`.

    `keys` holds the keys of the part of the request that `prefix` names. A field that is not in `keys`
    is a top-level field and gets no prefix: `--algo` becomes `algo`. Without `keys`, every field gets the prefix.
    """
    try:
        yield
    except Refused as error:
        name = (error.field or "").removeprefix("--").removeprefix("$")
        nested = keys is None or name.partition("[")[0] in keys
        error.field = f"{prefix}.{name}" if name and nested else (name or prefix)
        raise


def _execute_job(folder: Path, memory_mb: int) -> JobOutcome:
    """Run the job that is stored in `folder`."""
    stop = threading.Event()
    threading.Thread(target=_watch_stdin, args=(stop,), daemon=True).start()

    def note(progress: Progress) -> None:
        figures = {name: value for name, value in progress.figures.items() if math.isfinite(value)}  # JSON has no NaN
        send_to_parent(Step(done=progress.done, total=progress.total, figures=figures))

    with exclusive(folder / "lock", wait=True):
        job = msgspec.json.decode((folder / "job.json").read_bytes(), type=prepared(Job))
        memory_mb += _load_library(job.request)
        match job.request:
            case TrainJob():
                return call_limited(memory_mb, _train, job.request, folder, note, stop.is_set)
            case EvaluateJob():
                return call_limited(memory_mb, _evaluate, job.request, folder, note, stop.is_set)
            case SolveJob():
                return call_limited(memory_mb, _solve, job.request, folder, note, stop.is_set)


def _watch_stdin(stop: threading.Event) -> None:
    """Set `stop` when stdin closes, and exit the process if it is still running GRACE_S later.

    Stdin closes when the service asks the job to stop, or when the service itself ends.
    """
    while sys.stdin.buffer.read(4096):
        pass
    stop.set()
    time.sleep(GRACE_S)
    os._exit(3)


def _has_torch_program(learning: Learning, algo: str) -> bool:
    return algo in getattr(learning, "torch_algorithms", ())


def _train(request: TrainJob, folder: Path, note: Note, stopped: Stopped) -> JobOutcome:
    learning = registry.learning(request.problem)
    settings = resolve_settings(request.settings, folder.parent)
    trained, _ = train_with_card(learning, request.algo, folder / "files", request.seed, settings, note, stopped)
    policy = "policy.npz" if trained.finished else None
    return JobOutcome(trained.finished, {**to_json_object(trained), "policy": policy})


def _evaluate(request: EvaluateJob, folder: Path, note: Note, stopped: Stopped) -> JobOutcome:
    def note_or_stop(progress: Progress) -> None:
        if stopped():
            raise _EvaluationStopped
        note(progress)

    learning = registry.learning(request.problem)
    settings = resolve_settings(request.settings, folder.parent)
    policy = str(_policy_path(request.policy, folder.parent, "policy"))
    files = folder / "files"
    trace = files / "trace.npz" if request.trace else None
    try:
        evaluation = learning.evaluate(policy, _seeds(request), settings, trace, note_or_stop)
    except _EvaluationStopped:
        return JobOutcome(finished=False)
    result = {**to_json_object(evaluation), "policy": request.policy, "trace": None if trace is None else trace.name}
    write_atomically(files / "evaluation.json", write_json(result))
    return JobOutcome(finished=True, result=result)


def _solve(request: SolveJob, folder: Path, note: Note, stopped: Stopped) -> JobOutcome:
    problem = registry.problem(request.problem)
    files = folder / "files"
    instance_file = files / "instance.json"
    improvements = count(1)
    if request.instance is None:  # otherwise the queue has written the given instance to this file
        write_atomically(instance_file, problem.dump_instance(problem.draw(request.draw_seed, request.draw)))
    settings = resolve_settings(request.settings, folder.parent)
    if request.trace:
        settings["trace"] = str(files / "trace.npz")

    def report(objective: float, bound: float | None) -> None:
        metrics = {"objective": objective} if bound is None else {"objective": objective, "bound": bound}
        note(Progress(next(improvements), 0, metrics))  # a total of 0 means unknown

    solution = registry.solve(
        request.problem,
        request.solver,
        problem.load_instance(instance_file.read_bytes()),
        seed=request.seed,
        time_limit_s=request.time_limit_s,
        settings=settings,
        stopped=stopped,
        report=report,
    )
    write_atomically(files / "solution.json", problem.dump_solution(solution))
    return JobOutcome(not stopped(), _summarize(to_json_object(solution)))


def _summarize(solution: Mapping[str, Any]) -> dict[str, Any]:
    """Summarize a solution for the job's result: drop its arrays and the path of its trace."""
    summary = {key: value for key, value in solution.items() if not isinstance(value, list) and key != "trace"}
    if isinstance(summary.get("info"), Mapping):
        summary["info"] = {k: v for k, v in summary["info"].items() if not isinstance(v, list | dict) and k != "trace"}
    return summary


def _seeds(request: EvaluateJob) -> range:
    return range(request.seeds[0], request.seeds[1] + 1)


def resolve_settings(settings: Settings, root: Path) -> dict[str, object]:
    return {key: _policy_path(value, root, f"settings.{key}") for key, value in settings.items()}


def _policy_path(value: object, root: Path, field: str) -> object:
    """Resolve `job:ID` to the path of that job's policy file. Other values are returned unchanged. Raises Refused."""
    job = referenced_job_id(value)
    if job is None:
        return value
    path = root / job / "files" / "policy.npz"
    if not path.is_file():
        fix = "name a training job that is finished: GET /jobs?state=finished"
        raise Refused(f"{field} is job:{job}: that job has no policy.npz", field=field, fix=fix)
    return str(path)
