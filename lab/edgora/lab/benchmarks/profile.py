"""Break CPU time down by cause, such as signatures, hashing or HTTP.

The operating system reports the CPU time of each thread. py-spy samples the threads' stacks 100 times per second, and
each thread's time is divided in proportion to its samples. A sample's cause is given by the innermost frame that
matches a pattern in `_CAUSES`.

py-spy counts a thread that waits in fsync as running. Those samples are dropped, so the small CPU cost of fsync does
not appear under "disk".
"""

import asyncio
import re
import shutil
import signal
import sys
import tempfile
from asyncio.subprocess import PIPE, STDOUT
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import psutil

from edgora.wire.errors import Refused

_SAMPLES_PER_S = 100
_CAUSES = {
    "signatures": r"wallycore|crypto/sign|crypto/keys|cryptography/",
    "hashing": r"encoding/hashing|encoding/eip712|execution/state_tree",
    "encoding": r"encoding/codec|wire/rest/|view/resources|json/|pydantic",
    "TLS and links": r"ssl\.py|sslproto|tls_links|links/transport",
    "disk": r"wal_files|durable|sqlite_store|archive_db|blob_files|journal_db|storage/wal",
    "WASM": r"wasmtime|edgora/compute/",
    "HTTP": r"uvicorn|starlette|fastapi|httptools|h11|httpx2|httpcore2|anyio|node/api/",
    "market": r"edgora/market/",
    "consensus": r"edgora/ledger/|consensus/driver",
    "duties, queries": r"edgora/node/",
}
"""For each cause, a pattern of the paths of its source files. Where several match a frame, the first one counts."""
_FSYNC_FILE = "edgora/foundation/fsync.py"
"""A sample whose innermost frame is in this file is waiting in fsync."""
_EVENT_LOOP_FILE = "asyncio/runners.py"
"""The search for a cause stops at this file. The frames outside it only started the event loop."""
_PATTERNS = {cause: re.compile(pattern) for cause, pattern in _CAUSES.items()}


class CpuProfile:
    """CPU milliseconds by part of the platform (such as "consensus" or "api") and by cause.

    `profile_processes` fills it when its `with` block ends.
    """

    def __init__(self) -> None:
        self._spent_ms = defaultdict[str, dict[str, float]](dict)

    def __bool__(self) -> bool:
        return bool(self._spent_ms)

    def add_samples(self, part: str, stacks: str, thread_ms: Mapping[int, float]) -> None:
        """Divide the CPU time of each thread in `thread_ms` among the causes of its samples.

        `stacks` holds py-spy's lines `thread (id): name;frame;frame count`, with the innermost frame last.
        """
        by_thread = defaultdict[int, Counter[str]](Counter)
        for line in stacks.splitlines():
            stack, _, count = line.rpartition(" ")
            thread, *frames = stack.split(";")
            if frames and _FSYNC_FILE not in frames[-1]:  # a thread that has just started has no frames
                thread_id = int(thread.partition("(")[2].partition(")")[0])
                by_thread[thread_id][_cause(frames)] += int(count)
        for thread_id, causes in by_thread.items():
            for cause, samples in causes.items():
                ms = thread_ms.get(thread_id, 0.0) * samples / causes.total()
                self._spent_ms[part][cause] = self._spent_ms[part].get(cause, 0.0) + ms

    def split_by_cause(self, cpu_ms: Mapping[str, float]) -> dict[str, dict[str, float]]:
        """Divide each part's time in the sampled proportions. Key the result by cause, largest first, then by part.

        `cpu_ms` holds the parts' times from a run without the profiler.
        """
        by_cause = defaultdict[str, dict[str, float]](dict)
        for part, spent in self._spent_ms.items():
            total = sum(spent.values()) or 1.0
            for cause, ms in spent.items():
                by_cause[cause][part] = round(cpu_ms[part] * ms / total, 3)
        return dict(sorted(by_cause.items(), key=lambda item: -sum(item[1].values())))


def find_py_spy() -> str:
    """Return the path of py-spy. Raises Refused if it is not installed."""
    path = shutil.which("py-spy", path=str(Path(sys.executable).parent)) or shutil.which("py-spy")
    if path is None:
        raise Refused("py-spy is not installed", field="causes", fix="pip install py-spy")
    return path


@asynccontextmanager
async def profile_processes(parts: Mapping[str, Sequence[int]]) -> AsyncIterator[CpuProfile]:
    """Profile processes until the `with` block ends. `parts` maps each part of the platform to its process ids.

    Raises Refused if py-spy collected no samples, as when it lacks the permission to attach.
    """
    profile = CpuProfile()
    program = find_py_spy()
    options = (
        f"--format raw --threads --full-filenames --nonblocking --rate {_SAMPLES_PER_S} --duration unlimited".split()
    )
    with tempfile.TemporaryDirectory(prefix="edgora-causes-") as name:
        targets = [(part, pid, Path(name) / str(pid)) for part, pids in parts.items() for pid in pids]
        spies = [
            await asyncio.create_subprocess_exec(
                program, "record", *options, "--pid", str(pid), "--output", str(file), stdout=PIPE, stderr=STDOUT
            )
            for _, pid, file in targets
        ]
        before = {pid: _thread_ms(pid) for _, pid, _ in targets}
        try:
            yield profile
            after = {pid: _thread_ms(pid) for pid in before}
        finally:
            for spy in spies:
                if spy.returncode is None:
                    spy.send_signal(signal.SIGINT)  # makes py-spy write its samples and exit
            outputs = [(await spy.communicate())[0].decode() for spy in spies]
        for part, pid, file in targets:
            if file.exists():
                spent = {thread: ms - before[pid].get(thread, 0.0) for thread, ms in after[pid].items()}
                profile.add_samples(part, file.read_text(), spent)
    if not profile:
        raise Refused(
            f"py-spy saw nothing: {outputs[0].strip()[-200:]}",
            field="causes",
            fix="run as root, or allow it: sysctl kernel.yama.ptrace_scope=0",
        )


def _thread_ms(pid: int) -> Mapping[int, float]:
    """Return the CPU milliseconds of each thread so far."""
    return {thread.id: 1000 * (thread.user_time + thread.system_time) for thread in psutil.Process(pid).threads()}


def _cause(frames: list[str]) -> str:
    for frame in reversed(frames):
        if _EVENT_LOOP_FILE in frame:
            break
        for cause, pattern in _PATTERNS.items():
            if pattern.search(frame):
                return cause
    return "event loop, threads"
