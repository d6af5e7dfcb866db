"""The first `edgora up` on a machine serves kernels at once, and lets calls wait for the runtimes that they need."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import numpy as np

from e2e.local_platform import platform
from edgora import Client
from edgora.client import Wallet
from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.compute.runtimes.environments.lock import read_lock
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.installer import install
from edgora.compute.stop import Stop
from support.checks.first_curl import printed_urls
from support.platforms import web
from support.platforms.waiting import until
from support.runtimes.python_runtime import FOLDER
from support.runtimes.science import MARKS

pytestmark = MARKS


def lend(source, target):
    """Give a folder of runtimes what another one has, so that its installers find their work done."""
    target.mkdir(exist_ok=True)
    for path in sorted(source.iterdir(), key=lambda path: -path.stat().st_size):  # a module before what names it
        if not (target / path.name).exists() and not path.name.startswith("."):
            (target / path.name).symlink_to(path)


def test_matmul_is_served_and_early_calls_wait_while_the_runtimes_are_installed(tmp_path, monkeypatch):
    install("python", FOLDER)
    EnvironmentFolder(FOLDER).install(read_lock("science"))
    for name in ("EDGORA_RUNTIMES", "EDGORA_ENVIRONMENTS", "EDGORA_APPROVED_ENVIRONMENTS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("EDGORA_RUNTIMES_DIR", str(empty := tmp_path / "runtimes"))
    told = []
    with ThreadPoolExecutor() as threads, ExitStack() as stack:
        installers_wait = stack.enter_context(ExitStack())
        for name in ("python", "environments"):
            installers_wait.enter_context(RuntimeFolder(empty).lock(name, Stop()))
        lend(RuntimeFolder(FOLDER).path, empty)  # the machine code
        _, urls = stack.enter_context(platform(tmp_path / "run", tmp_path / "log", "--no-allocators"))
        gateway = printed_urls((tmp_path / "log").read_text())["gateway"]
        assert web.post(f"{gateway}/v1/run/matmul", json={"a": [[6]], "b": [[7]]}).json()["c"] == [[42]]

        edge = stack.enter_context(Client(urls, Wallet.generate(), on_progress=lambda step: told.append(step.sentence)))
        calls = {"python": threads.submit(edge.call, abs, -3), "science": threads.submit(edge.call, np.sum, np.ones(3))}
        for name, call in calls.items():
            until(lambda name=name, call=call: call.done() or f"installs the runtime {name}" in str(told))
            assert not call.done(), call.result()
        for name in ("python", "environments"):
            lend(RuntimeFolder(FOLDER).path / name, empty / name)
        installers_wait.close()
        assert [call.result() for call in calls.values()] == [3, 3]
