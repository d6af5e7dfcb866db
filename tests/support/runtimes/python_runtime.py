"""The runtime `python` for the tests that need it. All others run without it (`conftest.py`).

    with python_offered(), Virtual() as platform: ...

The first use on a machine builds it, so give such tests `@pytest.mark.timeout(INSTALL_S)`. No pytest in here.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from edgora.compute.runtimes.installed.builds import Build
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.installer import install
from edgora.wire.tasks.runtimes import PYTHON

INSTALL_S = 600
FOLDER = RuntimeFolder().path
"""This machine's, found before any test changes HOME."""


@contextmanager
def python_offered() -> Iterator[Build]:
    """Nodes and commands that start meanwhile offer it, and a plain `Sandbox()` runs it."""
    with mock.patch.dict(os.environ, EDGORA_RUNTIMES=PYTHON, EDGORA_RUNTIMES_DIR=str(FOLDER)):
        yield install(PYTHON)
