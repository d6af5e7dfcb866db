"""Whichever facts are missing, their tally differs from the contract's state."""

from itertools import combinations

from edgora.node.chain.tally import Tally
from edgora.ports.chain import AccountView, FoundFact, HeadView, ServerView, TotalsView
from edgora.wire.chain import facts
from edgora.wire.encoding.codec import to_u96

UE, OTHER, OLD, NEW = b"\1" * 20, b"\2" * 20, b"\3" * 32, b"\4" * 32
WEI = 2**80
HISTORY = (
    facts.ServerRegistered(0, UE, UE, OLD, to_u96(9)),
    facts.ServerRegistered(1, OTHER, OTHER, OLD, to_u96(9)),
    facts.ServerMetaChanged(0, NEW),
    facts.ServerUnbonding(0, 77),
    facts.ServerSlashed(1, to_u96(9)),
    facts.EpochAdvanced(1, 5),
    facts.Deposited(UE, to_u96(WEI)),
    facts.ExitRequested(UE, 50),
    facts.Exited(UE, to_u96(WEI)),
    facts.Deposited(OTHER, to_u96(WEI)),
    facts.BatchSettled(1, OLD, to_u96(0), (), ()),
    facts.BatchSettled(2, OLD, to_u96(3), (), ()),
    facts.OfferOpened(OLD, UE, to_u96(3), 60),
)
SERVERS = {0: ServerView(UE, 0, UE, 77, NEW), 1: ServerView(OTHER, 0, OTHER, 0, OLD)}
TOTALS = TotalsView(WEI, HeadView(b"", 1, 2), SERVERS)
ACCOUNTS = {UE: AccountView(0, 0, 0, 1), OTHER: AccountView(WEI - 3, 3, 0, 0)}


def agrees(lost: tuple[facts.Fact, ...]) -> bool:
    found = [FoundFact(1, facts.ChainFact(OLD, 0, 0, fact)) for fact in HISTORY if fact not in lost]
    tally = Tally(0).plus(found[:7], 1).plus(found[7:], 2)
    accounts_agree = all(tally.explains(ue, ACCOUNTS[ue]) for ue in tally.accounts)
    return accounts_agree and not tally.difference(TOTALS) and tally.users_wei == TOTALS.users_wei


def test_any_one_or_two_lost_facts_show_even_if_their_amounts_cancel() -> None:
    assert agrees(())
    assert [lost for count in (1, 2) for lost in combinations(HISTORY, count) if agrees(lost)] == []
