"""A consortium decides who sells (market.md 3)."""

import pytest
from msgspec.structs import replace

from edgora.crypto.sign import SigningKey
from edgora.market.hindrances import hindrance
from edgora.wire.chain.development import GANACHE_CHAIN_ID, marked_for_development, marked_for_sellers
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.state_records import ServerTerms, read_record, server_key
from edgora.wire.market.transactions import Admit, Stored, TaskState
from edgora.wire.market.votes import Endorsed, Endorsement, Permit
from edgora.wire.reasons import reason_sentence
from unit.market.audited import code
from unit.market.world import WAITING, World

WALLET = SigningKey.derived("a wallet")


def world(**settings):
    """Four validators, and the cheaper sellers 4 and 5."""
    w = World(**settings)
    w.advertise()
    for ask, seller in enumerate(w.register(2), 1):
        w.advertise(seller, ask=ask)
    return w


def vote(w, subject, allowed, by=(0, 1, 2)):
    return {code(w.send(w.seller(i).key, Kind.PERMIT, Permit(subject, allowed), 1)) for i in by}


def endorse(w, sender, signed_for):
    signature = WALLET.sign(Endorsed(w.seller(signed_for).key.address).digest(w.consortium.ledger_domain))
    return code(w.send(w.seller(sender).key, Kind.ENDORSE, Endorsement(WALLET.address, signature)))


def selling(w):
    """The sellers that a client takes for live, after both have tried a new advert."""
    w.block(w.advert_tx(4), w.advert_tx(5), after_ms=100)
    return [i for i in (4, 5) if read_record(w.market.snapshot()[server_key(i)], ServerTerms).is_live(w.now_ms)]


def why(w, server, later_ms=0):
    reason = hindrance(w.market.execution, w.server(server), w.now_ms + later_ms)
    assert reason is None or "; " in reason_sentence(reason)
    return reason and reason.code


def test_only_a_quorum_closes_approves_and_opens():
    w = world()
    assert vote(w, None, False, by=[4]) == {"NOT_A_VALIDATOR"}
    vote(w, None, False, by=[0, 0, 1])
    vote(w, None, True, by=[1])
    vote(w, None, False, by=[2])
    assert selling(w) == [4, 5]
    vote(w, None, False, by=[3])
    assert (selling(w), why(w, 4), why(w, 0)) == ([], "NOT_APPROVED", None)
    vote(w, 5, True)
    assert selling(w) == [5]
    assert not w.market.execution.counts(5)
    vote(w, None, True)
    assert selling(w) == [4, 5]


def test_a_wallet_covers_the_keys_that_it_signed_unless_one_is_removed():
    w = world()
    vote(w, None, False)
    vote(w, WALLET.address, True)
    vote(w, w.seller(5).key.address, True)  # its owner in the contract
    assert (endorse(w, 4, 4), endorse(w, 5, 4), selling(w)) == ("OK", "ENDORSEMENT_INVALID", [4])
    endorse(w, 5, 5)
    vote(w, 4, False)
    assert (selling(w), why(w, 4)) == ([5], "REMOVED")
    w.market.restore(w.market.snapshot())
    assert selling(w) == [5]
    vote(w, WALLET.address, False)
    assert selling(w) == []


def test_a_removed_seller_is_paid_for_its_running_task_and_gets_no_other():
    w = world(params=WAITING)
    ue = w.funded_ue()

    def send_by_seller():
        offer = w.offer(ue, source=4)
        stored = w.seller(4).key.sign(Stored(ue.offer_id(offer)).digest(w.consortium.ledger_domain))
        return w.send(ue.key, Kind.TASK, replace(ue.task(offer, ue.voucher_for(w.market, offer)), stored=stored))

    running, waiting, uploaded = w.assigned(ue), w.submit(ue), send_by_seller().output
    w.run_until(lambda: w.market.round_state() is not None)
    vote(w, 4, False)
    assert w.task(uploaded).cause == TaskState.EXPIRED
    assert w.until_state(waiting, TaskState.ASSIGNED).executor == 5
    assert code(send_by_seller()) == "SOURCE_BARRED"
    w.finish(running)
    w.run_until(lambda: w.market.batch() is not None)
    w.settle()
    assert (w.task(running).executor, w.task(running).state) == (4, TaskState.SETTLED)


def test_admission_lets_a_server_sell_and_removal_ends_it():
    w = world()
    vote(w, None, False)
    for server, admitted, sellers in (5, True, [5]), (5, False, []), (4, True, [4]):
        w.block(*(w.tx(w.seller(i).key, Kind.ADMIT, Admit(server, admitted)) for i in range(3)))
        assert selling(w) == sellers
    vote(w, 4, False)
    assert (selling(w), w.market.execution.counts(4)) == ([], False)


def test_a_former_validator_needs_an_approval_and_its_vote_lapses():
    w = world()
    vote(w, None, False)
    vote(w, 5, True, by=[0, 1])
    w.validators = tuple(w.seller(i).key.address for i in (1, 2, 3, 4))
    vote(w, 5, True, by=[2])
    assert (selling(w), w.market.is_live(w.server(0))) == ([4], False)


def test_votes_that_are_refused():
    w = world()
    assert vote(w, 3, False) == {"VALIDATOR_SELLS"}
    assert vote(w, 9, True) == {"ADMIT_UNKNOWN"}
    assert [vote(w, bytes([i]) * 20, True, by=[0]) for i in range(65)] == [{"OK"}] * 64 + [{"WALLET_VOTES"}]
    vote(w, bytes(20), False, by=[0])
    assert vote(w, WALLET.address, True) == {"OK"}
    assert vote(world(version=6), 4, False) == {"KIND_UNSUPPORTED"}


def test_the_founding_term_is_in_the_id_and_only_from_version_7():
    plain = replace(World(ready=False).genesis, chain_id=GANACHE_CHAIN_ID)
    for own_id in 1, marked_for_development(1):
        genesis = replace(plain, consortium_id=marked_for_sellers(own_id, approved=True))
        assert (plain.is_open, genesis.is_open, replace(genesis, version=6).is_open) == (True, False, True)
        assert genesis.is_development == (own_id != 1)
        assert genesis.consortium_id < 2**53
    for own_id, approved in (2**32, True), (genesis.consortium_id, False):
        with pytest.raises(Refused, match=f"consortium.id is {own_id}"):
            marked_for_sellers(own_id, approved=approved)


def test_a_hindrance_follows_the_readers_clock():
    w = world()
    task = w.assigned(w.funded_ue())
    w.run_until(lambda: w.task(task).executor != 4)
    assert why(w, 4) == "ADVERT_AWAITED"
    w.advertise(4)
    assert [why(w, 4, later_ms) for later_ms in (0, 10**6, 10**7)] == ["LAST_LATE", None, "ADVERT_EXPIRED"]
    w.advertise(4, capacity=0)
    assert why(w, 4) == "WITHDRAWN"
