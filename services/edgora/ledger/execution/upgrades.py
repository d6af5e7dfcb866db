"""The version of the rules at each height, and how the validators upgrade it (ledger.md 13).

A validator approves a version with a transaction that names the height from which the approval counts. Once the
approvals of a quorum count, the version takes effect LEAD_BLOCKS later. The outcome does not depend on which versions a
replica knows, so an approval cannot make old and new releases diverge.
"""

from collections import Counter
from collections.abc import Sequence

from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import WireError
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX, Outcome
from edgora.wire.ledger.blocks import LedgerCode, Upgrade, quorum
from edgora.wire.versions import VERSIONS, rules_of

LEAD_BLOCKS = 16
"""The number of blocks between the decision on an upgrade and its effect.

No primary may have more blocks in flight, so a block's version is known before the block is proposed.
"""
_DECIDED_KEY = LEDGER_KEY_PREFIX + b"upgrades"
_APPROVAL_PREFIX = LEDGER_KEY_PREFIX + b"approval/"


class Upgrades:
    """The decided upgrades, and the pending approvals."""

    def __init__(self, version: int, validators: Sequence[bytes]) -> None:
        """`version` is the version of the rules with which the consortium began."""
        self._initial_version = version
        self._validators = frozenset(validators)
        self.decided: tuple[Upgrade, ...] = ()
        """The decided upgrades, sorted by `height`, which here is the first block under the new version."""
        self.approvals: dict[bytes, Upgrade] = {}
        """The pending approval of each validator, by address."""

    def set_validators(self, validators: Sequence[bytes]) -> None:
        """Replace the validator set. Approvals by former validators no longer count."""
        self._validators = frozenset(validators)

    def version_at(self, height: int) -> int:
        """Return the version of the rules for the block at this height."""
        for upgrade in reversed(self.decided):
            if upgrade.height <= height:
                return upgrade.version
        return self._initial_version

    @property
    def newest_version(self) -> int:
        """The newest decided version, even if it has not taken effect yet."""
        return self.decided[-1].version if self.decided else self._initial_version

    def approve(self, sender: bytes, payload: bytes, writes: dict[bytes, bytes | None]) -> Outcome:
        """Execute the approval of an upgrade, and add its state changes to `writes`."""
        try:
            upgrade = decode(payload, Upgrade)
        except WireError:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        if sender not in self._validators:
            return Outcome(LedgerCode.BAD_PAYLOAD)
        if upgrade.version <= self.newest_version:
            return Outcome(LedgerCode.UPGRADE_OLD, encode((upgrade.version, self.newest_version)))
        self.approvals[sender] = upgrade
        writes[_APPROVAL_PREFIX + sender] = encode(upgrade)
        return Outcome(LedgerCode.OK)

    def decide(self, height: int, writes: dict[bytes, bytes | None]) -> None:
        """At the end of this block, count the approvals that have come into force."""
        counts = Counter(
            upgrade.version
            for validator, upgrade in self.approvals.items()
            if upgrade.height <= height and validator in self._validators
        )
        approved_versions = [version for version, count in counts.items() if count >= quorum(len(self._validators))]
        if approved_versions:
            self.decided += (Upgrade(max(approved_versions), height + LEAD_BLOCKS),)
            writes[_DECIDED_KEY] = encode(self.decided)
            writes.update(dict.fromkeys((_APPROVAL_PREFIX + validator for validator in self.approvals), None))
            self.approvals = {}

    def restart(self, height: int, writes: dict[bytes, bytes | None]) -> None:
        """Move to rules that know restarts, from the restart block on. Without a quorum, nobody could approve them."""
        if rules_of(self.version_at(height)).recovery:
            return
        version = min(version for version in VERSIONS if rules_of(version).recovery)
        past = [upgrade for upgrade in self.decided if upgrade.height < height]
        newer = [upgrade for upgrade in self.decided if upgrade.version > version]
        self.decided = (*past, Upgrade(version, height), *newer)
        writes[_DECIDED_KEY] = encode(self.decided)

    def restore(self, state: dict[bytes, bytes]) -> None:
        """Load the upgrades and the approvals from the ledger's state."""
        self.decided = decode(state[_DECIDED_KEY], tuple[Upgrade, ...]) if _DECIDED_KEY in state else ()
        self.approvals = {
            key[len(_APPROVAL_PREFIX) :]: decode(value, Upgrade)
            for key, value in state.items()
            if key.startswith(_APPROVAL_PREFIX)
        }
