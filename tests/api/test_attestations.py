"""A quorum's signatures over an executed block certify a result, so that its user waits for no later block."""

import dataclasses

import pytest
from msgspec.structs import replace

from api.test_simulated_platform import ORDER
from edgora.client.keys.trust import unhex
from edgora.client.proofs import check_document, document_of
from edgora.crypto.proof import check_receipt_proof
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.node.data.attestations import Attestations
from edgora.wire.encoding.codec import decode
from edgora.wire.ledger.blocks import EXECUTED_PHASE, Phase, ReceiptProof

pytestmark = pytest.mark.asyncio


def result_proof(delivery):
    (item,) = (item for item in delivery.proofs.items if (item.name, item.kind) == ("RESULT_HASH", "receipt"))
    return decode(unhex(item.proof), ReceiptProof)


async def submitted(edge):
    """Only the source gets the signatures. A first task waits for its deposit, so another node may have answered last."""
    ticket = await edge.submit(dataclasses.replace(ORDER, verify=False))
    edge.session.preferred = ticket.offer.source
    return ticket


def without_empty_blocks(platform, patch):
    make = platform.ledger.make
    patch.setattr(platform.ledger, "make", lambda txs, hashes: txs and make(txs, hashes))


async def test_a_result_needs_no_later_block_and_its_proof_cannot_be_bent(monkeypatch):
    async with SimulatedPlatform() as platform:
        edge = platform.user()
        ticket = await submitted(edge)
        without_empty_blocks(platform, monkeypatch)
        proof = result_proof(delivery := await edge.deliver(ticket))
        (header,), signed, trust = proof.headers, proof.certificate, edge.session.known()[0]
        assert (signed.vote.phase, header.height) == (EXECUTED_PHASE, platform.ledger.head.height)
        document = document_of(trust, ticket, delivery, with_salt=True)
        assert all(check.ok for check in check_document(document, trust.id, delivery.output))

        def error(**changes):
            return check_receipt_proof(replace(proof, **changes), trust.validators, trust.domain)

        other, commit = replace(header, time_ms=1), platform.ledger.store.block(header.height).certificate
        assert error() is None
        assert error(receipt=replace(proof.receipt, output=b"another"))
        assert error(headers=(other,))
        assert error(headers=(other,), certificate=replace(signed, vote=replace(signed.vote, block_hash=other.hash)))
        assert error(headers=(header, header))
        assert error(certificate=replace(signed, vote=replace(signed.vote, phase=Phase.COMMIT)))
        assert error(certificate=replace(commit, vote=signed.vote))
        first_two = sum([1 << index for index in range(4) if signed.bitmap >> index & 1][:2])
        assert error(certificate=replace(signed, bitmap=first_two, signatures=signed.signatures[:2]))

        # A released client does not ask for this, and waits for the proof that it knows.
        path = f"/v1/tasks/0x{ticket.task.hex()}/delivery"
        answer = (await platform.clients[ticket.offer.source].get(path, params={"timeout_ms": 60_000})).json()
        receipts = [item for item in answer["proofs"]["items"] if item["kind"] == "receipt"]
        assert "RESULT_HASH" in {item["name"] for item in receipts}
        assert {decode(unhex(item["proof"]), ReceiptProof).certificate.vote.phase for item in receipts} == {
            Phase.COMMIT
        }


@pytest.mark.slow
@pytest.mark.parametrize(("liars", "phase"), [({3}, EXECUTED_PHASE), ({2, 3}, Phase.COMMIT)])
async def test_a_false_signature_is_left_out_and_a_later_block_serves_without_a_quorum(monkeypatch, liars, phase):
    take = Attestations.take

    def spoiled(attestations, server, sent):
        take(attestations, server, replace(sent, signature=sent.signature[::-1]) if server in liars else sent)

    monkeypatch.setattr(Attestations, "take", spoiled)
    async with SimulatedPlatform() as platform:
        edge = platform.user()
        ticket = await submitted(edge)
        without_empty_blocks(platform, monkeypatch)
        assert result_proof(await edge.deliver(ticket)).certificate.vote.phase == phase
