"""The folder in which a machine keeps installed runtimes. All nodes and commands of a user share it.

NAME/DIGEST.wasm      a build, made here or fetched from a member of the consortium
NAME/FINGERPRINT      the label of the build that is installed for this release's recipe
packages/SHA256       what a runtime is built from, if an image has left that build for later
code/                 machine code. It is always compiled here, because a peer's could not be checked
"""

import os
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Final

from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.runtimes.installed.recipes import RECIPES
from edgora.compute.runtimes.wasi.code_cache import exclusive
from edgora.compute.runtimes.wasi.runtime import WasiRuntime
from edgora.compute.stop import Stop
from edgora.foundation.fsync import write_atomically
from edgora.foundation.systems import user_cache
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.module import BadModule, module_digest

_CODE_BYTES: Final = 2**29
"""Room for the machine code of about ten builds."""


class RuntimeFolder:
    """The builds on this machine. Any number of threads and processes may use one folder."""

    def __init__(self, path: Path | None = None, *, compiles_here: bool = False, portable: bool = False) -> None:
        """Without a path it is $EDGORA_RUNTIMES_DIR, or else in the user's cache. A node compiles in a child process."""
        self.path = path or user_cache("runtimes", "EDGORA_RUNTIMES_DIR")
        self.wasi = WasiRuntime(self.path / "code", _CODE_BYTES, is_trusted=lambda _: compiles_here, portable=portable)

    def is_writable(self) -> bool:
        with suppress(OSError):
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        return os.access(self.path, os.W_OK)

    def lock(self, name: str, stop: Stop) -> AbstractContextManager[None]:
        """Keep others from building a runtime meanwhile. Raises OSError or Stopped."""
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        return exclusive(self.path / name / "lock", stop)

    def is_locked(self, name: str) -> bool:
        """Whether `lock` would probably have to wait."""
        return (self.path / name / "lock").exists()

    def module_path(self, name: str, build: Build) -> Path:
        return self.path / name / f"{build.digest.hex()}.wasm"

    def has(self, name: str, build: Build) -> bool:
        try:
            return self.module_path(name, build).stat().st_size == build.size
        except OSError:
            return False

    def installed(self, name: str) -> Build | None:
        """Return the build that was installed for this release. It may still have to be compiled."""
        try:
            build = Build.parse(self._choice_path(name).read_text(errors="replace"))
        except OSError:
            return None
        return build if build is not None and self.has(name, build) else None

    def choose(self, name: str, build: Build) -> None:
        """Make a build the installed one. Raises OSError."""
        _replace(self._choice_path(name), build.label.encode())

    def add(self, name: str, build: Build, wasm: bytes) -> None:
        """Keep a build. Raises OSError."""
        _replace(self.module_path(name, build), wasm)

    def is_compiled(self, build: Build) -> bool:
        return self.wasi.knows(build.digest)

    def is_ready(self, name: str) -> bool:
        """Whether a runtime is installed and compiled."""
        return (build := self.installed(name)) is not None and self.is_compiled(build)

    def compile(self, name: str, build: Build, stop: Stop) -> None:
        """Make a build ready to run, unless it is. Raises Unavailable or Stopped."""
        path = self.module_path(name, build)
        try:
            if self.is_compiled(build):
                with suppress(Unavailable):  # damaged machine code has now been removed
                    self.wasi.prepare(build.digest, None, stop)
                    return
            wasm = path.read_bytes()
            if module_digest(wasm) != build.digest:
                path.unlink()
                raise Unavailable(f"{path} was damaged", fix=f"run `edgora runtime install {name}`")
            self.wasi.prepare(build.digest, wasm, stop)
        except OSError as error:
            raise Unavailable(f"{path}: {error.strerror}", fix=f"run `edgora runtime install {name}`") from None
        except BadModule as error:  # no task is to blame for it
            raise Unavailable(f"the build 0x{build.digest.hex()} cannot be run: {error.detail}") from None

    def _choice_path(self, name: str) -> Path:
        return self.path / name / RECIPES[name].fingerprint


def _replace(path: Path, content: bytes) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_atomically(path, content, mode=0o600, flush=False)  # a damaged file fails its digest, and is made again
