"""Old calls of the ledger. A replica runs through a wrapper only if the program imports an old module."""

from __future__ import annotations

from types import MappingProxyType, ModuleType
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import after, computes, converts, subclass_struct

if TYPE_CHECKING:
    from edgora.ledger.config import Params
    from edgora.wire.ledger.blocks import SignedTx


@after("edgora.ledger.config")
def _compact(config: ModuleType) -> None:
    """`compact` proposed hashes in place of transactions. It has no effect now, and never changed what was ordered."""
    params = subclass_struct(config, "Params", compact=(bool, False))
    subclass_struct(config, "LedgerConfig", params=(params, params()))


@after("edgora.ledger.execution.executor")
def _result_without_writes(executor: ModuleType) -> None:
    executor.BlockResult.__new__.__defaults__ = (MappingProxyType({}),)


@converts("edgora.ledger.pool:malformed")
def _malformed(signed: SignedTx, octets: int, height: int, params: Params) -> object:
    from edgora.ledger.model.pool import find_defect

    return find_defect(signed, octets, height, 1, params)


@converts("edgora.ledger.pool:Pool.add")
def _add(
    self: Any, signed: SignedTx, tx_hash: bytes, octets: int, now: int, next_height: int, *, own: bool = False
) -> object:
    """The pool now measures the transaction itself."""
    return self.add(signed, tx_hash, now, next_height, own=own)


@computes("edgora.ledger.model.blocks:KnownBlock.unique")
def _unique(self: Any) -> frozenset[bytes]:
    return frozenset(self.hashes)
