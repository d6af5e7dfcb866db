"""The offer in a REFUTE has passed none of the checks of a task, so a user and a server can make it up together."""

from unittest import mock

import pytest

from edgora.crypto.seal import salted_digest
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.channels import Answered, ChannelOutput
from edgora.wire.market.transactions import OfferFlag, Refute, ResultCode, code_name
from unit.market.cores import Cores

CHANNEL = OfferFlag.AUDITABLE | OfferFlag.CHANNEL
CALLS, RIGHT, WRONG, SALT = (keccak(word) for word in (b"calls", b"right", b"wrong", b"salt"))


def refute_made_up(w, **fields):
    """Server 3 signs wrong answers to an offer with these fields. Returns the ledger's answer to their refutation."""
    w.watch = None  # it knows only ordered offers
    w.start(flags=CHANNEL | OfferFlag.VERIFY)
    digest = salted_digest(SALT, ResultCode.OK, encode(ChannelOutput(CALLS, 1, RIGHT, ())))
    with mock.patch("edgora.lab.protocol_sim.market.actors.keccak", return_value=digest):
        w.ends()
        w.confirm()
    w.bill()
    offer = w.offer(w.ue, flags=CHANNEL, **fields)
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
