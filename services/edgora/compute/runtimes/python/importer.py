"""The script after which a snapshot is taken: it imports modules, and leaves the interpreter ready for another task.

The host never imports this file. Any change here, even of a comment, changes fuel, and so begins a generation.
"""

import gc
import os
import random
import sys
import time
from typing import Any

run_task = vars(sys)["_run_task"]
runtime = run_task.__globals__
seed, urandom, leave, finalise = random.Random.seed, os.urandom, os._exit, runtime["_finalise"]
unseeded: dict[random.Random, Any] = {}
"""The generators that have taken their seed from chance, each with its state then. Every task seeds them anew."""
draws: list[int] = []


def noted_seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
    seed(generator, a, version)
    unseeded.pop(generator, None)
    if a is None:
        unseeded[generator] = generator.getstate()


def noted_urandom(size: int) -> bytes:
    draws[:] = [size]
    return urandom(size)


def run_later_task(arguments: bytes, variables: bytes) -> None:
    for generator in unseeded:
        seed(generator)
    run_task(arguments, variables)


def stay(_status: int) -> None:
    """Stands in for `os._exit` once. The interpreter then returns to its start, with nothing left on its stack."""
    vars(os)["_exit"], runtime["_finalise"], vars(sys)["_run_task"] = leave, finalise, run_later_task
    runtime["_spare_memory"].append(bytes(2**19))
    gc.collect()
    gc.freeze()
    os.write(1, b"ready")


def main(day_s: str, *modules: str) -> None:
    time.sleep(max(0, int(day_s) - time.time()))
    own_folders, state = sys.path[:2], random.getstate()
    type.__setattr__(random.Random, "seed", noted_seed)
    vars(os)["urandom"] = vars(random)["_urandom"] = noted_urandom
    for module, _, names in (each.partition(":") for each in modules):
        __import__(module, fromlist=names.split(",") if names else ())
    type.__setattr__(random.Random, "seed", seed)
    vars(os)["urandom"] = vars(random)["_urandom"] = urandom
    if symbols := sys.modules.get("sympy.core.symbol"):  # it draws only where the numbers of its dummy symbols begin
        unseeded.pop(vars(symbols.Dummy).get("_prng"), None)
    if draws or random.getstate() != state or any(each.getstate() != first for each, first in unseeded.items()):
        return  # all tasks would share what was drawn
    for folder in own_folders:
        sys.path.remove(folder)
    sys.path_importer_cache.pop("/", None)
    vars(os)["_exit"], runtime["_finalise"] = stay, lambda: None


main(*sys.argv[1:])
