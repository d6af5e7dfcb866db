"""The environments that are installed on a machine, in its folder of runtimes.

environments/NAME.lock          the lock file that was last installed under this name
environments/DIGEST-PYTHON/     its packages, for one version of Python. They appear by a single rename
environments/with-DIGEST/       the lock that was made for `science` with some further packages
"""

import hashlib
import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib import metadata
from pathlib import Path
from typing import Final

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from edgora.compute.runtimes.environments.lock import Lock, read_lock
from edgora.compute.runtimes.environments.warm import Warm
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.stop import Stop
from edgora.foundation.fsync import write_atomically
from edgora.outbound.environment import child_environment, run_child
from edgora.wire.errors import NotFound, Refused, Unavailable
from edgora.wire.tasks.environments import SCIENCE

_NAME: Final = "environments"
_EXTENDED: Final = "science-plus"
_PIP_OPTIONS: Final = (
    "--quiet --no-input --disable-pip-version-check --retries 1 --timeout 10 --require-hashes --only-binary :all: "
    "--no-compile --no-warn-conflicts"
)
"""Wheels only, so that installing runs nobody's code. pip refuses a lock that lacks what one of them requires."""
_STEP_TIMEOUT_S: Final = 4 * 3600
"""Enough for gigabytes of wheels on a slow line."""


class EnvironmentFolder:
    def __init__(self, runtimes_dir: Path | None = None) -> None:
        self._runtimes = RuntimeFolder(runtimes_dir)
        self.path = self._runtimes.path / _NAME

    def packages(self, lock: Lock) -> Path:
        return self.path / f"{lock.environment.digest}-{sys.implementation.cache_tag}"

    def installed(self) -> list[Lock]:
        return [lock for lock in map(read_lock, sorted(self.path.glob("*.lock"))) if self.packages(lock).is_dir()]

    def find(self, name: str) -> Lock:
        """Raises NotFound."""
        for lock in self.installed():
            if lock.environment.name == name:
                return lock
        fix = f"run `edgora runtime install {name if name == SCIENCE else f'{Path(name).stem}.lock'}` as this user"
        raise NotFound(f"no environment {name!r} is installed in {self.path}", field="name", fix=fix)

    def extended(self, packages: Sequence[str], report: Callable[[str], None] = lambda _: None) -> Path:
        """Return a lock file for this machine with `science` and these packages. Raises Refused or Unavailable.

        A package without a version gets the one that this Python has. The file is kept, so the index is asked once.
        """
        science = read_lock(SCIENCE)
        pins = {name: f"{name}=={version}" for name, version in science.environment.packages.items()}
        wanted = sorted((pins | dict(map(_requirement, packages))).values())
        digest = hashlib.sha256(repr((wanted, science.imports, sys.implementation.cache_tag)).encode()).hexdigest()
        path = self.path / f"with-{digest[:16]}" / f"{_EXTENDED}.lock"
        if not path.exists():
            report("choosing versions")
            lines = f"# import: {' '.join(science.imports)} *", *_resolved(wanted, packages), ""
            path.parent.mkdir(parents=True, exist_ok=True)
            write_atomically(path, "\n".join(lines).encode(), flush=False)
        return path

    def install(self, lock: Lock, report: Callable[[str], None] = lambda _: None) -> None:
        """Raises Unavailable, and then leaves what was installed as it is."""
        if lock in self.installed():
            return
        staging, pins = self.path / ".arriving", self.path / ".pins"
        try:
            with self._runtimes.lock(_NAME, Stop()):
                pins.write_text(lock.text)
                if not self.packages(lock).is_dir():
                    shutil.rmtree(staging, ignore_errors=True)
                    try:
                        _fill(staging, pins, lock, report)
                        staging.rename(self.packages(lock))
                    finally:
                        shutil.rmtree(staging, ignore_errors=True)
                pins.replace(self.path / f"{lock.environment.name}.lock")
        except OSError as error:
            fix = "free some disk space there, or name another folder in EDGORA_RUNTIMES_DIR"
            raise Unavailable(f"{error.filename or self.path}: {error.strerror}", fix=fix) from None


def _requirement(text: str) -> tuple[str, str]:
    """Return a package's name, and what to ask pip for."""
    try:
        wanted = Requirement(text)
    except InvalidRequirement:
        wanted = None
    if wanted is None or wanted.url or wanted.marker:
        raise Refused(f"{text!r} is not a package", field="with", fix="give one name, as in --with polars==1.30")
    with suppress(metadata.PackageNotFoundError):
        text += "" if wanted.specifier else f"=={metadata.version(wanted.name)}"
    return canonicalize_name(wanted.name), text


def _resolved(wanted: Sequence[str], named: Sequence[str]) -> list[str]:
    """Return the lines of a lock, with the wheels that pip would install."""
    options = _PIP_OPTIONS.replace("--require-hashes", "--dry-run --ignore-installed --report -")
    ended = _python("pip", "install", *options.split(), *wanted)
    if ended.returncode:
        cause = " ".join(ended.stderr.rpartition("ERROR: ")[2].split())[:500]
        fix = "check the names, that each has a wheel for this Python, and that pip reaches its index"
        raise Refused(f"pip cannot add {', '.join(named)} to {SCIENCE}: {cause}", field="with", fix=fix)
    lines = []
    for wheel in json.loads(ended.stdout)["install"]:
        pin = "{name}=={version}".format_map(wheel["metadata"])
        if (digest := wheel["download_info"].get("archive_info", {}).get("hashes", {}).get("sha256")) is None:
            raise Unavailable(f"pip's index gives no SHA-256 for {pin}", fix="make a lock file with `uv pip compile`")
        lines.append(f"{pin} --hash=sha256:{digest}")
    return lines


def _fill(folder: Path, pins: Path, lock: Lock, report: Callable[[str], None]) -> None:
    report(f"downloading {len(lock.environment.packages)} packages")
    ended = _python("pip", "install", *_PIP_OPTIONS.split(), "--target", str(folder), "--requirement", str(pins))
    if ended.returncode:
        cause = " ".join(ended.stderr.rpartition("ERROR: ")[2].split())[:500]
        fix = "check the lock file, and that pip reaches its index; PIP_FIND_LINKS may name a folder with the wheels"
        raise Unavailable(f"pip cannot install {lock.environment.name}: {cause}", fix=fix)
    report("compiling them")  # a task cannot keep what it compiles. Image layers lose the times of files
    _python(
        "compileall", "-qq", "-j0", "-x", r"\.arriving/.*/tests/", "--invalidation-mode=unchecked-hash", str(folder)
    )
    report("importing them")
    Warm(folder, lock.imports).close()


def _python(*arguments: str) -> "subprocess.CompletedProcess[str]":
    command = [sys.executable, "-P", "-m", *arguments]
    try:
        return run_child(command, child_environment(), _STEP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise Unavailable(f"{arguments[0]} has not ended after {_STEP_TIMEOUT_S // 3600} hours") from None
