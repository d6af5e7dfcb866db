"""The job folders of a gateway and of an allocator, as each release since 74022987 wrote them.

The gateway has play money, the upload shout.wasm, and three jobs with the keys "answered", "unfetched" and "unsigned".
The last had begun, and reached no node. The allocator has one finished evaluation, and an equal one in its queue.
Since 94eb407c, these have the keys "finished" and "queued".
"""

import tarfile
from pathlib import Path

WRITTEN_MS = {
    "74022987": 1_798_766_813_403,
    "94eb407c": 1_798_898_828_567,
    "f68a0def": 1_798_980_250_038,
    "e13d645c": 1_799_086_470_826,
    "c4e9f3b2": 1_799_170_506_630,
    "761fd3a18": 1_799_550_332_631,
}


def unpack(release: str, home: Path) -> Path:
    """Return `home`, which then has the folders `gateway` and `allocator`."""
    with tarfile.open(Path(__file__).with_name(f"jobs_{release}.tar.xz")) as archive:
        archive.extractall(home)
    return home
