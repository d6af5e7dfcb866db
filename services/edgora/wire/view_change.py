"""The PBFT messages that replace a primary, and the bodies that their senders sign (ledger.md 10).

A replica leaves its view with a `ViewChange`. The next primary starts its view with a `NewView` that holds a quorum of
them. `wire.pbft` encodes and decodes both.
"""

from typing import Annotated

import msgspec

from edgora.wire.codec import B32, B65, U8, U64
from edgora.wire.eip712 import Domain, Typed
from edgora.wire.hashing import keccak
from edgora.wire.ledger import Certificate, Header
from edgora.wire.transfer import MAX_VALIDATORS, EpochStruct
from edgora.wire.units import Digest

__all__ = ["NewView", "NewViewBody", "ViewChange", "ViewChangeBody", "view_changes_hash"]

_MAX_UNCOMMITTED = 64
"""The most headers in a `ViewChange`. A replica keeps at most 48 uncommitted blocks (`Params.buffer`)."""


class ViewChangeBody(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A replica's state when it leaves for `new_view`: its highest commit and its tip.

    The tip is the replica's highest prepare certificate. The tip fields are zero if no tip is above the commit.
    """

    TYPE = (
        "ViewChange(uint64 epoch,uint64 newView,uint64 commitView,uint64 commitHeight,bytes32 commitHash,"
        "uint64 tipView,uint64 tipHeight,bytes32 tipHash)"
    )
    epoch: U64
    new_view: U64
    commit_view: U64
    commit_height: U64
    commit_hash: B32
    tip_view: U64
    tip_height: U64
    tip_hash: B32


class NewViewBody(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    TYPE = "NewView(uint64 epoch,uint64 view,bytes32 viewChangesHash)"
    epoch: U64
    view: U64
    view_changes_hash: B32


class ViewChange(EpochStruct, frozen=True, tag=5):
    signer: U8
    """The validator's index."""
    body: ViewChangeBody
    commit: Certificate | None
    """Commit certificate of body.commit_hash; None for the genesis."""
    tip: Certificate | None
    """Prepare certificate of body.tip_hash; None if the body names no tip."""
    headers: Annotated[tuple[Header, ...], msgspec.Meta(max_length=_MAX_UNCOMMITTED)]
    """The headers after the committed block, up to and including the tip."""
    signature: B65


class NewView(EpochStruct, frozen=True, tag=6):
    view: U64
    view_changes: Annotated[tuple[ViewChange, ...], msgspec.Meta(max_length=MAX_VALIDATORS)]
    """The view changes of exactly a quorum, sorted by signer."""
    signature: B65
    """The new primary's signature over `NewViewBody`."""


def view_changes_hash(view_changes: tuple[ViewChange, ...], domain: Domain) -> Digest:
    """Hash the signer (one byte) and the body digest of each view change, in the given order."""
    return keccak(b"".join(bytes((vc.signer,)) + vc.body.digest(domain) for vc in view_changes))
