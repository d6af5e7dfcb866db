"""The program that the user runs, and a runner that takes the program's time without computing."""

import asyncio
import sys
from collections.abc import Mapping
from decimal import Decimal
from typing import Any, NamedTuple

from edgora.client.files import LocalFile
from edgora.client.programs.environments import Wanted
from edgora.client.programs.program import Program
from edgora.compute.limits import RunResult
from edgora.lab.cheats.scenes import SERVERS
from edgora.lab.platform_sim.echo_runner import SPIN_SPEED, WASM, EchoRunner
from edgora.node.view.member import wait_at_most
from edgora.ports.runner import Job
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import DIGEST_LENGTH, FUEL_PER_MS, Environment, signed_ms
from edgora.wire.tasks.inputs import OutputFile, ProgramInput, ProgramOutput
from edgora.wire.tasks.runtimes import CLASSIC, PYTHON, kind_of
from edgora.wire.units import Fuel, Millis

FUEL_LIMIT = 4 * SPIN_SPEED
SHORT_FUEL = SPIN_SPEED
"""The limit of a short call. Each kind of program then takes a like part of its fuel and its time."""
CALLS, PACK_FUEL = 2, 3 * FUEL_LIMIT
"""In a channel. Both calls fit into one pack."""
_PADDING = 2_000
"""The bytes of input and of module. At a byte a request, neither arrives within any grace."""
_MODULE = WASM + b"\x00\xd0\x0f\x01x".ljust(3 + _PADDING, b"\0")  # with a custom section "x" of 2,000 bytes
_STDIN, _FILE = b"input".ljust(_PADDING), b"file"
RIGHT_STDOUT = keccak(_STDIN + _FILE)
_ENVIRONMENT = Environment("trial", "0" * DIGEST_LENGTH, {})
_CLASS = _ENVIRONMENT.class_of(f"cp3{sys.version_info.minor}-echo")
NATIVE_ENGINES = {**_ENVIRONMENT.approval, _CLASS: _CLASS}
SLOWNESS_PERCENT = (100, 105, 92, 110, 97, 90)
"""Timings of equal runs differ from server to server."""

_STEP_S = 1.0
"""How often a run notices that its share of the cores has changed."""


class _Behaviour(NamedTuple):
    fuel: int
    cpu_ms: int


KINDS: Mapping[str, _Behaviour] = {
    "ordinary": _Behaviour(FUEL_LIMIT // 2, 2_000),
    "slow": _Behaviour(FUEL_LIMIT // 4, 12_000),
    "random": _Behaviour(FUEL_LIMIT // 2, 2_000),
    "two-faced": _Behaviour(FUEL_LIMIT // 2, 2_000),
    "tight": _Behaviour(FUEL_LIMIT, 4_000),
    "endless": _Behaviour(FUEL_LIMIT // 2, 2_000_000),
    "tiny": _Behaviour(1_000, 1),
    "long": _Behaviour(40 * SPIN_SPEED // 4, 40_000),
}
_SHORT = "short"
"""The argument before the kind of a short call."""
UNRUNNABLE = "unrunnable"
"""The kind of a valid program that no server can run."""


class FixedProgram(Program):
    """Each trial has the same input, and so the same offer ids and checkers. Its runner is a fake, which starts no script."""

    is_function = True

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.entropy = 0, 0


def program(
    kind: str,
    source: int | None,
    deadline_s: float | None,
    *,
    verify: bool,
    for_channel: bool = False,
    is_native: bool = False,
    for_members: bool = False,
) -> Program:
    """Return a program with an input, a file and a module of its own, which at first only the source has."""
    fuel = PACK_FUEL if for_channel else FUEL_LIMIT
    made = FixedProgram(
        b"pass" if is_native else _MODULE,
        _STDIN,
        args=[kind],
        runtime=PYTHON if is_native else None,
        fuel_limit=1000 * fuel // SPIN_SPEED * FUEL_PER_MS if is_native else fuel,
        seconds=49 if for_channel else 17,
        output_bytes=16_384 if for_channel else 1_024,
        deadline=deadline_s,
        verify=verify,
        servers="members" if for_members else "any",
        source=None if for_channel else source,  # it is the nearest, and a channel must be free to leave it
    )
    made.attach([LocalFile.pack({"data": _FILE})])
    if is_native:
        made.run_natively(Wanted())
    return made


def short_call(kind: str, source: int, deadline_s: float | None, price: Decimal, *, verify: bool) -> Program:
    """Return the same as a short call, which has no files."""
    return FixedProgram(
        _MODULE,
        _STDIN + _FILE,
        args=[_SHORT, kind],
        fuel_limit=SHORT_FUEL,
        seconds=5,
        output_bytes=1_024,
        deadline=deadline_s,
        source=source,
        price=price,
        verify=verify,
        servers="any",
    )


def bare_program(**limits: Any) -> Program:
    """Return the same module without files. A call's last argument is one of `KINDS`."""
    return FixedProgram(_MODULE, b"", **limits)


def true_result(job: Job) -> RunResult:
    """Return what a run that nothing stops ends with, on a server of the usual speed."""
    given = ProgramInput.unpack(job.plaintext)
    assert isinstance(given.stdin, bytes)
    work = KINDS[given.argv[-1]]
    if _SHORT in given.argv:
        work = _Behaviour(*(amount * SHORT_FUEL // FUEL_LIMIT for amount in work))
    output = ProgramOutput(keccak(given.stdin + b"".join(file.read(0, file.size) for file in job.files))).pack()
    return RunResult(ResultCode.OK, output, Fuel(work.fuel), trace=b"%d" % work.fuel, cpu_ms=Millis(work.cpu_ms))


class ProgramRunner(EchoRunner):
    """Ends a run as the sandbox would: at its end, at its budget, at another run's fuel, or when it is stopped.

    Runs share the server's cores evenly.
    """

    def __init__(self, server: int, cores: float, has_cores: asyncio.Event) -> None:
        super().__init__()
        self._server, self._cores, self._has_cores = server, cores, has_cores
        self._slowness = SLOWNESS_PERCENT[server % len(SLOWNESS_PERCENT)]
        self.running = 0
        self.runs_s: list[float] = []
        """The processor time of each run so far, also of those that were abandoned."""
        self.has_compiled = False
        """Whether it has the user's module from earlier calls."""

    def knows(self, digest: bytes, runtime: str = CLASSIC) -> bool:
        return self.has_compiled or super().knows(digest, runtime)

    async def run(self, job: Job) -> RunResult:
        if job.runtime == CLASSIC:  # a node's self-test. It finds nothing, so every server keeps selling
            return RunResult(ResultCode.UNAVAILABLE)
        await self._has_cores.wait()
        if ProgramInput.unpack(job.plaintext).argv[-1] == UNRUNNABLE:
            return RunResult(ResultCode.UNAVAILABLE, reason="the module does not compile on this machine")
        whole, limits, loop = true_result(job), job.limits, asyncio.get_running_loop()
        whole_ms = whole.cpu_ms * self._slowness // 100
        end_fuel = min(whole.fuel_used, whole.fuel_used if limits.stop_fuel is None else limits.stop_fuel)
        needed_ms = whole_ms * end_fuel // whole.fuel_used
        allowed_ms = min(limits.cpu_ms or limits.wall_ms, limits.wall_ms)
        if by_time := kind_of(job.runtime).is_paid_by_time:
            allowed_ms = min(allowed_ms, signed_ms(limits.fuel))
        stopped, began_s, cpu_s = asyncio.Event(), loop.time(), 0.0
        job.stop.listen(stopped.set)
        job.progress.stage = "running"
        self.running += 1
        try:
            while (left_ms := min(needed_ms, allowed_ms) - round(1000 * cpu_s)) > 0 and not stopped.is_set():
                stretch, step_began_s = max(1, self.running / self._cores), loop.time()
                try:
                    await wait_at_most(min(_STEP_S, stretch * left_ms / 1000), stopped.wait())
                finally:
                    cpu_s += (loop.time() - step_began_s) / stretch
                job.progress.advance(0, round(1000 * cpu_s))
        finally:
            self.running -= 1
            self.runs_s.append(cpu_s)
        took_ms, wall_ms = Millis(round(1000 * cpu_s)), Millis(round(1000 * (loop.time() - began_s)))
        fuel = Fuel(end_fuel if took_ms >= needed_ms else whole.fuel_used * took_ms // whole_ms)
        code = ResultCode.CANCELLED if stopped.is_set() else ResultCode.OUT_OF_FUEL if by_time else ResultCode.SLOW
        if fuel == whole.fuel_used:
            code = ResultCode.OK
        elif wall_ms >= limits.wall_ms:
            return RunResult(ResultCode.WALL, wall_ms=wall_ms, cpu_ms=took_ms)
        output = whole.output if code is ResultCode.OK else b""
        faces = {"random": SERVERS, "two-faced": 2}.get(ProgramInput.unpack(job.plaintext).argv[-1])
        if output and faces:  # native code can tell servers apart
            output = ProgramOutput(RIGHT_STDOUT, 0, (OutputFile("noise", bytes(self._server % faces)),)).pack()
        return RunResult(code, output, fuel, wall_ms, trace=b"%d" % fuel, cpu_ms=took_ms)
