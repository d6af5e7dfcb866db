"""A development chain as a child process: how npm fetches its program, and how it starts behind a door."""

import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import httpx2

from edgora.adapters.chain.door import Door, hidden_address
from edgora.adapters.child_group import ChildGroup, ServiceProcess, default_group
from edgora.adapters.net.loopback import describe_listener, free_port, is_port_free
from edgora.foundation.systems import user_cache
from edgora.outbound.clients import http_client
from edgora.wire.errors import Unavailable

_START_ATTEMPTS = 3
_INSTALL_S = 300
"""Enough for anvil's 43 MB on a slow line."""


def package_roots(name: str) -> list[Path]:
    """Return the folders whose node_modules may have the chain `name`. The last is that of `fetch_package`."""
    return [Path.cwd(), *Path.cwd().parents, *Path(__file__).resolve().parents, user_cache(name)]


def fetch_package(name: str, package: str, report: Callable[[str], None]) -> str:
    """Have npm fetch a chain into the user's cache. Return the reason to give if it is still missing afterwards."""
    folder = user_cache(name)
    problem = "npm, which would fetch it, is not installed"
    if (npm := shutil.which("npm")) is not None:
        report(f"fetching {name}, the development chain, into {folder}")
        quietly = ("--no-fund", "--no-audit", "--ignore-scripts", "--fetch-retries=1")
        try:
            folder.mkdir(parents=True, exist_ok=True)
            tempfile.TemporaryFile(dir=folder).close()
        except OSError as error:
            detail = f"{name} cannot be fetched, because {folder} cannot be written: {error.strerror}"
            raise Unavailable(detail, fix="name another folder in XDG_CACHE_HOME") from None
        with suppress(OSError, subprocess.TimeoutExpired):
            command = [npm, "install", "--prefix", str(folder), "--no-save", *quietly, package]
            subprocess.run(command, capture_output=True, timeout=_INSTALL_S, check=False)
        problem = f"`npm install {package}` failed"
    return problem


class LocalChain(ServiceProcess):
    """A running anvil or ganache."""

    door: Door | None = None

    def stop(self) -> None:
        """Stop the chain and wait until its last state is saved."""
        if self.door is not None:
            self.door.close()
        super().stop()


def _is_up(url: str) -> bool:
    request = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}
    try:
        with http_client(timeout=1) as http:
            return http.post(url, json=request).is_success
    except httpx2.HTTPError:
        return False


def start_chain(
    name: str,
    command: Callable[[str, int], list[str]],
    fix: str,
    *,
    port: int | None,
    timeout_s: float,
    group: ChildGroup | None,
    has_door: bool,
) -> LocalChain:
    """Run `command(host, port)` and wait until the chain answers. `fix` says how to install its program.

    The chain joins the process group `group`; by default it ends with this process. With `has_door`, the port is that
    of a `Door` in this process.

    Raises Unavailable if the port is taken, or with the program's error output if it does not start.
    """
    if port is not None and not is_port_free(port):  # otherwise the other process would answer instead of the chain
        raise Unavailable(
            f"127.0.0.1:{port} is taken by {describe_listener(port)}", field="port", fix="give another port"
        )
    for _ in range(_START_ATTEMPTS):
        listen_port = port or free_port()
        host, own_port = (hidden_address(), free_port()) if has_door else ("127.0.0.1", listen_port)
        options = (group or default_group()).popen_options
        try:
            process = subprocess.Popen(
                command(host, own_port), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, **options
            )
        except OSError as error:  # EDGORA_ANVIL may name anything
            raise Unavailable(f"{name} cannot be started: {error.strerror}", fix=fix) from None
        chain = LocalChain(process, f"http://127.0.0.1:{listen_port}")
        deadline = time.monotonic() + timeout_s
        while process.poll() is None and time.monotonic() < deadline:
            if _is_up(f"http://{host}:{own_port}"):
                try:
                    chain.door = Door(listen_port, (host, own_port)) if has_door else None
                except OSError as error:
                    chain.stop()
                    raise Unavailable(
                        f"127.0.0.1:{listen_port} cannot be used: {error.strerror}", field="port"
                    ) from None
                return chain
            time.sleep(0.02)
        chain.stop()
        error_text = chain.last_words()
        # Retry only with a port chosen here: another process may have taken it before the chain bound it.
        if port is not None:
            break
    raise Unavailable(f"{name} did not come up: {error_text or 'no answer'}")
