"""Installs environments with progress on the terminal, and serves `science` to the nodes of a local platform."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from rich.console import Console

from edgora.client import AsyncClient
from edgora.compute.runtimes.children.system import allow_many_files, forbid_core_dumps
from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.compute.runtimes.environments.lock import Lock, read_lock
from edgora.compute.runtimes.environments.warm import require_confinement
from edgora.deploy.setup.runtimes import shown_steps, tell_missing
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.ledger.blocks import quorum
from edgora.wire.tasks.environments import SCIENCE, approved_environments

__all__ = ["await_environments", "install_environment", "science_offered"]

_STARTING_S, _POLL_S = 120, 0.25
_CHOICES = ("EDGORA_RUNTIMES", "EDGORA_ENVIRONMENTS", "EDGORA_APPROVED_ENVIRONMENTS")


def install_environment(source: str, progress: Console) -> Lock:
    """`source` is "science" or a lock file. Raises Refused or Unavailable."""
    lock = read_lock(source)
    with shown_steps(lock.environment.name, progress) as report:
        EnvironmentFolder().install(lock, report)
    return lock


@contextmanager
def science_offered(progress: Console, *, is_private: bool = True, packages: Sequence[str] = ()) -> Iterator[None]:
    """Nodes that start meanwhile offer `science`, unless the user has chosen what they offer.

    is_private: Whether the money is play money, and nobody but this machine's users can send a task.
    packages: For a second environment, which has these besides. Raises Refused or Unavailable if it cannot be offered.
    """
    sources = [SCIENCE, *([_install_extended(packages, progress, is_private=is_private)] if packages else [])]
    if any(map(os.environ.get, _CHOICES)) or not _install_science(progress, is_private=is_private):
        yield
        return
    with tempfile.TemporaryDirectory(
        prefix="edgora-", ignore_cleanup_errors=True
    ) as folder:  # a socket's path is short
        sockets = ",".join(f"{folder}/{Path(source).stem}" for source in sources)
        variables = {"EDGORA_ENVIRONMENTS": sockets, "EDGORA_APPROVED_ENVIRONMENTS": ",".join(sources)}
        with subprocess.Popen([sys.executable, "-P", "-m", __name__, folder, *sources], stdin=subprocess.PIPE):
            os.environ.update(variables)
            try:
                yield
            finally:
                for name in variables:
                    del os.environ[name]


async def await_environments(urls: Sequence[str]) -> None:
    """Wait until a quorum of local nodes runs what they were given, so that a first call with numpy is not refused."""
    socket = Path(os.environ.get("EDGORA_ENVIRONMENTS", "").partition(",")[0])
    if socket.name != SCIENCE:
        return
    with suppress(TimeoutError):
        async with asyncio.timeout(_STARTING_S), AsyncClient(list(urls)) as edge:
            while socket.parent.exists():  # a service that fails removes its folder
                with suppress(EdgoraError):
                    if sum(map(_has_started, await edge.servers())) >= quorum(len(urls)):
                        return
                await asyncio.sleep(_POLL_S)


def _has_started(server: rest.Server) -> bool:
    """A first advert has the approvals. Paced servers, and those under earlier rules, will never list a class."""
    if not (server.live and server.advert):
        return False
    if server.advert.terms is None or not (terms := rest.terms_of(server.advert.terms)).cores:
        return True
    engines = dict(terms.runtimes)
    return all(any(map(approved.has_class, engines)) for approved in approved_environments(engines))


def _install_extended(packages: Sequence[str], progress: Console, *, is_private: bool) -> str:
    """Return the path of its lock file."""
    for name in filter(os.environ.get, _CHOICES):
        raise Refused(
            f"--with adds an environment, and {name} has chosen them already", field="with", fix=f"unset {name}"
        )
    if not is_private:
        detail = "--with offers native code, and this platform reaches beyond this machine"
        raise Refused(detail, field="with", fix="to offer it, see `edgora runtime serve`")
    require_confinement()
    with shown_steps(", ".join(packages), progress) as report:
        folder = EnvironmentFolder()
        folder.install(read_lock(path := folder.extended(packages, report)), report)
    return str(path)


def _install_science(progress: Console, *, is_private: bool) -> bool:
    try:
        if not is_private:
            fix = "to offer it, see `edgora runtime serve`"
            raise Unavailable("it runs native code, and this platform reaches beyond this machine", fix=fix)
        require_confinement()
        install_environment(SCIENCE, progress)
    except Unavailable as error:
        tell_missing(SCIENCE, error, progress)
        return False
    return True


def _serve_until_input_ends(folder: Path, sources: Sequence[str]) -> None:
    from edgora.compute.runtimes.environments.service import Service  # only Linux can import it

    for number in (signal.SIGINT, signal.SIGHUP):  # they reach the whole group, and the nodes finish their tasks first
        signal.signal(number, lambda *_: None)
    forbid_core_dumps()
    allow_many_files()
    try:
        with ExitStack() as services:
            for lock in map(read_lock, sources):
                service = Service(lock, EnvironmentFolder().packages(lock), folder / lock.environment.name)
                services.callback(service.close)
            sys.stdin.read()
    except Unavailable as error:
        tell_missing(SCIENCE, error, Console(stderr=True))
    shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    _serve_until_input_ends(Path(sys.argv[1]), sys.argv[2:])
