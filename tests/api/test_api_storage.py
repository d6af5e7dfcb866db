"""Who may store how much: a flood of strangers' uploads takes their own small room, and nothing from users."""

import asyncio

import pytest

from api.devices import TestUe
from api.world import Platform
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.node.host.settings import LimitSettings
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import MAX_INPUT, MAX_MODULE

pytestmark = pytest.mark.asyncio(loop_scope="module")
KIB = 1024
LIMITS = LimitSettings.model_construct(
    tx_per_s=10**6, tx_burst=10**6, requests_per_s=10**6, request_burst=10**6, disk_octets=10 * KIB**2
)
"""Smaller than a node would start with, to be full soon: 4 MiB of inputs, 256 KiB of them for strangers; 1 MiB of modules, 64 KiB of them for strangers."""


def module(number: int, octets: int = 16 * KIB) -> bytes:
    """The test's module with a custom section of this size."""
    body = b"\4fill" + number.to_bytes(4, "big") * (octets // 4)
    length = bytes((len(body) >> shift & 127 | 128) for shift in (0, 7, 14)) + bytes((len(body) >> 21,))
    return bytes(WASM) + b"\0" + length + body


async def test_strangers_fill_their_own_room_only() -> None:
    async with Platform(limits=LIMITS) as platform:
        ue, client, blobs = await platform.funded_ue(), platform.clients[0], platform.blobs(0)
        kept = ue.sealed(data=b"x" * 40 * KIB)
        assert (await kept.upload(signed=True)).status_code == 201
        unsigned = ue.sealed(data=b"y" * 40 * KIB)
        stored = (await unsigned.upload()).json()["stored"]
        assert (await unsigned.post(stored)).status_code == 202, "as clients of earlier releases do"

        stranger = TestUe(platform, "stranger")
        for number in range(20):
            assert (await stranger.sealed(data=b"z" * 40 * KIB).upload()).status_code == 201
            wasm = module(number)
            assert (await client.put(f"/v1/modules/0x{keccak(wasm).hex()}", content=wasm)).status_code == 201

        inputs = {stored.key: stored.octets for stored in blobs.all(StorageArea.INPUTS)}
        assert {kept.id, unsigned.id} <= inputs.keys(), "of an account, and of a task on the ledger"
        assert sum(inputs.values()) < (2 * 41 + 256) * KIB
        modules = {stored.key: stored.octets for stored in blobs.all(StorageArea.MODULES)}
        assert keccak(WASM) in modules, "a task needs it"
        assert sum(modules.values()) < (1 + 64) * KIB
        await platform.until(lambda: platform.state("0x" + unsigned.id.hex()) == "SETTLED")


@pytest.mark.slow
async def test_the_least_limits_have_room_for_a_strangers_largest_task() -> None:
    known = LimitSettings.model_json_schema()["properties"]
    least = LimitSettings(**{name: known[name]["minimum"] for name in ("disk_octets", "traffic_octets")})
    async with Platform(limits=least) as platform:
        draft = (await platform.funded_ue()).sealed(data=b"x" * (MAX_INPUT - KIB))
        uploaded = await draft.upload()
        assert uploaded.status_code == 201, uploaded.text
        wasm = module(1, MAX_MODULE - KIB)
        assert (await platform.clients[0].put(f"/v1/modules/0x{keccak(wasm).hex()}", content=wasm)).status_code == 201


async def test_a_module_that_is_gone_is_fetched_again() -> None:
    async with Platform(limits=LIMITS) as platform:
        ue = await platform.funded_ue()
        for blobs in map(platform.blobs, range(1, 4)):
            blobs.delete(StorageArea.MODULES, keccak(WASM))
        tasks = [await ue.submit() for _ in range(6)]
        await platform.until(lambda: all(platform.state(task) == "SETTLED" for task in tasks))


async def test_a_result_comes_once_however_many_ask_for_it() -> None:
    async with Platform() as platform:
        task = await (await platform.funded_ue()).submit()
        await platform.until(lambda: all(platform.state(task, node) == "SETTLED" for node in range(4)))
        away = next(i for i in range(4) if not platform.blobs(i).has(StorageArea.RESULTS, bytes.fromhex(task[2:])))
        asked: list[int] = []
        call = platform.consensus[away].call

        async def counted(server: int, request: bytes, timeout_ms: int) -> bytes:
            asked.append(server)
            return await call(server, request, timeout_ms)

        platform.consensus[away].call = counted
        results = [platform.clients[away].get(f"/v1/tasks/{task}/result") for _ in range(9)]
        assert {answer.status_code for answer in await asyncio.gather(*results)} == {200}
        assert len(asked) == 1
