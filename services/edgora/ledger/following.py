"""An executor that takes over what another one on the same machine has computed (ledger.md 1).

Hashing the state would cost more than everything else in following a block. So the state tree lags behind, and is
brought up to a height only when somebody needs the state of that height.
"""

from collections import deque
from collections.abc import Sequence

from edgora.ledger.config import Params
from edgora.ledger.executor import BlockResult, Executor
from edgora.ledger.tree import FrozenState
from edgora.wire.application import LEDGER_KEYS, Application, Writes
from edgora.wire.ledger import BlockContext, Header, SignedTx
from edgora.wire.units import Digest
from edgora.wire.versions import check_version

__all__ = ["Following"]


class Following(Executor):
    """An executor that can also `follow` a block instead of executing it."""

    def __init__(self, application: Application, validators: Sequence[bytes], params: Params, version: int = 1) -> None:
        super().__init__(application, validators, params, version)
        self._late = deque[tuple[int, Writes]]()
        """(height, writes) of the blocks that the tree lacks."""

    def follow(self, header: Header, block_hash: bytes, writes: Writes, root: bytes) -> BlockContext:
        """Take over what another executor wrote for the next block, and the state root after it.

        Returns the context in which the application has to take over its part.
        """
        assert header.height == self.height + 1
        version = self.upgrades.version(header.height)
        check_version(version, header.height)
        context = self._context(header, block_hash, version)
        self._late.append((header.height, writes))
        self.height = header.height
        taken = [self._take(key, value, root) for key, value in writes.items() if key.startswith(LEDGER_KEYS)]
        if not all(taken):  # an approval, an upgrade or a new epoch: all of them are rare
            self._restore_rules(self._whole())
        return context

    def state_after(self, height: int) -> FrozenState:
        """The state after a block. After that, earlier states are not available any more."""
        late: dict[bytes, bytes | None] = {}
        while self._late and self._late[0][0] <= height:
            late.update(self._late.popleft()[1])
        self._tree.write(late)
        return self._tree.freeze()

    def _whole(self) -> dict[bytes, bytes]:
        """The present state, with no change to the tree."""
        state: dict[bytes, bytes | None] = {**self._tree.freeze().merged()}
        for _, writes in self._late:
            state.update(writes)
        return {key: value for key, value in state.items() if value is not None}

    # ---- what an executor does

    def value(self, key: bytes) -> bytes | None:
        return next((writes[key] for _, writes in reversed(self._late) if key in writes), super().value(key))

    @property
    def state_root(self) -> Digest:
        return self.freeze().root

    def freeze(self) -> FrozenState:
        return self.state_after(self.height)

    def execute(
        self, header: Header, block_hash: bytes, txs: Sequence[SignedTx], hashes: Sequence[bytes]
    ) -> BlockResult:
        self.freeze()
        return super().execute(header, block_hash, txs, hashes)

    def restore(self, header: Header, state: dict[bytes, bytes], root: bytes) -> None:
        self._late.clear()
        super().restore(header, state, root)
