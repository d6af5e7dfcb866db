"""Finds and starts anvil, a development chain."""

import os
import platform
import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from edgora.adapters.chain.local_chain import LocalChain, fetch_package, package_roots, start_chain
from edgora.adapters.child_group import ChildGroup
from edgora.wire.errors import Unavailable

_ARCHITECTURE = "arm64" if platform.machine().lower() in {"aarch64", "arm64"} else "amd64"
_PACKAGE = f"@foundry-rs/anvil-{sys.platform}-{_ARCHITECTURE}@1.7.1"
"""The binary's own package. As an optional part of `@foundry-rs/anvil`, npm would leave it out under an older Node than it asks for."""
ANVIL_INSTALL_COMMAND = f"npm install --no-save {_PACKAGE}"
"""The command that installs anvil where `find_anvil` looks. Run it in the folder in which Edgora is used."""


def find_anvil() -> Path | None:
    """Return the path of the anvil binary, or None if there is none.

    The search order is $EDGORA_ANVIL, PATH, and npm's native package at or above the working folder or this file, or
    where `install_anvil` puts it. npm's launcher script leaves its child running when it is killed. If PATH leads to
    that script, this function looks for the native binary instead.
    """
    if configured := os.environ.get("EDGORA_ANVIL"):
        return Path(configured)
    roots = package_roots("anvil")
    if on_path := shutil.which("anvil"):
        launcher = Path(on_path).resolve()
        if launcher.suffix != ".mjs":  # a native binary
            return Path(on_path)
        roots += launcher.parents
    for root in roots:
        if binaries := sorted(root.glob(f"node_modules/@foundry-rs/anvil-{sys.platform}-*/bin/anvil*")):
            return binaries[0]
    return None


def install_anvil(report: Callable[[str], None]) -> None:
    """Have npm fetch Foundry's binary into the user's cache. Raises Unavailable, with another way to a platform."""
    problem = fetch_package("anvil", _PACKAGE, report)
    if find_anvil() is None:
        fix = "run `edgora demo --serve`, which needs none; or install Foundry"
        raise Unavailable(f"anvil, the development chain, was not found, and {problem}", fix=fix)


Anvil = LocalChain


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
    that preserves the chain across restarts and kills; a `keeper` then runs anvil, which forgets old blocks.
    anvil joins the process group `group`; by default it ends with this process. With `has_door`, the
    port is that of a `Door` in this process, which keeps web pages out.

    Raises Unavailable if the port is taken, or with anvil's error output if anvil does not start.
    """
    executable = binary or find_anvil()
    if executable is None:
        raise Unavailable("anvil was not found", fix=ANVIL_INSTALL_COMMAND)

    def command_at(host: str, own_port: int) -> list[str]:
        command = [str(executable), "--host", host, "--port", str(own_port), "--silent", "--no-cors", *arguments]
        if block_time_s is not None:
            command += ["--block-time", str(block_time_s), "--mixed-mining"]
        if timestamp_s is not None:
            command += ["--timestamp", str(timestamp_s)]
        if state is not None:
            command = [sys.executable, "-P", "-m", "edgora.adapters.kept_chain.keeper", str(state), *command]
        return command

    return start_chain(
        str(executable),
        command_at,
        ANVIL_INSTALL_COMMAND,
        port=port,
        timeout_s=timeout_s,
        group=group,
        has_door=has_door,
    )
