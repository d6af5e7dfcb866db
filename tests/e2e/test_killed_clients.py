"""A client that is killed and started again pays for no seeded call or item twice.

The map also loses a server, so it comes last.
"""

import asyncio
import json
import os
import signal
import sys
from asyncio.subprocess import PIPE
from collections import Counter
from pathlib import Path

import pytest
import pytest_asyncio
from rich.console import Console

from edgora import AsyncClient, Journal
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from support.platforms import web
from support.platforms.embedded import wallet
from support.platforms.waiting import catch_up
from support.plugins.sizes import sized
from support.runtimes.python_runtime import INSTALL_S, python_offered

pytestmark = [pytest.mark.timeout(INSTALL_S), pytest.mark.asyncio(loop_scope="module")]

CALLS = """
import asyncio, os, signal, sys
from edgora import AsyncClient

def square(n):
    return n * n

async def main(killed_after):
    async with AsyncClient() as edge:
        await edge.call(abs, 0, seed=1)
        calls = [asyncio.ensure_future(edge.call(square, n, seed=1)) for n in range(200)]
        for done, call in enumerate(asyncio.as_completed(calls), 1):
            await call
            if done == killed_after:
                os.kill(os.getpid(), signal.SIGKILL)
        print([call.result() for call in calls])

asyncio.run(main(int(sys.argv[1])))
"""
ITEMS = 16
MAP = f"""
import sys
from edgora import Client

def slow_square(n):
    return sum(n for _ in range(2_000_000)) // 2_000_000 * n

with Client() as edge:
    results = edge.map(slow_square, range({ITEMS}), proof="proof")
    for square in results:
        print(square, flush=True)
        if square == 9:
            sys.stdin.read()  # the first run is killed here
    print(results.progress.cost, flush=True)
"""


def units_of(fields: dict) -> range:
    start, count = map(int, fields["units"].split(":")[:2])
    return range(start, start + count)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes():
    with python_offered():
        async with node_processes(load(None, ["market.audit_bps=0"]), Console(quiet=True), allocators=False) as running:
            yield running


async def test_a_killed_client_pays_for_each_call_once(nodes, tmp_path):
    (tmp_path / "program.py").write_text(CALLS)

    async def fuel_of(*kills):
        """Run the program once for each number, as a new user. Return the fuel that the ledger has of that user."""
        (home := tmp_path / str(kills)).mkdir()
        (keys := wallet()).save(home / "ue.key")
        environment = {**os.environ, "EDGORA_HOME": str(home), "EDGORA_NODE": " ".join(urls)}
        for after in kills:
            words = sys.executable, "program.py", str(after)
            client = await asyncio.create_subprocess_exec(*words, cwd=tmp_path, env=environment, stdout=PIPE)
            printed, _ = await client.communicate()
            assert client.returncode == (-signal.SIGKILL if after else 0)
        assert json.loads(printed) == [n * n for n in range(200)]
        await asyncio.to_thread(catch_up, urls)
        tasks = web.get(f"{urls[0]}/v1/tasks?ue=0x{keys.address.hex()}&limit=200").json()["items"]
        return sum((task["result"] or {}).get("fuel_used", 0) for task in tasks)

    urls = list(nodes.urls.values())
    undisturbed = await fuel_of(0)
    assert undisturbed > 0
    for kills in sized([(1, 60, 0)], [(1, 0), (60, 150, 0)]):
        assert await fuel_of(*kills) == pytest.approx(undisturbed, abs=undisturbed / 400)


async def test_every_item_is_delivered_once_and_nothing_is_paid_twice(nodes, tmp_path: Path) -> None:
    keys = wallet()
    keys.save(tmp_path / "ue.key")
    (tmp_path / "program.py").write_text(MAP)
    journal = Journal(tmp_path / "ue.journal")
    urls = list(nodes.urls.values())
    environment = {**os.environ, "EDGORA_HOME": str(tmp_path), "EDGORA_NODE": " ".join(urls)}

    def start(*arguments: str):
        return asyncio.create_subprocess_exec(*arguments, cwd=tmp_path, env=environment, stdin=PIPE, stdout=PIPE)

    async with AsyncClient(urls, keys) as watcher:
        first = await start(sys.executable, "program.py")
        try:
            victim = None
            while victim is None:  # one that is computing for the map
                assert first.returncode is None
                running = [task for task, fields in journal.tasks().items() if fields["stage"] == "accepted"]
                states = await asyncio.gather(*map(watcher.task, running), asyncio.sleep(0.05))
                victim = next((s.executor for s in states[:-1] if s.state == "ASSIGNED"), None)
            await nodes.kill(victim)
            printed = [await first.stdout.readline() for _ in range(4)]
        finally:
            first.kill()
            await first.wait()
        assert list(map(int, printed)) == [0, 1, 4, 9]
        done = {task for task, fields in journal.tasks().items() if "most" in fields and units_of(fields)}
        before = set(journal.tasks())
        assert len(done) > 0

        second = await start(sys.executable, "program.py")
        second.stdin.close()
        printed, _ = await second.communicate()
        assert second.returncode == 0
        *squares, cost = map(int, printed.split())
        assert squares == [n * n for n in range(ITEMS)]

        entries = journal.tasks()
        results = {task: units_of(fields) for task, fields in entries.items() if "most" in fields}
        assert Counter(unit for units in results.values() for unit in units) == Counter(range(ITEMS))
        assert all(results[task] for task in done), "what was done before the kill is what counts"
        again = [units_of(fields) for task, fields in entries.items() if task not in before]
        assert not {unit for units in again for unit in units} & {u for task in done for u in results[task]}
        # The ledger charges for the tasks whose results count, and for the losers that the map has shown.
        states = {task: await watcher.task(task) for task in results}
        assert 0 < sum(int(state.cost or 0) for state in states.values()) <= cost
    verify = await start(str(Path(sys.executable).with_name("edgora")), "verify", "proof")
    assert f"each of {ITEMS} has one result".encode() in (await verify.communicate())[0]
    assert verify.returncode == 0
