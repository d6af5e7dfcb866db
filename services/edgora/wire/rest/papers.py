"""REST resources for the decisions of the papers' algorithms, and for who decided what about a task.

Allocators publish a `Decision` on the bus, and a fleet of simulated devices reports its own. The ledger has only the
rounds and the grants, so all figures here are their author's word. A node keeps the newest in memory.
"""

from dataclasses import dataclass, field
from typing import Annotated, Literal

import msgspec

from edgora.wire.rest.shapes import STRICT, Hex20, Hex32, Shape

MAX_REPORTED = 48
"""The most decisions, and the most tasks, in one `FleetReport`. So many fit the default limit on request bodies."""
MAX_INSTANCE_CHARS = 65_536
_MAX_SOLVERS = 16
_MAX_PLACEMENTS = 256
_MAX_FIGURE = 1e300
# Each limit is given twice: `Meta` is for msgspec, and `Shape` for pydantic.
_Name = Annotated[str, msgspec.Meta(min_length=1, max_length=200), Shape(min_length=1, max_length=200)]
_Server = Annotated[int, msgspec.Meta(ge=0, le=65_535), Shape(ge=0, le=65_535)]
_Count = Annotated[int, msgspec.Meta(ge=0, le=2**48), Shape(ge=0, le=2**48)]
_Share = Annotated[float, msgspec.Meta(ge=0, le=1), Shape(ge=0, le=1)]
_Figure = Annotated[
    float, msgspec.Meta(ge=-_MAX_FIGURE, le=_MAX_FIGURE), Shape(ge=-_MAX_FIGURE, le=_MAX_FIGURE, allow_inf_nan=False)
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """What a decision gave one task, device or server. A field that its kind does not decide is null."""

    __pydantic_config__ = STRICT
    task: Hex32 | None = None
    ue: Hex20 | None = None
    server: _Server | None = None
    """Null for a task that stays open."""
    share: _Share | None = None
    """The part of the device's work that is sent to a server."""
    speed: _Count | None = None
    """The server's clock for the device's tasks, in fuel/s."""
    power: _Count | None = None
    """The server's hash power."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DecisionInstance:
    """What an algorithm was given. With it, an allocator lets other solvers decide the same."""

    __pydantic_config__ = STRICT
    data: Annotated[str, msgspec.Meta(max_length=MAX_INSTANCE_CHARS), Shape(max_length=MAX_INSTANCE_CHARS)]
    """In a form that only allocators read."""
    solvers: Annotated[list[_Name], msgspec.Meta(max_length=_MAX_SOLVERS), Shape(max_length=_MAX_SOLVERS)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """One decision of an algorithm. Its `value` stands beside that of the paper's baseline on the same instance."""

    __pydantic_config__ = STRICT
    paper: _Name
    algorithm: _Name
    """As a scenario names it."""
    kind: Literal["round", "plan", "grants", "slot"]
    """A round of tasks, a plan for a fleet, the hash power of a work round, or one time slot of a device that mines."""
    number: _Count
    """The number of that round, plan, work round or time slot."""
    time_ms: _Count
    measure: _Name
    """What `value` measures, with its unit."""
    value: _Figure | None
    baseline: _Name | None = None
    baseline_value: _Figure | None = None
    """Of a slot: with the queue that the baseline's own decisions have left."""
    is_lower_better: bool = False
    placements: Annotated[
        list[Placement], msgspec.Meta(max_length=_MAX_PLACEMENTS), Shape(max_length=_MAX_PLACEMENTS)
    ] = field(default_factory=list)
    proposer: _Server | None = None
    """Of a round or of grants: the validator whose allocator decided."""
    is_contested: bool | None = None
    """Of a round: whether a task had several servers, and not all tasks had room where they are worth most."""
    until_ms: _Count | None = None
    """Of a plan: how long servers keep its clocks, unless a newer plan comes."""
    is_fallback: bool = False
    """Of a plan: whether equal shares replaced the algorithm's. Lists leave such a plan out."""
    solver_ms: _Figure | None = None
    instance: DecisionInstance | None = None
    """Null unless it is asked for, and for one of more than 48 KiB."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DecisionPage:
    items: list[Decision]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class TallyPoint:
    """The sums of the first so many decisions."""

    decisions: int
    value: float
    baseline_value: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """One algorithm's decisions of one kind, as far as this node has heard them. Those without a baseline's value are left out."""

    kind: Literal["round", "plan", "grants", "slot"]
    algorithm: str
    baseline: str | None
    measure: str
    is_lower_better: bool
    better: int
    """How many decisions were better than the baseline's."""
    equal: int
    worse: int
    uncontested: int
    """How many were rounds in which no tasks competed for a server."""
    baseline_size: float
    """The sum of the baseline's values without their signs. A percentage of their plain sum explodes where that nears 0."""
    sums: list[TallyPoint]
    """At most 65 points at equal distances. The last one covers all decisions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Paper:
    """A paper whose algorithm has decided something on this platform."""

    name: str
    newest: Decision
    tallies: list[Tally] = field(default_factory=list)
    """The one with the newest decision comes last."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PaperPage:
    items: list[Paper]
    cursor: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowedChoice:
    """What an algorithm told a device to do with one task."""

    __pydantic_config__ = STRICT
    task: Hex32
    paper: _Name
    algorithm: _Name
    share: _Share
    """The part of the work that the device sent as this task."""
    server: _Server | None = None
    """The server to which the device was to send it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FleetReport:
    """Body of POST /v1/dev/decisions: what a fleet's devices have decided, and which plans their tasks followed."""

    __pydantic_config__ = STRICT
    decisions: Annotated[list[Decision], msgspec.Meta(max_length=MAX_REPORTED), Shape(max_length=MAX_REPORTED)] = field(
        default_factory=list
    )
    """Of the kind `slot` only."""
    tasks: Annotated[list[FollowedChoice], msgspec.Meta(max_length=MAX_REPORTED), Shape(max_length=MAX_REPORTED)] = (
        field(default_factory=list)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Credit:
    """Who made one choice about a task."""

    algorithm: str | None
    """Null if this node knows of none: the device chose, or nobody did."""
    paper: str | None
    sentence: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Credits:
    """Who chose a task's server, the share of the work that was sent, and the server's clock for it."""

    server: Credit | None
    """Null while the task has no server, as is `clock`."""
    share: Credit
    clock: Credit | None
