"""Keys, random bytes and delays that are the same in every run of a seed. None of them keeps a secret."""

import asyncio
import random
from collections import Counter
from functools import cache
from itertools import combinations

from cryptography.hazmat.primitives.asymmetric import rsa

from edgora.crypto.keys import KEY_BITS, SealingKey
from edgora.wire.encoding.hashing import keccak

_PRIME_GAPS = (3453, 4977, 7769, 8333, 9923, 10859, 11429, 11795, 11843, 11877, 16359, 16595, 19547)
"""The distances of the largest primes below 2 ** 1536 from it. Searching for a prime takes half a second."""
_PRIME_PAIRS = tuple(combinations([2 ** (KEY_BITS // 2) - gap for gap in _PRIME_GAPS], 2))
_EXPONENT = 65_537


@cache
def known_sealing_key(number: int) -> SealingKey:
    """Return one of 78 RSA keys that anybody can derive. Negative numbers count from the end."""
    p, q = _PRIME_PAIRS[number % len(_PRIME_PAIRS)]
    d = pow(_EXPONENT, -1, (p - 1) * (q - 1))
    public = rsa.RSAPublicNumbers(_EXPONENT, p * q)
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), public)
    return SealingKey(numbers.private_key(unsafe_skip_rsa_key_validation=True))


class Entropy:
    """Stands in for `os.urandom`."""

    def __init__(self, seed: int, label: str) -> None:
        self._random = random.Random(f"{seed} {label}")

    def __call__(self, count: int) -> bytes:
        return self._random.randbytes(count)


class Delays:
    """The time that each message takes, up to `most_ms`. It decides the order of what happens at about the same time.

    Each link has its own series, so that one more message on one link leaves the others as they were.
    """

    def __init__(self, seed: int, most_ms: int) -> None:
        self._seed, self._most_ms = seed, most_ms
        self._sent = Counter[tuple[object, ...]]()

    def next_s(self, *link: object) -> float:
        if not self._most_ms:
            return 0
        self._sent[link] += 1
        digest = keccak(repr((self._seed, link, self._sent[link])).encode())
        return self._most_ms / 1000 * (1 + int.from_bytes(digest[:4], "big")) / 2**32

    async def wait(self, *link: object) -> None:
        if delay_s := self.next_s(*link):
            await asyncio.sleep(delay_s)
