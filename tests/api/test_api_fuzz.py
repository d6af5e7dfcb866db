"""A node against its OpenAPI document. Requests go to the application within this process."""

import asyncio
import io
from collections.abc import Iterator
from pathlib import Path

import pytest

from api.world import Platform
from edgora import kernels
from edgora.lab.platform_sim.idle_time import IdleTimeLoop
from edgora.wire.encoding.hashing import keccak
from support.checks.openapi_checks import Service, fuzz, generated_client

STREAMS = "/v1/events"
"""Never ends by itself; tests/api/test_api_stream.py has it."""


@pytest.fixture(scope="module")
def node() -> Iterator[Service]:
    """Node 0 of a platform with a settled task."""
    with asyncio.Runner(loop_factory=IdleTimeLoop) as runner:
        platform = runner.run(_with_a_task())
        yield Service(platform.clients[0], runner.run)
        runner.run(platform.__aexit__(None, None, None))


async def _with_a_task() -> Platform:
    platform = await Platform().__aenter__()
    task = await (await platform.funded_ue()).submit()
    await platform.until(lambda: platform.state(task) == "SETTLED")
    return platform


@pytest.mark.slow
def test_a_generated_client_uploads_a_module_and_reads_tasks(node: Service, tmp_path: Path) -> None:
    wasm = kernels.load("spin").wasm + b"\0\4\3own"  # a custom section makes it a new module
    digest = f"0x{keccak(wasm).hex()}"
    with generated_client(node, tmp_path) as api:
        stored = api.call("PUT", "/v1/modules/{digest}", digest=digest, body=api.types.File(io.BytesIO(wasm)))
        assert (stored.status_code, stored.parsed.digest) == (201, digest)
        assert api.call("GET", "/v1/modules/{digest}", digest=digest).parsed.code == "not_found"
        kernel = kernels.load("spin")
        public = f"0x{kernel.digest.hex()}"
        api.call("PUT", "/v1/modules/{digest}", digest=public, body=api.types.File(io.BytesIO(kernel.wasm)))
        assert api.call("GET", "/v1/modules/{digest}", digest=public).parsed.payload.read() == kernel.wasm
        (task,) = api.call("GET", "/v1/tasks", limit=1).parsed.items
        assert api.call("GET", "/v1/tasks/{id}", id=task.id).parsed.state == "SETTLED"
        assert api.call("GET", "/v1/tasks/{id}", id=digest).parsed.code == "not_found"


@pytest.mark.slow
def test_nothing_undocumented_happens(node: Service) -> None:
    assert fuzz(node, skip=[STREAMS]) >= 30
