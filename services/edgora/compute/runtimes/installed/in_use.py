"""The builds with which one server runs the tasks of installed runtimes."""

from collections.abc import Sequence
from typing import Final

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.resident import Answerer, Resident
from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.stop import Stop
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.module import BadModule, ModuleInfo, module_digest
from edgora.wire.units import ModuleDigest

_NO_MODULE: Final = module_digest(b"")


class BuildsInUse:
    """Says which build each runtime has at present. A sandbox reads it from its threads, and one thread changes it."""

    def __init__(self, *, portable: bool = False, follows_machine: bool = False) -> None:
        """With `follows_machine`, a runtime without a build takes the one that is installed on this machine."""
        self.is_portable, self.follows_machine = portable, follows_machine
        self._builds: dict[str, tuple[RuntimeFolder, Build]] = {}
        self.engines: dict[str, str] = {}
        """The id of each one's engine."""

    def use(self, name: str, folder: RuntimeFolder, build: Build) -> None:
        self._builds[name], self.engines[name] = (folder, build), build.engine

    def drop(self, name: str) -> None:
        del self._builds[name], self.engines[name]

    def get(self, name: str) -> tuple[RuntimeFolder, Build] | None:
        return self._builds.get(name)


class InstalledRuntime:
    """A `runtimes.Runtime` whose tasks have no module: their program is part of their input."""

    def __init__(self, name: str, builds: BuildsInUse | None) -> None:
        """Without `builds`, it runs what is installed on this machine."""
        self._name, self._builds = name, builds or BuildsInUse(follows_machine=True)

    def check(self, wasm: bytes) -> ModuleInfo:
        raise BadModule(f"the runtime {self._name} takes no module, and this one has {len(wasm):,} bytes")

    def knows(self, digest: ModuleDigest) -> bool:  # noqa: ARG002 - no module is ever fetched
        return True

    def prepare(self, digest: ModuleDigest, wasm: bytes | None, stop: Stop) -> tuple[RuntimeFolder, Build]:  # noqa: ARG002 - the digest says all
        if digest != _NO_MODULE:
            raise BadModule(f"the runtime {self._name} takes no module, and the offer names one")
        if self._builds.follows_machine and self._builds.get(self._name) is None:
            folder = RuntimeFolder(portable=self._builds.is_portable)
            if (installed := folder.installed(self._name)) is not None:
                self._builds.use(self._name, folder, installed)
        if (in_use := self._builds.get(self._name)) is None:
            detail = f"the runtime {self._name} is not installed here"
            raise Unavailable(detail, fix=f"run `edgora runtime install {self._name}`")
        folder, build = in_use
        folder.compile(self._name, build, stop)  # somebody may have cleared the machine code
        return in_use

    def open_resident(
        self, handle: Resident, digest: ModuleDigest, wasm: bytes | None, files: Sequence[Readable], stop: Stop
    ) -> Answerer:
        folder, build = self.prepare(digest, wasm, stop)
        return folder.wasi.open_resident(handle, build.digest, None, files, stop)

    def run(
        self,
        digest: ModuleDigest,
        wasm: bytes | None,
        plaintext: bytes,
        files: Sequence[Readable],
        limits: Limits,
        stop: Stop,
        progress: Progress,
    ) -> RunResult:
        folder, build = self.prepare(digest, wasm, stop)
        return folder.wasi.run(build.digest, None, plaintext, files, limits, stop, progress)
