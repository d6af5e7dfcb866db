"""What a benchmark ran on, and how fast that was. It allows to compare figures of two machines, or of two hours."""

import os
import platform
import time
from collections.abc import Mapping

import coincurve
import msgspec

__all__ = ["Machine", "check_us"]

_CHECKS = 2_000


class Machine(msgspec.Struct, kw_only=True):
    what: str
    date: str
    load_average: float
    """When the run began: other work on the machine makes figures worse."""
    check_us: float
    """Processor time of one check of a signature: libsecp256k1 recovers the signer of a digest."""

    @classmethod
    def now(cls) -> "Machine":
        return cls(
            what=f"{os.cpu_count()} cores, {platform.machine()}, Python {platform.python_version()}",
            date=time.strftime("%Y-%m-%d"),
            load_average=round(os.getloadavg()[0], 2),
            check_us=round(check_us(), 1),
        )

    def checks(self, cpu_ms: Mapping[str, float], *, own: str) -> float:
        """How many checks of a signature take as long as all parts together, without the benchmark's `own`."""
        return round(1000 * sum(ms for part, ms in cpu_ms.items() if part != own) / self.check_us, 1)


def check_us(count: int = _CHECKS) -> float:
    """Processor time of one check in this thread, now. It is longer under load, when others use the caches, too."""
    digest = bytes(range(32))
    signature = coincurve.PrivateKey(digest).sign_recoverable(digest, hasher=None)
    start = time.thread_time()
    for _ in range(count):
        coincurve.PublicKey.from_signature_and_message(signature, digest, hasher=None)
    return 1e6 * (time.thread_time() - start) / count
