"""Channels on a live platform: nodes as processes, real sockets, the blocking client, JavaScript, and stakes in the contract."""

import asyncio
import os
import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
import pytest_asyncio

from e2e.test_trust_live import platform, stakes
from edgora import Client, Refused, Untrusted
from edgora.deploy.launch.supervise import lie_file
from integration.test_js_programs import COPY
from integration.test_js_tasks import ROOT, install_package, node
from support.platforms.embedded import binary
from support.platforms.waiting import eventually, until_served
from support.runtimes.python_runtime import INSTALL_S, python_offered

pytestmark = [pytest.mark.timeout(INSTALL_S), pytest.mark.asyncio(loop_scope="module")]
PUZZLE = "hashpuzzle"


def blocks_of(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


def run_manual(urls, folder):
    runpy.run_path(str(ROOT / "examples/video/commute.py"))["write_clip"](folder / "clip.avi", frames=2)
    (folder / "manual.py").write_text("\n".join(blocks_of("docs/channels.md", "python")))
    env = {**os.environ, "EDGORA_NODE": " ".join(urls), "EDGORA_HOME": str(folder / "home")}
    lines = subprocess.check_output([sys.executable, "manual.py"], cwd=folder, env=env, text=True).splitlines()
    assert lines == "".join(blocks_of("docs/channels.md", "text")).splitlines()
    subprocess.check_call([Path(sys.executable).with_name("edgora"), "verify", "proof.json"], cwd=folder, env=env)


def doubt(urls, lie):
    lie.write_text("false_result")
    with Client(urls) as edge, edge.channel(PUZZLE, source=2) as near:
        near({})
        lie.unlink()
        with pytest.raises(Untrusted, match=r"server 2 .* it is fined"):
            near.audit()
        near.close(is_interrupted=True)


def go_on_through_a_kill(urls, kill):
    with Client(urls) as edge:
        right = edge.run(PUZZLE).output
        with edge.channel(PUZZLE) as near:
            answers = [near({}) for _ in range(5)]
            under_way = [near.submit({}) for _ in range(20)]
            kill(killed := near.server)
            answers += [answer.result() for answer in under_way] + [near({})]
        assert [answer.output for answer in answers] == [right] * 26
        assert near.server != killed
        paid = [pack for pack in map(edge.finish, near.tasks) if pack.state == "SETTLED"]
        assert sum(pack.result.fuel_used for pack in paid) == sum(answer.fuel_used for answer in answers)
        assert sum(int(pack.amount) for pack in paid) == near.cost
        with pytest.raises(Refused, match="closed"):
            near({})


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    return tmp_path_factory.mktemp("channels")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes(run):
    with python_offered():
        async with platform(run, "market.batch_ms=1000") as (running, _):
            yield running


async def test_javascript_has_channels(nodes, run, tmp_path):
    (tmp_path / "project").mkdir()
    folder = install_package(tmp_path / "project")
    (folder / "copy.wasm").write_bytes(binary(COPY))
    (folder / "channels.test.mjs").write_text((ROOT / "tests/integration/js/channels.test.mjs").read_text())
    before = await stakes(nodes)
    pids = " ".join(str(process.pid) for process in nodes.halves(1).values())
    given = {"NODES": " ".join(nodes.urls.values()), "LIE_OF_3": str(lie_file(run / "node3")), "PIDS_OF_1": pids}
    try:
        await asyncio.to_thread(node, "channels.test.mjs", folder=folder, **given)
    finally:  # the next test kills another node
        await nodes.kill(1)
        await nodes.restart(1)
    await until_served(f"{nodes.urls[0]}/v1/servers/3", lambda server: server["reputation"]["disputed"] == 1)

    async def has_paid_its_fine():
        return (await stakes(nodes))[3] < before[3]

    await eventually(has_paid_its_fine)


async def test_the_manual_runs_a_liar_is_fined_and_a_channel_survives_the_kill_of_its_server(nodes, run, tmp_path):
    urls, before, loop = list(nodes.urls.values()), await stakes(nodes), asyncio.get_running_loop()
    await asyncio.to_thread(run_manual, urls, tmp_path)

    await asyncio.to_thread(doubt, [*urls[2:], *urls[:2]], lie_file(run / "node2"))

    def kill(server):
        asyncio.run_coroutine_threadsafe(nodes.kill(server), loop).result()

    await asyncio.to_thread(go_on_through_a_kill, urls, kill)
    after = await stakes(nodes)
    assert after.pop(2) < before.pop(2)
    assert after == before
