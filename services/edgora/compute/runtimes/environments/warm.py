"""The warm process of an environment, as its service sees it."""

import hashlib
import json
import platform
import sys
import tempfile
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from edgora.compute.processor import vector_features
from edgora.compute.runtimes.children.process import ChildProcess
from edgora.compute.runtimes.environments.guest import confinement, pools
from edgora.compute.runtimes.environments.messages import memory_file, tail_of
from edgora.wire.errors import Unavailable

_REVISION: Final = 5
"""Raise it with any change to the output of a run. Servers of two releases are then in two classes."""
_START: Final = (
    "import site, sys; site.setquit(); guest = sys.modules['_edgora'] = type(sys)('_edgora'); "
    "guest.__path__ = sys.argv[1:2]; from _edgora.environments.guest import forks; forks.main(sys.argv[2:])"
)
"""There, the folder of the runtimes is the package `_edgora`."""
_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - in a private folder
_IMPORT_TIMEOUT_S: Final = 900
_MAX_ANSWER_BYTES: Final = 256
_VARIABLES: Final = {
    **dict.fromkeys((*pools.VARIABLES, "NUMBA_NUM_THREADS"), "1"),
    "OMP_WAIT_POLICY": "PASSIVE",  # a thread that spins while it waits uses paid time
    "OPENBLAS_THREAD_TIMEOUT": "20",
    "MALLOC_ARENA_MAX": "1",  # these two would reserve more address space than a task has
    "ARROW_DEFAULT_MEMORY_POOL": "system",
    "MPLBACKEND": "agg",
    "MPL_IGNORE_SYSTEM_FONTS": "1",  # a task could not read them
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
        self._lock = threading.Lock()
        arguments = ["-SB", "-c", _START, str(Path(__file__).parents[1]), str(packages.absolute()), *imports]
        with memory_file() as log, tempfile.TemporaryDirectory(dir=_MEMORY if _MEMORY.is_dir() else None) as caches:
            variables = {**_VARIABLES, "MPLCONFIGDIR": caches}  # matplotlib writes there while it is imported
            self._child = ChildProcess(
                "the environment's warm process", arguments, variables=variables, output=log.fileno(), is_detached=True
            )
            try:
                with self._child.attended():
                    self_test = self._child.receive_within(_IMPORT_TIMEOUT_S, _MAX_ANSWER_BYTES)
            except Unavailable as error:
                cause = tail_of(log).decode(errors="replace").strip().rpartition("\n")[2] or error.detail
                fix = "check the lines `# import:` of its lock file"
                raise Unavailable(f"the environment cannot import its packages: {cause}", fix=fix) from None
        features = vector_features()
        widest = next((name for name in _INSTRUCTION_SETS if name in features), "plain")
        digest = hashlib.sha256(repr((_REVISION, features, self_test)).encode()).hexdigest()
        self.mark = f"cp3{sys.version_info.minor}-{platform.machine()}-{widest}-{digest[:16]}"

    @property
    def is_alive(self) -> bool:
        return self._child.is_alive

    def fork(self, files: Sequence[int], memory_bytes: int, file_bytes: int, cores: int = 1) -> int:
        """Return the id of a child with these descriptors. No other process gets that id before `reap`."""
        child: int = self._ask("fork", [memory_bytes, file_bytes, cores], files)[0]
        if not child:
            raise Unavailable("the system cannot start another process")
        return child

    def reap(self, child: int) -> tuple[int, int]:
        """Return an ended child's exit status, which is negative for a signal, and its processor time in µs."""
        status, cpu_us = self._ask("reap", [child])
        return status, cpu_us

    def _ask(self, verb: str, numbers: list[int], files: Sequence[int] = ()) -> Any:
        with self._lock, self._child.attended(ValueError) as channel:
            channel.send(json.dumps([verb, *numbers]).encode())
            if files:
                channel.send_files(files)
            return json.loads(channel.receive(_MAX_ANSWER_BYTES))

    def close(self) -> None:
        self._child.end()
