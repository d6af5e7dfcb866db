"""The validator set, and how the validators decide on the next one (ledger.md 13).

Each validator approves the whole next set with a transaction. The change is decided once a quorum has approved the same
set. It takes effect at the first multiple of the checkpoint interval K that is more than W + 1 blocks ahead (W is
`Params.window`, the most blocks in flight), so every replica learns of it in time.

A set tolerates f faulty validators. At most f may join and at most f may leave at a time, so a correct validator with
the last block remains. An epoch is the period with one set. The state has an `EpochRecord` for each epoch after the
first; the code calls such a record a term.

A validator's return and a restart begin an epoch with the same members, and need no approvals (ledger.md 12).
"""

from collections import Counter
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from edgora.ledger.config import Params
from edgora.ledger.execution.returns import Returns
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused, WireError
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX, Outcome
from edgora.wire.ledger.blocks import Header, LedgerCode, Tx, max_faulty, quorum
from edgora.wire.ledger.members import MIN_MEMBERS, EpochRecord, Member, NextMembers, Return
from edgora.wire.ledger.restarts import first_view_at
from edgora.wire.units import ZERO_ADDRESS
from edgora.wire.versions import rules_of

_TERM_PREFIX = LEDGER_KEY_PREFIX + b"epoch/"
_UPCOMING_KEY = LEDGER_KEY_PREFIX + b"upcoming"
_APPROVAL_PREFIX = LEDGER_KEY_PREFIX + b"member-approval/"
_FIRST_VIEW_KEY = LEDGER_KEY_PREFIX + b"first-view"


class ValidatorSets:
    """The current validators, the decided change if there is one, and the pending approvals."""

    def __init__(
        self,
        founders: Sequence[bytes],
        params: Params,
        may_validate: Callable[[bytes, int], bool],
        may_stay: Callable[[bytes, int], bool] | None = None,
        link_keys: Sequence[bytes] = (),
    ) -> None:
        """`founders` and `link_keys` are from the genesis document. See `Application.may_validate` for the others."""
        self._founders, self._link_keys = tuple(founders), tuple(link_keys) or (b"",) * len(founders)
        self._params = params
        self._may_validate, self._may_stay = may_validate, may_stay or may_validate
        self.terms: dict[int, EpochRecord] = {}
        """All epochs after the first, by number."""
        self.term: EpochRecord | None = None
        """The current epoch; None during the first epoch."""
        self.addresses = self._founders
        """The addresses of the current validators, by index."""
        self.validators = frozenset(founders)
        """The same addresses, as a set."""
        self.server_ids = tuple(range(len(self._founders)))
        """The server ids of the current validators, by index."""
        self.next_term: EpochRecord | None = None
        """The next epoch, once it is decided."""
        self.approvals: dict[bytes, NextMembers] = {}
        """The pending approval of each validator, by address."""
        self.newly_decided: list[Member] = []
        """The members of newly decided sets. `ReplicaState.add_decided_members` reads and clears this list."""
        self.returns = Returns()
        self.first_view = 0
        """The view in which an epoch begins: 0 until the first return or restart."""
        self._returning: bytes | None = None
        """The validator whose request in this block causes an epoch, unless the approvals do."""

    @property
    def epoch(self) -> int:
        """Number of the epoch that the next block belongs to."""
        return 0 if self.term is None else self.term.number

    @property
    def current(self) -> tuple[Member, ...]:
        """The members of the current epoch. The founders have no endpoints, because those are configured."""
        if self.term is not None:
            return self.term.members
        return tuple(Member(address, i, self._link_keys[i]) for i, address in enumerate(self._founders))

    def addresses_in(self, epoch: int) -> Sequence[bytes]:
        """Return the validator addresses of an epoch, by index."""
        return self.terms[epoch].addresses if epoch in self.terms else self._founders

    def server_ids_in(self, epoch: int) -> tuple[int, ...]:
        """Return the server ids of an epoch's validators, by index."""
        if epoch in self.terms:
            return tuple(member.server for member in self.terms[epoch].members)
        return tuple(range(len(self._founders)))

    def can_change(self, version: int) -> bool:
        """Whether this version of the rules allows the validator set to change."""
        return rules_of(version).changing_validators

    @property
    def elected_addresses(self) -> tuple[bytes, ...]:
        """The addresses of the current validators; empty during the first epoch, as nobody elected the founders."""
        return () if self.term is None else self.addresses

    def next_epoch_hash(self, height: int) -> bytes:
        """Return the `next_epoch` field for the header of this height, which must not be executed yet."""
        upcoming = self.next_term
        if upcoming is None or upcoming.first_height != height + 1:
            return bytes(32)  # the epoch does not end at this height
        return upcoming.hash

    def terms_after_restart(self, height: int) -> tuple[EpochRecord, EpochRecord]:
        """Return the two epochs that a restart block of this height decides.

        The dropped blocks may have used the first number too, and the contract refuses their certificates only after it.
        Unlike any epoch of theirs, the second begins between two checkpoints. That shows whose handover the contract has.
        """
        second_height = height + self._params.window + 3
        second_height += second_height % self._params.checkpoint_interval == 0
        return EpochRecord(self.epoch + 1, height + 1, self.current), EpochRecord(
            self.epoch + 2, second_height, self.current
        )

    def restart(self, header: Header, block_hash: bytes, writes: dict[bytes, bytes | None]) -> None:
        """Finish a restart block. It drops any decided or proposed change of the validators."""
        self._renew_view(header, writes)
        self._clear_approvals(writes)
        self.next_term, second = self.terms_after_restart(header.height)
        self.finish_block(header.height, block_hash, writes)
        self._schedule(second, writes)

    def renew_view_for_returns(self, last: Header, writes: dict[bytes, bytes | None]) -> None:
        """Give the epoch after `last` unused views if a validator returns in it. Its peers may all be rolled back too."""
        if any(record.epoch == last.epoch for record in self.returns.records.values()):
            self._renew_view(last, writes)

    def _renew_view(self, header: Header, writes: dict[bytes, bytes | None]) -> None:
        self.first_view = first_view_at(header.time_ms)
        writes[_FIRST_VIEW_KEY] = encode(self.first_view)

    def ask_to_return(self, tx: Tx, version: int, now_ms: int, writes: dict[bytes, bytes | None]) -> Outcome | None:
        """Execute a validator's `Return`. Return None if `tx` is none, or if this version of the rules allows none."""
        if not rules_of(version).recovery or tx.sender not in self.validators:
            return None
        try:
            request = decode(tx.payload, Return)
        except WireError:
            return None
        if request.epoch != self.epoch:
            return Outcome(LedgerCode.EPOCH_OTHER, encode((request.epoch, self.epoch)))
        record = self.returns.note(tx.sender, request.nonce, self.epoch, writes)
        if record.epoch < self.epoch or self.next_term is not None or self._returning is not None:
            return Outcome(LedgerCode.OK)
        if now_ms < record.allowed_ms:
            return Outcome(LedgerCode.RETURN_TOO_SOON, encode((record.allowed_ms,)))
        if (unfit := self.first_unfit()) is not None:
            return Outcome(LedgerCode.MEMBER_UNFIT, encode((unfit,)))
        self.returns.charge(tx.sender, now_ms, writes)
        self._returning = tx.sender
        return Outcome(LedgerCode.OK)

    def first_unfit(self) -> int | None:
        """Return the server id of a validator for whose sake the contract would refuse the same set again."""
        return next(
            (member.server for member in self.current if not self._may_stay(member.address, member.server)), None
        )

    def approve(self, tx: Tx, version: int, writes: dict[bytes, bytes | None]) -> Outcome | None:
        """Execute the approval of a validator set, and add its state changes to `writes`.

        Return None if `tx` is not such an approval by a validator, or if this version of the rules allows none.
        """
        if not self.can_change(version) or tx.sender not in self.validators:
            return None
        try:
            proposal = decode(tx.payload, NextMembers)
        except WireError:
            return None
        refusal = self._refusal(proposal, version)
        if refusal is not None:
            return refusal
        self.approvals[tx.sender] = proposal
        writes[_APPROVAL_PREFIX + tx.sender] = encode(proposal)
        return Outcome(LedgerCode.OK)

    def _refusal(self, proposal: NextMembers, version: int) -> Outcome | None:
        """Return why this set cannot be the next one, or None if it can."""
        if self.next_term is not None:
            return Outcome(LedgerCode.EPOCH_DECIDED, encode((self.next_term.first_height,)))
        if proposal.epoch != self.epoch + 1:
            return Outcome(LedgerCode.EPOCH_OTHER, encode((proposal.epoch, self.epoch + 1)))
        old_set = self.validators
        new_set = {member.address for member in proposal.members}
        link_keys = {member.link_key for member in proposal.members}
        servers = {member.server for member in proposal.members}
        server_ids = dict(zip(self.addresses, self.server_ids, strict=True))
        renumbered = any(server_ids.get(member.address, member.server) != member.server for member in proposal.members)
        all_distinct = len(proposal.members) == len(new_set) == len(link_keys) == len(servers)
        if not all_distinct or len(new_set) < MIN_MEMBERS or ZERO_ADDRESS in new_set or renumbered:
            return Outcome(LedgerCode.SET_INVALID)
        joining, leaving = len(new_set - old_set), len(old_set - new_set)
        max_changes = max_faulty(len(old_set))
        if max(joining, leaving) > max_changes:
            return Outcome(LedgerCode.SET_TOO_DIFFERENT, encode((joining, leaving, max_changes)))
        for member in proposal.members:
            # Only f may go at a time. If all that are unfit had to, more than f of them would freeze the set.
            stays = member.address in old_set and rules_of(version).leavers_may_stay
            if not (self._may_stay if stays else self._may_validate)(member.address, member.server):
                return Outcome(LedgerCode.MEMBER_UNFIT, encode((member.server,)))
            if not self._is_reachable(member):
                return Outcome(LedgerCode.ENDPOINT_UNKNOWN, encode((member.server,)))
        return None

    def _is_reachable(self, member: Member) -> bool:
        """Whether the member has a usable link endpoint. A founder needs none, because its endpoint is configured."""
        if not member.endpoint:
            return member.server < len(self._founders)
        try:
            return LinkEndpoint.parse(member.endpoint, "endpoint").port > 0
        except Refused:
            return False

    def finish_block(self, height: int, block_hash: bytes, writes: dict[bytes, bytes | None]) -> bool:
        """Finish a block: count the approvals, or begin the next epoch if this block is the last of its epoch.

        Return True if a new epoch began.
        """
        if self.next_term is None:
            self._count_approvals(height, writes)
            self._grant_return(height, writes)
            return False
        if self.next_term.first_height != height + 1:
            return False
        term = replace(self.next_term, parent=block_hash)
        writes[_TERM_PREFIX + term.number.to_bytes(8, "big")] = encode(term)
        writes[_UPCOMING_KEY] = None
        self._begin_term(term)
        return True

    def _count_approvals(self, height: int, writes: dict[bytes, bytes | None]) -> None:
        """Decide the next epoch if a quorum has approved the same set."""
        counts = Counter(self.approvals.values())
        approved = next((proposal for proposal, count in counts.items() if count >= quorum(len(self.addresses))), None)
        if approved is None:
            return
        self._decide(approved.members, height, writes)
        self._clear_approvals(writes)

    def _grant_return(self, height: int, writes: dict[bytes, bytes | None]) -> None:
        returning, self._returning = self._returning, None
        if returning is None or self.next_term is not None:
            return
        self._decide(self.current, height, writes)
        # Otherwise a validator could void the approvals of its own removal.
        for validator, proposal in self.approvals.items():
            self.approvals[validator] = replace(proposal, epoch=proposal.epoch + 1)
            writes[_APPROVAL_PREFIX + validator] = encode(self.approvals[validator])

    def _decide(self, members: tuple[Member, ...], height: int, writes: dict[bytes, bytes | None]) -> None:
        interval = self._params.checkpoint_interval
        # Execution may lag W + 1 blocks behind a header. A replica must know of the change by the time that it checks
        # the epoch's last header.
        first_height = (height + self._params.window + 1) // interval * interval + interval
        self._schedule(EpochRecord(self.epoch + 1, first_height, members), writes)

    def _schedule(self, term: EpochRecord, writes: dict[bytes, bytes | None]) -> None:
        self.next_term = term
        self.newly_decided.extend(term.members)
        writes[_UPCOMING_KEY] = encode(term)

    def _clear_approvals(self, writes: dict[bytes, bytes | None]) -> None:
        writes.update(dict.fromkeys((_APPROVAL_PREFIX + validator for validator in self.approvals), None))
        self.approvals = {}

    def _begin_term(self, term: EpochRecord | None) -> None:
        """Make `term` the current epoch. None stands for the first epoch, whose validators are the founders."""
        self.term = term
        self.next_term = None
        if term is not None:
            self.terms[term.number] = term
        self.addresses = self._founders if term is None else term.addresses
        self.validators = frozenset(self.addresses)
        self.server_ids = tuple(range(len(self._founders))) if term is None else tuple(m.server for m in term.members)

    def restore(self, state: dict[bytes, bytes]) -> None:
        """Load the epochs and the approvals from the ledger's state."""
        terms = [decode(value, EpochRecord) for key, value in state.items() if key.startswith(_TERM_PREFIX)]
        self.terms = {term.number: term for term in terms}
        self._begin_term(self.terms[max(self.terms)] if terms else None)
        if _UPCOMING_KEY in state:
            self.next_term = decode(state[_UPCOMING_KEY], EpochRecord)
        self.approvals = {
            key[len(_APPROVAL_PREFIX) :]: decode(value, NextMembers)
            for key, value in state.items()
            if key.startswith(_APPROVAL_PREFIX)
        }
        self.returns.restore(state)
        self.first_view = decode(state[_FIRST_VIEW_KEY], int) if _FIRST_VIEW_KEY in state else 0
        for term in (self.term, self.next_term):
            if term is not None:
                self.newly_decided.extend(term.members)
