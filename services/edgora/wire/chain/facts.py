"""Events on the chain that validators attest to the market (contracts.md 9).

`id` is a server's id, `meta_hash` the hash of its key document (its URLs and public keys), and `ue` a user's address.
Amounts are in wei.
"""

from edgora.wire.encoding.codec import B20, B32, U16, U32, U40, U64, U96, WireStruct


class Head(WireStruct, frozen=True, tag=0):
    """A block of the chain and its time. This is the only fact that is no event of the contract."""

    number: U64
    time_s: U40


class ServerRegistered(WireStruct, frozen=True, tag=1):
    id: U16
    owner: B20
    signer: B20
    meta_hash: B32
    stake: U96


class ServerMetaChanged(WireStruct, frozen=True, tag=2):
    id: U16
    meta_hash: B32


class ServerUnbonding(WireStruct, frozen=True, tag=3):
    id: U16
    when_s: U40
    """The chain time from which the stake can be withdrawn."""


class ServerSlashed(WireStruct, frozen=True, tag=4):
    id: U16
    stake: U96
    """The amount that the server lost, which is its whole stake."""


class EpochAdvanced(WireStruct, frozen=True, tag=5):
    epoch: U64
    first_height: U64
    """The ledger height from which the new epoch's validators decide."""


class Deposited(WireStruct, frozen=True, tag=6):
    ue: B20
    wei: U96


class OfferOpened(WireStruct, frozen=True, tag=7):
    """A UE locked money for one offer."""

    offer: B32
    ue: B20
    wei: U96
    deadline_s: U40


class OfferRefunded(WireStruct, frozen=True, tag=8):
    """The money left in an offer's lock went back to its UE."""

    offer: B32
    ue: B20
    wei: U96


class ExitRequested(WireStruct, frozen=True, tag=9):
    ue: B20
    when_s: U40
    """The chain time from which the deposit can be paid out."""


class Exited(WireStruct, frozen=True, tag=10):
    ue: B20
    wei: U96


class BatchSettled(WireStruct, frozen=True, tag=11):
    """The contract settled a batch.

    It paid no voucher task of the UEs in `skipped_ues`, and no task whose lock's key is in `skipped_locks`.
    """

    batch_id: U64
    task_root: B32
    paid: U96
    skipped_ues: tuple[B20, ...]
    skipped_locks: tuple[B32, ...]


class EndScheduled(WireStruct, frozen=True, tag=12):
    """The consortium's end was scheduled, brought forward or cancelled (since rules version 9)."""

    serial: U32
    """The number of such changes so far. Facts can overtake each other."""
    ends_at_s: U40
    """The chain time from which the contract refuses batches; 0 if it goes on."""


Fact = (
    Head
    | ServerRegistered
    | ServerMetaChanged
    | ServerUnbonding
    | ServerSlashed
    | EpochAdvanced
    | Deposited
    | OfferOpened
    | OfferRefunded
    | ExitRequested
    | Exited
    | BatchSettled
    | EndScheduled
)


class ChainFact(WireStruct, frozen=True):
    """A fact that one validator saw on the chain, with its position there."""

    block_hash: B32
    tx_index: U32
    log_index: U32
    fact: Fact
