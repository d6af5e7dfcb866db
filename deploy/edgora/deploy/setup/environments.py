"""Installs environments with progress on the terminal, and serves `science` to the nodes of a local platform."""

import asyncio
import os
import select
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import msgspec
from rich.console import Console

from edgora.compute.runtimes.children.system import forbid_core_dumps
from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.compute.runtimes.environments.lock import Lock, read_lock
from edgora.compute.runtimes.environments.warm import require_confinement
from edgora.deploy.setup.runtimes import shown_steps, tell_missing
from edgora.foundation.systems import allow_many_files
from edgora.node.host.owners import write_public
from edgora.node.runs.environments import progress_file
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.ledger.blocks import quorum
from edgora.wire.tasks.environments import SCIENCE, approved_environments

_STARTING_S, _POLL_S = 120, 0.1
_CHOICES = ("EDGORA_RUNTIMES", "EDGORA_ENVIRONMENTS", "EDGORA_APPROVED_ENVIRONMENTS")


def install_environment(source: str, progress: Console) -> Lock:
    """`source` is "science" or a lock file. Raises Refused or Unavailable."""
    lock = read_lock(source)
    with shown_steps(lock.environment.name, progress) as report:
        EnvironmentFolder().install(lock, report)
    return lock


@contextmanager
def science_offered(
    progress: Console, *, is_private: bool = True, packages: Sequence[str] = (), meanwhile: bool = False
) -> Iterator[None]:
    """Nodes that start meanwhile offer `science`, unless the user has chosen what they offer.

    is_private: Whether the money is play money, and nobody but this machine's users can send a task.
    packages: For a second environment, which has these besides. Raises Refused or Unavailable if it cannot be offered.
    meanwhile: Whether the block may begin before `science` is installed. Calls that need it then wait.
    """
    sources = [SCIENCE, *([_install_extended(packages, progress, is_private=is_private)] if packages else [])]
    if any(map(os.environ.get, _CHOICES)) or not _prepare_science(
        progress, is_private=is_private, installs=not meanwhile
    ):
        yield
        return
    with tempfile.TemporaryDirectory(
        prefix="edgora-", ignore_cleanup_errors=True
    ) as folder:  # a socket's path is short
        sockets = ",".join(f"{folder}/{Path(source).stem}" for source in sources)
        variables = {"EDGORA_ENVIRONMENTS": sockets, "EDGORA_APPROVED_ENVIRONMENTS": ",".join(sources)}
        if meanwhile and read_lock(SCIENCE) not in EnvironmentFolder().installed():
            _tell_nodes(Path(folder), rest.Installation(step="starting"))
        with subprocess.Popen([sys.executable, "-P", "-m", __name__, folder, *sources], stdin=subprocess.PIPE):
            os.environ.update(variables)
            try:
                yield
            finally:
                for name in variables:
                    del os.environ[name]


async def await_environments(urls: Sequence[str]) -> None:
    """Wait until a quorum of local nodes runs what they were given, so that a first call with numpy is not refused."""
    from edgora.client import AsyncClient  # the service runs this module too, and a platform waits for its start

    socket = Path(os.environ.get("EDGORA_ENVIRONMENTS", "").partition(",")[0])
    if socket.name != SCIENCE or progress_file(socket).exists():
        return
    with suppress(TimeoutError):
        async with asyncio.timeout(_STARTING_S), AsyncClient(list(urls)) as edge:
            while socket.parent.exists():  # a service that fails removes its folder
                with suppress(EdgoraError):
                    if sum(map(_has_started, await edge.servers())) >= quorum(len(urls)):
                        return
                await asyncio.sleep(_POLL_S)


def _has_started(server: "rest.Server") -> bool:
    """A first advert has the approvals. Paced servers will never list a class."""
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


def _prepare_science(progress: Console, *, is_private: bool, installs: bool) -> bool:
    try:
        if not is_private:
            fix = "to offer it, see `edgora runtime serve`"
            raise Unavailable("it runs native code, and this platform reaches beyond this machine", fix=fix)
        require_confinement()
        if installs:
            install_environment(SCIENCE, progress)
    except Unavailable as error:
        tell_missing(SCIENCE, error, progress)
        return False
    return True


def _tell_nodes(folder: Path, state: rest.Installation) -> None:
    write_public(progress_file(folder / SCIENCE), msgspec.json.encode(state))


def _input_ends(within_s: float) -> bool:
    return bool(select.select([sys.stdin], [], [], within_s)[0])


def _install_for_waiting_nodes(folder: Path) -> None:
    """Install `science`, or end this process at once if its input ends first. Raises Unavailable."""

    def install() -> None:
        os.nice(10)  # on Linux, that holds only for this thread and its children
        with shown_steps(SCIENCE, Console(stderr=True), in_lines=True) as show:

            def report(step: str) -> None:
                show(step)
                _tell_nodes(folder, rest.Installation(step=step))

            EnvironmentFolder().install(read_lock(SCIENCE), report)

    with ThreadPoolExecutor(1) as thread:
        installed = thread.submit(install)
        while not installed.done():
            if _input_ends(_POLL_S):
                shutil.rmtree(folder, ignore_errors=True)
                os.killpg(os.getpid(), signal.SIGKILL)  # with pip. The next start clears what that leaves
        installed.result()
    _tell_nodes(folder, rest.Installation(step="the servers take it up"))


def _serve_until_input_ends(folder: Path, sources: Sequence[str]) -> None:
    from edgora.compute.runtimes.environments.service import Service  # only Linux can import it

    for number in (signal.SIGINT, signal.SIGHUP):  # they reach the whole group, and the nodes finish their tasks first
        signal.signal(number, lambda *_: None)
    forbid_core_dumps()
    allow_many_files()
    is_new = progress_file(folder / SCIENCE).exists()
    try:
        if is_new:
            os.setpgid(0, 0)
            _install_for_waiting_nodes(folder)
        with ExitStack() as services:
            for lock in map(read_lock, sources):
                service = Service(lock, EnvironmentFolder().packages(lock), folder / lock.environment.name)
                services.callback(service.close)
            if is_new and not _input_ends(_STARTING_S):  # paced servers, say, never take it up
                progress_file(folder / SCIENCE).unlink()
            sys.stdin.read()
    except Unavailable as error:
        tell_missing(SCIENCE, error, Console(stderr=True))
        if is_new:
            _tell_nodes(folder, rest.Installation(step="failed", failure=error.detail, fix=error.fix))
            sys.stdin.read()
    finally:  # nobody may go on waiting for a process that has crashed
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    _serve_until_input_ends(Path(sys.argv[1]), sys.argv[2:])
