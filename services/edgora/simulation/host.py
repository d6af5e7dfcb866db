"""One simulated machine: a real replica with a simulated clock and disk.

What a step sends waits in the outbox until the disk has synced what this step and those before it demand. The replica goes
on meanwhile. A crash loses everything that was not synced.
"""

import random
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol

from edgora.ledger.config import LedgerConfig
from edgora.ledger.effects import (
    Boot,
    ClientTx,
    DurableState,
    Effects,
    Executed,
    Input,
    Send,
    SnapshotImage,
    TimerFired,
    Verified,
    Verify,
    VotingStatus,
)
from edgora.ledger.replica import Replica
from edgora.ledger.status import ReplicaStatus
from edgora.simulation.conduct import Conduct
from edgora.simulation.disk import Disk
from edgora.simulation.options import Options
from edgora.simulation.registry import Registry, Signer
from edgora.wire import pbft
from edgora.wire.application import Application
from edgora.wire.ledger import SignedTx

__all__ = ["Clock", "Host", "Surroundings"]

MAX_BACKLOG = 3_000
"""Messages that wait for a paused machine. More are lost."""
_TOGETHER = 64
"""Most inputs that a replica takes before it acts."""
_BUSY, _BUSY_MS = 0.5, 3
"""Share of the machines that are busy, and how long one lets its inputs wait."""


class Clock(NamedTuple):
    """A machine's own clock: offset and drift against virtual time."""

    offset_ms: int
    drift_ppm: int

    def local(self, now_ms: int) -> int:
        return now_ms + self.offset_ms + now_ms * self.drift_ppm // 1_000_000

    def when(self, deadline_ms: int) -> int:
        """The first virtual instant at which this clock shows deadline_ms or later."""
        now = (deadline_ms - self.offset_ms) * 1_000_000 // (1_000_000 + self.drift_ppm)
        while self.local(now) < deadline_ms:
            now += 1
        return now


class Surroundings(Protocol):
    """What a host needs of the world around it."""

    now: int
    epoch_ms: int
    options: Options

    def at(self, when_ms: int, act: Callable[..., None], *args: object) -> None: ...
    def transmit(self, host: "Host", send: Send) -> None: ...
    def published(self, host: "Host", executed: Executed) -> None: ...
    def installed(self, host: "Host", image: SnapshotImage) -> None: ...
    def releasing(self, host: "Host", effects: Effects) -> None: ...
    def alarmed(self, host: "Host", text: str) -> None: ...


class Host:
    """The machine with the number `index`, which is its place among the first validators. The names of twins differ."""

    def __init__(
        self,
        world: Surroundings,
        name: str,
        config: LedgerConfig,
        signer: Signer,
        registry: Registry,
        application: Callable[[], Application],
        conduct: Conduct | None,
        index: int,
    ) -> None:
        self.world, self.name, self.config = world, name, config
        self.address, self.signer = bytes(signer.address), signer
        self.index = index
        self.conduct = conduct
        """None if the replica need not behave."""
        self.replica: Replica | None = None
        self.height = 0
        """The highest block that it ever published."""
        self.boots = 0
        self.paused_until = self.slow_until = 0
        self._registry, self._application = registry, application
        self._options = options = world.options
        skew, drift = options.skew_ms, options.drift_ppm
        known = self.index < len(skew)
        self._clock = Clock(skew[self.index] if known else 0, drift[self.index] if known else 0)
        self._rng = random.Random(f"host:{options.seed}:{name}")
        lies = self.index == options.byzantine and "lying_disk" in options.behaviours
        segment_octets = (4_096, 64 * 2**20)[options.seed % 2]
        self.disk = Disk(self._rng, segment_octets, begun=config.index >= 0, lies=lies)
        self._outbox: deque[tuple[int, Effects]] = deque()
        """What steps let out once the disk is synced up to a position."""
        self._unstored: list[Effects] = []
        """Blocks and snapshots that wait for a busy store."""
        self._needs = 0
        self._syncing = False
        self._timers: dict[str, int] = {}
        self._backlog: deque[Input] = deque()
        self._busy = random.Random(f"busy:{options.seed}:{name}").random() < _BUSY
        """Whether it takes up to a few ms to come to its inputs. Then it takes several at a time."""

    # ---- life --------------------------------------------------------------------------------------------------------

    @property
    def up(self) -> bool:
        """Whether the process runs (perhaps paused)."""
        return self.replica is not None

    def status(self) -> ReplicaStatus:
        """What the replica of a running process says of itself."""
        assert self.replica is not None
        return self.replica.status(self.local_ms())

    def local_ms(self) -> int:
        """What this machine's clock shows."""
        return self.world.epoch_ms + self._clock.local(self.world.now)

    def boot(self) -> None:
        """Start the process on what the disk holds."""
        if self.up:
            return
        self.boots += 1
        self.replica = Replica(self.config, self.signer, self._application(), self._registry.recover)
        snapshot, records = self.disk.boot()
        self._needs = self.disk.written
        self._durable(records)
        self.step(Boot(DurableState(snapshot, records, self._rng.getrandbits(63), self.disk.begun)))

    def lose_disk(self) -> None:
        """Power off, and nothing but the keys is left."""
        self.crash()
        self.disk, self.height = Disk(self._rng, begun=False), 0

    def crash(self) -> None:
        """Power off: everything volatile is gone."""
        if not self.up:
            return
        self.replica = None
        self._outbox.clear()
        self._unstored.clear()
        self._timers.clear()
        self._backlog.clear()
        self._syncing = False
        self.boots += 1  # syncs and checks under way belong to a life that is over
        self.disk.crash()

    def pause(self, until_ms: int) -> None:
        """Stop for a while, as SIGSTOP does. Messages wait."""
        self.paused_until = max(self.paused_until, until_ms)
        self.world.at(until_ms, self.resume)

    def resume(self) -> None:
        """Take all inputs that wait."""
        if self.world.now < self.paused_until:
            return
        backlog, self._backlog = self._backlog, deque()
        for place, event in enumerate(backlog, 1):
            if self.up:
                self.step(event, more=place < len(backlog) and place % _TOGETHER > 0)

    # ---- inputs ------------------------------------------------------------------------------------------------------

    def offer(self, event: Input) -> None:
        """An input. A paused machine takes it later, a dead one never."""
        if not self.up:
            return
        paused = self.world.now < self.paused_until
        if not paused and not self._busy:
            self.step(event)
        elif len(self._backlog) < MAX_BACKLOG:
            self._backlog.append(event)
            if not paused and len(self._backlog) == 1:
                self._later(self.world.now + self._rng.randint(0, _BUSY_MS), self.resume)

    def submit(self, tx: SignedTx, tx_hash: bytes) -> None:
        """What the API does: check the signature, hand the transaction over."""
        if self._registry.recover(tx_hash, tx.signature) == tx.tx.sender:
            self.offer(ClientTx(tx, tx_hash))

    def step(self, event: Input, *, more: bool = False) -> None:
        """Give the replica an input, and do what follows at once. more: another one comes at once."""
        assert self.replica is not None
        life = self.boots
        todo: deque[Input] = deque((event,))
        while todo and self.up and life == self.boots:
            effects = self.replica.step(self.local_ms(), todo.popleft(), more=more)
            self._perform(effects, todo)

    def _perform(self, effects: Effects, todo: deque[Input]) -> None:
        if effects.persist or effects.snapshot is not None:
            self.disk.append(effects.persist, effects.snapshot, compacted=effects.compacted)
        if effects.voting_status is VotingStatus.VOTES:
            self.disk.begun = True
        if effects.sync:
            self._needs = self.disk.written
        for timer in effects.timers:
            self._arm(timer.name, timer.deadline_ms)
        for work in effects.verify:
            self._verify(work, todo)
        if effects.alarm is not None:
            self.world.alarmed(self, effects.alarm)
        if effects.send or effects.executed or effects.answers or effects.snapshot is not None:
            self._outbox.append((self._needs, effects))
        self._flush()

    def _later(self, when_ms: int, act: Callable[..., None], *args: object) -> None:
        """Do this at a virtual instant, unless the machine has crashed until then."""
        life = self.boots
        self.world.at(when_ms, lambda: act(*args) if life == self.boots else None)

    def _arm(self, name: str, deadline_ms: int | None) -> None:
        if deadline_ms is None:
            self._timers.pop(name, None)
        elif self._timers.get(name) != deadline_ms:
            self._timers[name] = deadline_ms
            when = self._clock.when(deadline_ms - self.world.epoch_ms)
            self._later(max(when, self.world.now), self._fire, name, deadline_ms)

    def _fire(self, name: str, deadline_ms: int) -> None:
        if self._timers.get(name) == deadline_ms:
            del self._timers[name]
            self.offer(TimerFired(name))

    def _verify(self, work: Verify, todo: deque[Input]) -> None:
        recover, longest = self._registry.recover, self._options.verify_ms
        result = Verified(work.token, tuple(recover(digest, sig) == signer for signer, digest, sig in work.items))
        if longest:
            self._later(self.world.now + self._rng.randint(0, longest), self.offer, result)
        else:
            todo.append(result)

    # ---- the disk and what waits for it --------------------------------------------------------------------------------

    def _flush(self) -> None:
        life = self.boots
        while self._outbox and self._outbox[0][0] <= self.disk.synced:
            _, effects = self._outbox.popleft()
            self.world.releasing(self, effects)
            if life == self.boots:
                self._release(effects)
            if life != self.boots:
                return
        if not self._syncing and self._needs > self.disk.synced:
            self._syncing = True
            span = (50, 400) if self.world.now < self.slow_until else self._options.sync_ms
            position, delay = self.disk.written, self._rng.randint(*span)
            if delay:
                self._later(self.world.now + delay, self._synced, position)
            else:
                self._synced(position)

    def _synced(self, position: int) -> None:
        if self.world.now < self.paused_until:
            self._later(self.paused_until, self._synced, position)
            return
        self._syncing = False
        self._durable(self.disk.sync(position))
        self._flush()

    def _durable(self, records: Iterable[pbft.WalRecord]) -> None:
        if self.conduct is not None:
            for record in records:
                self.conduct.durable(record)

    def _release(self, effects: Effects) -> None:
        """A snapshot's messages wait until it is stored."""
        if effects.snapshot is None or not self.disk.merging:
            self._send(effects)
        if self.disk.merging:
            self._unstored.append(effects)
        else:
            self._publish(effects)

    def stored(self) -> None:
        """The store has caught up."""
        self.disk.merged()
        unstored, self._unstored = self._unstored, []
        for effects in unstored:
            if effects.snapshot is not None:
                self._send(effects)
            self._publish(effects)

    def _send(self, effects: Effects) -> None:
        for send in effects.send:
            if self.conduct is not None:
                self.conduct.sends(send.message)
            self.world.transmit(self, send)

    def _publish(self, effects: Effects) -> None:
        if effects.snapshot is not None and effects.snapshot.installed:
            self.world.installed(self, effects.snapshot)
        for executed in effects.executed:
            self.world.published(self, executed)
