"""The state that all parts of a simulation share: the virtual clock, the machines and the reference chain."""

import hashlib
import heapq
import random
from collections.abc import Callable
from functools import lru_cache

from edgora.lab.protocol_sim.machines.agreement import Agreement
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.machines.network import Network
from edgora.lab.protocol_sim.machines.reference import Reference
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import KeyRegistry
from edgora.ledger.config import Params
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.ledger import pbft

EPOCH_MS = 1_800_000_000_000
"""Unix time of virtual time 0."""

GENESIS_ID = bytes(31) + b"\x07"
LEDGER_DOMAIN = Domain.ledger(7, GENESIS_ID)  # 7 is an arbitrary consortium id


@lru_cache(1)  # every message to or from a twin asks, and seeding a generator is slow
def _twin_sides(seed: int, period: int, n: int) -> int:
    return random.Random(f"twins:{seed}:{period}").getrandbits(2 * n)


class Environment:
    # The subclass `World` sets these attributes.
    params: Params
    validators: tuple[bytes, ...]
    reference: Reference
    """The reference chain: the committed blocks, executed again by independent code."""
    agreement: Agreement
    """Checks that all correct machines publish the same chain."""
    machines: list[list[Host]]
    """The machines by index. Each list holds one machine, or two for twins: a Byzantine validator that runs twice."""
    hosts: list[Host]
    """All machines in one flat list. Clients may send to any of them."""
    correct: list[Host]
    """The machines that are not Byzantine."""

    def __init__(self, options: Schedule, registry: KeyRegistry) -> None:
        self.options = options
        """The schedule: the settings and faults of this run."""
        self.registry = registry
        self.domain = LEDGER_DOMAIN
        self.epoch_ms = EPOCH_MS
        self.now = 0
        """The virtual time in ms."""
        self.events = 0
        """The number of events that have run."""
        self.network = Network(options)
        self.rng = random.Random(f"world:{options.seed}")
        self.trace = hashlib.blake2b(digest_size=16)
        self.log: Callable[[str], None] | None = None
        """An optional callback that is called with each line of a readable log of the run."""
        self._queue: list[tuple[int, int, Callable[..., None], tuple[object, ...]]] = []
        """A heap of the scheduled events, as (time in ms, sequence number, function, arguments)."""
        self._sequence = 0

    def at(self, when_ms: int, act: Callable[..., None], *args: object) -> None:
        """Schedule `act(*args)` at a virtual time. Events with equal times run in the order of scheduling."""
        self._sequence += 1
        heapq.heappush(self._queue, (when_ms, self._sequence, act, args))

    def run_until(self, when_ms: int, done: Callable[[], bool] | None = None) -> bool:
        """Run events up to `when_ms`. Return True as soon as `done` holds after an event, or False on timeout."""
        queue = self._queue
        while queue and queue[0][0] <= when_ms:
            self.now, _, act, args = heapq.heappop(queue)
            self.events += 1
            act(*args)
            if done is not None and done():
                return True
        self.now = max(self.now, when_ms)
        return False

    def note(self, *fields: object) -> None:
        """Add an entry to the trace, which must be identical in every run of a seed."""
        self.trace.update(repr((self.now, *fields)).encode())
        if self.log is not None:
            self.log(f"{self.now:>7} {' '.join(map(str, fields))}")

    def passes(self, _host: Host, _receiver: Host, _message: pbft.Message) -> bool:
        """Whether a message is handed to the network. `ScenarioWorld` overrides this to withhold messages."""
        return True

    def twin_sides(self) -> int:
        """Return the mask of the peers that each twin talks to (see `twin_talks_to`). It changes every two seconds."""
        return _twin_sides(self.options.seed, self.now // 2_000, self.options.n)

    @property
    def height(self) -> int:
        """The highest height that any correct machine published."""
        return self.reference.height

    @property
    def live(self) -> list[Host]:
        """The correct machines that are up, except spares that were never validators: peers need not know those.

        Spares are the machines from index `options.n` on. They can become validators in a later epoch.
        """
        reference = self.reference
        return [
            host
            for host in self.correct
            if host.up
            and (host.index < self.options.n or any(host.address in epoch for epoch in reference.validator_sets))
        ]

    @property
    def settled(self) -> bool:
        """Whether all live machines have reached the highest block and all results are certified."""
        if any(host.height != self.height for host in self.live):
            return False
        return self.agreement.results_certified()
