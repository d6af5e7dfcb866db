"""What a server sells under version 3 of the rules, and which engine counts for a runtime (market.md 2).

A runtime is a name that tasks use. An engine is one build of it, on which all servers count the same fuel.
"""

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Self

import msgspec

from edgora.wire.encoding.codec import B32, U16, U32, U48, U64, WireStruct, either
from edgora.wire.ledger.blocks import max_faulty, quorum
from edgora.wire.market.transactions import MAX_RUN_MS, Advert, Offer
from edgora.wire.tasks.runtimes import CLASSIC, RUNTIMES, WASI, host_bytes
from edgora.wire.units import FINE_PER_WHOLE, ceil_div

TOKEN_CAPACITY = 1
"""The capacity of a server that takes no tasks, but stays live for those whose source it is."""
WHOLE_CORE = 1000
"""Shares of cores are in thousandths."""
MAX_RUNTIMES = 32
MAX_MODEL_FILES = 32
"""Every advert repeats them, so they take at most a kilobyte."""
MAX_NAME_LENGTH = 512
"""Of a runtime or an engine. That of a class holds its model's tariff."""
DEFAULT_CREDIT = 2 * RUNTIMES[WASI].fuel
"""`credit0` for servers that sell their processors: the largest task fits, and leaves as much room to others."""
_CAPACITY_RUNS = 6
"""Ordinary programs use fuel up to four times as fast as the code with which servers measure; a third stays free."""
_MAX_CAPACITY = 2**48 - 1
"""What the field of an advert holds. No server's credit is higher, so more would not be used."""


def memory_mib(offer: Offer) -> int:
    """Return how much of a server's memory is set aside for a run of this offer."""
    return ceil_div(host_bytes(offer.memory_pages, offer.output_octets, offer.runtime), 2**20)


def default_capacity(speed: int, cores: int) -> int:
    """Return the capacity with which a server can give each of its cores the longest run, or the most there is."""
    return min(max(1, ceil_div(cores, WHOLE_CORE)) * _CAPACITY_RUNS * speed * MAX_RUN_MS // 1000, _MAX_CAPACITY)


class TaskLimits(WireStruct, frozen=True):
    """The largest task that a server runs or audits. Values above the ledger's own limits have no effect."""

    fuel: U48 = RUNTIMES[WASI].fuel
    run_ms: U32 = MAX_RUN_MS
    memory_pages: U16 = RUNTIMES[WASI].memory_pages
    output_bytes: U32 = RUNTIMES[WASI].output_bytes
    module_bytes: U32 = RUNTIMES[WASI].module_bytes
    file_bytes: U64 = RUNTIMES[WASI].file_bytes

    def exceeded_by(self, offer: Offer) -> str | None:
        """Return the name of the first limit that the offer is above, or None."""
        if offer.fuel_limit > self.fuel:
            return "fuel"
        if offer.run_ms > self.run_ms:
            return "run_ms"
        if offer.memory_pages > self.memory_pages:
            return "memory_pages"
        if offer.output_octets > self.output_bytes:
            return "output_bytes"
        if offer.module_bytes > self.module_bytes:
            return "module_bytes"
        return "file_bytes" if offer.file_bytes > self.file_bytes else None


_Name = Annotated[str, msgspec.Meta(max_length=MAX_NAME_LENGTH)]
_NO_LIMITS = TaskLimits()


class Terms(WireStruct, frozen=True):
    """The part of an advert that version 3 adds. It has a record of its own, so that every client can read a server's."""

    fine_ask: U64
    """Wei per fuel."""
    cores: U32
    """The server's share of cores, in thousandths; `speed` is that of one whole core.

    0 means that the server is paced: each of its slots keeps the advertised speed, whatever the module does.
    """
    memory_mib: U32
    """The memory that its runs share; 0 if memory is not allocated."""
    runtimes: Annotated[tuple[tuple[_Name, _Name], ...], msgspec.Meta(max_length=MAX_RUNTIMES)]
    """Pairs of (runtime, engine), one for each runtime."""
    limits: TaskLimits = _NO_LIMITS
    model_files: Annotated[tuple[B32, ...], msgspec.Meta(max_length=MAX_MODEL_FILES)] = ()
    """The ids of files of models that the server has. It gets no time for fetching them."""

    @classmethod
    def of_released(cls, advert: Advert, genesis_engine: str) -> Self:
        """Return what an advert without terms means."""
        return cls(FINE_PER_WHOLE * advert.ask, cores=0, memory_mib=0, runtimes=((CLASSIC, genesis_engine),))

    def engine(self, runtime: str) -> str | None:
        for name, engine in self.runtimes:
            if name == runtime:
                return engine
        return None

    def kept_bytes(self, offer: Offer) -> int:
        """The bytes of the offer's files that the server has already."""
        return sum(file.size for file in offer.files if file.id in self.model_files)

    def has_cores(self, count: int) -> bool:
        """Whether a task can get so many cores. Any share of a core passes for one."""
        return count == 1 or count * WHOLE_CORE <= self.cores

    def holds(self, offer: Offer) -> bool:
        """Whether the offer is within the server's limits and memory."""
        return self.limits.exceeded_by(offer) is None and (not self.memory_mib or memory_mib(offer) <= self.memory_mib)


class LongAdvert(Advert, frozen=True, kw_only=True):
    """The advert of version 3. `ask` is `terms.fine_ask` rounded up, which clients of whole prices pay."""

    terms: Terms


if TYPE_CHECKING:
    AnyAdvert = Advert
else:
    AnyAdvert = either(Advert, LongAdvert)


class RaiseCredit(WireStruct, frozen=True):
    """The payload of RAISE: a validator votes for this `credit0`. The most that a quorum has voted for counts."""

    credit: U48


def counting_engine(runtime: str, listed: Sequence[Terms | None], genesis_engine: str) -> str | None:
    """Return the engine that counts for a runtime, or None. `listed` has each validator's newest terms, if any.

    Anybody can register servers, so only validators are counted. Of 2f + 1, an executor and f auditors are honest.
    """
    implied = genesis_engine if runtime == CLASSIC else None
    counts = Counter(implied if terms is None else terms.engine(runtime) for terms in listed)
    needed = 2 * max_faulty(len(listed)) + 1
    if implied is not None and counts[implied] < needed:
        needed = quorum(len(listed))  # released clients know only the genesis engine, so leaving it takes more
    # Two engines can have 2f + 1 only if there are more than 4f + 1 validators. The genesis engine then stays.
    ranked = ((engine != implied, -count, engine) for engine, count in counts.items() if engine and count >= needed)
    return min(ranked, default=(False, 0, None))[2]
