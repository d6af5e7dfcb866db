"""A task on its way, and what its phone needs of the platform that it goes to."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.allocator.outcomes import TaskOutcome
from edgora.city.devices import WHOLE, Choice
from edgora.city.jobs import DecidedTask
from edgora.lab.policy_sim.errands import CountedTask
from edgora.lab.policy_sim.plans import Wave
from edgora.wire.market.experience import Experience
from edgora.wire.market.transactions import Allocation, RoundInstance


@dataclass(slots=True, eq=False)
class Trip:
    errand: CountedTask
    outcome: TaskOutcome
    part: DecidedTask
    """What a server gets of the task."""
    fuel_used: int
    """By that part."""
    stage_began_ms: float
    choice: Choice = WHOLE
    wave: Wave | None = None
    share: UeShare | None = None
    """What the plan of that wave gives the phone."""
    only_server: int | None = None
    """The one server that may run it, if the phone or a binding plan has chosen one."""
    source: int = 0
    local_done_ms: float = 0.0
    upload_air_ms: float = 0.0
    worth: float = 0.0
    """The price of its workload. The errand has the bid."""
    on_end: Callable[[TaskOutcome], None] | None = None

    def lap(self, now_ms: float) -> float:
        """End a stage, and return how long it took."""
        took_ms, self.stage_began_ms = now_ms - self.stage_began_ms, now_ms
        return took_ms


class Platform(ABC):
    """All that lies behind the radio. For each trip that it takes, it calls `on_result` or `on_failure` once."""

    on_result: Callable[[Trip], None]
    """The result is at the phone's server."""
    on_failure: Callable[[Trip], None]
    open_round: RoundInstance | None = None
    """The round that waits for proposals. The timeline pauses when one opens."""
    rounds = rounds_decided = 0

    @abstractmethod
    def take(self, trip: Trip) -> None:
        """Take a task whose input has reached its source."""

    @abstractmethod
    def experience(self, round_: int) -> Experience:
        """Return what runs now, and what has ended since the last call."""

    @abstractmethod
    def propose(self, proposal: Allocation, server: int) -> None:
        """Answer the open round."""

    @abstractmethod
    def set_ask(self, server: int, fine_ask: int) -> None:
        """Change a server's ask, in wei per fuel, and tell `Prices` once it holds."""

    @abstractmethod
    def air_bits(self, job: DecidedTask, size: int) -> float:
        """Return what the radio carries for an input or a result of `size` bytes."""

    @abstractmethod
    def load(self, server: int) -> float:
        """Return the share of a server's room that is taken."""

    @abstractmethod
    def punctuality(self) -> dict[int, float]:
        """Return a score within 0..1 for each live server; 0.5 for one without a history."""

    def close(self) -> dict[str, float | None]:
        """End the run, and return the platform's own figures."""
        return {}
