"""Who draws the auditors of a result, when, and what the draw decides (market.md 5)."""

import pytest
from msgspec.structs import replace

from edgora.market.audits.draws import AuditChain
from edgora.market.duties import draw_due
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AuditDrawn, DrawMissed, ServerNotLive
from edgora.wire.market.transactions import Draw, TaskState
from unit.market.audited import NEVER, code, done, last, made
from unit.market.world import TEST_PARAMS, World


def test_the_witness_follows_from_the_offer_id_among_live_servers_without_executor_and_source():
    seen = set()
    for nonce in range(12):
        w = made(nonce=10_000 + nonce)
        w.file(w.id)
        witness = w.task(w.id).audit.witness
        place = int.from_bytes(keccak(w.id), "big") % 4
        while place in {w.executor, 3}:
            place = (place + 1) % 4
        assert witness == place
        seen.add(witness)
    assert len(seen) > 1


def test_a_draw_below_the_share_leaves_the_task_to_its_ue():
    w = done(NEVER)
    witness = w.task(w.id).audit.witness
    assert [t.offer_id for t in draw_due(w.market, witness)] == [w.id]
    tip = w.server(witness).tip
    assert w.draw(w.id).code == 0
    assert w.until_state(w.id, TaskState.FINAL).ended_ms <= w.task(w.id).result.filed_ms + 2_002
    assert keccak(w.server(witness).tip) == tip
    assert not last(w, AuditDrawn).audited
    assert draw_due(w.market, witness) == []


@pytest.mark.parametrize(("audit_bps", "price", "rate"), [(5_000, 100, 5_000), (500, 1_250_000, 2_500)])
def test_the_share_is_decided_by_preimage_block_and_offer(audit_bps, price, rate):
    """r = H(p || blockHash || offerId), audited iff r mod 10^4 < rate: audit_bps, or more if the stake is small.

    10 Mfuel at 1,250,000 gwei cost an eighth of what a batch can take from the stake: twice that is a quarter.
    """
    outcomes = set()
    for nonce in range(64):
        if nonce >= 8 and len(outcomes) == 2:
            break
        w = made(replace(TEST_PARAMS, audit_bps=audit_bps), nonce=20_000 + nonce, price=price)
        w.file(w.id)
        result, witness = w.task(w.id).result, w.task(w.id).audit.witness
        preimage = w.seller(witness).draw(w.market, w.height).preimage
        r = int.from_bytes(keccak(preimage + keccak(b"block %d" % result.height) + w.id), "big")
        w.draw(w.id)
        audited = last(w, AuditDrawn).audited
        assert audited == (r % 10_000 < rate)
        outcomes.add(audited)
        if audited:
            free = sorted({0, 1, 2} - {w.executor}, reverse=bool(r % 2))
            assert w.auditors(w.id) == free  # only two others exist; the source is not needed
    assert len(outcomes) == 2


def test_a_result_is_always_audited_if_a_batch_can_take_no_more_than_twice_its_price():
    w = made(replace(TEST_PARAMS, audit_bps=1), price=5_000_000)  # 5 * 10^16 wei; the stake is 10^18
    w.file(w.id)
    w.draw(w.id)
    assert last(w, AuditDrawn).audited


def test_one_draw_serves_all_results_up_to_its_height_in_ledger_order():
    w = World(params=NEVER)
    w.advertise()
    w.advertise(3, ask=10**6)
    ue = w.funded_ue()
    waiting = {}
    while max((len(v) for v in waiting.values()), default=0) < 3:
        offer_id = w.assigned(ue, source=3)
        w.file(offer_id)
        waiting.setdefault(w.task(offer_id).audit.witness, []).append((offer_id, w.height))
    witness, found = max(waiting.items(), key=lambda item: len(item[1]))
    alive = [x for x in found if w.now_ms + 100 <= w.task(x[0]).audit.draw_by_ms]
    assert len(alive) >= 2
    seller = w.seller(witness)
    up_to = alive[-2][1]
    assert w.send(seller.key, Kind.DRAW, seller.draw(w.market, up_to)).code == 0
    assert [event.offer_id for event in w.events if isinstance(event, AuditDrawn)] == [x for x, _ in alive[:-1]]
    assert w.task(alive[-1][0]).audit.witness == witness


def test_a_draw_opens_the_tip_and_names_executed_blocks_only():
    w = done()
    witness = w.task(w.id).audit.witness
    seller = w.seller(witness)
    good = seller.draw(w.market, w.height)
    assert code(w.send(seller.key, Kind.DRAW, Draw(b"p" * 32, w.height))) == "BAD_PREIMAGE"
    assert code(w.send(w.seller(w.executor).key, Kind.DRAW, good)) == "BAD_PREIMAGE"
    assert code(w.send(w.ue.key, Kind.DRAW, good)) == "NOT_A_SERVER"
    assert code(w.send(seller.key, Kind.DRAW, replace(good, up_to=w.height + 1))) == "UP_TO"
    assert w.send(seller.key, Kind.DRAW, replace(good, up_to=w.height)).code == 0


def test_a_shown_preimage_is_used_up_even_if_no_result_waited():
    w = World()
    w.advertise()
    seller = w.seller(2)
    draw = seller.draw(w.market, w.height)
    assert w.send(seller.key, Kind.DRAW, draw).code == 0
    assert w.server(2).tip == draw.preimage
    assert code(w.send(seller.key, Kind.DRAW, draw)) == "BAD_PREIMAGE"
    assert seller.draw(w.market, w.height).preimage != draw.preimage


def test_without_a_draw_in_time_the_block_decides_and_the_witness_is_not_live():
    w = done(NEVER)
    witness = w.task(w.id).audit.witness
    due = w.task(w.id).audit.draw_by_ms
    assert w.market.wake_at() == due + 1
    w.run(due - w.now_ms)
    assert w.task(w.id).audit.number == 0
    w.run(1)
    assert w.task(w.id).audit.number == 1  # audited whatever the share
    assert last(w, DrawMissed).witness == witness
    assert last(w, ServerNotLive).reason.code == "DRAW_MISSED"
    assert not w.market.is_live(w.server(witness))
    seed = int.from_bytes(keccak(keccak(b"block %d" % w.height) + w.id), "big")
    order = [(seed + i) % 4 for i in range(4)]
    assert w.auditors(w.id)[0] == next(i for i in order if i not in {w.executor, 3, witness})
    seller = w.seller(witness)
    assert w.send(seller.key, Kind.DRAW, seller.draw(w.market, w.height)).code == 0  # too late to matter
    assert w.task(w.id).audit.number == 1


def test_a_late_draw_decides_nothing():
    w = done(NEVER)
    seller = w.seller(w.task(w.id).audit.witness)
    draw = seller.draw(w.market, w.height)
    due = w.task(w.id).audit.draw_by_ms
    outcome = w.block(w.tx(seller.key, Kind.DRAW, draw), after_ms=due + 1 - w.now_ms)[0]
    assert outcome.code == 0
    assert w.task(w.id).audit.number == 1


def test_an_audit_chain_finds_its_place_from_the_tip_alone():
    chain = AuditChain(b"s" * 32, 5)
    tips = [chain.first_tip]
    while (preimage := AuditChain(b"s" * 32, 5).preimage(tips[-1])) is not None:
        assert keccak(preimage) == tips[-1]
        assert chain.preimage(tips[-1]) == preimage
        tips.append(preimage)
    assert len(tips) == 6
    assert tips[-1] == b"s" * 32
    assert chain.preimage(tips[2]) == tips[3]  # going back is no matter
    assert chain.preimage(b"x" * 32) is None
    assert chain.preimage(tips[0]) == tips[1]
    assert [chain.draws_left(tip) for tip in tips] == [5, 4, 3, 2, 1, 0]
