"""Keeps this server on the build of each installed runtime that its consortium converges on (engines.md).

A build that is not on this machine is fetched from the validators that list it, checked against its digest, and
compiled here. The server advertises it only then. With `install_on_request`, a node also builds a runtime that a user
asks for, or that another validator has built for one.
"""

import asyncio
import logging
from collections.abc import Sequence

from edgora.compute.runtimes.installed.builds import Build, preferred_build
from edgora.compute.runtimes.installed.child_installer import ChildInstaller
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.in_use import BuildsInUse
from edgora.compute.stop import Stop
from edgora.node.data.bulk import Bulk
from edgora.node.host.settings import NodeSettings
from edgora.node.view.member import Member
from edgora.wire.errors import Unavailable
from edgora.wire.rest import Installation

_log = logging.getLogger("edgora.duty.runtimes")
_FAILURE_S = 3.0
"""A failed installation is reported for so long, so that all who wait hear of it."""
_RETRY_MS = 120_000
"""The pause after a failed installation that no user has asked this node for."""
_POLL_S = 1.0
"""Both the ledger and the folder are looked at: `edgora runtime install` needs no restart."""


class Builds:
    name = "runtimes"

    def __init__(self, member: Member, settings: NodeSettings, bulk: Bulk, in_use: BuildsInUse) -> None:
        self._member, self._bulk, self._in_use = member, bulk, in_use
        self._names = settings.runtime_names
        self._shared = RuntimeFolder(settings.runtimes_dir, portable=in_use.is_portable)
        self._private = RuntimeFolder(settings.data_dir / "runtimes", portable=in_use.is_portable)
        """For further builds, if the shared folder is read-only, as in a container."""
        self.says = "not started"
        self._installs = settings.install_on_request
        self._requested: dict[str, Installation] = {}
        self._next_try_ms: dict[str, int] = {}

    def request(self, name: str) -> Installation | None:
        """Begin to install a runtime unless it is there, and return how far that is. None if this node does not."""
        # No validator would take a build from a seller's own folder.
        is_validator = self._member.market.execution.validator_index(self._member.index) is not None
        if not self._installs or name not in self._names or not (is_validator or self._shared.is_writable()):
            return None
        if self._wanted(name) is not None:
            return Installation(
                step=f"the servers take it up; validators that have it: {sum(map(bool, self._listed(name)))}"
            )
        return self._requested.setdefault(name, Installation(step="starting"))

    async def _install(self, name: str) -> None:
        def report(step: str) -> None:
            self._requested[name], self.says = Installation(step=step), f"installs {name}: {step}"

        installer = ChildInstaller(name, (self._shared if self._shared.is_writable() else self._private).path)
        try:
            await asyncio.to_thread(installer.wait, report)
        except Unavailable as error:
            _log.warning("runtime not installed", extra={"runtime": name, "detail": error.detail})
            self._requested[name] = Installation(step="failed", failure=error.detail, fix=error.fix)
            await asyncio.sleep(_FAILURE_S)
        finally:
            installer.end()
            del self._requested[name]
            self._next_try_ms[name] = self._member.clock.now_ms() + _RETRY_MS

    async def run(self) -> None:
        for name in self._names:  # before anything is awaited, so that the first advert lists what is ready
            build = self._wanted(name)
            if build is not None and (folder := self._holder(name, build)) and folder.is_compiled(build):
                self._use(name, folder, build)
        loaded: set[Build] = set()
        while True:
            for name in self._names:
                is_due = self._member.clock.now_ms() >= self._next_try_ms.get(name, 0)
                if self._installs and is_due and any(self._listed(name)):  # users ask only one node
                    self.request(name)
                if name in self._requested:
                    await self._install(name)
                if (in_use := self._in_use.get(name)) and not in_use[0].has(name, in_use[1]):  # a cleared cache
                    self._in_use.drop(name)
                in_use, build = self._in_use.get(name), self._wanted(name)
                if build is not None and not (in_use and in_use[1] == build and build in loaded):
                    self._use(name, await self._obtain(name, build), build)
                    loaded.add(build)
            self.says = "; ".join(map(self._state, self._names))
            await asyncio.sleep(_POLL_S)

    def _listed(self, name: str) -> Sequence[Build | None]:
        listed = self._member.market.execution.validator_terms()
        return [Build.parse(terms.engine(name) or "") for terms in listed if terms is not None]

    def _wanted(self, name: str) -> Build | None:
        own = self._shared.installed(name) or self._private.installed(name)
        return preferred_build(own, self._listed(name), self._member.market.execution.f)

    def _holder(self, name: str, build: Build) -> RuntimeFolder | None:
        return next((folder for folder in (self._private, self._shared) if folder.has(name, build)), None)

    def _use(self, name: str, folder: RuntimeFolder, build: Build) -> None:
        if self._in_use.engines.get(name) != build.engine:
            _log.info("runtime in use", extra={"runtime": name, "engine": build.engine})
        self._in_use.use(name, folder, build)
        self._bulk.builds[build.digest] = folder.module_path(name, build)

    def _state(self, name: str) -> str:
        if (in_use := self._in_use.get(name)) is None:
            if self._installs:
                return f"{name} is installed when it is first needed"
            return f"{name} is not installed, here or on enough validators: run `edgora runtime install {name}`"
        return f"{name} is {in_use[1].label}"

    async def _obtain(self, name: str, build: Build) -> RuntimeFolder:
        """Return a folder in which the build is ready to run. Raises Unavailable."""
        folder = self._holder(name, build)
        if folder is None or not (folder.is_compiled(build) or folder.is_writable()):
            source, folder = folder, self._shared if self._shared.is_writable() else self._private
            self.says = f"fetches {name}, {build.label}"
            try:
                wasm = await (
                    asyncio.to_thread(source.module_path(name, build).read_bytes)
                    if source
                    else self._fetch(name, build)
                )
                await asyncio.to_thread(folder.add, name, build, wasm)
            except OSError as error:
                raise Unavailable(f"{folder.path}: {error.strerror}") from None
        self.says, stop = f"compiles {name}, {build.label}", Stop()
        try:
            await asyncio.to_thread(folder.compile, name, build, stop)
        finally:
            stop.stop()  # ends the compiler if the node is stopping
        return folder

    async def _fetch(self, name: str, build: Build) -> bytes:
        member, failures = self._member, []
        for server in member.market.servers():
            terms = member.market.terms(server.id)
            if server.id != member.index and terms and Build.parse(terms.engine(name) or "") == build:
                try:
                    return await self._bulk.files.downloads.module(server.id, build.digest, build.size)
                except Unavailable as error:
                    failures.append(error.detail)
        raise Unavailable("; ".join([f"no server gives the runtime {name}", *failures[:4]]))
