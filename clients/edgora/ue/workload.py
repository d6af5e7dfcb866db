"""The tasks of simulated UEs: a WASM module, an input drawn from a seed, and a check of the result."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from edgora.city.jobs import DecidedTask
from edgora.city.settings import MIN_FUEL
from edgora.client import Order
from edgora.client.kernels import demo_input, order_for_input
from edgora.kernels import load
from edgora.kernels.bundled import folder_of, to_kernel_input, verify_output
from edgora.wire.tasks.inputs import TaskInput

_OVERHEAD_OCTETS = 2_048
"""The bytes of overhead on a sealed (encrypted) input or result: keys, offer and header."""
_CALL_OCTETS = 200
"""About those on a call or an answer in a channel, which travels as it is: position, signature and tag."""
_LONG_PUZZLE = (b"edgora demo 1", {"bits": 20, "max_tries": 1_600_000})
"""A header and options. It takes 1,590,752 tries, some seconds of a core. With a drawn header that is luck."""


class DrawnTask(NamedTuple):
    kernel: str
    order: Order
    check: Callable[[bytes], bool]
    """Returns whether an output is correct, by computing it again."""


def air_bits(octets: int, *, is_call: bool = False) -> float:
    """Return the bits sent for an input or result of `octets` bytes: sealed, in base64, within JSON (protocol.md 2)."""
    return 8.0 * (_CALL_OCTETS + octets if is_call else _OVERHEAD_OCTETS + 4.0 * octets / 3.0)


def draw_task(kernel: str, seed: int, *, is_long: bool = False, path: Path | None = None) -> DrawnTask:
    """Draw a task for this kernel. The same seed gives the same task. The only long task is a hash puzzle.

    `path` is the folder or module of a task type that is not bundled.
    """
    if path is not None or folder_of(kernel).check is None:
        from edgora.ue.own_tasks import draw_own_task  # only these need a WASM engine

        return DrawnTask(kernel, *draw_own_task(path or folder_of(kernel).path, seed))
    plaintext = to_kernel_input(kernel, *_LONG_PUZZLE) if is_long else demo_input(kernel, seed)

    def check(output: bytes) -> bool:
        return verify_output(kernel, plaintext, output)

    return DrawnTask(kernel, order_for_input(kernel, plaintext), check)


def job_task(job: DecidedTask, fuel_scale: int = 1) -> DrawnTask:
    """Return a task with the fuel and the input size of a workload's job: arithmetic, with zeros as its data.

    Its output has 8 bytes, whatever the job states. The offer, and so the market, has the stated size. It has the
    stated fuel too, of which the task uses one in `fuel_scale`.
    """
    manifest = load("spin").manifest
    base, first = (manifest.fuel_limit(0, {"rounds": rounds}) for rounds in (0, 1))
    args = manifest.pack({"rounds": max(0, job.fuel // fuel_scale - base) // (first - base), "seed": job.number})
    padding = max(0, job.input_bytes - len(TaskInput(args, b"").pack()))
    plaintext = TaskInput(args, bytes(padding)).pack()
    order = order_for_input("spin", plaintext)
    order = replace(order, fuel_limit=max(MIN_FUEL, job.fuel), output_octets=max(order.output_octets, job.output_bytes))
    return DrawnTask("spin", order, lambda output: verify_output("spin", plaintext, output))
