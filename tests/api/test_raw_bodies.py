"""From version 12 of the rules on, inputs may travel raw, and a large one may be named by SHA-256."""

import hashlib

import pytest
from msgspec.structs import replace

from api.world import Platform
from edgora.wire.encoding.codec import encode
from edgora.wire.rest.lean import RAW, RawBody
from edgora.wire.versions import rules_of

pytestmark = pytest.mark.asyncio(loop_scope="module")
LARGE = bytes(20_000)


def raw_body(draft, ciphertext=None):
    head = encode((draft.offer, replace(draft.envelope, ciphertext=b""), draft.ue.sealing.public.spki))
    return encode(RawBody(head, draft.envelope.ciphertext if ciphertext is None else ciphertext))


async def put(draft, body):
    url = f"/v1/inputs/0x{draft.offer.input_digest.hex()}"
    return await draft.platform.clients[0].put(url, content=body, headers={"content-type": RAW})


def named_by_sha256(draft):
    envelope = draft.envelope
    digest = hashlib.sha256(envelope.iv + envelope.ciphertext + envelope.tag).digest()
    draft.offer = replace(draft.offer, input_digest=digest)
    return draft


async def test_a_raw_upload_stores_what_json_does(platform: Platform):
    draft = (await platform.funded_ue()).sealed()
    raw, again = await put(draft, raw_body(draft)), await draft.upload()
    assert (raw.status_code, again.status_code) == (201, 200)
    assert raw.json() == again.json()


@pytest.mark.parametrize("name", [named_by_sha256, lambda draft: draft])
async def test_a_large_input_runs_under_either_digest(platform: Platform, name):
    task = await name((await platform.funded_ue()).sealed(data=LARGE)).submit()
    await platform.until(lambda: platform.state(task) == "SETTLED")


async def test_sha256_names_no_small_input_and_none_under_version_11(platform: Platform):
    ue = await platform.funded_ue()
    assert (await named_by_sha256(ue.sealed()).upload()).json()["field"] == "envelope.ciphertext"
    large = named_by_sha256(ue.sealed(data=LARGE))
    assert [large.envelope.is_input(large.offer.input_digest, rules_of(number)) for number in (11, 12)] == [False, True]


async def test_a_damaged_raw_body_is_refused_by_name(platform: Platform):
    draft = named_by_sha256((await platform.funded_ue()).sealed(data=LARGE))
    body = raw_body(draft)
    for damaged in (b"", b"{}", body[:-1], body + b"\0", encode(RawBody(b"\x90", b""))):
        answer = await put(draft, damaged)
        assert (answer.is_client_error, answer.json()["field"]) == (True, "body")
    other = raw_body(draft, bytes(len(draft.envelope.ciphertext)))
    assert (await put(draft, other)).json()["field"] == "envelope.ciphertext"
