"""A server whose container and volume are gone is replaced by the commands of docs/clusters.md, while tasks run.

Afterwards server 4 runs where server 2 did.
"""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from e2e.stack import CONTAINER_TIMEOUT, PATIENCE_MS, ROOT, SERVICES, Stack, run
from edgora.client.kernels import order_for_kernel
from edgora.wire import rest
from support.platforms.waiting import eventually

pytestmark = [
    pytest.mark.needs("minutes for containers that are killed and come back"),
    pytest.mark.docker,
    CONTAINER_TIMEOUT,
]

LOST, NEW = 2, 4
MARK = "<!-- executed by tests/e2e/test_replaced_in_containers.py -->\n```sh\n"


def commands(stack: Stack) -> str:
    """Those of the page; only project and port are this stack's."""
    found = (ROOT / "docs" / "clusters.md").read_text().partition(MARK)[2].partition("```")[0]
    return found.replace("edgora_node2", f"{stack.project}_node2").replace("8120", str(stack.ports[LOST]))


async def test_a_lost_server_is_replaced_in_containers(stack: Stack, tmp_path: Path) -> None:
    await stack.quorum()
    project = {"COMPOSE_PROJECT_NAME": stack.project, "COMPOSE_FILE": str(ROOT / "docker-compose.yml")}
    script = f"set -e; cd {tmp_path}\n{commands(stack)}"
    work = replace(order_for_kernel("spin", b"", {"rounds": 1_000}), patience_ms=PATIENCE_MS)
    async with stack.client() as ue:
        await ue.fund(10**15)
        replaced = asyncio.create_task(asyncio.to_thread(run, "bash", "-c", script, env=stack.env | project))
        while not replaced.done():
            assert (await ue.compute(work)).output
        assert "epoch 1 begins" in replaced.result().stdout.decode()

        async def votes() -> bool:
            info = await stack.get(LOST, "/v1/info", rest.Info)
            return (info.server, info.epoch) == (NEW, 1)

        await eventually(votes)
        async with stack.contract() as chain:

            async def followed() -> bool:
                return (await chain.head()).epoch == 1

            await eventually(followed)
        stack.compose("stop", "node3")  # now nothing is ordered without the new one's vote
        assert (await ue.compute(work)).output
    stack.env["EDGORA_NODE2_INDEX"] = str(NEW)
    stack.compose("up", "--detach", *SERVICES)  # as after any stop; the one-shots find everything in order
    await stack.all_well()
