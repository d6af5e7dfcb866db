"""Users' data leaves the ledger its part of a node's disk."""

import asyncio
import errno
import io
import random
import re
from types import SimpleNamespace

import pytest

from edgora.lab.chaos.programs import copy_program
from edgora.node.api.middleware.traffic import BodyRule, TrafficLimits
from edgora.node.data.storage import DISK_RESERVE, LEDGER_RESERVE
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import NoSpace
from support.platforms.embedded import spin
from virtual import Virtual
from virtual.test_gateway import wait_until_ordered
from virtual.test_gateway_jobs import ASYNC, MATMUL, keyed, product


@pytest.mark.slow
def test_full_nodes_drop_what_they_do_not_owe_then_refuse_and_sell_nothing(monkeypatch):
    free = [2**40]
    monkeypatch.setattr("edgora.adapters.disk.chunk_files.ChunkFiles.free_bytes", lambda _: free[0])
    with Virtual() as platform, platform.gateway() as http:

        def stored(area):
            return sum(len(list(node._data.storage.blobs.all(area))) for node in platform.simulated.nodes)

        def capacities():
            return [server["advert"]["capacity"] for server in platform.get("/v1/servers").json()["items"]]

        task = http.post(MATMUL, content=product(1)).headers["Edgora-Task"]
        platform.until(lambda: platform.get(f"/v1/tasks/{task}").json()["state"] == "SETTLED")
        results, before = stored(StorageArea.RESULTS), capacities()
        inputs = stored(StorageArea.INPUTS)
        free[0] = DISK_RESERVE // 2
        answer = http.post(MATMUL, content=product(2), headers=keyed("a"))
        assert (answer.status_code, "disk is full" in answer.text) == (507, True), answer.text
        assert stored(StorageArea.INPUTS) < inputs, "a node that was asked for room has dropped its copy"
        assert stored(StorageArea.RESULTS) == results
        platform.until(lambda: max(capacities()) <= 1)
        free[0] = 2**40
        platform.until(lambda: capacities() == before)
        assert http.post(MATMUL, content=product(2), headers=keyed("a")).json()["c"] == [[6.0]]


def test_a_full_node_keeps_the_input_of_an_unfinished_task(monkeypatch):
    free = [2**40]
    monkeypatch.setattr("edgora.adapters.disk.chunk_files.ChunkFiles.free_bytes", lambda _: free[0])
    with Virtual() as platform, platform.gateway() as http, platform.runs_held():

        def inputs():
            stores = (node._data.storage.blobs for node in platform.simulated.nodes)
            return {(server, blob.key) for server, blobs in enumerate(stores) for blob in blobs.all(StorageArea.INPUTS)}

        wait_until_ordered(http, http.post(MATMUL, content=product(1), headers=ASYNC).json())
        owed = inputs()
        free[0] = DISK_RESERVE - 1
        for node in platform.simulated.nodes:
            with pytest.raises(NoSpace):
                platform.run(node._data.bulk.store_upload(StorageArea.INPUTS, bytes(32), b"more", "a stranger"))
        assert set() < owed <= inputs()


def test_inputs_that_can_be_dropped_count_as_room(monkeypatch):
    free = [2**40]
    monkeypatch.setattr("edgora.adapters.disk.chunk_files.ChunkFiles.free_bytes", lambda _: free[0])
    with Virtual() as platform, platform.client() as edge:
        edge.finish(edge.compute(spin()).task)

        def trouble_with(free_bytes):
            free[0] = free_bytes
            platform.sleep(5)
            return platform.get("/v1/status").json()["sales_trouble"]

        assert trouble_with(DISK_RESERVE - 1) == ""
        assert "its disk has less than 256 MiB free" in trouble_with(DISK_RESERVE - 2**20)


@pytest.mark.parametrize(("number", "status"), [(errno.ENOSPC, 507), (errno.EDQUOT, 507), (errno.EIO, 500)])
def test_only_a_write_that_lacks_room_is_answered_with_507(monkeypatch, number, status):
    def fail(*_, **__):
        raise OSError(number, "the disk says no")

    wasm = spin().module
    with Virtual() as platform:
        monkeypatch.setattr(platform.simulated.nodes[0]._data.storage.blobs, "put", fail)
        answer = platform.run(platform.simulated.clients[0].put(f"/v1/modules/0x{keccak(wasm).hex()}", content=wasm))
        assert answer.status_code == status, answer.text


@pytest.mark.slow
def test_a_full_node_keeps_a_paid_result_that_travels_as_a_file(monkeypatch, tmp_path):
    free = [2**40]
    monkeypatch.setattr("edgora.adapters.disk.chunk_files.ChunkFiles.free_bytes", lambda _: free[0])
    (file := tmp_path / "data").write_bytes(random.Random(0).randbytes(3 * 2**20))
    with Virtual() as platform, platform.client(platform.funded(10**17)) as edge:
        result = edge.run(copy_program(file, output_bytes=3 * 2**20 + 8)).check()
        edge.finish(result.task)
        free[0] = DISK_RESERVE - 20 * 2**20
        platform.sleep(400)
        assert edge.deliver(result.ticket).output == result.delivery.output


@pytest.mark.parametrize("free_bytes", [LEDGER_RESERVE + 2**20, 2**40])
def test_a_large_upload_on_its_way_leaves_the_ledger_its_reserve(monkeypatch, tmp_path, free_bytes):
    class Full(io.BytesIO):
        def write(self, _):
            assert free_bytes == 2**40, "the declared size does not fit"
            raise OSError(errno.ENOSPC, "No space left on device")

    async def receive():
        return {"type": "http.request", "body": bytes(2**21)}

    async def upload():
        limits = TrafficLimits([BodyRule(re.compile("/up"), 2**22, 1)], 2**10, 2**30, tmp_path)
        scope = {"path": "/up", "headers": [(b"content-length", b"%d" % 2**21)]}
        async with limits.read_body(scope, receive, SimpleNamespace(account=None, owner="me", address="me")):
            pass

    monkeypatch.setattr("edgora.node.api.middleware.traffic.TemporaryFile", lambda **_: Full())
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=free_bytes))
    with pytest.raises(NoSpace):
        asyncio.run(upload())
