"""A consortium moves to another wasmtime, one node at a time, while tasks run and all are audited (upgrades.md)."""

import asyncio
import json
from importlib.metadata import version
from pathlib import Path

import msgspec
import pytest

from e2e.node_by_node import EARLIER_WASMTIME, NODES, THIS, Consortium, Load, founded, with_earlier_wasmtime
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.client import AsyncClient, Program
from support.platforms.embedded import binary, wallet
from support.platforms.waiting import until_served

pytestmark = [
    pytest.mark.needs("minutes for a second installation and four restarts under load"),
    pytest.mark.timeout(400),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]

NEWER = version("wasmtime")
SCENARIO = {
    "market.batch_ms": 1_000,
    "market.audit_bps": 10_000,
    "consensus.timeout_ms": 4_000,  # nine processes share a busy machine with other tests
}
EXITS_WITH_0 = '(module (memory (export "memory") 1) (func (export "_start")))'


async def until_counting(consortium: Consortium, wanted: str | None) -> None:
    """Return once engines of this version count for both runtimes, or none does."""

    def holds(answer) -> bool:
        engines = [runtime["engine"] for runtime in answer["runtimes"]]
        return len(engines) == 2 and all(wanted in (engine or "") if wanted else not engine for engine in engines)

    await until_served(f"{consortium.urls[3]}/v1/info", holds)


async def test_no_task_is_lost_nobody_is_fined_and_tasks_that_wait_say_why(tmp_path: Path) -> None:
    assert NEWER != EARLIER_WASMTIME
    earlier = with_earlier_wasmtime(tmp_path / "wasmtime")
    async with founded(earlier, tmp_path / "run", SCENARIO) as consortium:
        last = consortium.urls[3]

        async def move(number: int) -> None:
            await consortium.stop(number)
            await consortium.start({number: THIS})
            await until_served(f"{consortium.urls[number]}/v1/servers/{number}", lambda answer: NEWER in str(answer))

        await consortium.start(dict.fromkeys(NODES, earlier))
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
