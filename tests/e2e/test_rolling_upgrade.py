"""Servers of 0.10.0 come to this release, one after the other and back, and tasks go on (upgrades.md)."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from e2e import last_release
from e2e.node_by_node import NODES, THIS, Consortium, Installation, Load, founded, with_earlier_wasmtime
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.net.loopback import free_port
from edgora.kernels.images import photo
from edgora.wire.versions import NEWEST_VERSION
from support.platforms.embedded import Embedded
from support.platforms.waiting import until_served

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")]

SCENARIO = {
    "market.batch_ms": 3_000,
    "market.margin_ms": 20_000,
    "market.audit_bps": 10_000,  # each release computes again what the other one did
    "consensus.checkpoint_every": 8,  # and gets snapshots from it, because the blocks are gone
    "consensus.block_gap_ms": 250,  # nine processes share a busy machine with other tests
    "consensus.timeout_ms": 4_000,
    "servers": [{"speed": 2_000_000, "x_m": 100 * number} for number in NODES],
}


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> Installation:
    return last_release.install(tmp_path_factory.mktemp("release"))


async def approve(consortium: Consortium, by: Installation, version: int) -> None:
    """Return once the newest rules of that installation, which have this version, hold on all nodes."""
    for plan in consortium.plans:
        await asyncio.to_thread(by.run, "consortium", "upgrade", f"--home={plan.home}")
    for url in consortium.urls:
        await until_served(f"{url}/v1/info", lambda answer: answer["rules"]["version"] == version)


async def test_servers_are_upgraded_one_after_the_other_while_tasks_go_on(
    earlier: Installation, tmp_path: Path
) -> None:
    """A consortium of 0.10.0 may follow version 10 or 11 of the rules, so both releases work together under each."""
    upgraded = with_earlier_wasmtime(tmp_path / "wasmtime")
    async with founded(last_release.founder(earlier, 10), tmp_path / "run", SCENARIO) as consortium:
        await consortium.start(dict.fromkeys(NODES, earlier))
        load = Load(consortium.nodes)
        await load.goes_on()
        for number in (0, 2, 3, 1):
            await consortium.stop(number)
            await load.goes_on()
            if number == 1:  # it is ready only once 2 or 3 has found its new link
                plan, link = consortium.plans[1], f"127.0.0.1:{free_port()}"
                THIS.run("keys", "move", f"--home={plan.home}", f"--url={consortium.urls[1]}", f"--links={link}")
                consortium.plans = [replace(p, link_bind=link) if p is plan else p for p in consortium.plans]
            await consortium.start({number: upgraded})
            await load.goes_on(paid=number == 0)  # when nodes of both releases settle together
            if number == 2:
                await approve(consortium, earlier, 11)

        for number in (2, 3):  # undone, on homes that this release has used. Each block then needs one of the two
            await consortium.stop(number)
            await consortium.start({number: earlier})
            await until_served(f"{consortium.urls[number]}/readyz?voting=true")
            await load.goes_on(paid=number == 3)
        for number in (2, 3):
            await consortium.stop(number)
            await consortium.start({number: upgraded})
            await load.goes_on()

        await approve(consortium, upgraded, NEWEST_VERSION)
        await load.goes_on()
        await consortium.check(await load.end())


@pytest.fixture(scope="module")
def todays_platform() -> Iterator[Embedded]:
    """Servers that sell their processor."""
    with Embedded("market.audit_bps=10000") as platform:
        yield platform


def test_a_released_client_is_served_by_a_consortium_founded_today(
    earlier: Installation, todays_platform: Embedded, tmp_path: Path
) -> None:
    def edgora(*arguments: str) -> dict:
        return json.loads(earlier.run(*arguments, "--json", EDGORA_HOME=str(tmp_path)))

    picture, proof = tmp_path / "photo.png", str(tmp_path / "proof.json")
    picture.write_bytes(photo())
    node = ("--node", todays_platform.urls[0])
    done = edgora(
        "submit", str(picture), "--kernel=sobel", f"--out={tmp_path}/out.png", "--proof", proof, "--settled", *node
    )
    assert (done["code"], done["state"]) == ("OK", "SETTLED")
    assert edgora("verify", proof, "--genesis-id", todays_platform.genesis_id)["ok"]
    checked = edgora("submit", str(picture), "--kernel=sobel", f"--out={tmp_path}/checked.png", "--verify", *node)
    assert checked["code"] == "OK"
    assert (tmp_path / "checked.png").read_bytes() == (tmp_path / "out.png").read_bytes()
    assert done["task"] in json.dumps(edgora("top", *node)), "it reads servers, rounds and other people's tasks"
