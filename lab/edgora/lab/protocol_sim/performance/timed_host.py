"""A simulated machine whose work takes CPU time.

Its node has two halves: the consensus process runs the replica, and the API process follows the ledger and serves requests.

Like a real node, the replica processes its queued inputs in batches, called turns. The messages of a turn are sent
after the turn ends and its writes are synced.
"""

from functools import lru_cache
from typing import Any

from edgora.lab.protocol_sim.machines.host import MAX_BACKLOG, Host
from edgora.lab.protocol_sim.performance.processors import CorePool, CpuMeter, MeteredProcess
from edgora.ledger.effects import ALL, Effects, Executed, Input, Recv
from edgora.wire.encoding.codec import decode
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import ResultHash

_MAX_TURN_INPUTS = 64
"""The maximum number of inputs in one turn."""
_SIGNED_MESSAGES = (pbft.PrePrepare, pbft.Prepare, pbft.Commit, pbft.CheckpointVote, pbft.ViewChange, pbft.NewView)
_SHARE_PER_END = 0.5
"""The part of `CpuCosts.message` that the sender pays. The receiver pays the same."""
_INCLUDED_SIGNATURES = 3
"""The signatures in a task's result when there are four servers. `CpuCosts.execute` includes checking them."""


class TimedHost(Host):
    def __init__(self, consensus_cores: CorePool, api_cores: CorePool, meter: CpuMeter, *host_args: Any) -> None:
        """`host_args` are passed on to `Host`."""
        super().__init__(*host_args)
        self._consensus_cores, self._meter = consensus_cores, meter
        self.api_half = MeteredProcess(api_cores, meter)
        """The API process of the node."""
        # A turn has three phases: it waits for a core, it steps the replica, and it waits for its fsync.
        self._in_turn = False
        """True in all three phases. Meanwhile no other turn is queued."""
        self._stepping = False
        """True in the second phase, until the turn's CPU time has elapsed. Meanwhile nothing is synced or sent."""
        self._awaiting_sync = False
        """True in the third phase."""
        self._spent_us = 0
        """The CPU time of the current turn so far."""

    def offer(self, event: Input) -> None:
        if self.up and len(self._backlog) < MAX_BACKLOG:
            self._backlog.append(event)
            self._queue_turn()

    def _queue_turn(self) -> None:
        if self._backlog and not self._in_turn:
            self._in_turn = True
            self._consensus_cores.queue_job(self._run_turn, self._end_turn)

    def _run_turn(self) -> int:
        """Process the next batch of inputs. Return its CPU microseconds."""
        self._spent_us = 0
        self._stepping = True
        events = [self._backlog.popleft() for _ in range(min(_MAX_TURN_INPUTS, len(self._backlog)))]
        for position, event in enumerate(events, 1):
            if isinstance(event, Recv):
                self._charge("message", _SHARE_PER_END)
                self._charge("step")
            self.step(event, more=position < len(events))
        return self._spent_us

    def _end_turn(self) -> None:
        """Sync the turn's writes. The next turn starts when the fsync completes."""
        self._stepping = False
        self._awaiting_sync = True
        self._flush()
        self._resume_if_synced()

    def _resume_if_synced(self) -> None:
        if self._awaiting_sync and not self._syncing:
            self._awaiting_sync = self._in_turn = False
            self._queue_turn()

    def _complete_sync(self, position: int) -> None:
        super()._complete_sync(position)
        self._resume_if_synced()

    def _flush(self) -> None:
        if not self._stepping:
            super()._flush()

    def _charge(self, work: str, count: float = 1) -> None:
        """Add `count` operations to the turn's CPU time. `work` names a field of `CpuCosts`."""
        self._spent_us += self._meter.charge(work, count)

    def _perform(self, effects: Effects, next_inputs: Any) -> None:
        peers = self.world.options.n - 1
        for send in effects.send:
            receivers = peers if send.dest == ALL else 1
            self._charge("message", _SHARE_PER_END * receivers)
            if isinstance(send.message, _SIGNED_MESSAGES):
                self._charge("sign")
        self._charge("check", sum(len(work.items) for work in effects.verify))
        for executed in effects.executed:
            self._charge("block")
            self._charge("execute", len(executed.receipts))
            self._charge("check", _extra_signatures(executed))
        super()._perform(effects, next_inputs)


def _extra_signatures(executed: Executed) -> int:
    """Count the signatures in a block's results that `CpuCosts.execute` does not include."""
    results = [signed.tx.payload for signed in executed.block.txs if signed.tx.kind == Kind.RESULT_HASH]
    return sum(map(_extra_in_result, results))


@lru_cache(maxsize=1_024)
def _extra_in_result(result: bytes) -> int:
    # Each server that stores a copy of the result signs. One more signature proves that the sender ran the task.
    signatures = decode(result, ResultHash).held
    return max(0, len(signatures) - _INCLUDED_SIGNATURES)
