"""The machine that ran a benchmark and its speed, to compare results across machines or times of day."""

import os
import platform
import time
from collections.abc import Mapping

import msgspec

from edgora.crypto.sign import recover_public_key, sign_digest

_CHECKS = 2_000
"""How many signature checks are timed by default."""


class Machine(msgspec.Struct, kw_only=True):
    what: str
    """The number of cores, the architecture and the Python version."""
    date: str
    load_average: float
    """The load average at the start of the run. Other work on the machine makes the results worse."""
    check_us: float
    """The CPU microseconds of one signature check, in which libsecp256k1 recovers the signer of a digest."""

    @classmethod
    def measure(cls) -> "Machine":
        return cls(
            what=f"{os.cpu_count()} cores, {platform.machine()}, Python {platform.python_version()}",
            date=time.strftime("%Y-%m-%d"),
            load_average=round(os.getloadavg()[0], 2),
            check_us=round(measure_check_us(), 1),
        )

    def in_signature_checks(self, cpu_ms: Mapping[str, float], *, excluding: str) -> float:
        """Express the total of `cpu_ms` as a number of signature checks, leaving out the part `excluding`."""
        return round(1000 * sum(ms for part, ms in cpu_ms.items() if part != excluding) / self.check_us, 1)


def measure_check_us(count: int = _CHECKS) -> float:
    """Measure the CPU microseconds of one signature check in this thread.

    The result is higher under load, when other processes share the CPU caches.
    """
    digest = bytes(range(32))
    signature = sign_digest(digest, digest)
    start = time.thread_time()
    for _ in range(count):
        recover_public_key(digest, *signature)
    return 1e6 * (time.thread_time() - start) / count
