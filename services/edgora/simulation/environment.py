"""What all parts of a simulation share: a virtual clock, the machines, and the chain on which they must agree."""

import hashlib
import heapq
import random
from collections.abc import Callable

from edgora.ledger.config import Params
from edgora.simulation.agreement import Agreement
from edgora.simulation.host import Host
from edgora.simulation.network import Network
from edgora.simulation.options import Options
from edgora.simulation.reference import Reference
from edgora.simulation.registry import Registry
from edgora.wire import pbft
from edgora.wire.eip712 import Domain

__all__ = ["EPOCH_MS", "GENESIS_ID", "LEDGER_DOMAIN", "Environment"]

EPOCH_MS = 1_800_000_000_000
"""Unix time of virtual time 0."""

GENESIS_ID = bytes(31) + b"\x07"
LEDGER_DOMAIN = Domain.ledger(7, GENESIS_ID)


class Environment:
    params: Params
    validators: tuple[bytes, ...]
    reference: Reference
    agreement: Agreement
    machines: list[list[Host]]
    """By validator. A twin has two."""
    doors: list[Host]
    """All machines, which clients may ask."""
    correct: list[Host]

    def __init__(self, options: Options, registry: Registry) -> None:
        self.options = options
        self.registry = registry
        self.domain = LEDGER_DOMAIN
        self.epoch_ms = EPOCH_MS
        self.now = 0
        self.events = 0
        self.network = Network(options)
        self.rng = random.Random(f"world:{options.seed}")
        self.trace = hashlib.blake2b(digest_size=16)
        self.tell: Callable[[str], None] | None = None
        """Gets the story of the run, line by line."""
        self._queue: list[tuple[int, int, Callable[..., None], tuple[object, ...]]] = []
        self._sequence = 0

    def at(self, when_ms: int, act: Callable[..., None], *args: object) -> None:
        """Do something at a virtual instant; equal instants keep the order in which they were asked for."""
        self._sequence += 1
        heapq.heappush(self._queue, (when_ms, self._sequence, act, args))

    def run_until(self, when_ms: int, done: Callable[[], bool] | None = None) -> bool:
        """Let time pass; True as soon as `done` holds after an event, False when the time is up."""
        queue = self._queue
        while queue and queue[0][0] <= when_ms:
            self.now, _, act, args = heapq.heappop(queue)
            self.events += 1
            act(*args)
            if done is not None and done():
                return True
        self.now = max(self.now, when_ms)
        return False

    def note(self, *words: object) -> None:
        """Add to the trace, which must be the same in each run of a seed."""
        self.trace.update(repr((self.now, *words)).encode())
        if self.tell is not None and words[0] != "to":
            self.tell(f"{self.now:>7} {' '.join(map(str, words))}")

    def passes(self, _host: Host, _receiver: Host, _message: pbft.Message) -> bool:
        """Whether a message comes as far as the network. A scenario decides that itself."""
        return True

    def sides(self) -> int:
        """Whom twins talk to, see `post.on_side`. It changes every two seconds."""
        return random.Random(f"twins:{self.options.seed}:{self.now // 2_000}").getrandbits(2 * self.options.n)

    @property
    def height(self) -> int:
        """The highest height that any correct machine published."""
        return self.reference.height

    @property
    def live(self) -> list[Host]:
        """Correct machines that are up, without those that were never validators: nobody need know them."""
        reference = self.reference
        return [
            host
            for host in self.correct
            if host.up and (host.index < self.options.n or any(host.address in epoch for epoch in reference.epochs))
        ]

    @property
    def settled(self) -> bool:
        """Whether all live machines have everything, and all results are certified."""
        if any(host.height != self.height for host in self.live):
            return False
        return self.agreement.results_certified()
