"""The runtime `onnx` for the tests that need it. All others run without it (`conftest.py`).

    with onnx_offered(), Virtual() as platform: ...

The first use on a machine compiles it, so give such tests `@pytest.mark.timeout(INSTALL_S)`. No pytest in here.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.installer import install
from edgora.wire.tasks.runtimes import ONNX

INSTALL_S = 600
FOLDER = RuntimeFolder().path
"""This machine's, found before any test changes HOME."""


@contextmanager
def onnx_offered() -> Iterator[Build]:
    """Nodes and commands that start meanwhile offer it, and a plain `Sandbox()` runs it."""
    with mock.patch.dict(os.environ, EDGORA_RUNTIMES=ONNX, EDGORA_RUNTIMES_DIR=str(FOLDER)):
        yield install(ONNX)


@contextmanager
def onnx_on_request(folder: Path) -> Iterator[None]:
    """Nodes that start meanwhile lack it, and build it when asked. They find its machine code, which would take a minute."""
    install(ONNX, FOLDER)
    folder.mkdir(mode=0o700)
    (folder / "code").symlink_to(FOLDER / "code")
    with mock.patch.dict(
        os.environ, EDGORA_RUNTIMES=ONNX, EDGORA_RUNTIMES_DIR=str(folder), EDGORA_INSTALL_ON_REQUEST="1"
    ):
        yield
