"""Hashes are the same with either library."""

import subprocess
import sys

from edgora.wire.encoding.hashing import keccak

OF_NOTHING = "c5d2460186f7233c927e7db2dcc703c0e500b653ca82273b7bfad8045d85a470"


def test_without_sha3_another_library_hashes_alike() -> None:
    program = "import sys; sys.modules['sha3'] = None; from edgora.wire.encoding.hashing import keccak as h; print(h(b'').hex(), h(b'x').hex())"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.split() == [OF_NOTHING, keccak(b"x").hex()]
    assert keccak(b"").hex() == OF_NOTHING
