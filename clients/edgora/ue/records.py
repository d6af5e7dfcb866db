"""The records of a run of a fleet of simulated UEs: one for each task, and the plans that the UEs followed."""

import msgspec

from edgora.ue.miner import MinedSlot
from edgora.ue.replanning import Wave
from edgora.wire.errors import DepositShort, EdgoraError, OverBudget


class FollowedPlan(msgspec.Struct, kw_only=True):
    """What the allocation policy's plan said about a task, and what was measured.

    The keys of `planned_ms` and `met_ms` are upload, run, download, local (the UE's part) and total.
    """

    wave: int
    """The plan's number in the run."""
    server: int
    """Server that the plan sent the task to."""
    speed: int
    """The speed at which the plan has the server run the task, in fuel/s."""
    local_speed: int
    """The speed at which the plan has the UE run its own part, in fuel/s."""
    phi: float
    """Share of the work that the plan gives the server."""
    phi_met: float = 1.0
    """The share that was actually sent: `phi` rounded to whole rows of the picture or matrix; 1 without a split."""
    split: str = ""
    """A sentence on how the task was split, or why it was not."""
    planned_ms: dict[str, float] = {}
    """The times that the plan's formulas predict for this task's input and fuel limit."""
    met_ms: dict[str, float] = {}
    """The measured times.

    Upload and download are air times. Run is the ledger time from assignment to result. Total is the time from the
    task's arrival until the UE has the result.
    """
    local_fuel: int = 0
    """Fuel that the UE's own part used."""


class TaskRecord(msgspec.Struct, kw_only=True):
    """One task of the run. `at_ms` is its arrival, counted from the start of the run."""

    number: int
    ue: int
    kernel: str
    fate: str
    """How the task is meant to end: "settle", "cancel" or "expire"."""
    at_ms: int
    device: str = ""
    """The UE's nickname, as the board shows it."""
    source: int | None = None
    """The server that the UE uploaded to."""
    task: str | None = None
    """The task's id in hex, once the ledger has accepted it."""
    state: str = "DRAWN"
    """The task's state on the ledger; before it gets there, DRAWN (generated) and then SEALING (being submitted).

    In a city, a task that its phone could not send, or that the market did not take, ends as DROPPED. One that
    the phone computed alone ends as LOCAL, and a call in a channel as ANSWERED.
    """
    executor: int | None = None
    code: str | None = None
    """The name of the run's `ResultCode`."""
    verified: bool | None = None
    """Whether the output matches a computation outside the sandbox; null if there was no output."""
    fuel_used: int = 0
    maximum: int = 0
    """The most that the task can cost, in wei, including the settlement fee."""
    amount: int = 0
    """Wei paid."""
    reason: str = ""
    """The node's sentence on how the task ended."""
    error: str | None = None
    """The message of an error that the UE met during the task."""
    lacks_money: bool = False
    """Whether that error was the budget or the deposit of the client that pays."""
    seen_ms: dict[str, int] = {}
    """When the UE first saw each stage or event, in milliseconds since the task's arrival."""
    ledger_ms: dict[str, int] = {}
    """The ledger time at which each event first happened."""
    followed: FollowedPlan | None = None
    """The task's plan and measured times, if the fleet has an allocation policy."""
    done: bool = False
    """Whether the UE has stopped following the task, so that the record is final."""
    delivered_by: int | None = None
    """In a city: the server through which the result reached the UE."""
    air_ms: dict[str, float] = {}
    """The air times of the input (`upload`) and of the result (`download`)."""

    def note_error(self, error: EdgoraError) -> None:
        self.error = error.detail if self.error is None else f"{self.error}; {error.detail}"
        self.lacks_money |= isinstance(error, OverBudget | DepositShort) or error.field == "budget"


class FleetRun(msgspec.Struct, kw_only=True):
    """The result of a fleet's run."""

    records: list[TaskRecord]
    addresses: list[str]
    """By UE, as are the radio rates and the positions."""
    rates_bits_s: list[float]
    positions_m: list[tuple[float, float]]
    wall_ms: int
    waves: list[Wave] = []
    """The plans that the fleet followed; none without an allocation policy."""
    mined: list[MinedSlot] = []
    """What mining UEs decided in each time slot; none without a mining policy."""
    put_off: int = 0
    """The requests that busy nodes answered with 429."""
