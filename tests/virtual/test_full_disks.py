"""Users' data leaves the ledger its part of a node's disk."""

import errno

import pytest

from edgora.node.data.storage import DISK_RESERVE
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import NoSpace
from support.platforms.embedded import spin
from virtual import Virtual
from virtual.test_gateway import wait_until_ordered
from virtual.test_gateway_jobs import ASYNC, MATMUL, keyed, product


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
