"""Selects the workers (`ports.workers`) for an experiment or a paper's runs, by the command-line option `--on`."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from edgora.adapters.workers.process_workers import ProcessWorkers
from edgora.foundation import extras
from edgora.ports.workers import IN_PROCESS, Workers
from edgora.wire.errors import Refused


@contextmanager
def open_workers(on: str) -> Iterator[Workers]:
    """Yield the workers that `on` names. Raises Refused or Unavailable.

    `here` is this process. `local` and `local:N` are local processes. `ray` and `ray://HOST:PORT` are Ray clusters.
    """
    kind, colon, argument = on.partition(":")
    if on == "here":
        yield IN_PROCESS
    elif kind == "local" and (not colon or (argument.isdecimal() and int(argument) > 0)):
        yield ProcessWorkers(int(argument or os.cpu_count() or 1))
    elif kind == "ray" and (not colon or argument.startswith("//")):
        try:
            from edgora.adapters.workers.ray_workers import ray_workers
        except ModuleNotFoundError as error:
            detail = f"--on {on} needs the library {error.name}"
            raise Refused(detail, field="--on", fix=extras.install_command("ray")) from None
        with ray_workers(on if colon else None) as cluster:
            yield cluster
    else:
        fix = "use here, local, local:N, ray or ray://HOST:PORT"
        raise Refused(f"--on {on} names no workers", field="--on", fix=fix)
