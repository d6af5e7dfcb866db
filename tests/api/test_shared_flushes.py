"""Small uploads that come together share a flush, and none is confirmed unless that has worked."""

import asyncio
import errno

from api.world import Platform
from edgora.adapters.disk import blob_files
from edgora.ports.blobs import StorageArea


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
