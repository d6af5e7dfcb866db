"""Sizes the libraries' pools of threads by the cores that a task has bought, and not by those of the machine."""

import ctypes
import os
import re
import sys
from asyncio import selector_events
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

VARIABLES = (
    *(f"{library}_NUM_THREADS" for library in ("OMP", "OPENBLAS", "MKL", "NUMEXPR", "RAYON")),
    "POLARS_MAX_THREADS",
    "SLURM_CPUS_ON_NODE",  # the only one that DuckDB reads
)
_SETTERS = (
    "omp_set_num_threads",
    *(f"{scipy}openblas_set_num_threads{wide}" for scipy in ("", "scipy_") for wide in ("", "64_")),
)


def limit_files() -> list[str]:
    """Return the files with the limits of this process's cgroup. DuckDB fails if one is there and cannot be read."""
    groups = {""}
    with suppress(OSError), open("/proc/self/cgroup") as lines:
        groups.update(line.rstrip().split(":", 2)[2] for line in lines)
    names = "{}/cpu.max {}/memory.max /cpu{}/cpu.cfs_quota_us /cpu{}/cpu.cfs_period_us /memory{}/memory.limit_in_bytes"
    paths = ("/sys/fs/cgroup" + name.format(group) for name in names.split() for group in groups)
    return ["/proc/self/cgroup", *filter(os.path.isfile, paths)]


def prepare() -> None:
    """Let threads wake an event loop by a counter, since a task has no sockets."""

    def make(loop: Any) -> None:
        loop.wakeups = ctypes.CDLL(None).eventfd(0, os.O_NONBLOCK)
        with suppress(PermissionError):  # a server without threads
            loop._add_reader(loop.wakeups, os.read, loop.wakeups, 8)  # noqa: SLF001 - the loop is half made

    def close(loop: Any) -> None:
        wakeups, loop.wakeups = loop.wakeups, -1
        loop.remove_reader(wakeups)
        os.close(wakeups)

    def wake(loop: Any) -> None:
        with suppress(OSError):
            os.write(loop.wakeups, (1).to_bytes(8, sys.byteorder))

    for name, method in (("_make_self_pipe", make), ("_close_self_pipe", close), ("_write_to_self", wake)):
        setattr(selector_events.BaseSelectorEventLoop, name, method)


def use_cores(cores: int, *, repeats: bool) -> None:
    """The warm process has imported its libraries for one core."""
    if arrow := sys.modules.get("pyarrow"):
        arrow.enable_signal_handlers(False)  # they need a pipe, and nobody presses Ctrl-C in a task
    if cores == 1:
        return
    os.environ.update(dict.fromkeys(VARIABLES, str(cores)))
    vars(os)["cpu_count"] = lambda: cores
    with open("/proc/self/maps") as mappings:
        paths = set(re.findall(r"/.*(?:openblas|libgomp|libi?omp)[^/\n]*$", mappings.read(), re.MULTILINE))
    for path in paths:
        with suppress(OSError):
            library = ctypes.CDLL(path, os.RTLD_NOLOAD)
            for name in _SETTERS:
                getattr(library, name, int)(cores)
    for module, name in (("pyarrow", "set_cpu_count"), ("torch", "set_num_threads")):
        if module in sys.modules:
            getattr(sys.modules[module], name)(cores)
    with suppress(KeyError, AttributeError):  # earlier versions read their variable only when they need it
        sys.modules["polars"].Config.reload_env_vars()
    if joblib := sys.modules.get("joblib.parallel"):
        _give_joblib_threads(joblib.ThreadingBackend, cores, repeats=repeats)


def _give_joblib_threads(backend: Any, cores: int, *, repeats: bool) -> None:
    """Let `n_jobs` mean threads. The pool that joblib has for them needs a pipe."""

    class Pool(ThreadPoolExecutor):
        def apply_async(self, work: Any, _arguments: object, callback: Any, **_: object) -> None:
            self.submit(work.func).add_done_callback(callback)

        def close(self) -> None:
            self.shutdown(wait=False, cancel_futures=True)

        terminate = close

    def jobs(own: Any, n_jobs: int | None) -> int:
        return (
            1 if own.nesting_level or not n_jobs else min(cores, n_jobs if n_jobs > 0 else max(1, cores + 1 + n_jobs))
        )

    def configure(own: Any, n_jobs: int | None = 1, *arguments: Any, **options: Any) -> Any:
        # Jobs that share memory add up their results as they end, as a forest's trees do. Rounding shows that order.
        is_in_order = repeats and options.get("require") == "sharedmem"
        return configure_as_usual(own, 1 if is_in_order else n_jobs, *arguments, **options)

    configure_as_usual, backend.configure = backend.configure, configure
    vars(sys.modules[backend.__module__])["ThreadPool"], backend.effective_n_jobs = Pool, jobs
    backend.retrieve_result_callback = lambda _, done: done.result()
