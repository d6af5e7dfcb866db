"""Adds up facts to the state that the contract must have if none of them is missing (contracts.md 9)."""

from collections.abc import Iterable

import msgspec

from edgora.foundation.decoding import prepared
from edgora.ports.chain import AccountView, FoundFact, TotalsView
from edgora.wire.chain import facts
from edgora.wire.chain.settlement import lock_key
from edgora.wire.encoding.codec import from_u96


class _Account(msgspec.Struct, array_like=True):
    wei: int = 0
    """Deposits less exits. The contract has it as `balance` plus `spent`."""
    exit_at_s: int = 0
    exit_requests: int = 0


class _Server(msgspec.Struct, array_like=True):
    meta_hash: bytes = b""
    is_registered: bool = False
    has_stake: bool = False
    unbond_at_s: int = 0


class Tally(msgspec.Struct):
    """The sum of all facts up to `block`. It is stored as JSON, whose integers have no bound."""

    block: int
    users_wei: int = 0
    surplus_wei: int = 0
    """Ether that came without an event. Anyone can force it on a contract."""
    batches: int = 0
    epochs: int = 0
    accounts: dict[bytes, _Account] = {}
    servers: dict[int, _Server] = {}
    locks: set[bytes] = set()
    """The keys of the locks that must be open. A batch does not say which ones it used up."""

    def plus(self, found: Iterable[FoundFact], block: int) -> "Tally":
        """Return the tally after the facts of the following blocks, up to `block`."""
        tally = msgspec.json.decode(msgspec.json.encode(self), type=prepared(Tally))
        tally.block = block
        for item in found:
            tally.add(item.fact.fact)
        return tally

    def add(self, fact: facts.Fact) -> None:
        match fact:
            case facts.Deposited(ue, wei):
                self.users_wei += from_u96(wei)
                self.accounts.setdefault(ue, _Account()).wei += from_u96(wei)
            case facts.ExitRequested(ue, when_s):
                account = self.accounts.setdefault(ue, _Account())
                account.exit_at_s, account.exit_requests = when_s, account.exit_requests + 1
            case facts.Exited(ue, wei):
                self.users_wei -= from_u96(wei)
                account = self.accounts.setdefault(ue, _Account())
                account.wei, account.exit_at_s = account.wei - from_u96(wei), 0
            case facts.OfferOpened(offer, ue, wei):
                self.users_wei += from_u96(wei)
                self.locks.add(lock_key(ue, offer))
            case facts.OfferRefunded(offer, ue, wei):
                self.users_wei -= from_u96(wei)
                self.locks.discard(lock_key(ue, offer))
            case facts.BatchSettled(paid=paid):
                self.users_wei -= from_u96(paid)
                self.batches += 1
                self.locks.clear()
            case _:
                self._add_membership(fact)

    def _add_membership(self, fact: facts.Fact) -> None:
        match fact:
            case facts.ServerRegistered(id=server, meta_hash=meta_hash, stake=stake):
                self.servers[server] = _Server(meta_hash, is_registered=True, has_stake=from_u96(stake) > 0)
            case facts.ServerMetaChanged(server, meta_hash):
                self.servers.setdefault(server, _Server()).meta_hash = meta_hash
            case facts.ServerUnbonding(server, when_s):
                self.servers.setdefault(server, _Server()).unbond_at_s = when_s
            case facts.ServerSlashed(server):
                self.servers.setdefault(server, _Server()).has_stake = False
            case facts.EpochAdvanced():
                self.epochs += 1

    def difference(self, totals: TotalsView) -> str:
        """Describe what the contract's totals show to be missing, or return "". A surplus of ether proves nothing."""
        for number, view in totals.servers.items():
            server = self.servers.get(number, _Server())
            if not server.is_registered:
                return f"the registration of server {number}"
            if server.meta_hash != view.meta_hash:
                return f"the key document of server {number}"
            if server.unbond_at_s != view.unbond_at_s:
                return f"the unbonding of server {number}"
            if server.has_stake and not view.stake and not view.unbond_at_s:  # fines never take a whole stake
                return f"the slashing of server {number}"
        if self.batches != totals.head.batch_id:
            return f"{totals.head.batch_id - self.batches} of {totals.head.batch_id} paid batches"
        if self.epochs != totals.head.epoch:
            return "a change of validators"
        return "an exit or a refund" if totals.users_wei < self.users_wei else ""

    def explains(self, ue: bytes, view: AccountView) -> bool:
        """Whether the facts add up to this account of the contract."""
        return self.accounts.get(ue, _Account()) == _Account(view.balance + view.spent, view.exit_at_s, view.exit_nonce)
