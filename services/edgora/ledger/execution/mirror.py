"""An executor that copies the results of another executor on the same machine (ledger.md 1).

A node's API process uses it to follow the blocks that the consensus process has executed.

Hashing the state would cost more than all other work of following a block. So the state tree is updated lazily, when a
caller needs the state of a height.
"""

from collections import deque
from collections.abc import Sequence

from edgora.ledger.config import Params
from edgora.ledger.execution.executor import LANE_PREFIX, RESULT_PREFIX, BlockResult, Executor
from edgora.ledger.execution.state_tree import FrozenState
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX, Application, Writes
from edgora.wire.ledger.blocks import BlockContext, Header, SignedTx
from edgora.wire.ledger.restarts import is_restart
from edgora.wire.units import Digest
from edgora.wire.versions import check_version


class MirrorExecutor(Executor):
    """An executor that can also adopt the results of a block (`adopt_block`) instead of executing it."""

    def __init__(self, application: Application, validators: Sequence[bytes], params: Params, version: int = 1) -> None:
        super().__init__(application, validators, params, version)
        self._pending_writes = deque[tuple[int, Writes]]()
        """(height, writes) of the blocks that are not yet applied to the tree."""

    def adopt_block(self, header: Header, block_hash: bytes, writes: Writes, root: bytes) -> BlockContext:
        """Adopt the writes that another executor computed for the next block, and the state root after that block.

        Return the block's context, which the caller passes to the application together with the application's writes.
        """
        assert header.height == self.height + 1
        if is_restart(header):
            self.upgrades.restart(header.height, {})
        version = self.upgrades.version_at(header.height)
        check_version(version, header.height)
        context = self._context(header, block_hash, version)
        self._pending_writes.append((header.height, writes))
        self.height = header.height
        rules_changed = False
        for key, value in writes.items():
            if not key.startswith(LEDGER_KEY_PREFIX):
                continue
            if key.startswith(LANE_PREFIX) and value is not None:
                self._load_lane(key, value)
            elif key.startswith(RESULT_PREFIX):
                self._load_results(key, value, root)
            else:  # a version's approval, an upgrade or a new epoch: rare enough to reload from the full state
                rules_changed = True
        if rules_changed:
            self._restore_rules(self._full_state())
        return context

    def state_after(self, height: int) -> FrozenState:
        """Return the state after this height. Earlier states are no longer available after the call."""
        writes: dict[bytes, bytes | None] = {}
        while self._pending_writes and self._pending_writes[0][0] <= height:
            _, block_writes = self._pending_writes.popleft()
            writes.update(block_writes)
        self._tree.write(writes)
        return self._tree.freeze()

    def _full_state(self) -> dict[bytes, bytes]:
        """Return the current state, without updating the tree."""
        state: dict[bytes, bytes | None] = {**self._tree.freeze().merged()}
        for _, writes in self._pending_writes:
            state.update(writes)
        return {key: value for key, value in state.items() if value is not None}

    # ---- overrides of Executor

    def value(self, key: bytes) -> bytes | None:
        for _, writes in reversed(self._pending_writes):
            if key in writes:
                return writes[key]
        return super().value(key)

    @property
    def state_root(self) -> Digest:
        return self.freeze().root

    def freeze(self) -> FrozenState:
        return self.state_after(self.height)

    def execute(
        self, header: Header, block_hash: bytes, txs: Sequence[SignedTx], hashes: Sequence[bytes]
    ) -> BlockResult:
        self.freeze()  # applies the pending writes to the tree
        return super().execute(header, block_hash, txs, hashes)

    def restore(self, header: Header, state: dict[bytes, bytes], root: bytes) -> None:
        self._pending_writes.clear()
        super().restore(header, state, root)
