"""The hash chain of secret numbers with which a server draws whether a task is audited (market.md 5).

Each number, or link, is the hash of the next. The server's ADVERT transaction commits to the first number, the tip.
Each of its DRAW transactions reveals the preimage of the tip, which becomes the new tip. Only the server knows the
seed, the last number, so nobody else can compute these preimages.
"""

from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import Digest

LENGTH = 2**16
"""The number of draws after which a server needs a new hash chain."""


class AuditChain:
    """One server's hash chain, from the seed to the first tip."""

    __slots__ = ("_index_of", "_links")

    def __init__(self, seed: bytes, length: int = LENGTH) -> None:
        links = [Digest(seed)]
        for _ in range(length):
            links.append(keccak(links[-1]))
        self._links = links
        self._index_of: dict[bytes, int] = {link: index for index, link in enumerate(links)}
        """The index of each link, which is also the number of draws left after it."""

    @property
    def first_tip(self) -> Digest:
        """The tip that the server's ADVERT commits to."""
        return self._links[-1]

    def preimage(self, tip: bytes) -> Digest | None:
        """The number whose hash is `tip`; None if the hash chain is used up or does not contain `tip`."""
        remaining = self.draws_left(tip)
        return self._links[remaining - 1] if remaining else None

    def draws_left(self, tip: bytes) -> int:
        """The number of draws left after `tip`; 0 if the hash chain does not contain `tip`."""
        return self._index_of.get(tip, 0)
