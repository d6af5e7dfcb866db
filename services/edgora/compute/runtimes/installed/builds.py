"""A build of an installed runtime, the recipe that makes one, and the rule by which servers settle on the same."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, Self

from edgora.compute.runtimes.wasi.engine import engine_id
from edgora.wire.tasks.module import module_digest
from edgora.wire.units import ModuleDigest

_LABEL: Final = re.compile(r"revision ([0-9]{1,9}) 0x([0-9a-f]{64}) of ([0-9]{1,10}) bytes")


class Wheel(NamedTuple):
    """A pinned file of the package index."""

    package: str
    version: str
    platform: str
    sha256: str


class NpmPackage(NamedTuple):
    """A pinned package of the npm registry."""

    package: str
    version: str
    sha256: str


@dataclass(frozen=True, slots=True)
class Recipe:
    """How this release builds a runtime."""

    title: str
    revision: int
    fingerprint: str
    """Changes with anything that goes into the build."""
    packages: Sequence[Wheel | NpmPackage]
    build: Callable[[Sequence[Path], Callable[[str], None]], bytes]
    """Takes the packages' paths and a function that is told each step, and returns the module."""


class Build(NamedTuple):
    """One build of a runtime. Its `engine` is what a server advertises, so it says all that a peer needs to fetch it."""

    revision: int
    digest: ModuleDigest
    size: int

    @classmethod
    def of(cls, revision: int, wasm: bytes) -> Self:
        return cls(revision, module_digest(wasm), len(wasm))

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Return the build that a label or an engine's id names, whatever its wasmtime."""
        found = _LABEL.fullmatch(text.rpartition(", ")[2])
        return cls(int(found[1]), ModuleDigest(bytes.fromhex(found[2])), int(found[3])) if found else None

    @property
    def label(self) -> str:
        return f"revision {self.revision} 0x{self.digest.hex()} of {self.size} bytes"

    @property
    def engine(self) -> str:
        return f"{engine_id()}, {self.label}"


def preferred_build(own: Build | None, listed: Iterable[Build | None], faulty: int) -> Build | None:
    """Return the build that a server should run, given the one that it has installed and those of the validators.

    A build decides what tasks compute, so only one that more than `faulty` validators list is taken over. Of those, the
    highest revision wins, then the most validators, then the digest: each move strengthens the winner, so all converge.
    A server never goes back to a lower revision, or no consortium could be upgraded one node at a time.
    """
    counts = Counter(build for build in listed if build is not None)
    vouched = [build for build in counts if counts[build] > faulty and (own is None or build.revision >= own.revision)]
    return max(vouched, key=lambda build: (build.revision, counts[build], build), default=own)
