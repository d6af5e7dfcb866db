"""A client is killed among 200 concurrent calls. Started again, it pays for each of them once."""

import asyncio
import json
import os
import signal
import sys
from asyncio.subprocess import PIPE

import httpx2
import pytest
from rich.console import Console

from edgora.deploy.scenario import load
from edgora.lab.benchmarks.nodes import node_processes
from embedded import wallet
from python_runtime import INSTALL_S, python_offered
from sizes import sized

PROGRAM = """
import asyncio, os, signal, sys
from edgora import AsyncClient

def square(n):
    return n * n

async def main(killed_after):
    async with AsyncClient() as edge:
        await edge.call(abs, 0)
        calls = [asyncio.ensure_future(edge.call(square, n)) for n in range(200)]
        for done, call in enumerate(asyncio.as_completed(calls), 1):
            await call
            if done == killed_after:
                os.kill(os.getpid(), signal.SIGKILL)
        print([call.result() for call in calls])

asyncio.run(main(int(sys.argv[1])))
"""


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
async def test_a_killed_client_pays_for_each_call_once(tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)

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
        async with httpx2.AsyncClient(trust_env=False) as http:
            pages = [await http.get(f"{url}/v1/tasks?ue=0x{keys.address.hex()}&limit=200") for url in urls]
        return max(sum((task["result"] or {}).get("fuel_used", 0) for task in page.json()["items"]) for page in pages)

    with python_offered():
        async with node_processes(load(None, ["market.audit_bps=0"]), Console(quiet=True), allocators=False) as nodes:
            urls = list(nodes.urls.values())
            undisturbed = await fuel_of(0)
            assert undisturbed > 0
            for kills in sized([(1, 60, 0)], [(1, 0), (60, 150, 0)]):
                assert await fuel_of(*kills) == pytest.approx(undisturbed, abs=undisturbed / 400)
