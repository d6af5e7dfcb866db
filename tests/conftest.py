"""For all tests: nothing is judged by how long it takes, and every run sees the same few examples.

`--hypothesis-profile=random` looks at more, which nobody has seen; `make test-full` does.
"""

import gc
import itertools
import logging
import os
import socket
import sys
import tempfile
from collections.abc import Iterator
from functools import cache, lru_cache, wraps
from pathlib import Path

import httpcore2
import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from hypothesis import HealthCheck, settings

from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.wasi import code_cache
from edgora.compute.sandbox import Sandbox
from edgora.crypto.keys import SealingKey
from edgora.foundation.gc_at_start import collect_seldom
from edgora.foundation.systems import allow_many_files
from edgora.lab.protocol_sim.market import actors
from edgora.node.duties.audit_chain import AuditChains
from support.plugins.route_fields import share_route_fields

KEYS = Path(__file__).parent / "data" / "sealing_keys.pem"

settings.register_profile("random", deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True)
settings.register_profile("same", settings.get_profile("random"), derandomize=True, max_examples=30)
settings.load_profile("same")

gc.disable()

# The references' own clients of the hub overflow at a timeout of years, as `outbound.clients` explains.
if int(os.environ.get("HF_HUB_ETAG_TIMEOUT", "0")) > 86_400:
    os.environ["HF_HUB_ETAG_TIMEOUT"] = "86400"


@pytest.fixture(autouse=True)
def _logging_as_it_was() -> Iterator[None]:
    """A command that runs in this process sets the level of all logs, and a handler whose stream ends with its test."""
    level, handlers = logging.root.level, logging.root.handlers[:]
    yield
    logging.root.handlers[:] = handlers
    logging.root.setLevel(level)


@pytest.fixture
def socket_folder() -> Iterator[Path]:
    """A folder for Unix sockets. On macOS, `tmp_path` alone is longer than the 104 bytes that their paths may have."""
    with tempfile.TemporaryDirectory() as folder:
        yield Path(folder)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if sys.platform != "linux" and (marker := item.get_closest_marker("linux")):
        pytest.skip(f"only Linux has {marker.args[0]}")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Workers take files in this order. The long ones come first, so that all end at about the same time.

    The search for cheats forks for each trial, which costs least before other tests have made the worker large.
    The platform that `integration` shares computes until that folder ends, so the files that use it come last there.
    """
    first = "test_cheats.py", "e2e", "integration", "virtual", "test_exports.py"
    sharing = {item.path for item in items if "spans" in getattr(item, "fixturenames", ())}
    items.sort(key=lambda item: [*(name not in item.path.parts for name in first), item.path in sharing])


def pytest_collection_finish() -> None:
    """The libraries' hundreds of thousands of objects stay: no search for garbage looks at them again."""
    gc.freeze()
    collect_seldom()
    gc.enable()


def pytest_sessionfinish() -> None:
    """pytest and Python would now search a large heap for garbage many times. One search shows what is raised there."""
    gc.collect()
    gc.freeze()


allow_many_files()  # macOS begins with 256

# `HTTPServer` looks up its own name when it binds, which takes 35 s on GitHub's Macs (actions/setup-python#1223).
socket.getfqdn = lambda name="": name or "localhost"

# On GitHub's runners, Typer would colour its messages even in a pipe.
os.environ["_TYPER_FORCE_DISABLE_TERMINAL"] = "1"

# Nodes would measure this machine at their start, and sell what it gives today.
os.environ.setdefault("EDGORA_MEASURED_SPEED", str(10**9))

# Only tests that ask for it (`python_runtime.py`) pay for building Python, or depend on whether this machine has it.
os.environ.setdefault("EDGORA_RUNTIMES", "none")
os.environ.setdefault("EDGORA_OWN_MODELS_DIR", os.devnull)  # nor any model that the developer has installed

# Every new HTTP client reads the machine's certificates, which takes longer than most requests of tests.
httpcore2.default_ssl_context = cache(httpcore2.default_ssl_context)

share_route_fields()

# Making an RSA key takes a fifth of a second, and so does reading one. Sixteen that were made for tests are dealt out in
# turn, so those of one platform are distinct.
_PEMS = [
    f"{pem}-----END PRIVATE KEY-----\n".encode() for pem in KEYS.read_text().split("-----END PRIVATE KEY-----\n")[:-1]
]
_KEYS = {pem: SealingKey(load_pem_private_key(pem, None, unsafe_skip_rsa_key_validation=True)) for pem in _PEMS}
_read_key, _turns = cache(SealingKey.from_pem), itertools.cycle(_KEYS.values())
SealingKey.generate = wraps(SealingKey.generate)(lambda: next(_turns))  # its own tests use what is wrapped
SealingKey.from_pem = lambda pem, passphrase=None: _KEYS.get(pem) or _read_key(pem, passphrase)

# A compiler of a user's module is a process of its own, and each of a platform's four nodes starts one.
assert Sandbox.__init__.__kwdefaults__ is not None
Sandbox.__init__.__kwdefaults__["compiler"] = cache(Sandbox.__init__.__kwdefaults__["compiler"])

# Secret numbers for 65,536 draws are a quarter of what a node's start costs. No test draws a thousand times.
AuditChains.__init__.__defaults__ = (1_024,)

# The simulated sellers of every test derive the same few chains from their names, and a chain never changes.
actors.AuditChain = lru_cache(64)(actors.AuditChain)

_RUNTIMES, _is_intact, _found_intact = RuntimeFolder().path, code_cache.is_intact, set()


def _is_intact_once(path: Path) -> bool:
    """Each node would hash the 50 MB of an installed runtime's machine code. Tests damage only folders of their own."""
    if not path.is_relative_to(_RUNTIMES):
        return _is_intact(path)
    if path not in _found_intact and _is_intact(path):
        _found_intact.add(path)
    return path in _found_intact


code_cache.is_intact = _is_intact_once
