"""The format of files is the one in protocol.md, and no key and nonce ever seal two plaintexts."""

import re
from hashlib import sha256
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.crypto.files import FileCipher, SealedBytes
from edgora.crypto.seal import MAX_SEALED_OCTETS, Tampered, salted_digest
from edgora.wire.errors import WireError
from edgora.wire.tasks.files import Manifest

KEY = bytes(range(32))


def test_the_example_of_the_protocol() -> None:
    page = (Path(__file__).parents[3] / "docs/protocol.md").read_text()
    example = re.search(r"are the chunk `(\w+)`,\sand the id is `(\w+)`", page)
    assert example is not None
    file = SealedBytes(b"hello", KEY)
    assert (file.chunk(0).hex(), file.manifest.id.hex()) == example.groups()


@given(st.lists(st.tuples(st.integers(0, 3), st.binary(max_size=3)), unique=True, min_size=2))
def test_other_bytes_or_another_place_get_another_nonce(chunks: list[tuple[int, bytes]]) -> None:
    cipher = FileCipher(KEY)
    sealed = [cipher.seal(*chunk) for chunk in chunks]
    assert len({chunk[:12] for chunk in sealed}) == len(chunks)
    assert sealed == [FileCipher(KEY).seal(*chunk) for chunk in chunks], "which is how an upload goes on"
    assert [(index, cipher.open(index, chunk)) for (index, _), chunk in zip(chunks, sealed, strict=True)] == chunks


def test_a_chunk_opens_only_in_its_place_and_with_its_key() -> None:
    chunk = FileCipher(KEY).seal(1, b"hello")
    for key, index, data in ((KEY, 2, chunk), (bytes(32), 1, chunk), (KEY, 1, chunk[:-1]), (KEY, 1, b"")):
        with pytest.raises(Tampered):
            FileCipher(key).open(index, data)


@pytest.mark.parametrize(
    "packed",
    [b"", b"\x02" + bytes(8), bytes(9) + bytes(32), b"\0" + (2**20 + 1).to_bytes(8) + bytes(32), b"\0" + b"\xff" * 8],
    ids=["empty", "unknown kind", "a hash too many", "a hash too few", "huge"],
)
def test_what_is_no_manifest(packed: bytes) -> None:
    with pytest.raises(WireError):
        Manifest.unpack(packed)


def test_the_hash_of_a_large_output_does_not_pass_for_that_output() -> None:
    output = bytes(MAX_SEALED_OCTETS + 1)
    assert salted_digest(KEY, 0, output) != salted_digest(KEY, 0, sha256(output).digest())


def test_a_cipher_that_has_sealed_before_seals_like_a_new_one() -> None:
    used = FileCipher(bytes(32))
    used.hashes(3, b"first")
    for plaintext in (b"first", b"other", b"other", b"first", b""):
        assert used.seal(3, plaintext) == FileCipher(bytes(32)).seal(3, plaintext)
