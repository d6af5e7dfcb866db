"""The environment `science` for the tests that need it. The first use on a machine downloads it.

with science_served(), Virtual() as platform: ...
"""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from unittest import mock

import pytest

from edgora.compute.limits import Limits, RunResult
from edgora.compute.runtimes.environments import folder as installing
from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.compute.runtimes.environments.guest.confinement import lack
from edgora.compute.runtimes.environments.lock import read_lock
from edgora.compute.runtimes.environments.service import Service
from edgora.compute.runtimes.own_models.runtime import ClassesInUse
from edgora.compute.sandbox import Sandbox
from edgora.wire.tasks.environments import FUEL_PER_MS, SCIENCE
from support.runtimes.python_runtime import FOLDER, INSTALL_S
from unit.client.functions.native import Held, content

MARKS = [
    pytest.mark.tools("the environment science"),
    pytest.mark.timeout(INSTALL_S),
    pytest.mark.skipif(bool(lack()), reason=lack()),
]


class Served:
    def __init__(self, service: Service, socket: Path) -> None:
        classes = ClassesInUse()
        classes.sockets[service.runtime] = socket
        self.runtime, self.socket, self.sandbox = service.runtime, socket, Sandbox(classes=classes)

    def run(self, program, *, ms=60_000, memory_mib=512, output=2**24, cores=1, **how) -> RunResult:
        files = [Held(content(file)) for file in program.files]
        plaintext, limits = (
            program.plaintext([bytes(32)] * len(files)),
            Limits(ms * cores * FUEL_PER_MS, 16 * memory_mib, output, 3_600_000, cores=cores),
        )
        return self.sandbox.run(
            None, plaintext, limits, digest=program.info.digest, runtime=self.runtime, files=files, **how
        )


@contextmanager
def bytecode_lent() -> Iterator[None]:
    """An environment that adds packages to the installed `science` compiles only those. The others are the same wheels."""
    ours, python = EnvironmentFolder(FOLDER).packages(read_lock(SCIENCE)), installing._python

    def run(*arguments: str):
        if arguments[0] != "compileall":
            return python(*arguments)
        theirs = Path(arguments[-1])
        for compiled in ours.rglob("__pycache__"):
            shutil.copytree(compiled, theirs / compiled.relative_to(ours), dirs_exist_ok=True)
        return python(*arguments[:-1], *(str(each) for each in theirs.iterdir() if not (ours / each.name).exists()))

    with mock.patch.object(installing, "_python", run):
        yield


@contextmanager
def science_served(source=SCIENCE, runtimes=FOLDER) -> Iterator[Served]:
    """Nodes that start meanwhile offer it."""
    folder, lock = EnvironmentFolder(runtimes), read_lock(source)
    folder.install(lock)
    with (
        tempfile.TemporaryDirectory() as place,
        closing(Service(lock, folder.packages(lock), Path(place, "s"))) as service,
        mock.patch.dict(os.environ, EDGORA_ENVIRONMENTS=f"{place}/s"),
    ):
        yield Served(service, Path(place, "s"))
