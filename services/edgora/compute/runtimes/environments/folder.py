"""The environments that are installed on a machine, in its folder of runtimes.

environments/NAME.lock          the lock file that was last installed under this name
environments/DIGEST-PYTHON/     its packages, for one version of Python. They appear by a single rename
"""

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from edgora.compute.runtimes.environments.lock import Lock, read_lock
from edgora.compute.runtimes.environments.warm import Warm
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.stop import Stop
from edgora.outbound.environment import child_environment
from edgora.wire.errors import NotFound, Unavailable
from edgora.wire.tasks.environments import SCIENCE

__all__ = ["EnvironmentFolder"]

_NAME: Final = "environments"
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
        return subprocess.run(
            command,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
            env=child_environment(),
            timeout=_STEP_TIMEOUT_S,
        )
    except subprocess.TimeoutExpired:
        raise Unavailable(f"{arguments[0]} has not ended after {_STEP_TIMEOUT_S // 3600} hours") from None
