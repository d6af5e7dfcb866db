"""The interface between the ledger and the application that it replicates.

An application must be deterministic: the same calls in the same order give the same results on every replica.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol, runtime_checkable

import msgspec

from edgora.wire.ledger.blocks import BlockContext, OrderedTx
from edgora.wire.units import Millis

LEDGER_KEY_PREFIX = b"\x00ledger/"
"""State keys with this prefix belong to the ledger. An application must not write them."""

Writes = Mapping[bytes, bytes | None]
"""New values of state keys; None deletes a key."""


class Outcome(msgspec.Struct, frozen=True, array_like=True):
    """The outcome of one transaction, which goes into its receipt. Code 0 means success."""

    code: int
    output: bytes = b""


class Applied(msgspec.Struct, frozen=True):
    """The result of executing one block."""

    outcomes: Sequence[Outcome]
    """One for each transaction, in order."""
    writes: Writes
    events: Sequence[msgspec.Struct]
    """The block's events, in order. The ledger only passes them on."""


class Application(Protocol):
    def apply(self, block: BlockContext, txs: Sequence[OrderedTx]) -> Applied:
        """Execute one committed block. Empty blocks also advance the time."""
        ...

    def knows(self, sender: bytes) -> bool:
        """Return whether the state knows this sender. The ledger executes no transactions of unknown senders."""
        ...

    def may_validate(self, address: bytes, server: int, /) -> bool:
        """Return whether the server with this id and address may be a validator in the next epoch.

        An application may also have `may_stay`, with the same arguments, which then decides for those that are
        validators already (since rules version 9). Both are called before `apply`, so they must not rely on its block.
        """
        ...

    def wake_at(self) -> Millis | None:
        """Return the header time at which the next timer is due, or None if no timer is pending."""
        ...

    def snapshot(self) -> Mapping[bytes, bytes]:
        """Return the whole state, which is the result of all writes so far."""
        ...

    def restore(self, state: Mapping[bytes, bytes]) -> None:
        """Replace the current state with `state`."""
        ...

    def precheck(self, tx: OrderedTx) -> Outcome:
        """Return the outcome that the transaction would have now, without changing the state."""
        ...


@runtime_checkable
class OnChain(Protocol):
    """An application with a genesis document and a contract, which the ledger consults after a rollback."""

    @property
    def founders_link_keys(self) -> Sequence[bytes]:
        """The link keys of the first epoch's validators, by index."""
        ...

    @property
    def last_batch_id(self) -> int:
        """The id of the newest batch that the state knows, paid or not."""
        ...


@runtime_checkable
class TellsUrgency(Protocol):
    """An application some of whose timers and seals can wait. All of any other are urgent."""

    @property
    def is_wake_urgent(self) -> bool:
        """False if the block for the next timer may come a little later."""
        ...

    @property
    def draw_patience_ms(self) -> int:
        """How long a DRAW may wait for another transaction."""
        ...

    def is_seal_urgent(self, happened: Sequence[object], tx_count: int, /) -> bool:
        """False if nobody is likely to wait for the certificate of the block just applied, which had these events."""
        ...
