"""The JSON types of job requests, records and events, used both in the API and on disk.

    JobRequest   a TrainJob, EvaluateJob or SolveJob, distinguished by `kind`
    Job          a job's state, progress, result or error, and output files
    JobEvent     a state change or a progress update

A request cannot name a local path or code. It refers to the policy.npz of another job as `job:ID`. User-defined
policies (`module:object`) run only from the command line, not as jobs. Every list and number has a limit.
"""

import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal, cast

import msgspec

from edgora.allocator import papers
from edgora.allocator.formats.arrays import Seed, StrictStruct
from edgora.allocator.formats.files import read_json, unquote_integers
from edgora.wire.encoding.large_json import LARGE_BYTES, check_count, is_object, members
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.rest import Problem

MAX_REQUEST_OCTETS = 16_777_216
"""Maximum size of a request in bytes. The largest instance takes about 10^7 bytes as JSON."""
MAX_SEEDS = 10_000

JOB_ID_PATTERN = re.compile(r"[0-9a-f]{16}")
_REFERENCE = re.compile(r"job:([0-9a-f]{16})")

Name = Annotated[str, msgspec.Meta(min_length=1, max_length=100, pattern=r"^[A-Za-z0-9._-]+$")]
Key = Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
_Sizes = Annotated[list[int], msgspec.Meta(max_length=16)]
"""Such as those of a network's layers."""
Value = bool | int | float | Annotated[str, msgspec.Meta(max_length=200)] | _Sizes | None
Settings = Annotated[dict[Key, Value], msgspec.Meta(max_length=64)]
"""Settings by name, as given to `--set` on the command line."""
PolicyName = Annotated[str, msgspec.Meta(pattern=r"^(job:[0-9a-f]{16}|[A-Za-z0-9_-]{1,100})$")]
JobId = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{16}$")]
JobState = Literal["queued", "running", "finished", "failed", "cancelled", "interrupted"]

ENDED: frozenset[JobState] = frozenset({"finished", "failed", "cancelled", "interrupted"})
"""The states of a job that is neither queued nor running. All except `finished` can be resumed."""


class _Request(StrictStruct, frozen=True, kw_only=True, tag_field="kind"):
    problem: Name


class TrainJob(_Request, frozen=True, kw_only=True, tag="train"):
    """A job that runs `edgora train`. It writes policy.npz, log.jsonl and checkpoint.npz."""

    algo: Name
    seed: Seed = 0
    settings: Settings = {}


class _WrongSeeds(ValueError):
    """msgspec names no field for an error of `__post_init__`, but keeps it as the cause of its own."""


class EvaluateJob(_Request, frozen=True, kw_only=True, tag="evaluate"):
    """A job that runs `edgora evaluate`. It writes evaluation.json, and trace.npz if `trace` is set."""

    policy: PolicyName
    """A solver's name, or `job:ID` for the policy that a finished training job produced."""
    seeds: tuple[Seed, Seed]
    """The first and the last environment seed, inclusive."""
    settings: Settings = {}
    trace: bool = False

    def __post_init__(self) -> None:
        first, last = self.seeds
        if not 0 <= last - first < MAX_SEEDS:
            raise _WrongSeeds(f"seeds are {first}..{last}: must hold 1..{MAX_SEEDS} seeds")


class SolveJob(_Request, frozen=True, kw_only=True, tag="solve"):
    """A job that runs `edgora solve` on a given or a random instance. It writes instance.json and solution.json."""

    solver: Name
    seed: Seed = 0
    """The solver's random seed."""
    time_limit_s: Annotated[float, msgspec.Meta(gt=0, le=86_400)] | None = None
    settings: Settings = {}
    """The solver's settings. The setting `file` must have the form `job:ID`."""
    instance: dict[str, Any] | None = None
    """The contents of an instance file. If null, an instance is drawn with `draw_seed` and `draw`."""
    draw_seed: Seed = 0
    draw: Settings = {}
    """The settings for drawing the instance, as for `edgora draw --set`."""
    trace: bool = False
    """Whether to also write trace.npz. Only for problems that simulate time slots."""


JobRequest = TrainJob | EvaluateJob | SolveJob


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a job."""

    done: int
    total: int
    """The value of `done` at completion; 0 if unknown."""
    figures: Mapping[str, float] = {}
    """The latest metrics, such as reward and loss in training, or a solver's objective and bound."""


class File(msgspec.Struct, frozen=True):
    name: str
    octets: int


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """The current state of a job."""

    id: JobId
    request: JobRequest
    """The request as submitted, except that an inline instance is moved to the job's file instance.json."""
    state: JobState
    why: str
    """One sentence that says what the job is waiting for, what it is doing, or how it ended."""
    attempts: int = 0
    """How many times the job has been started."""
    submitted_ms: int
    queued_ms: int
    """When the job last entered the queue, in Unix milliseconds."""
    started_ms: int | None = None
    ended_ms: int | None = None
    progress: Step | None = None
    result: dict[str, Any] | None = None
    """The result, as the matching command prints it with `--json`. A stopped training or solver has a partial one."""
    error: Problem | None = None
    event: int = 0
    """The id of the job's latest event."""
    files: tuple[File, ...] = ()


class JobList(msgspec.Struct, frozen=True):
    """A list of jobs, newest first, with the current counts and limits of the queue."""

    items: tuple[Job, ...]
    running: int
    queued: int
    most_running: int
    most_kept: int  # the limit on stored jobs, in any state


class JobPage(msgspec.Struct, frozen=True):
    """A page of jobs, newest first. `cursor` asks for the next one, and is null on the last."""

    items: list[Job]
    cursor: str | None


class JobEvent(msgspec.Struct, frozen=True, omit_defaults=True):
    """A state change or a progress update. Ids count from 1 within a job, and a stream can resume after any id."""

    id: int
    at_ms: int
    type: Literal["state", "progress"]
    state: JobState | None = None
    why: str | None = None
    progress: Step | None = None
    error: Problem | None = None


def read_request[T](body: bytes, kind: type[T], what: str) -> T:
    """Parse a request. In a large one, an `instance` and a `solution` stay Raw, and the other values are counted first."""
    body = unquote_integers(body)
    if len(body) <= LARGE_BYTES:
        return read_json(body, kind, what)
    document = read_json(body, msgspec.Raw, what)
    fields = members(document) if is_object(document) else {}
    unparsed = {name: fields[name] for name in ("instance", "solution") if name in fields and is_object(fields[name])}
    rest = msgspec.json.encode(fields | {name: {} for name in unparsed}) if unparsed else bytes(document)
    check_count(rest, "only an instance and a solution may have long arrays", what)
    request: Any = read_json(rest, kind, what)
    return cast("T", msgspec.structs.replace(request, **unparsed))


def read_job(data: bytes) -> JobRequest:
    """Parse and validate a request body. Raises Refused naming the invalid field."""
    try:
        request: JobRequest = read_request(data, cast("type[JobRequest]", JobRequest), "job")
    except TooLarge:
        raise
    except Refused as error:
        about_seeds = error.__context__ is not None and isinstance(error.__context__.__cause__, _WrongSeeds)
        field = "seeds" if about_seeds else (error.field or "$").partition("[...]")[0]
        raise Refused(error.detail, field=field) from None
    if request.problem not in papers.names():
        raise Refused(f"problem is {request.problem!r}: use one of {', '.join(papers.names())}", field="problem")
    refuse_paths(request.settings)
    if isinstance(request, SolveJob) and request.instance is not None and (request.draw or request.draw_seed):
        raise Refused("an instance is given, so none is drawn: leave out draw and draw_seed", field="draw")
    return request


def refuse_paths(settings: Settings) -> None:
    """Raise Refused if a setting names a file of this machine."""
    # On the command line, three settings take a path: a trace, a trained policy, and the instance of a training.
    fixes = {
        "trace": "set the job's own field trace to true",
        "file": "give job:ID of a training job",
        "instance": "train on a file with `edgora train`; to solve one, give its contents as the field instance",
    }
    for key, value in settings.items():
        if key in fixes and not (key == "file" and referenced_job_id(value)):
            raise Refused(
                f"settings.{key} is {value!r}: a job names no path of this machine",
                field=f"settings.{key}",
                fix=fixes[key],
            )


def referenced_job_id(text: object) -> str | None:
    """Return the id in a `job:ID` reference, or None if `text` is not such a reference."""
    match = _REFERENCE.fullmatch(text) if isinstance(text, str) else None
    return None if match is None else match[1]


def check_id(text: str) -> str:
    """Return `text` if it is a well-formed job id. Raises Refused otherwise."""
    if JOB_ID_PATTERN.fullmatch(text) is None:
        raise Refused(f"{text[:40]!r} is not a job id: expected 16 hexadecimal digits", field="path.id")
    return text


def label(request: JobRequest) -> str:
    """Describe a job in a few words."""
    match request:
        case TrainJob():
            return f"train {request.problem} {request.algo}"
        case EvaluateJob():
            return f"evaluate {request.problem} {request.policy}"
        case SolveJob():
            return f"solve {request.problem} {request.solver}"


def to_json_object(value: object) -> dict[str, Any]:
    """Convert a Struct, dataclass or mapping to a JSON object."""
    fields: dict[str, Any] = msgspec.to_builtins(value, str_keys=True)
    return fields
