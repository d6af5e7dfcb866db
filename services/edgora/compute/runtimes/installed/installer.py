"""Installs a runtime on this machine: downloads its pinned packages, builds it, and compiles it.

pip downloads wheels, so the index, mirror, proxy and certificates are those that the machine already uses for packages.
npm downloads its packages for the same reason.
"""

import hashlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

from edgora.compute.runtimes.installed.builds import Build, NpmPackage, Wheel
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.recipes import RECIPES
from edgora.compute.stop import Stop
from edgora.outbound.environment import child_environment, run_child
from edgora.wire.errors import Refused, Unavailable

_PIP_OPTIONS: Final = (
    "--quiet --no-input --no-deps --disable-pip-version-check --only-binary :all: --retries 1 --timeout 10"
)
"""Without a network, pip gives up within seconds."""
_DOWNLOAD_TIMEOUT_S: Final = 3600


def install(
    name: str, path: Path | None = None, report: Callable[[str], None] = lambda _: None, wasm: bytes | None = None
) -> Build:
    """Make a runtime ready to run, unless it is. `report` is told each step. Raises Refused or Unavailable.

    `path` is that of a RuntimeFolder. `wasm` is a build from another machine, to be installed in place of our own.
    """
    if name not in RECIPES:
        raise Refused(
            f"there is no runtime {name!r} to install", field="name", fix=f"name one of: {', '.join(RECIPES)}"
        )
    folder, recipe, stop = RuntimeFolder(path, compiles_here=True), RECIPES[name], Stop()
    if wasm is None and (build := folder.installed(name)) is not None and folder.is_compiled(build):
        return build
    try:
        if folder.is_locked(name):
            report("waiting for another process that installs it")
        with folder.lock(name, stop):
            if wasm is not None:
                folder.wasi.check(wasm)
            elif (build := folder.installed(name)) is None:
                report(f"downloading {recipe.title}")
                with tempfile.TemporaryDirectory(prefix="edgora-packages-") as into, ThreadPoolExecutor() as pool:
                    wasm = recipe.build(list(pool.map(partial(_download, name, Path(into)), recipe.packages)), report)
            if wasm is not None:
                build = Build.of(recipe.revision, wasm)
                folder.add(name, build, wasm)
            assert build is not None
            if not folder.is_compiled(build):
                report("compiling to machine code")
            folder.compile(name, build, stop)
            folder.choose(name, build)
            return build
    except OSError as error:
        fix = "free some disk space there, or name another folder in EDGORA_RUNTIMES_DIR"
        raise Unavailable(f"{error.filename or folder.path}: {error.strerror}", fix=fix) from None


def keep_packages(name: str) -> None:
    """Download what a runtime is built from, so that a later `install` needs neither npm nor a network."""
    with tempfile.TemporaryDirectory(prefix="edgora-packages-") as into:
        for pin in RECIPES[name].packages:
            archive = _download(name, Path(into), pin)
            _kept_path(pin).parent.mkdir(parents=True, exist_ok=True)
            shutil.move(archive, _kept_path(pin))


def _kept_path(pin: Wheel | NpmPackage) -> Path:
    return RuntimeFolder().path / "packages" / pin.sha256


def _download(name: str, parent: Path, pin: Wheel | NpmPackage) -> Path:
    if (kept := _kept_path(pin)).is_file() and hashlib.sha256(kept.read_bytes()).hexdigest() == pin.sha256:
        return kept
    return _download_wheel(name, parent, pin) if isinstance(pin, Wheel) else _download_from_npm(name, parent, pin)


def _download_from_npm(name: str, parent: Path, pin: NpmPackage) -> Path:
    from edgora.outbound.npm import download_package  # HTTP takes long to import

    (parent / pin.sha256).mkdir()
    try:
        archive = download_package(pin.package, pin.version, parent / pin.sha256)
    except Unavailable as error:
        fix = f"{error.fix}, or take another machine's build with `edgora runtime install {name} --from FILE`"
        raise Unavailable(error.detail, fix=fix) from None
    if hashlib.sha256(archive.read_bytes()).hexdigest() != pin.sha256:
        detail = f"the registry's {pin.package} {pin.version} is not the pinned one, whose SHA-256 is {pin.sha256}"
        raise Unavailable(detail, fix="check which registry npm takes it from: `npm config get registry`")
    return archive


def _download_wheel(name: str, parent: Path, wheel: Wheel) -> Path:
    folder, wanted = parent / wheel.sha256, f"{wheel.package}=={wheel.version}"
    command = [sys.executable, "-P", "-m", "pip", "download", *_PIP_OPTIONS.split()]
    command += ["--platform", wheel.platform, "--dest", str(folder), wanted]
    try:
        ended = run_child(command, child_environment(), _DOWNLOAD_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise Unavailable(f"pip has not downloaded {wanted} after {_DOWNLOAD_TIMEOUT_S // 60} minutes") from None
    if ended.returncode:
        cause = ended.stderr.strip().rpartition("\n")[2].removeprefix("ERROR: ")
        fix = f"run `edgora runtime install {name}` once the package index can be reached; PIP_FIND_LINKS may name a folder with the wheel"
        raise Unavailable(f"pip cannot download {wanted}: {cause}", fix=fix)
    for path in folder.iterdir():
        if hashlib.sha256(path.read_bytes()).hexdigest() == wheel.sha256:
            return path
    detail = f"the wheel of {wanted} that pip found is not the pinned one, whose SHA-256 is {wheel.sha256}"
    raise Unavailable(detail, fix="check which index or folder pip takes it from: `pip config list`")
