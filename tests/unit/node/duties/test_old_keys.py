"""A sealing key that was replaced is deleted when no input needs it, and not before."""

import errno
import os
import secrets
from pathlib import Path
from types import SimpleNamespace

import pytest

from api.devices import sealing_key
from edgora.adapters.disk.blob_files import MAX_ROW_OCTETS, BlobFiles
from edgora.crypto.seal import Context, seal
from edgora.node.data.content_keys import ContentKeys
from edgora.node.duties.old_keys import OldKeyCleanup
from edgora.ports.blobs import StorageArea

NEW, OLD = b"new" * 11, b"old" * 11
HOUR_MS = 3_600_000
INPUT = bytes(32)


def read_only(_: Path) -> None:
    raise OSError(errno.EROFS, os.strerror(errno.EROFS))


async def test_an_old_key_goes_when_no_input_needs_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own, old = sealing_key("server 0"), sealing_key("server 1")
    file, kept = tmp_path / "sealing.pem", tmp_path / "sealing.1.pem"
    file.write_bytes(own.to_pem())
    kept.write_bytes(old.to_pem())
    clock = SimpleNamespace(now=0, now_ms=lambda: clock.now)
    member = SimpleNamespace(clock=clock, own_record=SimpleNamespace(meta_hash=OLD))
    keys, blobs = ContentKeys(own, [old]), BlobFiles(tmp_path)
    duty = OldKeyCleanup(member, keys, blobs, file, NEW)

    async def stays_after(hours: int) -> bool:
        clock.now = hours * HOUR_MS
        await duty.delete_unused()
        assert kept.exists() == bool(keys.retired)
        return kept.exists()

    assert await stays_after(9), "the ledger has certified no other"
    member.own_record.meta_hash = NEW
    envelope, content = seal(
        b"input", [old.public], Context(1, bytes(32), bytes(20), 1, bytes(32)), secrets.token_bytes
    )
    await keys.unwrap(SimpleNamespace(envelope=envelope, offer=SimpleNamespace(key_commit=content.commit)))
    assert await stays_after(10), "an input was sealed to it just now"
    blobs.put(StorageArea.INPUTS, INPUT, bytes(MAX_ROW_OCTETS + 1))  # a file, whose time can be set
    os.utime(tmp_path / StorageArea.INPUTS / INPUT.hex(), (9 * 3600, 9 * 3600))
    assert await stays_after(12), "an input from that time is stored"
    blobs.delete(StorageArea.INPUTS, INPUT)
    with monkeypatch.context() as disk:
        disk.setattr(Path, "unlink", read_only)
        assert await stays_after(13)
        assert "sealing.1.pem is not needed any more, and cannot be deleted: Read-only" in duty.says
    assert not await stays_after(14)
    assert file.exists()
