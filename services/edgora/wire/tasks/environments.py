"""Environments: native Python with the packages of one lock file (functions.md).

Adverts list two things about them among their runtimes. A validator lists its approval, which counts like an engine:

    env/NAME                  DIGEST numpy=2.4.6 scipy=1.17.1 ...     a long list goes on under env/NAME+1

A server that runs the environment lists its class, which is what an offer names. The engine repeats that name:

    env/NAME/DIGEST/MARK      MARK is, for instance, cp311-x86_64-avx2-1f0c55aa
"""

import re
import textwrap
from collections.abc import Mapping
from typing import Final, NamedTuple

from edgora.wire.tasks.runtimes import ENVIRONMENT_PREFIX
from edgora.wire.versions import RuleSet

PREFIX: Final = ENVIRONMENT_PREFIX
SCIENCE: Final = "science"
NAME: Final = re.compile(r"[a-z][a-z0-9_-]{0,31}")
DIGEST_LENGTH: Final = 32
FUEL_PER_MS: Final = 4_000_000
"""Native code has no fuel, so an offer's fuel stands for time. This is the pace of the sandbox's clock."""
MAX_CORES: Final = 64
REPEATABLE: Final = "EDGORA_REPEATABLE"
"""The variable by which a task asks that chance, its process id and its libraries' clocks are alike on every server."""
REAL_DURATIONS: Final = "EDGORA_REAL_DURATIONS=1"
"""The variable by which such a task lets its libraries measure time, and keeps only the dates in their files alike."""
PRINTED: Final = re.compile(b"\x1c(stdout|stderr|timings)\x1c([^\n]*)\n?")
"""A line in the log of a verified function, with JSON that must not be a part of its output. The last of a name counts."""
COMPARED_STREAMS: Final = ("stdout", "stderr")
"""The lines of which the task's other servers file a digest."""
LOG_APART: Final = "EDGORA_LOG_APART=1"
"""The variable by which a task asks for a long log, and that no standard error becomes a part of its output."""
STACK_HEADING: Final = "It stood at (most recent call last):"
"""Begins the end of the standard error of a run that was blocked."""
_LINE_LENGTH: Final = 512
"""`terms.MAX_NAME_LENGTH`."""
_MARK: Final = re.compile(r"cp3[0-9]{1,2}-[a-z0-9_-]{1,64}")
_PIN: Final = re.compile(r"([a-z0-9-]+)=([\w.+!]+)", re.ASCII)


def printed_lines(log: bytes) -> dict[str, bytes]:
    return {name.decode(): line for name, line in PRINTED.findall(log)}


def is_environment(runtime: str) -> bool:
    return runtime.startswith(PREFIX)


def servers_to_verify(rules: RuleSet, f: int) -> int:
    """Return how many servers of one variant a verified task needs. Only 2f + 1 can tell a lie from chance."""
    return f + 1 if rules.few_verify_natively else 2 * f + 1


def signed_ms(fuel_limit: int, cores: int = 1) -> int:
    """Return the time that an offer buys on each of its cores."""
    return max(1, fuel_limit // (FUEL_PER_MS * cores))


def backed_fuel(measured: int, cores: int) -> int:
    """Return the most that one server is paid for a run for which another has needed `measured`."""
    return measured * 3 // 2 + 250 * FUEL_PER_MS * cores


def plausible_fuel(measured: int, cores: int) -> int:
    """Return the most that a slower server, with cold caches, can need for the same run."""
    return 4 * measured + 1_000 * FUEL_PER_MS * cores


class Environment(NamedTuple):
    name: str
    digest: str
    """Of its lock file's content."""
    packages: Mapping[str, str]
    """The version of each, by its normalised name."""

    @property
    def approval(self) -> dict[str, str]:
        """What a validator lists."""
        text = " ".join([self.digest, *(f"{name}={version}" for name, version in sorted(self.packages.items()))])
        lines = textwrap.wrap(text, _LINE_LENGTH, break_on_hyphens=False)
        return {f"{PREFIX}{self.name}{f'+{number}' if number else ''}": line for number, line in enumerate(lines)}

    def class_of(self, mark: str) -> str:
        return f"{PREFIX}{self.name}/{self.digest}/{mark}"

    def has_class(self, runtime: str) -> bool:
        mark = runtime.rpartition("/")[2]
        return runtime == self.class_of(mark) and bool(_MARK.fullmatch(mark))


def approved_environments(engines: Mapping[str, str]) -> list[Environment]:
    """Return the environments among the engines that count, by name."""
    found = []
    for runtime in sorted(filter(is_environment, engines)):
        if NAME.fullmatch(name := runtime.removeprefix(PREFIX)):
            lines = (line for other, line in engines.items() if other.partition("+")[0] == runtime)
            found.append(Environment(name, engines[runtime][:DIGEST_LENGTH], dict(_PIN.findall(" ".join(lines)))))
    return found
