"""A consortium moves to another wasmtime, one node at a time, while tasks run and all are audited (upgrades.md)."""

import asyncio
import json
import os
import sys
from pathlib import Path

import msgspec
import pytest

from e2e.node_by_node import NODES, THIS, Consortium, Installation, Load, founded
from e2e.stack import run
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.client import AsyncClient, Program
from edgora.compute.runtimes.registry import engine_ids
from support.platforms.embedded import binary, wallet
from support.platforms.waiting import until_served

pytestmark = [
    pytest.mark.needs("minutes for a second installation and four restarts under load"),
    pytest.mark.timeout(400),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]

NEWER = "51.0.0"
"""The version after the one in constraints.txt."""
SCENARIO = {
    "market.batch_ms": 1_000,
    "market.audit_bps": 10_000,
    "consensus.timeout_ms": 4_000,  # nine processes share a busy machine with other tests
}
EXITS_WITH_0 = '(module (memory (export "memory") 1) (func (export "_start")))'


@pytest.fixture
def newer(tmp_path: Path) -> Installation:
    """This release with the newer wasmtime."""
    folder = str(tmp_path / "wasmtime")
    uv = (sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable)
    run(*uv, "--no-deps", "--target", folder, f"wasmtime=={NEWER}")
    path = os.pathsep.join(filter(None, (folder, os.environ.get("PYTHONPATH"))))
    return Installation(THIS.command, {**os.environ, "PYTHONPATH": path})


async def until_counting(consortium: Consortium, version: str | None) -> None:
    """Return once engines of this version count for both runtimes, or none does."""

    def holds(answer) -> bool:
        engines = [runtime["engine"] for runtime in answer["runtimes"]]
        return len(engines) == 2 and all(version in (engine or "") if version else not engine for engine in engines)

    await until_served(f"{consortium.urls[3]}/v1/info", holds)


async def test_no_task_is_lost_nobody_is_fined_and_tasks_that_wait_say_why(newer: Installation, tmp_path: Path) -> None:
    assert not any(NEWER in engine for engine in engine_ids().values()), "name a version that is not installed"
    async with founded(THIS, tmp_path / "run", SCENARIO) as consortium:
        last = consortium.urls[3]

        async def move(number: int) -> None:
            await consortium.stop(number)
            await consortium.start({number: newer})
            await until_served(f"{consortium.urls[number]}/v1/servers/{number}", lambda answer: NEWER in str(answer))

        await consortium.start(dict.fromkeys(NODES, THIS))
        load = Load(consortium.nodes)
        await load.goes_on()

        await move(0)  # three are left with the old engine, which is enough
        await load.goes_on()
        why = json.loads(await asyncio.to_thread(THIS.run, "ledger", "why", "--node", last, "--json"))
        assert [line[:7] for line in why["engines"]] == ["node 0:"]

        await move(1)  # two and two
        await until_counting(consortium, None)
        user = wallet()
        async with AsyncClient(consortium.urls[::-1], user) as edge:
            program = asyncio.create_task(edge.run(Program(binary(EXITS_WITH_0), verify=True, deadline=1_800)))

            def both_runtimes_wait(answer) -> bool:
                assert not program.done(), program.result()
                waiting = [task for task in answer["items"] if "too few servers could audit" in task["why"]]
                return {task["offer"]["long"]["runtime"] for task in waiting} == {"", "wasi"}

            await until_served(f"{last}/v1/tasks?state=OPEN", both_runtimes_wait)

            await move(2)
            await until_counting(consortium, NEWER)
            result = await program
            assert (result.exit_status, set(result.servers) <= {0, 1, 2}) == (0, True)
            await edge.finish(result.ticket.task)

        await move(3)
        await load.goes_on()
        fleet = await load.end()
        assert {(record.state, record.verified) for record in fleet.records} == {("SETTLED", True)}
        addresses = [*fleet.addresses, "0x" + user.address.hex()]
        verdicts = await consortium.check(msgspec.structs.replace(fleet, addresses=addresses))
        assert [verdict for verdict in verdicts if verdict.penalties] == []
