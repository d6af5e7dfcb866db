"""The audit hash chains of this server (market.md 5).

In a draw, this server decides whether other servers' tasks are audited, that is, computed again. Its advert commits to
the tip of a chain, and each draw reveals the next preimage as randomness. Only the chains' seeds are stored. A seed is
random, because a server that guesses it can predict which of its tasks are audited. A seed is stored before its tip is
published, because this server misses its draws if it loses the seed.

The ledger state holds the last revealed value, which is the current tip. After a renewal, the old chain stays in use
until the ledger has the new tip.
"""

import secrets
from collections.abc import Callable

from edgora.market.audits.draws import LENGTH, AuditChain
from edgora.ports.journal import Journal

_SEEDS_KEY = "audit.seeds"
_SEED_OCTETS = 32


class AuditChains:
    """The last two audit chains of this server, the newest last."""

    def __init__(
        self, journal: Journal, length: int = LENGTH, *, entropy: Callable[[int], bytes] = secrets.token_bytes
    ) -> None:
        self._journal, self._length, self._entropy = journal, length, entropy
        stored = journal.get(_SEEDS_KEY) or b""
        self._seeds = [stored[i : i + _SEED_OCTETS] for i in range(0, len(stored), _SEED_OCTETS)]
        self._chains = [AuditChain(seed, length) for seed in self._seeds]
        if not self._seeds:
            self.renew()

    @property
    def tip(self) -> bytes:
        """The first tip of the newest chain. An ADVERT commits to this value."""
        return self._chains[-1].first_tip

    def draws_left(self, tip: bytes) -> int:
        """Return the number of draws left from `tip`, or 0 if `tip` is on neither chain."""
        return max(chain.draws_left(tip) for chain in self._chains)

    def newest_has(self, tip: bytes) -> bool:
        """Return whether `tip` is on the newest chain. If so, that chain must not be committed a second time."""
        used_up = tip == self._seeds[-1]  # the seed is the last value that a chain reveals
        return used_up or self._chains[-1].draws_left(tip) > 0

    def preimage(self, tip: bytes) -> bytes | None:
        """Return the value that hashes to `tip`, or None if `tip` is on neither chain or its chain is used up."""
        return next((value for chain in self._chains if (value := chain.preimage(tip)) is not None), None)

    def renew(self) -> None:
        """Start a new chain; its tip goes into the next ADVERT."""
        self._seeds = [*self._seeds[-1:], self._entropy(_SEED_OCTETS)]
        self._journal.put(_SEEDS_KEY, b"".join(self._seeds))
        self._chains = [*self._chains[-1:], AuditChain(self._seeds[-1], self._length)]
