"""What nodes ask of each other: of a damaged store, of large results."""

import secrets
from types import SimpleNamespace
from typing import Any, cast

import pytest

from edgora.crypto.keys import SealingKey
from edgora.crypto.seal import Context, seal
from edgora.node.data.bulk import Bulk
from edgora.node.data.peer_answers import PeerAnswers
from edgora.node.data.peers import Peers, decode_answer
from edgora.node.data.records import ResultRecord
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import NotFound
from edgora.wire.tasks import peer


async def test_a_damaged_input_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.market.duties.may_fetch_input", lambda *_: True)
    blobs = SimpleNamespace(size_of=lambda *_: 3, get=lambda *_: b"cut")
    member, storage = (
        cast(
            Any,
            SimpleNamespace(
                market=SimpleNamespace(tasks=lambda *_: ()), follower=SimpleNamespace(listen=lambda _: None)
            ),
        ),
        cast(Any, SimpleNamespace(blobs=blobs, size_of=blobs.size_of, touch=lambda *_: None)),
    )
    answers = PeerAnswers(member, cast(Any, None), Bulk(member, storage, cast(Any, None)), cast(Any, None))
    answer = decode_answer(await answers.answer(3, encode(peer.GetInputShared(bytes(32), 0))))
    assert isinstance(answer, peer.Refusal)
    assert answer.code == NotFound.code


async def test_a_large_result_is_read_once_for_all_its_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.market.duties.may_serve_result", lambda *_: True)
    context, offer_id = Context(1, bytes(32), bytes(20), 1, bytes(32)), bytes(32)
    own, stored, reads = SealingKey.generate(), {}, []
    blobs = SimpleNamespace(size_of=lambda *_: 3, get=lambda _, key: reads.append(key) or stored[key])
    follower = SimpleNamespace(archive=SimpleNamespace(tasks={}), listen=lambda _: None)
    market = SimpleNamespace(task=lambda _: None, tasks=lambda *_: ())
    member: Any = SimpleNamespace(market=market, follower=follower)
    storage: Any = SimpleNamespace(blobs=blobs, size_of=blobs.size_of, touch=lambda *_: None)
    answers = PeerAnswers(member, cast(Any, None), Bulk(member, storage, cast(Any, None)), cast(Any, None))
    peers = Peers(cast(Any, SimpleNamespace(call=lambda _server, request, _ms: answers.answer(3, request))))

    for output in (b"a", b"b"):
        envelope, _ = seal(output * 4 * peer.CHUNK, [own.public], context, secrets.token_bytes)
        stored[offer_id] = encode(ResultRecord(offer_id, 0, output * 32, envelope))
        reads.clear()
        assert await peers.sealed_result(0, offer_id, envelope.cipher_digest) == (envelope, output * 32)
        assert len(reads) == 1
        await answers.answer(3, encode(peer.GetResult(offer_id, 0)))  # given up: the next fetch gets what is there then
