"""Clients and saved proofs accept what validators of later epochs certified, and only once it is proven who they are."""

from typing import Any

import msgspec
import pytest

from edgora.client.account.session import Session, connect, fetch_state_proof
from edgora.client.keys.trust import Trust, Untrusted, hex0x
from edgora.client.network.steps import Http, Reply
from edgora.client.proofs import check_document, document_of, read_document
from edgora.client.tasks.delivery import deliver
from edgora.client.tasks.flow import submit
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.members import Handover
from unit.client.account.test_quote import INFO, WALLET
from unit.client.certified import WORLD, certificate, epoch_info, handover, value
from unit.client.honest import NODES, Platform
from unit.client.js_vectors import OUTPUT
from unit.client.network.test_one_bad_node import SPIN
from unit.client.scripted import play

KEY = b"m/x"
UNKNOWN = Reply(404, b'{"type":"","title":"","status":404,"code":"not_found","detail":"?","field":"epoch"}')


def of_epochs(asked: list[str]) -> list[str]:
    return [line.partition("/v1/epochs/")[2] for line in asked if "/v1/epochs/" in line]


def document(epoch: int) -> tuple[list[str], bytes]:
    """Which epochs a client asks for during a task, and the proof that it saves."""
    platform, session = Platform(epoch), Session(list(NODES), WALLET)
    ordered = play(submit(session, SPIN), platform, 1_000)
    delivered = play(deliver(session, ordered.value()), platform, ordered.clock_ms)
    assert delivered.value().output == OUTPUT
    trust, _ = session.known()
    saved = document_of(trust, ordered.value(), delivered.value(), with_salt=True)
    return of_epochs([*ordered.asked, *delivered.asked]), msgspec.json.encode(saved)


def results(saved: bytes) -> list[bool]:
    checks = check_document(read_document(saved), WORLD.genesis.id, OUTPUT)
    return [check.ok for check in checks if check.name in {"result", "output"}]


def test_a_task_of_a_later_epoch_is_delivered_and_its_proof_holds_offline() -> None:
    asked, saved = document(2)
    assert asked == ["1", "2"]
    told = msgspec.json.decode(saved)
    assert len(told["handovers"]) == 2
    assert results(saved) == [True, True]
    for wrong in ([], told["handovers"][:1], told["handovers"][::-1]):
        assert results(msgspec.json.encode({**told, "handovers": wrong})) == [False]


def test_in_the_first_epoch_nothing_more_is_asked_or_saved() -> None:
    asked, saved = document(0)
    assert asked == []
    assert "handovers" not in msgspec.json.decode(saved)


def forged() -> Handover:
    """By those who say that they come next."""
    true = handover(0)
    later = certificate(msgspec.structs.replace(true.header, epoch=1))
    return Handover(true.header, msgspec.structs.replace(true.certificate, signatures=later.signatures), true.members)


@pytest.mark.parametrize("answer", [UNKNOWN, epoch_info(1, forged()), epoch_info(1, handover(1))])
def test_a_node_whose_validators_nobody_proves_is_passed_over(answer: Any) -> None:
    def nodes(request: Http) -> Any:
        if "/v1/epochs/" in request.url:
            return answer
        if request.url.endswith("/v1/info"):
            return INFO
        return value({KEY: b"lie"}, KEY, 9, 1) if request.url.startswith(NODES[0]) else value({KEY: b"true"}, KEY)

    session = Session(list(NODES), WALLET)
    play(connect(session), nodes).value()
    assert play(fetch_state_proof(session, KEY), nodes, 1_000).value().value == b"true"
    assert session.known()[0].epoch == 0


def test_a_node_that_lacks_the_proof_is_helped_out_by_another() -> None:
    lacks = Reply(503, b'{"type":"","title":"","status":503,"code":"unavailable","detail":"?"}')

    def nodes(request: Http) -> Any:
        if "/v1/epochs/" in request.url:
            return lacks if request.url.startswith(NODES[0]) else epoch_info(1)
        return INFO if request.url.endswith("/v1/info") else value({KEY: b"true"}, KEY, 9, 1)

    session = Session(list(NODES), WALLET)
    play(connect(session), nodes).value()
    seen = play(fetch_state_proof(session, KEY), nodes, 1_000)
    assert (seen.value().value, seen.pauses, session.demoted) == (b"true", [], {})


def test_validators_certify_nothing_above_the_end_of_their_epoch() -> None:
    trust = Trust(WORLD.genesis)
    old = value({KEY: b"old"}, KEY).proof or ""
    assert trust.verify_state(old).value == b"old"
    trust.add_handover(hex0x(encode(handover(0))))
    with pytest.raises(Untrusted, match="epoch 0 ended before height 6"):
        trust.verify_state(old)
