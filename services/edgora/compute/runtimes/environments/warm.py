"""The warm process of an environment, as its service sees it."""

import hashlib
import json
import platform
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from edgora.compute.processor import vector_features
from edgora.compute.runtimes.environments.guest import confinement
from edgora.compute.runtimes.environments.messages import memory_file, tail_of
from edgora.wire.errors import Unavailable

__all__ = ["Warm", "require_confinement"]

_REVISION: Final = 2
"""Raise it with any change to the output of a run. Servers of two releases are then in two classes."""
_START: Final = (
    "import site, sys; site.setquit(); guest = sys.modules['_edgora'] = type(sys)('_edgora'); "
    "guest.__path__ = sys.argv[1:2]; from _edgora import forks; forks.main(*sys.argv[2:])"
)
_VARIABLES: Final = {
    **{f"{library}_NUM_THREADS": "1" for library in ("OMP", "OPENBLAS", "MKL", "NUMEXPR", "NUMBA", "RAYON")},
    "JOBLIB_MULTIPROCESSING": "0",  # any `n_jobs` then means one after the other
    "ORT_DISABLE_TELEMETRY": "1",
    "PYTHONHASHSEED": "0",
    "PYTHONTZPATH": "",
    "PYTHONUTF8": "1",
    "TZ": "UTC0",
    "USER": "task",
    "HOME": "/nonexistent",
}
"""All that it gets: the service's own variables may hold secrets."""
_INSTRUCTION_SETS: Final = ("avx512f", "avx2", "avx", "sve", "asimd")


def require_confinement() -> None:
    """Raises Unavailable."""
    if lack := confinement.lack():
        fix = "use Linux 6.2 or later on x86-64 or ARM64, with Landlock among its security modules"
        raise Unavailable(f"this system cannot confine native code: {lack}", fix=fix)


class Warm:
    """Thread-safe. Its methods raise Unavailable. It ends with this process, and its children end with it."""

    def __init__(self, packages: Path, imports: Sequence[str]) -> None:
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._lock = threading.Lock()
        guest = Path(confinement.__file__).parent
        command = [sys.executable, "-SPB", "-c", _START, str(guest), str(packages.absolute()), *imports]
        with memory_file() as log:
            with theirs:
                self._process = subprocess.Popen(
                    command, stdin=theirs.fileno(), stdout=log, stderr=log, env=_VARIABLES, cwd="/", process_group=0
                )
            if not (self_test := self._socket.recv(256)):
                self.close()
                cause = tail_of(log).decode(errors="replace").strip().rpartition("\n")[2]
                fix = "check the lines `# import:` of its lock file"
                raise Unavailable(f"the environment cannot import its packages: {cause}", fix=fix)
        features = vector_features()
        widest = next((name for name in _INSTRUCTION_SETS if name in features), "plain")
        digest = hashlib.sha256(repr((_REVISION, features, self_test)).encode()).hexdigest()
        self.mark = f"cp3{sys.version_info.minor}-{platform.machine()}-{widest}-{digest[:16]}"

    @property
    def is_alive(self) -> bool:
        return self._process.poll() is None

    def fork(self, files: Sequence[int], memory_bytes: int, file_bytes: int) -> int:
        """Return the id of a child with these descriptors. No other process gets that id before `reap`."""
        child: int = self._ask([memory_bytes, file_bytes], files)[0]
        if not child:
            raise Unavailable("the system cannot start another process")
        return child

    def reap(self, child: int) -> tuple[int, int]:
        """Return an ended child's exit status, which is negative for a signal, and its processor time in µs."""
        status, cpu_us = self._ask([child], [])
        return status, cpu_us

    def _ask(self, numbers: list[int], files: Sequence[int]) -> Any:
        try:
            with self._lock:
                socket.send_fds(self._socket, [json.dumps(numbers).encode()], files)
                return json.loads(self._socket.recv(256))
        except (OSError, ValueError):
            raise Unavailable("the environment's warm process has ended") from None

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._socket.close()
