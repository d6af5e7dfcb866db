"""`ports.workers` on a Ray cluster. This is the only module that imports Ray.

A cluster is installed separately on each machine, so it may run another version of Edgora. Tasks are therefore sent as
pickles to a function that does not import Edgora, and that compares the versions before it unpickles a task.

An item is one input of a task; for an experiment it is called a piece. Errors blame `--on`, the option of the command
line that selects the cluster.
"""

import faulthandler
import logging
import os
import pickle
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, redirect_stdout
from importlib import metadata
from itertools import islice
from pathlib import Path
from queue import SimpleQueue

# Ray reads this variable on import. Without it, a cluster started here would listen on all network interfaces.
os.environ.setdefault("RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER", "0")
# Ray would replace the signal handlers by which wasmtime catches traps, and the next trap would kill this process.
os.environ.setdefault("RAY_DISABLE_FAILURE_SIGNAL_HANDLER", "1")

import ray
from ray import exceptions

from edgora.ports.workers import MAX_ATTEMPTS, PieceLost, Workers
from edgora.wire.errors import Refused, Unavailable

_MAX_IN_FLIGHT = 1_000
"""The limit on items that are submitted at a time. An autoscaling cluster sees the demand from these items."""
_WORKER_ERRORS = (
    exceptions.WorkerCrashedError,
    exceptions.NodeDiedError,
    exceptions.OutOfMemoryError,
    exceptions.ObjectLostError,
)


@contextmanager
def ray_workers(address: str | None) -> Iterator[Workers]:
    """Yield the workers of the cluster at ray://HOST:PORT. None starts a local cluster for the `with` block."""
    had_faulthandler = faulthandler.is_enabled()
    try:
        if address is None:
            ray.init("local", include_dashboard=False, logging_level=logging.WARNING)
        else:
            ray.init(address)
    except ConnectionError as error:
        raise Unavailable(f"no Ray answers at {address}: {error}", field="--on") from None
    except Exception as error:  # Ray has no specific exception for a version mismatch of Ray or Python
        raise Refused(f"Ray cannot be used: {error}", field="--on") from error
    finally:
        if not had_faulthandler:  # Ray enables it, and it too would take wasmtime's signals
            faulthandler.disable()
    try:
        with redirect_stdout(sys.stderr):  # Ray prints the workers' output, and notices of their exits, to stdout
            yield _Cluster()
    finally:
        ray.shutdown()


class _Cluster:
    """`Workers` on the connected Ray cluster, one for each of its CPUs."""

    def __init__(self) -> None:
        self.count = int(ray.cluster_resources().get("CPU", 1))

    def run[Item, Result](
        self, task: Callable[[Item], Result], items: Sequence[Item]
    ) -> Iterator[tuple[Item, Result | PieceLost]]:
        perform = ray.remote(num_cpus=1, max_retries=0)(_remote_function())

        def submit(item: Item) -> "Future[tuple[bytes, str]]":
            future: Future[tuple[bytes, str]] = perform.remote(pickle.dumps((task, item))).future()
            return future

        for item, answer in _run_with_retries(submit, items, *_WORKER_ERRORS):
            if isinstance(answer, PieceLost):
                yield item, answer
                continue
            pickled, error_message = answer
            if error_message:
                raise Refused(error_message, field="--on")
            yield item, pickle.loads(pickled)  # noqa: S301 - our own task, on the user's own cluster


def _remote_function() -> Callable[[bytes], tuple[bytes, str]]:
    """Return the function that workers run. It is nested, so Ray sends its code instead of a name to import."""
    our_version = metadata.version("edgora")
    folder = Path.cwd()
    import_paths = list(sys.path)

    def perform(data: bytes) -> tuple[bytes, str]:
        """Run a pickled task. Return the pickled result and an error message, one of which is empty."""
        import os
        import pickle
        import socket
        import sys
        from contextlib import suppress
        from importlib import metadata

        with suppress(OSError):  # another machine may have no such folder
            os.chdir(folder)
        sys.path += [path for path in import_paths if path not in sys.path]
        try:
            worker_version = metadata.version("edgora")
        except metadata.PackageNotFoundError:
            worker_version = "none"
        if worker_version != our_version:
            host = socket.gethostname()
            return b"", f"{host} has another Edgora than this machine: {worker_version}, not {our_version}"
        task, item = pickle.loads(data)  # noqa: S301 - from the user's own command
        return pickle.dumps(task(item)), ""

    return perform


def _run_with_retries[Item, Result](
    submit: Callable[[Item], "Future[Result]"], items: Sequence[Item], *worker_errors: type[Exception]
) -> Iterator[tuple[Item, Result | PieceLost]]:
    """Submit all items and yield each with its result.

    `worker_errors` mean that a worker died. The item is then retried, up to MAX_ATTEMPTS attempts in all.
    """
    running: dict[Future[Result], tuple[Item, int]] = {}
    finished: SimpleQueue[Future[Result]] = SimpleQueue()

    def start(item: Item, attempt: int) -> None:
        future = submit(item)
        running[future] = item, attempt
        future.add_done_callback(finished.put)

    unsubmitted = iter(items)
    while True:
        for item in islice(unsubmitted, _MAX_IN_FLIGHT - len(running)):
            start(item, attempt=1)
        if not running:
            return
        future = finished.get()
        item, attempt = running.pop(future)
        try:
            result = future.result()
        except worker_errors as error:
            if attempt < MAX_ATTEMPTS:
                start(item, attempt + 1)
            else:
                yield item, PieceLost(f"{MAX_ATTEMPTS} workers died on this piece; last error: {error}")
        else:
            yield item, result
