"""`edgora bench calls --part loops`: how much longer pure Python takes in the sandbox than in this interpreter.

That depends on the code and on this interpreter's build, so four unlike loops are measured, and the build is named.
"""

import platform
import runpy
import sys
import sysconfig
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from statistics import geometric_mean, median

import msgspec

from edgora.client.functions.calls import Function
from edgora.compute.limits import MAX_WALL_MS, Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.errors import Broken
from edgora.wire.tasks.runtimes import PYTHON, RUNTIMES
from edgora.wire.units import Fuel, Millis, Octets

SCRIPT = '''
def words(rounds):
    """Arithmetic, strings, a dictionary and a sort."""
    counts, state = {}, 1
    for _ in range(rounds):
        state = (1103515245 * state + 12345) % 2**31
        word = f"w{state % 5000}"
        counts[word] = counts.get(word, 0) + len(word)
    return sorted(counts.items(), key=lambda entry: (-entry[1], entry[0]))[0]


def floats(rounds):
    x, speed = 1.0, 0.0
    for _ in range(rounds):
        speed -= 0.001 * x
        x += 0.001 * speed
    return x


def calls(rounds):
    def fibonacci(n):
        return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)

    return sum(fibonacci(6) for _ in range(rounds))


def lists(rounds):
    row = list(range(20))
    for _ in range(rounds):
        row = sorted([(7 * value + 3) % 101 for value in row])
    return row
'''
"""A user's script. As functions of this module, they would be sent along with the whole package."""
_LOOPS = {
    "words": "large integers, strings and a dictionary",
    "floats": "arithmetic with floats",
    "calls": "recursive calls",
    "lists": "building and sorting lists",
}
_CALIBRATION_ROUNDS = 50_000


class Loops(msgspec.Struct):
    baseline: str
    """The build of this interpreter."""
    multiples: dict[str, float]
    """The time in the sandbox over that in this interpreter, for each loop, and at last their geometric mean."""


def bench_loops(seconds: float, turns: int) -> Loops:
    """Run each loop for about `seconds` here, and then in the sandbox. The median of so many `turns` counts."""
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder:
        script, sandbox = Path(folder, "script.py"), Sandbox()
        script.write_text(SCRIPT)
        defined = runpy.run_path(str(script))
        found = {what: _multiple(sandbox, defined[name], seconds, turns) for name, what in _LOOPS.items()}
    found["geometric mean"] = geometric_mean(found.values())
    return Loops(_build(), {what: round(multiple, 1) for what, multiple in found.items()})


def run_in_sandbox(sandbox: Sandbox, function: Function, rounds: int) -> None:
    limits = Limits(Fuel(RUNTIMES[PYTHON].fuel), 4_096, Octets(2**20), Millis(MAX_WALL_MS))
    program = function.batch([function.encode((rounds,))]).program
    result = sandbox.run(None, program.plaintext(), limits, digest=program.info.digest, runtime=PYTHON)
    if result.code:
        raise Broken(f"the function fails in the sandbox: {result.reason}")


def _multiple(sandbox: Sandbox, loop: Callable[[int], object], seconds: float, turns: int) -> float:
    function = Function(loop)
    run_in_sandbox(sandbox, function, 1)  # starts the worker process, as a server has it ready
    rounds = max(1, round(_CALIBRATION_ROUNDS * seconds / _seconds(lambda: loop(_CALIBRATION_ROUNDS))))
    return median(
        _seconds(lambda: run_in_sandbox(sandbox, function, rounds)) / _seconds(lambda: loop(rounds))
        for _ in range(turns)
    )


def _seconds(work: Callable[[], object]) -> float:
    began_s = time.perf_counter()
    work()
    return time.perf_counter() - began_s


def _build() -> str:
    """A distribution's interpreter is named as such, because it is often optimised by profile without saying so."""
    name = f"{platform.python_implementation()} {platform.python_version()}"
    if sys.base_prefix == "/usr":
        with suppress(OSError, KeyError):
            return f"{name} of {platform.freedesktop_os_release()['PRETTY_NAME']}"
    is_optimised = "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or "")
    return f"{name}, built {'with' if is_optimised else 'without'} `--enable-optimizations`"
