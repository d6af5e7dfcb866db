"""Small uploads that come together share a flush, and none is confirmed unless that has worked."""

import asyncio
import errno

import pytest

from api.world import Platform
from edgora.adapters.disk import blob_files
from edgora.ports.blobs import StorageArea
from edgora.wire.errors import EdgoraError


async def test_uploads_share_a_flush_and_its_failure(monkeypatch):
    def transaction(connection, *, durable):
        flushes.append(durable)
        if is_full:
            raise OSError(errno.ENOSPC, "full")
        return real(connection, durable=durable)

    async def upload_all():
        flushes.clear()
        return {answer.status_code for answer in await asyncio.gather(*(draft.upload() for draft in drafts))}

    async with Platform() as platform:
        ue, flushes, real = await platform.funded_ue(), [], blob_files._Connection.transaction
        drafts = [ue.sealed() for _ in range(16)]
        monkeypatch.setattr(blob_files._Connection, "transaction", transaction)
        is_full = True
        assert min(await upload_all()) >= 500
        is_full = False
        assert await upload_all() == {201}
        assert 1 <= sum(flushes) <= 4
        assert all(platform.blobs(0).has(StorageArea.INPUTS, draft.id) for draft in drafts)


async def test_a_failed_second_write_leaves_the_first_readable(monkeypatch):
    def fail(*_, **__):
        raise OSError(errno.ENOSPC, "full")

    async with Platform() as platform:
        bulk, key = platform.nodes[0]._data.bulk, bytes(32)
        await bulk.put(StorageArea.RESULTS, key, b"held", owner=bytes(20))
        monkeypatch.setattr(blob_files._Connection, "transaction", fail)
        with pytest.raises((OSError, EdgoraError)):
            await bulk.put(StorageArea.RESULTS, key, b"held", owner=bytes(20))
        monkeypatch.undo()
        assert await bulk.get(StorageArea.RESULTS, key) == b"held"
