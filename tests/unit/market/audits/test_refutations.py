"""The offer in a REFUTE has passed none of the checks of a task, so a user and a server can make it up together."""

from unittest import mock

import pytest

from edgora.crypto.seal import salted_digest
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.channels import Answered, ChannelOutput
from edgora.wire.market.transactions import MAX_DEADLINE_MS, OfferFlag, Refute, ResultCode, code_name
from unit.market.cores import Cores

CHANNEL = OfferFlag.AUDITABLE | OfferFlag.CHANNEL
CALLS, RIGHT, WRONG, SALT = (keccak(word) for word in (b"calls", b"right", b"wrong", b"salt"))


def certify_repeat(w):
    w.watch = None  # it knows only ordered offers
    w.start(flags=CHANNEL | OfferFlag.VERIFY)
    digest = salted_digest(SALT, ResultCode.OK, encode(ChannelOutput(CALLS, 1, RIGHT, ())))
    with mock.patch("edgora.lab.protocol_sim.market.actors.keccak", return_value=digest):
        w.ends()
        w.confirm()
    w.bill()


def refute_made_up(w, **fields):
    certify_repeat(w)
    return refute(w, w.offer(w.ue, flags=CHANNEL, **fields))


def refute(w, offer):
    """Server 3 signs wrong answers to an offer. Returns the ledger's answer to their refutation."""
    signature = w.seller(3).key.sign(Answered(w.ue.offer_id(offer), CALLS, WRONG).digest(w.consortium.ledger_domain))
    return code_name(w.send(w.ue.key, Kind.REFUTE, Refute(offer, CALLS, WRONG, signature, w.id, SALT, 1, RIGHT)).code)


@pytest.mark.parametrize(
    "fields",
    [
        *({"desired_ms": ms} for ms in (0, 2**29 - 1, 2**29, 2**31, 2**32 - 1)),
        {"fuel_limit": 0},
        {"fuel_limit": 2**48 - 1, "fine_price": 2**32 - 1},
    ],
    ids=str,
)
def test_whatever_it_says_the_ledger_goes_on_and_the_chain_takes_the_fine(fields):
    w = Cores(version=10)
    assert refute_made_up(w, **fields) == "OK"
    w.run_until(lambda: w.market.batch() is not None)
    assert {penalty.server for penalty in decode_payload(w.market.batch().record.payload, 4).penalties} == {3}
    w.settle()
    assert list(w.market.queue()) == []


@pytest.mark.parametrize(("desired_ms", "answer"), [(0, "NOT_REFUTED"), (3_600_000, "OK"), (3_600_001, "NOT_REFUTED")])
def test_it_may_desire_only_what_a_task_may(desired_ms, answer):
    assert refute_made_up(Cores(), desired_ms=desired_ms) == answer


@pytest.mark.parametrize(
    ("pack_version", "repeat_version", "answer"),
    [(10, 10, "OK"), (10, 11, "NOT_REFUTED"), (11, 10, "NOT_REFUTED"), (11, 11, "OK")],
)
def test_a_repeat_with_another_clock_proves_nothing(pack_version, repeat_version, answer):
    w = Cores(version=10)
    for w.version in (10, 11):
        if w.version == pack_version:
            pack = w.task(w.assigned(w.ue, flags=CHANNEL, source=3))
        if w.version == repeat_version:
            certify_repeat(w)
    assert refute(w, pack.offer) == answer


@pytest.mark.parametrize(("beyond_ms", "answer"), [(0, "NOT_REFUTED"), (1, "OK")])
def test_a_pack_that_the_ledger_lacks_must_be_too_late_for_version_10(beyond_ms, answer):
    w = Cores(version=10)
    w.version = 11
    certify_repeat(w)
    deadline_ms = w.market.execution.state.caller_time_start.time_ms + MAX_DEADLINE_MS + beyond_ms
    assert refute(w, w.offer(w.ue, flags=CHANNEL, deadline_ms=deadline_ms)) == answer
