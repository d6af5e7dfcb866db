"""A contract takes the digest in a verified task's leaf for the word of f + 1 servers."""

import pytest

from edgora.wire.chain.settlement import task_root
from edgora.wire.market.transactions import OfferFlag, ResultCode, TaskState
from unit.market.cores import Cores, M
from unit.market.tasks.test_several_cores import market, task

VERIFIED = OfferFlag.AUDITABLE | OfferFlag.VERIFY


def has_digest(w):
    w.run_until(lambda: w.market.batch() is not None)
    batch = w.market.batch()
    assert task_root(batch.leaves) == batch.record.task_root
    (leaf,) = batch.leaves
    assert leaf.result_digest in {bytes(32), w.task(w.id).result.filing.result_digest}
    return any(leaf.result_digest)


@pytest.mark.parametrize(
    ("version", "flags", "is_shown"), [(6, VERIFIED, False), (6, OfferFlag.AUDITABLE, True), (5, VERIFIED, True)]
)
def test_a_cancelled_run_is_only_its_executors_word(version, flags, is_shown):
    w = Cores()
    w.version = version
    w.start(flags=flags)
    assert w.cancel(after_ms=300) == "OK"
    w.ends(code=ResultCode.CANCELLED, fuel_used=M)
    w.draw(w.id)
    assert has_digest(w) == is_shown
    w.version = 6
    w.block()
    assert has_digest(w) == is_shown, "an upgrade leaves a frozen batch as it is"


@pytest.mark.parametrize(
    ("offer", "agree"), [({"flags": VERIFIED}, True), (task(1, VERIFIED), True), (task(1, VERIFIED), False)]
)
def test_a_finished_run_is_shown_if_others_got_the_same(offer, agree):
    w = market(6) if "runtime" in offer else Cores()
    if not agree:
        w.watch = None  # its invariants are those of the sandbox, where runs that differ are not paid
    w.start(**offer)
    fuel = w.task(w.id).offer.fuel_limit
    w.ends(fuel_used=fuel)
    while w.state() == TaskState.DONE:
        w.confirm(fuel_used=fuel, output=b"output" if agree else b"%d" % w.height)
    assert has_digest(w) == agree
