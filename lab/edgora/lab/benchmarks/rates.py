"""Measure a service's peak throughput of small writes, and its latency at half of that throughput.

In a closed loop, each connection sends again as soon as it has a reply. In an open loop, requests go out at a fixed
rate. Compared services are measured alternately (A B A B …), so that noise on the machine affects them equally.
"""

import statistics
import time
from collections.abc import Mapping, Sequence
from typing import Annotated, NamedTuple, Protocol

import msgspec
from rich.console import Console

from edgora.deploy.reports.run import percentile
from edgora.lab.benchmarks.load_generator import ExpectedReply, generate_load
from edgora.lab.machine import Machine

_WARM_UP_WRITES = 4_000
"""The number of writes before the measurement begins."""
_HEADROOM = 1.5
"""A run prepares this multiple of the requests that it is expected to need, in case it is faster than the last."""


class WriteLoad(Protocol):
    """One kind of writes to one service."""

    label: str
    """The label in progress messages and results."""
    connections: int
    urls: Sequence[str]
    expected: ExpectedReply
    """The expected reply to a POST. It also says how many writes a POST carries."""

    def build_requests(self, per_connection: int) -> Sequence[Sequence[bytes]]:
        """Build `per_connection` new POSTs for each connection. Unsent POSTs from the previous call become invalid."""
        ...

    def mark_answered(self, answered_counts: Sequence[int]) -> None:
        """Record how many POSTs of the last build each connection got answered, so the next build continues there."""
        ...

    def cpu_ms(self) -> Mapping[str, float]:
        """Return the service's CPU milliseconds so far, by part: a kind of process, such as consensus or api."""
        ...


class WriteRates(msgspec.Struct, kw_only=True):
    """The results for one kind of writes, as medians over the runs."""

    what: Annotated[str, "writes"]
    """The `label` of the load."""
    connections: int
    per_s: Annotated[float, "a second"]
    """Writes per second in a closed loop."""
    half_p50_ms: Annotated[float, "median at half the rate, ms"]
    """The median latency in an open loop at half of `per_s`, from a POST's scheduled time to its reply."""
    half_p99_ms: Annotated[float, "p99 at half that rate, ms"]
    cpu_ms: Annotated[dict[str, float], "{}"]
    """CPU milliseconds per write in the closed loop, by part of the service. `generator` is this process."""
    checks: Annotated[float, "in signature checks"]
    """The service's CPU time per write, divided by that of one signature check, so that CPU speed cancels out."""
    repeated: int
    """The total of POSTs that were retried after an unexpected reply or a lost connection."""


class LoopResult(NamedTuple):
    """The result of one closed or open loop."""

    per_s: float
    """Writes per second. One POST may carry several writes."""
    latencies_ms: Sequence[float]
    """The latency of each POST."""
    cpu_ms: Mapping[str, float]
    """CPU milliseconds per write, by part."""
    retries: int
    """The number of retries."""


async def measure_rates(
    subjects: Sequence[WriteLoad], machine: Machine, seconds: float, runs: int, progress: Console
) -> list[WriteRates]:
    """Measure each subject with a warm-up, `runs` closed loops and `runs` open loops. Each loop lasts `seconds`."""
    closed_loops: list[list[LoopResult]] = [[] for _ in subjects]
    open_loops: list[list[LoopResult]] = [[] for _ in subjects]
    warm_ups = []
    for subject in subjects:
        progress.print(f"{subject.label}: warming up", highlight=False)
        warm_ups.append(await _run(subject, seconds, _posts_needed(subject, _WARM_UP_WRITES)))
    for number in range(runs):
        progress.print(f"closed loop {number + 1} of {runs}", highlight=False)
        for subject, warm_up, results in zip(subjects, warm_ups, closed_loops, strict=True):
            last = results[-1] if results else warm_up
            results.append(await run_closed_loop(subject, seconds, last.per_s))
    peak_rates = [statistics.median(run.per_s for run in results) for results in closed_loops]
    for number in range(runs):
        progress.print(f"open loop at half the rate {number + 1} of {runs}", highlight=False)
        for subject, rate, results in zip(subjects, peak_rates, open_loops, strict=True):
            posts = _posts_needed(subject, _HEADROOM * rate / 2 * seconds)
            results.append(await _run(subject, seconds, posts, rate / 2))
    return [
        _summarize(subject, closed_runs, open_runs, machine)
        for subject, closed_runs, open_runs in zip(subjects, closed_loops, open_loops, strict=True)
    ]


async def run_closed_loop(subject: WriteLoad, seconds: float, expected_per_s: float) -> LoopResult:
    """Run one closed loop.

    The run ends early if the rate is far above `expected_per_s`, because the prepared requests run out.
    """
    return await _run(subject, seconds, _posts_needed(subject, _HEADROOM * expected_per_s * seconds))


def _posts_needed(subject: WriteLoad, writes: float) -> int:
    """Return how many POSTs each connection needs for a total of `writes` writes, rounded up and with one to spare."""
    return 2 + int(writes / subject.expected.writes_per_post / subject.connections)


async def _run(subject: WriteLoad, seconds: float, posts: int, per_s: float | None = None) -> LoopResult:
    """Run with `posts` POSTs per connection: an open loop at `per_s` writes per second, or a closed loop if None."""
    writes_per_post = subject.expected.writes_per_post
    posts_per_s = None if per_s is None else per_s / writes_per_post
    requests = subject.build_requests(posts)
    before = subject.cpu_ms()
    generator_before_s = time.process_time()
    generated = await generate_load(subject.urls, requests, subject.expected, seconds, posts_per_s)
    generator_cpu_s = time.process_time() - generator_before_s
    spent = {part: ms - before[part] for part, ms in subject.cpu_ms().items()} | {"generator": 1000 * generator_cpu_s}
    subject.mark_answered(generated.answered_counts)
    answered = writes_per_post * len(generated.replies)
    return LoopResult(
        per_s=writes_per_post * generated.per_s,
        latencies_ms=[1000 * latency_s for _, latency_s in generated.replies],
        cpu_ms={part: ms / answered for part, ms in spent.items()},
        retries=generated.retries,
    )


def _summarize(
    subject: WriteLoad, closed_loops: Sequence[LoopResult], open_loops: Sequence[LoopResult], machine: Machine
) -> WriteRates:
    cpu_ms = {
        part: round(statistics.median(run.cpu_ms[part] for run in closed_loops), 3) for part in closed_loops[0].cpu_ms
    }
    return WriteRates(
        what=subject.label,
        connections=subject.connections,
        per_s=round(statistics.median(run.per_s for run in closed_loops), 1),
        half_p50_ms=statistics.median(percentile(run.latencies_ms, 0.5) for run in open_loops),
        half_p99_ms=statistics.median(percentile(run.latencies_ms, 0.99) for run in open_loops),
        cpu_ms=cpu_ms,
        checks=machine.in_signature_checks(cpu_ms, excluding="generator"),
        repeated=sum(run.retries for run in (*closed_loops, *open_loops)),
    )
