"""What uploads and downloads share: how many chunks travel at once, and how progress is told."""

from collections.abc import Callable, Sequence

from edgora.client.network.steps import Flow, InThread, Now, Tell
from edgora.wire.tasks.files import MAX_RUN_CHUNKS, reuse_chunk_memory, run_from

CHUNK_TIMEOUT_MS = 20_000
"""How long the transfer of a chunk may stand still."""
_REQUESTS = 4
_MAX_WINDOW = _REQUESTS * MAX_RUN_CHUNKS
_QUICK_MS, _SLOW_MS = 1_000, 4_000
_TELL_EVERY_MS = 250


def in_thread[T](call: Callable[[], T]) -> Flow[T]:
    result: T = yield InThread(call)
    return result


class Window:
    """The number of chunks in flight. Many hide a fast link's latency; on a slow link, an outage would lose them all."""

    def __init__(self, run_chunks: int = MAX_RUN_CHUNKS) -> None:
        reuse_chunk_memory()
        self.chunks, self.run_chunks = 1, run_chunks

    def runs(self, wanted: Sequence[int]) -> list[range]:
        """Return the first of the wanted chunks, as one run for each request."""
        left, runs = set(wanted[: self.chunks]), []
        while left:
            runs.append(run_from(min(left), left, max(1, min(self.run_chunks, self.chunks // _REQUESTS))))
            left.difference_update(runs[-1])
        return runs

    def adapt(self, took_ms: int, *, failed: bool) -> None:
        if failed or took_ms > _SLOW_MS:
            self.chunks = max(1, self.chunks // 2)
        elif took_ms < _QUICK_MS:
            self.chunks = min(_MAX_WINDOW, self.chunks * 2)


def shown_bytes(count: int) -> str:
    for unit, size in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if count >= size:
            return f"{count / size:.{2 if unit == 'GB' else 1}f} {unit}"
    return f"{count} bytes"


class Meter:
    """Tells how far a transfer is, a few times a second. One that ends before the first report is not mentioned."""

    def __init__(self, stage: str, what: str, total: int, began_ms: int, done: int = 0) -> None:
        self._stage, self._what, self._total, self._done_at_start = stage, what, total, done
        self._began_ms = self._told_ms = began_ms

    def tell(self, done: int) -> Flow[None]:
        now_ms = yield Now()
        is_last = done >= self._total and self._told_ms > self._began_ms
        if is_last or now_ms - self._told_ms >= _TELL_EVERY_MS:
            self._told_ms = now_ms
            rate = 1000 * (done - self._done_at_start) // (now_ms - self._began_ms)
            left = f", {-((done - self._total) // rate)} s left" if rate > 0 and not is_last else ""
            progress = f"{shown_bytes(done)} of {shown_bytes(self._total)}, {shown_bytes(max(rate, 0))}/s{left}"
            yield Tell(self._stage, f"{self._what}: {progress}")
