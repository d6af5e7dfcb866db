"""`edgora bench calls --part paired`: two loads of `crowds`, on two releases that are up at once and alternate.

A shared machine can halve its speed within a minute. Only turns of a few seconds show a difference of a few percent.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import exp, log
from pathlib import Path
from statistics import fmean, median, stdev
from typing import Annotated

import msgspec
from rich.console import Console

from edgora.lab.benchmarks.work import crowds_run
from edgora.lab.benchmarks.work.crowds_run import CrowdSizes
from edgora.wire.errors import Broken


class PairedRow(msgspec.Struct):
    what: Annotated[str, "median"]
    edgora: Annotated[float, "Edgora"]
    release: Annotated[float, "release"]
    ratio: Annotated[float, "ratio"]
    """The geometric mean over the pairs of turns."""
    error: Annotated[float, "±"]
    """Twice its standard error."""


def bench_paired(sizes: CrowdSizes, pairs: int, release: Path, progress: Console) -> list[PairedRow]:
    """`sizes` are those of one turn. Raises Broken."""
    loads, rows = (
        {"lone": "calls in an unbroken row, ms each", "clients": f"tasks a second from {sizes.clients} clients"},
        [],
    )
    with _started(sys.executable, sizes) as ours, _started(str(release.absolute()), sizes) as theirs:
        for load, what in loads.items():
            progress.print(f"{pairs} pairs of turns: {what}")
            found = [(ours(load), theirs(load)) if n % 2 else (theirs(load), ours(load))[::-1] for n in range(pairs)]
            logs = [log(new / old) for new, old in found]
            ratio, (news, olds) = exp(fmean(logs)), zip(*found, strict=True)
            rows.append(PairedRow(what, median(news), median(olds), ratio, 2 * ratio * stdev(logs) / pairs**0.5))
    return rows


@contextmanager
def _started(python: str, sizes: CrowdSizes) -> Iterator[Callable[[str], float]]:
    """Yield what measures one turn of a load."""
    words = [python, "-P", crowds_run.__file__, json.dumps(sizes), "in turns"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as run:

        def turn(load: str) -> float:
            print(load, file=run.stdin, flush=True)
            for line in run.stdout or ():
                return float(line)
            raise Broken(f"the run under {python} has failed")

        turn("lone")  # waits for the start, and warms it
        yield turn
