"""The runtimes that a task can name, as one record for each kind. Other modules ask a record, and compare no names.

The ledger applies these records and `host_bytes`, so they are part of the rules: a change needs a new version.
Operators and consortia may allow less than the limits.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

CLASSIC: Final = ""
"""The runtime of offers that name none: standard streams, a frozen clock, small limits. It never changes."""
WASI: Final = "wasi"
"""The runtime for ordinary programs: files, environment, virtual time and exceptions."""
PYTHON: Final = "python"
"""CPython, in the sandbox of `wasi`. A task's input has the command line of `python`."""
ONNX: Final = "onnx"
"""ONNX Runtime, in the sandbox of `wasi`. A task's files are a model, and its input is tensors (`models`)."""

ENVIRONMENT_PREFIX: Final = "env/"
MODEL_PREFIX: Final = "native/"
MARK_BYTES: Final = 8
"""Enough that two honest classes never meet by chance. A liar gains nothing by a collision: it can list any name."""
MODEL_RUNTIME: Final = re.compile(rf"{MODEL_PREFIX}([0-9a-f]{{64}})/([0-9a-f]{{{2 * MARK_BYTES}}})")
GENERATING_RUNTIME: Final = re.compile(rf"{MODEL_RUNTIME.pattern}/(chat|transcribe)")

PAGE: Final = 65_536
"""The size of a page of WASM memory, in bytes."""
_MIB: Final = 2**20
PYTHON_PAGES: Final = 32 * _MIB // PAGE
"""The memory that clients allow for the started interpreter and its standard library."""


@dataclass(frozen=True, slots=True)
class RuntimeLimits:
    """The most that one task of a runtime may ask for."""

    module_bytes: int
    memory_pages: int
    output_bytes: int
    file_bytes: int
    """The size of all input files together."""
    fuel: int


class PaidBy(Enum):
    """What a run's fuel stands for."""

    INSTRUCTIONS = "the instructions that it ran"
    TARIFF = "the model's tariff for its input"
    TOKENS = "the model's tariff for each token"
    SIGNED_TIME = "its measured time"


@dataclass(frozen=True, slots=True, kw_only=True)
class RuntimeKind:
    """What all runtimes of one kind have in common. The defaults are those of `wasi`."""

    title: str
    """What the manual calls it."""
    is_known: bool = True
    """Whether this release can run it. Validators may list any other name, and the ledger takes that like `wasi`."""
    is_sandboxed: bool = True
    """Whether it runs in wasmtime, whose build is then a part of its engine. Otherwise it runs natively."""
    has_module: bool = True
    """Whether the user sends a module. Otherwise an offer names the empty one, and auditors need none."""
    is_installed: bool = False
    """Whether its module is a part of its engine, which a server gets by `edgora runtime install`."""
    paid_by: PaidBy = PaidBy.INSTRUCTIONS
    is_repeatable: bool = True
    """Whether all honest servers give one result. Only then is a sample audited, and a liar fined."""
    stops_at_fuel: bool = True
    """Whether an auditor can stop a run in the very state in which its executor did."""
    stays_resident: bool = False
    """Whether each call of a channel goes to a process that stays loaded and sends pieces ahead, unasked."""
    has_plain_streams: bool = False
    """Whether input and output are mere bytes. Such a run has no files, no packs and no channels."""
    limits: RuntimeLimits = RuntimeLimits(
        module_bytes=64 * _MIB,
        memory_pages=2048 * _MIB // PAGE,  # above 2 GiB, addresses are negative as C's int
        output_bytes=256 * _MIB,
        file_bytes=2048 * _MIB,
        fuel=10**13,  # ten minutes of tight floating-point loops, which use some 16 Gfuel a second
    )
    overhead_bytes: int = 96 * _MIB
    """The memory that a run takes whatever its limits: a worker process, the stack, blocks of files and the input."""

    @property
    def is_paid_by_time(self) -> bool:
        """Whether a run costs all of its fuel limit, which then stands for processor time."""
        return self.paid_by is PaidBy.SIGNED_TIME


_NAMED: Final[Mapping[str, RuntimeKind]] = {
    CLASSIC: RuntimeKind(
        title="a kernel",
        stops_at_fuel=False,
        has_plain_streams=True,
        limits=RuntimeLimits(
            module_bytes=4 * _MIB, memory_pages=1024, output_bytes=16 * _MIB, file_bytes=0, fuel=10**12
        ),
        overhead_bytes=4 * _MIB,
    ),
    WASI: RuntimeKind(title="a WASI program"),
    PYTHON: RuntimeKind(title="a function or script", has_module=False, is_installed=True),
    ONNX: RuntimeKind(title="a model that its user sends", has_module=False, is_installed=True),
}
INSTALLED_MODEL: Final = RuntimeKind(
    title="an installed model", is_sandboxed=False, has_module=False, paid_by=PaidBy.TARIFF, stops_at_fuel=False
)
"""A model that operators have installed (`classes`)."""
GENERATING_MODEL: Final = replace(
    INSTALLED_MODEL, title="chat or speech", paid_by=PaidBy.TOKENS, stops_at_fuel=True, stays_resident=True
)
"""An installed model that answers token by token (`generation`)."""
ENVIRONMENT: Final = replace(
    INSTALLED_MODEL, title="a function in a native environment", paid_by=PaidBy.SIGNED_TIME, is_repeatable=False
)
"""Native Python with the packages of a lock file (`environments`). Its code can be random on purpose."""
UNKNOWN: Final = RuntimeKind(title="a runtime of a later release", is_known=False)

KINDS: Final = (*_NAMED.values(), INSTALLED_MODEL, GENERATING_MODEL, ENVIRONMENT)
RUNTIMES: Final[Mapping[str, RuntimeLimits]] = {name: kind.limits for name, kind in _NAMED.items()}
"""The limits of the runtimes that have one name in every consortium."""
INSTALLED: Final = tuple(name for name, kind in _NAMED.items() if kind.is_installed)


def kind_of(runtime: str) -> RuntimeKind:
    """Return the record for the name in an offer or an advert."""
    if (named := _NAMED.get(runtime)) is not None:
        return named
    if runtime.startswith(MODEL_PREFIX):
        return GENERATING_MODEL if GENERATING_RUNTIME.fullmatch(runtime) else INSTALLED_MODEL
    return ENVIRONMENT if runtime.startswith(ENVIRONMENT_PREFIX) else UNKNOWN


def host_bytes(memory_pages: int, output_bytes: int, runtime: str) -> int:
    """Return how much of a server's memory to set aside for a run with these limits.

    The files that a program writes count as its memory. The output exists twice while it is handed over.
    """
    return memory_pages * PAGE + 2 * output_bytes + kind_of(runtime).overhead_bytes
