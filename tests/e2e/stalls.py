"""A clock that stands still while programs wait for a processor, as `patience` has one for pytest's own children."""

import threading
import time
from pathlib import Path

_PRESSURE = Path("/proc/pressure/cpu")


class UnstalledClock:
    """Counts from its creation until `stop`. Where the kernel does not tell of waiting, no time counts."""

    def __init__(self) -> None:
        self._samples = [self._sample()]
        self._stopped = threading.Event()
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        while not self._stopped.wait(1.0):
            self._samples.append(self._sample())

    def _sample(self) -> tuple[float, float]:
        now = time.time()
        try:
            return now, now - int(_PRESSURE.read_text().split()[4].removeprefix("total=")) / 1e6
        except OSError:
            return now, 0.0

    def seconds_at(self, unix_ms: int) -> float:
        counted = [unstalled for now, unstalled in self._samples if now <= unix_ms / 1000]
        return counted[-1] - counted[0]

    def stop(self) -> None:
        self._stopped.set()
