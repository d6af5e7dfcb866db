"""The generations of engines. What a run yields never changes under an id, so each change begins a generation.
The exception is the clock, which follows the version of the rules (`Limits.has_caller_time`).

1  the engines of all releases up to 0.2.0
2  a program that was refused memory ends as MEMORY even if it exits with 0, so that a quorum certifies the refusal.
   The id has a digest of wasmtime's library: two builds of one version may overflow the stack at different depths.
   A Python task that names its imports starts from a snapshot after them.
3  as 2, but portable: all processors give the same, at some cost in speed. The id names no processor and no build.

A later generation's id has its number, so a consortium's genesis document says which it began with.
"""

import hashlib
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import cache
from typing import Final

from edgora.compute import native
from edgora.compute.limits import RunResult
from edgora.compute.runtimes.classic.engine import ENGINE
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.runtimes import ONNX, kind_of

FIRST: Final = 1
NEWEST: Final = 2
"""Of those for servers that are alike."""
PORTABLE: Final = 3
PORTABLE_FIX: Final = f"the processors differ, so restart each node in turn with EDGORA_ENGINE_GENERATION={PORTABLE}"
_WORDS: Final = re.compile(r" generation ([0-9]{1,4})\b")


def generation_of(engine: str) -> int:
    """Return the generation that an id names, or the newest that this release has."""
    found = _WORDS.search(engine)
    return min(int(found[1]), PORTABLE) if found else FIRST


def target_of(engine: str) -> str:
    """Return the system and processor that an id names, or "portable"."""
    return "".join(engine.split()[2:3])


def id_in(generation: int, first_id: str) -> str:
    """Return the id of an engine in a generation. What follows a comma names an installed runtime, and stays last."""
    if generation == FIRST:
        return first_id
    wasmtime, comma, installed = first_id.partition(", ")
    if generation == PORTABLE:
        from edgora.compute.runtimes.wasi.engine import portable_id  # a device that runs only kernels need not load it

        return f"{portable_id()} generation {generation}{comma}{installed}"
    return f"{wasmtime} generation {generation} build {_library_digest()}{comma}{installed}"


def founding_engine(members: Collection[str] = ()) -> str:
    """Return the engine that a consortium begins with, given those of its members' machines; by default, of this one."""
    engines = set(members) or {id_in(NEWEST, ENGINE)}
    return engines.pop() if len(engines) == 1 else id_in(PORTABLE, ENGINE)


@cache
def _library_digest() -> str:
    with native.LIBRARY.open("rb") as library:
        return hashlib.file_digest(library, "sha256").hexdigest()[:16]


def as_ended_in(generation: int, runtime: str, result: RunResult) -> RunResult:
    """Return how a run of the first generation ends in this one. Its output, fuel and trace are the same."""
    # A model never gives up quietly, and what was refused while it loaded is not known to a server that has it loaded.
    if generation > FIRST and runtime != ONNX and result.code is ResultCode.OK and result.log.memory_wanted:
        return replace(result, code=ResultCode.MEMORY)
    return result


class EnginesOf(Mapping[str, str]):
    """A server's engine for each runtime, in one generation. It follows `first_ids` as runtimes come and go."""

    def __init__(self, generation: int, first_ids: Mapping[str, str]) -> None:
        self._generation, self._first_ids = generation, first_ids

    def __getitem__(self, runtime: str) -> str:
        first_id = self._first_ids[runtime]
        return id_in(self._generation, first_id) if kind_of(runtime).is_sandboxed else first_id

    def __iter__(self) -> Iterator[str]:
        return iter(self._first_ids)

    def __len__(self) -> int:
        return len(self._first_ids)
