"""Finds and starts anvil, a development chain."""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import httpx2

from edgora.adapters.chain.door import Door, hidden_address
from edgora.adapters.child_group import ChildGroup, ServiceProcess, default_group
from edgora.adapters.net.loopback import describe_listener, free_port, is_port_free
from edgora.outbound.clients import http_client
from edgora.wire.errors import Unavailable

__all__ = ["ANVIL_INSTALL_COMMAND", "Anvil", "find_anvil", "install_anvil", "start_anvil"]


_PACKAGE = "@foundry-rs/anvil@1.7.1"
ANVIL_INSTALL_COMMAND = f"npm install --no-save {_PACKAGE}"
"""The command that installs anvil where `find_anvil` looks. Run it in the folder in which Edgora is used."""
_KEEP_STATE_SCRIPT = Path(__file__).parent.with_name("keep_anvil.sh")  # installed compose files mount it from there
"""A wrapper script that runs anvil, saves its state when that changes, and drops old blocks."""
_START_ATTEMPTS = 3
_INSTALL_S = 300
"""Enough for its 43 MB on a slow line."""


def find_anvil() -> Path | None:
    """Return the path of the anvil binary, or None if there is none.

    The search order is $EDGORA_ANVIL, PATH, and npm's native package at or above the working folder or this file, or
    where `install_anvil` puts it. npm's launcher script leaves its child running when it is killed. If PATH leads to
    that script, this function looks for the native binary instead.
    """
    if configured := os.environ.get("EDGORA_ANVIL"):
        return Path(configured)
    roots = [Path.cwd(), *Path.cwd().parents, *Path(__file__).resolve().parents, _cache_folder()]
    if on_path := shutil.which("anvil"):
        launcher = Path(on_path).resolve()
        if launcher.suffix != ".mjs":  # a native binary
            return Path(on_path)
        roots += launcher.parents
    for root in roots:
        if binaries := sorted(root.glob(f"node_modules/@foundry-rs/anvil-{sys.platform}-*/bin/anvil*")):
            return binaries[0]
    return None


def _cache_folder() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "edgora" / "anvil"


def install_anvil(report: Callable[[str], None]) -> None:
    """Have npm fetch Foundry's binary into the user's cache. Raises Unavailable, with another way to a platform."""
    problem = "npm, which would fetch it, is not installed"
    if (npm := shutil.which("npm")) is not None:
        report(f"fetching anvil, the development chain, into {_cache_folder()}")
        quietly = ("--no-fund", "--no-audit", "--ignore-scripts", "--fetch-retries=1")
        try:
            _cache_folder().mkdir(parents=True, exist_ok=True)
            tempfile.TemporaryFile(dir=_cache_folder()).close()
        except OSError as error:
            detail = f"anvil cannot be fetched, because {_cache_folder()} cannot be written: {error.strerror}"
            raise Unavailable(detail, fix="name another folder in XDG_CACHE_HOME") from None
        with suppress(OSError, subprocess.TimeoutExpired):
            command = [npm, "install", "--prefix", str(_cache_folder()), "--no-save", *quietly, _PACKAGE]
            subprocess.run(command, capture_output=True, timeout=_INSTALL_S, check=False)
        problem = f"`npm install {_PACKAGE}` failed"
    if find_anvil() is None:
        fix = "run `edgora demo --serve`, which needs none; or install Foundry"
        raise Unavailable(f"anvil, the development chain, was not found, and {problem}", fix=fix)


class Anvil(ServiceProcess):
    """A running anvil."""

    door: Door | None = None

    def stop(self) -> None:
        """Stop anvil and wait until its last state is saved."""
        if self.door is not None:
            self.door.close()
        super().stop()
        if self._process.stdout is not None:
            self._process.stdout.read()  # returns when the process that copies the state has exited


def _is_up(url: str) -> bool:
    request = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}
    try:
        with http_client(timeout=1) as http:
            return http.post(url, json=request).is_success
    except httpx2.HTTPError:
        return False


def start_anvil(
    *,
    binary: Path | None = None,
    port: int | None = None,
    block_time_s: int | None = None,
    timestamp_s: int | None = None,
    state: Path | None = None,
    arguments: Sequence[str] = (),
    timeout_s: float = 15,
    group: ChildGroup | None = None,
    has_door: bool = False,
) -> Anvil:
    """Start anvil and wait until it answers.

    Transactions are always mined at once. With `block_time_s`, anvil also mines an empty block at that interval, so
    that chain time advances while the chain is idle. `timestamp_s` is the time of the genesis block. `state` is a file
    that preserves the chain across restarts; anvil then ends from time to time to forget old blocks, and must be
    started again. anvil joins the process group `group`; by default it ends with this process. With `has_door`, the
    port is that of a `Door` in this process, which keeps web pages out.

    Raises Unavailable if the port is taken, or with anvil's error output if anvil does not start.
    """
    executable = binary or find_anvil()
    if executable is None:
        raise Unavailable("anvil was not found", fix=ANVIL_INSTALL_COMMAND)
    if port is not None and not is_port_free(port):  # otherwise the other process would answer instead of anvil
        raise Unavailable(
            f"127.0.0.1:{port} is taken by {describe_listener(port)}", field="port", fix="give another port"
        )
    for _ in range(_START_ATTEMPTS):
        listen_port = port or free_port()
        host, own_port = (hidden_address(), free_port()) if has_door else ("127.0.0.1", listen_port)
        command = [str(executable), "--host", host, "--port", str(own_port), "--silent", "--no-cors", *arguments]
        if block_time_s is not None:
            command += ["--block-time", str(block_time_s), "--mixed-mining"]
        if timestamp_s is not None:
            command += ["--timestamp", str(timestamp_s)]
        if state is not None:
            command = ["/bin/sh", str(_KEEP_STATE_SCRIPT), str(state), *command]
        options = (group or default_group()).popen_options
        stdout = subprocess.DEVNULL if state is None else subprocess.PIPE  # `Anvil.stop` waits for this pipe to close
        try:
            process = subprocess.Popen(command, stdout=stdout, stderr=subprocess.PIPE, **options)
        except OSError as error:  # EDGORA_ANVIL may name anything
            raise Unavailable(f"{executable} cannot be started: {error.strerror}", fix=ANVIL_INSTALL_COMMAND) from None
        anvil = Anvil(process, f"http://127.0.0.1:{listen_port}")
        deadline = time.monotonic() + timeout_s
        while process.poll() is None and time.monotonic() < deadline:
            if _is_up(f"http://{host}:{own_port}"):
                try:
                    anvil.door = Door(listen_port, (host, own_port)) if has_door else None
                except OSError as error:
                    anvil.stop()
                    raise Unavailable(
                        f"127.0.0.1:{listen_port} cannot be used: {error.strerror}", field="port"
                    ) from None
                return anvil
            time.sleep(0.02)
        anvil.stop()
        error_text = process.stderr.read().decode(errors="replace").strip() if process.stderr else ""
        # Retry only with a port chosen here: another process may have taken it before anvil bound it.
        if port is not None:
            break
    raise Unavailable(f"{executable} did not come up: {error_text or 'no answer'}")
