"""One simulated machine: a real replica with a simulated clock and disk.

The messages of a step wait in the outbox until the disk has completed the fsyncs that this step and earlier steps
requested. Meanwhile the replica keeps processing inputs. A crash loses the outbox and may lose any unsynced write.

An injected fault can keep the block store busy for a while. Such a period is called a merge.
"""

import random
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol

from edgora.lab.protocol_sim.machines.disk import Disk
from edgora.lab.protocol_sim.machines.message_checks import MessageChecker
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import KeyRegistry, Signer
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
from edgora.ledger.progress.status import ReplicaStatus
from edgora.ledger.replica import Replica
from edgora.wire.ledger import pbft
from edgora.wire.ledger.application import Application
from edgora.wire.ledger.blocks import SignedTx

MAX_BACKLOG = 3_000
"""The maximum number of inputs queued for a paused or busy machine. Further inputs are dropped."""
_MAX_BATCH = 64
"""The maximum number of queued inputs that a replica processes as one batch."""
_BUSY_SHARE = 0.5
"""The probability that a machine is busy, which means that it queues its inputs briefly."""
_MAX_BUSY_MS = 3
"""The maximum time for which a busy machine leaves an input in its queue."""
_SLOW_SYNC_MS = (50, 400)
"""The minimum and maximum latency of an fsync on a slow disk."""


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
    """The interface that a host needs from the simulated world."""

    now: int
    epoch_ms: int  # the Unix time of virtual time 0
    options: Schedule

    def at(self, when_ms: int, act: Callable[..., None], *args: object) -> None: ...
    def transmit(self, host: "Host", send: Send) -> None: ...

    # The next four report that the host has published a block, has installed a peer's snapshot, is about to
    # release a step's effects from its outbox, or has halted with an alarm.
    def published(self, host: "Host", executed: Executed) -> None: ...
    def installed(self, host: "Host", image: SnapshotImage) -> None: ...
    def releasing(self, host: "Host", effects: Effects) -> None: ...
    def alarmed(self, host: "Host", text: str) -> None: ...
    def decided(self, host: "Host", effects: Effects) -> None:
        """The host begins or ceases to vote."""


class Host:
    """One machine. `index` is its position in the first validator set.

    Spares, which may become validators later, get the numbers after that set. Twins are two machines that run with the
    same key. They have the same index and different names.
    """

    def __init__(
        self,
        world: Surroundings,
        name: str,
        config: LedgerConfig,
        signer: Signer,
        registry: KeyRegistry,
        make_application: Callable[[], Application],
        checker: MessageChecker | None,
        index: int,
    ) -> None:
        self.world, self.name, self.config = world, name, config
        self.address, self.signer = bytes(signer.address), signer
        self.index = index
        self.conduct = checker
        """The checker of this replica's messages, or None if the replica is Byzantine."""
        self.replica: Replica | None = None
        self.height = 0
        """The highest height that this machine has published, across restarts. `agreement` raises it."""
        self.boots = 0
        """Grows with every boot and every crash. If it differs from a saved value, that process is gone."""
        self.paused_until = 0
        self.slow_until = 0
        """The virtual time until which the disk is slow. Fault injection sets it."""
        self._registry = registry
        self._make_application = make_application
        self._options = options = world.options
        skew, drift = options.skew_ms, options.drift_ppm
        has_skew = self.index < len(skew)
        self._clock = Clock(skew[self.index], drift[self.index]) if has_skew else Clock(offset_ms=0, drift_ppm=0)
        self._rng = random.Random(f"host:{options.seed}:{name}")
        lying_disk = self.index == options.byzantine and "lying_disk" in options.behaviours
        segment_octets = 4_096 if options.seed % 2 == 0 else 64 * 2**20  # tiny segments make the log roll over
        is_genesis_validator = config.index >= 0
        # A complete log holds all that this key has signed. A spare's log counts as complete only once it may vote.
        self.disk = Disk(self._rng, segment_octets, has_complete_log=is_genesis_validator, loses_synced=lying_disk)
        self._outbox: deque[tuple[int, Effects]] = deque()
        """The effects that wait for an fsync, each with the log position that must be durable first."""
        self._awaiting_store: list[Effects] = []
        """Blocks and snapshots that wait for a busy store."""
        self._sync_target = 0
        """The log position up to which the replica has requested an fsync."""
        self._syncing = False
        self._timers: dict[str, int] = {}
        """The deadline of each running timer, on this machine's own clock."""
        self._backlog: deque[Input] = deque()
        self._batches_inputs = random.Random(f"busy:{options.seed}:{name}").random() < _BUSY_SHARE
        """Whether the machine lets inputs queue for a few ms and then processes them in a batch."""

    # ---- lifecycle ---------------------------------------------------------------------------------------------------

    @property
    def up(self) -> bool:
        """Whether the process runs (perhaps paused)."""
        return self.replica is not None

    @property
    def is_correct(self) -> bool:
        """Whether the machine is not Byzantine."""
        return self.conduct is not None

    def status(self) -> ReplicaStatus:
        """Return the replica's status. The process must be running."""
        assert self.replica is not None
        return self.replica.status(self.local_ms())

    def local_ms(self) -> int:
        """Return the Unix time on this machine's own clock."""
        return self.world.epoch_ms + self._clock.local(self.world.now)

    def boot(self) -> None:
        """Start the process from the state on disk."""
        if self.up:
            return
        self.boots += 1
        self.replica = Replica(self.config, self.signer, self._make_application(), self._registry.recover)
        snapshot, records = self.disk.boot()
        self._sync_target = self.disk.written
        self._report_durable(records)
        if self.conduct is not None:
            self.conduct.note_boot()
        nonce = self._rng.getrandbits(63)  # lets peers notice two replicas with the same key
        self.step(Boot(self._complete(DurableState(snapshot, records, nonce, self.disk.has_complete_log))))

    def _complete(self, state: DurableState) -> DurableState:
        """Add what a machine keeps beside its log."""
        return state

    def lose_disk(self) -> None:
        """Crash and wipe the disk. Only the keys remain."""
        self.crash()
        self.disk = Disk(self._rng, has_complete_log=False)
        self.height = 0

    def crash(self) -> None:
        """Simulate a power failure: all volatile state is lost."""
        if not self.up:
            return
        self.replica = None
        self._outbox.clear()
        self._awaiting_store.clear()
        self._timers.clear()
        self._backlog.clear()
        self._syncing = False
        self.boots += 1  # cancels pending fsyncs and signature checks
        self.disk.crash()
        if self.conduct is not None:
            self.conduct.note_crash()

    def pause(self, until_ms: int) -> None:
        """Suspend the process until `until_ms`, as SIGSTOP does. Inputs are queued meanwhile."""
        self.paused_until = max(self.paused_until, until_ms)
        self.world.at(until_ms, self.resume)

    def resume(self) -> None:
        """Process all queued inputs, unless the machine is still paused."""
        if self.world.now < self.paused_until:
            return
        backlog, self._backlog = self._backlog, deque()
        for position, event in enumerate(backlog, 1):
            if self.up:
                ends_batch = position == len(backlog) or position % _MAX_BATCH == 0
                self.step(event, more=not ends_batch)

    # ---- inputs ------------------------------------------------------------------------------------------------------

    def offer(self, event: Input) -> None:
        """Deliver an input. A paused or busy machine queues it, and a crashed machine drops it."""
        if self.replica is None:
            return
        paused = self.world.now < self.paused_until
        if not paused and not self._batches_inputs:
            self.step(event)
        elif len(self._backlog) < MAX_BACKLOG:
            self._backlog.append(event)
            if not paused and len(self._backlog) == 1:
                self._schedule_unless_crashed(self.world.now + self._rng.randint(0, _MAX_BUSY_MS), self.resume)

    def submit(self, tx: SignedTx, tx_hash: bytes) -> None:
        """Check a transaction's signature and pass the transaction to the replica, as a node's API process does."""
        if self._registry.recover(tx_hash, tx.signature) == tx.tx.sender:
            self.offer(ClientTx(tx, tx_hash))

    def step(self, event: Input, *, more: bool = False) -> None:
        """Give the replica an input and perform its effects. `more` says that another input follows immediately."""
        assert self.replica is not None
        incarnation = self.boots
        next_inputs = [event]
        while next_inputs and incarnation == self.boots:
            effects = self.replica.step(self.local_ms(), next_inputs.pop(0), more=more)
            self._perform(effects, next_inputs)

    def _perform(self, effects: Effects, next_inputs: list[Input]) -> None:
        """Perform the effects of one step. Inputs that result at once are appended to `next_inputs`."""
        if effects.persist or effects.snapshot is not None:
            self.disk.append(effects.persist, effects.snapshot, compacted=effects.compacted)
        if effects.voting_status is VotingStatus.VOTES:
            self.disk.has_complete_log = True
        if effects.voting_status is not None:
            self.world.decided(self, effects)
        if effects.sync:
            self._sync_target = self.disk.written
        for timer in effects.timers:
            self._set_timer(timer.name, timer.deadline_ms)
        for work in effects.verify:
            self._verify(work, next_inputs)
        if effects.alarm is not None:
            self.world.alarmed(self, effects.alarm)
        if effects.send or effects.executed or effects.answers or effects.snapshot is not None:
            self._outbox.append((self._sync_target, effects))
        if self._outbox or effects.sync:
            self._flush()

    def _schedule_unless_crashed(self, when_ms: int, act: Callable[..., None], *args: object) -> None:
        """Schedule `act(*args)` at a virtual time. The call is skipped if the machine crashes before then."""
        self.world.at(when_ms, self._run_unless_crashed, self.boots, act, args)

    def _run_unless_crashed(self, incarnation: int, act: Callable[..., None], args: tuple[object, ...]) -> None:
        if incarnation == self.boots:
            act(*args)

    def _set_timer(self, name: str, deadline_ms: int | None) -> None:
        if deadline_ms is None:
            self._timers.pop(name, None)
        elif self._timers.get(name) != deadline_ms:
            self._timers[name] = deadline_ms
            when = self._clock.when(deadline_ms - self.world.epoch_ms)
            self._schedule_unless_crashed(max(when, self.world.now), self._fire_timer, name, deadline_ms)

    def _fire_timer(self, name: str, deadline_ms: int) -> None:
        if self._timers.get(name) == deadline_ms:
            del self._timers[name]
            self.offer(TimerFired(name))

    def _verify(self, work: Verify, next_inputs: list[Input]) -> None:
        recover = self._registry.recover
        max_delay_ms = self._options.verify_ms
        result = Verified(work.token, tuple(recover(digest, sig) == signer for signer, digest, sig in work.items))
        if max_delay_ms:
            self._schedule_unless_crashed(self.world.now + self._rng.randint(0, max_delay_ms), self.offer, result)
        else:
            next_inputs.append(result)

    # ---- fsync and the outbox ----------------------------------------------------------------------------------------

    def _flush(self) -> None:
        """Release the effects whose records are durable, and start an fsync if one is needed."""
        incarnation = self.boots
        while self._outbox:
            required_position, effects = self._outbox[0]
            if required_position > self.disk.synced:
                break
            self._outbox.popleft()
            # An injected fault may crash this machine during either of the next two calls.
            self.world.releasing(self, effects)
            if incarnation == self.boots:
                self._release(effects)
            if incarnation != self.boots:
                return
        if not self._syncing and self._sync_target > self.disk.synced:
            self._syncing = True
            delay_range = _SLOW_SYNC_MS if self.world.now < self.slow_until else self._options.sync_ms
            position = self.disk.written
            delay = self._rng.randint(*delay_range)
            if delay:
                self._schedule_unless_crashed(self.world.now + delay, self._complete_sync, position)
            else:
                self._complete_sync(position)

    def _complete_sync(self, position: int) -> None:
        """Complete the fsync that covers the log up to `position`. A paused machine does so when it resumes."""
        if self.world.now < self.paused_until:
            self._schedule_unless_crashed(self.paused_until, self._complete_sync, position)
            return
        self._syncing = False
        self._report_durable(self.disk.sync(position))
        self._flush()

    def _report_durable(self, records: Iterable[pbft.WalRecord]) -> None:
        if self.conduct is not None:
            for record in records:
                self.conduct.note_durable(record)

    def _release(self, effects: Effects) -> None:
        """Send a step's messages and publish its blocks.

        While the store is busy, the blocks wait. So do the messages of a step that has a snapshot.
        """
        if effects.snapshot is None or not self.disk.is_merging:
            self._send(effects)
        if self.disk.is_merging:
            self._awaiting_store.append(effects)
        else:
            self._publish(effects)

    def finish_merge(self) -> None:
        """End the store's busy period and release the effects that waited for it."""
        self.disk.finish_merge()
        waiting, self._awaiting_store = self._awaiting_store, []
        for effects in waiting:
            if effects.snapshot is not None:
                self._send(effects)
            self._publish(effects)

    def _send(self, effects: Effects) -> None:
        for send in effects.send:
            if self.conduct is not None:
                self.conduct.check_outgoing(send.message)
            self.world.transmit(self, send)

    def _publish(self, effects: Effects) -> None:
        if effects.snapshot is not None and effects.snapshot.installed:
            self.world.installed(self, effects.snapshot)
        for executed in effects.executed:
            self.world.published(self, executed)
