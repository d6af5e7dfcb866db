"""The limits of one run of a WASM module, and its result (market.md 5 and 8).

Only the limits on time depend on the machine. The MAX_ constants here are those of the classic runtime.
"""

from dataclasses import dataclass, field
from typing import Final, Literal, Protocol, runtime_checkable

from edgora.wire.errors import Refused, TooLarge
from edgora.wire.market.transactions import MAX_FUEL, MAX_INPUT, MAX_MODULE, MAX_OUTPUT, MAX_PAGES, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.module import MAX_TABLE_ELEMENTS, MAX_TABLES
from edgora.wire.tasks.runtimes import PAGE, RUNTIMES, WASI
from edgora.wire.units import Fuel, Millis, Octets

__all__ = [
    "COMPILE_MEMORY",
    "COMPILE_MS",
    "MAX_FUEL",
    "MAX_INPUT",
    "MAX_MEMORY_PAGES",
    "MAX_MODULE",
    "MAX_OUTPUT",
    "MAX_TABLES",
    "MAX_TABLE_ELEMENTS",
    "MAX_WALL_MS",
    "PAGE",
    "Known",
    "Limits",
    "Progress",
    "Readable",
    "RunResult",
]

MAX_MEMORY_PAGES: Final = MAX_PAGES
MAX_WALL_MS: Final = 3_600_000
COMPILE_MS: Final = Millis(10_000)
"""The CPU time limit for compiling one module."""
COMPILE_MEMORY: Final = 2 * 1024**3
"""The address space limit of a compiler process, in bytes."""


@dataclass(frozen=True, slots=True)
class Limits:
    """An offer's limits, plus the times that the executor allows. Invalid values raise TooLarge or Refused."""

    fuel: Fuel
    memory_pages: int
    output_octets: Octets
    wall_ms: Millis
    cpu_ms: int | None = None
    """The processor time after which the run ends as SLOW."""
    stop_fuel: int | None = None
    """For an auditor in `wasi`: end as SLOW in the very state in which another run was stopped with this much fuel."""
    cores: int = 1
    """For an environment: each millisecond of the run uses the fuel of so many cores."""
    is_shared: bool = False
    """Whether the plaintext is a `SharedInput`, whose runs have their own limits within these."""
    valued_speed: int = 0
    """For its executor: end before a further run that would make the task slow at this speed (`times.is_slow`)."""
    filed_fuel: int = 0
    """For its auditors: end after the run with which the executor did."""
    has_caller_time: bool = True
    """Whether the input sets the clock (`wasi.host`). False for a task that was opened before version 11 of the rules."""

    def __post_init__(self) -> None:
        largest = RUNTIMES[WASI]  # the ledger holds an offer to the limits of its own runtime
        for name, value, minimum, maximum in (
            ("fuel", self.fuel, 1, largest.fuel),
            ("memory_pages", self.memory_pages, 0, largest.memory_pages),
            ("output_octets", self.output_octets, 0, largest.output_bytes),
            ("wall_ms", self.wall_ms, 1, MAX_WALL_MS),
        ):
            if value < minimum:
                raise Refused(f"{name} is {value}; at least {minimum} is needed", field=name)
            if value > maximum:
                raise TooLarge(f"{name} is {value}; at most {maximum} are allowed", field=name)


@dataclass(frozen=True, slots=True)
class RunResult:
    """How a run ended. If `code` is in `PAID_CODES`, repeating the run gives the same code, output and fuel_used."""

    code: ResultCode
    output: bytes = field(default=b"", repr=False)
    fuel_used: Fuel = field(default=Fuel(0))
    wall_ms: Millis = field(default=Millis(0))
    reason: str = ""
    """Why the run ended, in words. It reveals nothing about the input."""
    memory_pages: int = 0
    """The size of the module's memory at the end of the run, in pages."""
    log: RunLog = field(default=RunLog(), repr=False)
    """The run's log. Only the task's owner may read it."""
    trace: bytes = field(default=b"", repr=False)
    """A deterministic digest of the final memory. Only a run reveals it, so it proves that a server ran the task."""
    cpu_ms: Millis = field(default=Millis(0))
    """The processor time of the run, without compiling."""
    tariff_fuel: Fuel | None = None
    """For a native run whose model began: the fuel of a whole run. However this one ended, another can have been stopped
    with any fuel up to that.
    """
    is_log_apart: bool = False
    """Whether its standard error must stay out of a pack's output, which servers compare."""


@dataclass(slots=True)
class Progress:
    """How far a run has come. Any thread may read it."""

    stage: Literal["queued", "compiling", "running", "done"] = "queued"
    fuel: int = 0
    """In the classic runtime, only bundled kernels report their fuel before they end."""
    cpu_ms: int = 0

    def advance(self, fuel: int, cpu_ms: int) -> None:
        """Record what a run has reached. One that was begun again in a worker does not seem to go back."""
        self.fuel, self.cpu_ms = max(self.fuel, fuel), max(self.cpu_ms, cpu_ms)


class Readable(Protocol):
    """The plaintext of one of a task's files."""

    @property
    def size(self) -> int: ...

    def read(self, offset: int, count: int) -> bytes:
        """Return exactly `count` bytes. It may block for a while. Raises Unavailable."""
        ...


@runtime_checkable
class Known(Protocol):
    """A Readable that can be recognised without being read."""

    @property
    def identity(self) -> bytes:
        """Equal only for files with the same plaintext. Sealed ones must also have the same owner and key."""
        ...

    @property
    def is_sealed(self) -> bool: ...
