"""The caps that the vouchers of one order may have, even if a whole quorum lies about the account.

The contract pays up to the highest cap that a key has ever signed, whether or not the ledger took that voucher. So only
a voucher that *raises* this cap gives anything away, and it needs evidence that no quorum can forge:

- It exceeds its *base* by at most the task's highest cost. The base is a cap that this key signed for another order.
- An order raises at most `MAX_RAISES` times. After that it waits until the account fits under a cap that is signed.

A client signs one order at a time, so each of its orders adds its highest cost once. If several clients use a key at
once, a quorum can show each the others' vouchers, and an order adds that cost up to `MAX_RAISES` times.
"""

from dataclasses import dataclass

from edgora.client.account.session import Session, fetch_state_proof
from edgora.client.amounts import format_money
from edgora.client.keys.marks import sign_marked
from edgora.client.keys.trust import Untrusted
from edgora.client.network.steps import Entropy, Flow, Now, Pause
from edgora.crypto.sign import recover
from edgora.wire.chain.settlement import Voucher
from edgora.wire.encoding.codec import U32, U96, from_u96
from edgora.wire.errors import Refused, RuleRefused
from edgora.wire.market.state_records import AccountTotals, account_key, read_record
from edgora.wire.market.transactions import VoucherPart

MAX_RAISES = 4
_BACKOFF_MS = (500, 2_000, 8_000)
"""The longest pause after each raise that was refused, so that racing processes seldom need the last one."""
_POLL_MS = 1_000
"""The longest pause after any other refused voucher."""
_LEAVE_FIX = "send no more tasks to this consortium, and take your deposit out with `edgora wallet exit`"


class _ProvenAccount(AccountTotals, frozen=True):
    unfinished: U32
    shortfall: U96
    voucher: VoucherPart | None


def _owed(account: _ProvenAccount) -> int:
    return from_u96(account.spent) + from_u96(account.reserved)


@dataclass(slots=True)
class VoucherCaps:
    """What one order has signed, over all its offers."""

    base: int
    mark: bytes = b""
    """The id of its first offer. Racing processes often sign equal vouchers, and only this tells ours from theirs."""
    raises: int = 0
    has_just_raised: bool = False
    saw_own_voucher: bool = False
    """Whether the latest proof had one of this order's vouchers as the account's last."""
    waited_ms: int = 0
    locks: int = 0

    def count_lock(self) -> None:
        """Allow one more lock. A quorum can take the locks of offers that it has refused, so they count like raises."""
        if self.locks == MAX_RAISES:
            detail = f"the nodes have refused {self.locks} offers for this task, and money is locked for each"
            raise Refused(detail, field="lock", fix="take the locks back when they end, and pay from a deposit")
        self.locks += 1

    def next_cap(self, session: Session, owed: int, cost: int, *, may_raise: bool = True) -> Flow[int]:
        """Return the cap for a task of at most `cost` wei, if a node claims that `owed` wei are spent and reserved.

        If the cap cannot cover that, the task is still worth sending: the answer tells whether it is on the ledger.
        """
        self.has_just_raised = False
        if owed > self.base and owed + cost > session.max_owed_wei:
            proven = yield from self._prove_owed(session, owed)
            would_be_refused = self.raises > 0 and (proven != owed or proven > self.base)
            if would_be_refused or not may_raise:
                return session.max_owed_wei
            owed = min(owed, proven, self.base)
        if owed + cost > session.max_owed_wei and may_raise and self.raises < MAX_RAISES:
            self.raises, self.has_just_raised = self.raises + 1, True
            session.max_owed_wei = owed + cost
        return min(owed + cost, session.max_owed_wei)

    def _prove_owed(self, session: Session, claimed: int) -> Flow[int]:
        """Return what a quorum certifies as spent and reserved, and learn from the voucher that it holds."""
        early, session.early_account = session.early_account, None
        proof = early[0] if early is not None and (yield Now()) < early[1] else None
        if proof is None or proof.value is None or _owed(read_record(proof.value, _ProvenAccount)) != claimed:
            proof = yield from fetch_state_proof(session, account_key(session.wallet.address))
        if proof.value is None:
            return 0
        proven = read_record(proof.value, _ProvenAccount)
        if (last := proven.voucher) is not None:
            cap = from_u96(last.cap)
            digest = Voucher(cap, last.valid_until_s).digest(session.known()[0].market)
            if recover(digest, last.signature) == session.wallet.address:
                self.saw_own_voucher = last.signature == sign_marked(session.wallet.signing, digest, self.mark)
                session.max_owed_wei = max(session.max_owed_wei, cap)
                if not self.saw_own_voucher:
                    self.base = max(self.base, cap)
        owed = _owed(proven)
        if owed > session.max_owed_wei:
            raise Untrusted(
                f"a quorum certifies that your account has spent and reserved {format_money(owed)}, "
                f"but shows your signature for only {format_money(session.max_owed_wei)}",
                field="voucher",
                fix=_LEAVE_FIX,
            )
        return owed

    def back_off(self) -> Flow[None]:
        """Pause for a random time after another process with this key was faster."""
        if not self.raises:
            return
        may_raise_again = self.has_just_raised and self.raises < MAX_RAISES
        longest_ms = _BACKOFF_MS[self.raises - 1] if may_raise_again else _POLL_MS
        pause_ms = 1 + int.from_bytes((yield Entropy(4))) % longest_ms
        self.waited_ms += pause_ms
        yield Pause(pause_ms)

    def explain(self, refusal: RuleRefused) -> Refused:
        """Return the error for an order that ends in `refusal` after it was asked for new vouchers."""
        if self.saw_own_voucher:
            detail = "the nodes refuse this task, yet a quorum certifies its voucher as accepted and asks for more"
            return Untrusted(detail, field="voucher", fix=_LEAVE_FIX)
        if self.raises < MAX_RAISES:
            return refusal
        return RuleRefused(
            f"this task has raised its voucher {MAX_RAISES} times, and each time the account showed another task first",
            rule=refusal.rule,
            field="voucher",
            fix=f"give each busy process a key of its own; if only a few use this key, the validators lie: {_LEAVE_FIX}",
        )
