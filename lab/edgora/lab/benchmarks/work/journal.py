"""`edgora bench journal`: what a client's start and a call cost with a long journal, and with an empty one.

The long one has copies of the call that is measured, so that every search meets all of them. The two take turns.
"""

import asyncio
import os
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Annotated

import msgspec
from rich.console import Console

from edgora.client import Client, Journal, Wallet
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.lab.wallets import new_wallets


class JournalCosts(msgspec.Struct):
    """Medians of the client's processor time."""

    tasks: Annotated[int, "ended tasks"]
    start_ms: Annotated[float, "start"]
    first_call_ms: Annotated[float, "first call"]
    next_call_ms: Annotated[float, "next call"]


class JournalResult(msgspec.Struct):
    costs: list[JournalCosts]
    migration_s: float
    """The processor time in which the long journal was taken over from a released client's lines."""
    disk_mib: int


def bench_journal(tasks: int, rounds: int, progress: Console) -> JournalResult:
    async def on_platform(folder: Path) -> JournalResult:
        async with node_processes(load(None, []), progress) as nodes:
            return await asyncio.to_thread(_measure, list(nodes.urls.values()), folder, tasks, rounds)

    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        return asyncio.run(on_platform(Path(name)))


def _measure(urls: Sequence[str], folder: Path, tasks: int, rounds: int) -> JournalResult:
    (wallet,), long, empty = new_wallets(1), folder / "long", folder / "empty"
    with Client(urls, wallet) as edge:
        edge.fund(10**18)
        edge.call(abs, -1)
        _, record = edge.journal.tasks().popitem()
    with long.open("wb") as file:
        for _ in range(tasks):
            task = os.urandom(32).hex()
            file.write(msgspec.json.encode({**record, "task": f"0x{task}", "map": task[:16], "run": task[:16]}) + b"\n")
    began_s = time.process_time()
    Journal(long).close()
    migration_s = time.process_time() - began_s
    Journal(empty).close()
    turns = [[_start_and_call(urls, wallet, path) for path in (empty, long)] for _ in range(rounds)]
    costs = [
        JournalCosts(count, *(round(1000 * median(times), 2) for times in zip(*samples, strict=True)))
        for count, samples in zip((0, tasks), zip(*turns, strict=True), strict=True)
    ]
    return JournalResult(costs, round(migration_s, 1), Path(f"{long}.sqlite").stat().st_size // 2**20)


def _start_and_call(urls: Sequence[str], wallet: Wallet, path: Path) -> Sequence[float]:
    marks = [time.process_time()]
    with closing(Journal(path)) as journal, Client(urls, wallet, journal=journal) as edge:
        marks.append(time.process_time())
        for _ in range(2):
            edge.call(abs, -1)
            marks.append(time.process_time())
    return [end - start for start, end in pairwise(marks)]
