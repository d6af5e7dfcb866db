"""Every node names the transaction that paid a task, and gives evidence that convinces only of what happened."""

import asyncio
from dataclasses import replace as replace_field
from unittest import mock

import pytest
from msgspec.structs import replace

from api.world import Platform
from edgora.client import Untrusted
from edgora.client.tools import check_document, document_of, unhex, with_payment
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.node.api.routes import contract
from edgora.wire import rest
from edgora.wire.chain.payment_proof import PaymentProof
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import TaskState
from support.platforms.embedded import spin
from virtual import Virtual


@pytest.fixture(scope="module")
def market():
    with Virtual(strangers=1, runner=lambda _: EchoRunner()) as running:
        yield running


def paid_task(edge):
    ticket = edge.submit(spin())
    return document_of(edge.trust, ticket, edge.deliver(ticket), with_salt=True), edge.evidence(ticket.task)


def payment_check(document, proof):
    checks = check_document(replace(document, payment="0x" + encode(proof).hex()), None)
    return next(check for check in checks if check.name == "payment")


@pytest.mark.slow
def test_every_node_names_the_transaction_and_a_restart_asks_the_chain_nothing(market):
    chain = market.simulated.chain
    chain.gas = 10**15
    with mock.patch.object(chain, "mined_at", wraps=chain.mined_at) as asked:
        with market.client() as edge:
            task = edge.finish(edge.compute(spin()).task)
        market.run(asyncio.sleep(5))
        market.run(market.simulated.reboot(1, seconds=1))
        told = set()
        for url in market.urls:
            with market.client(market.wallet(), [url]) as edge:
                batch = edge.get(f"/v1/batches/{edge.task(unhex(task.id)).batch}", rest.Batch)
                told.add((batch.chain_tx, batch.chain_block, batch.gas_used, batch.gas_fee))
                assert edge.evidence(unhex(task.id)).batch == task.batch
    assert asked.call_count == 2 * len(market.urls) == 10, "each asks once for the deposit, and once for the batch"
    mined = market.run(chain.mined_at(chain.found[-1].fact.block_hash, 0))
    assert told == {("0x" + mined.tx_hash.hex(), mined.block_number, mined.gas_used, str(mined.gas_used * 10**15))}


@pytest.mark.slow
async def test_batches_of_an_earlier_release_are_found_and_clients_cannot_flood_a_failing_provider():
    async with Platform() as platform:
        ue, http = await platform.funded_ue(), platform.clients[0]
        for _ in range(3):
            task = await ue.submit()
            early = await http.get(f"/v1/tasks/{task}/evidence")
            assert (early.status_code, early.json()["fix"]) == (404, "ask again when it is SETTLED")
            await platform.until(lambda task=task: platform.state(task) == "SETTLED")
        await asyncio.sleep(5)
        before = (await http.get("/v1/batches")).json()["items"]
        assert len({batch["chain_tx"] for batch in before} - {None}) == 3
        for batch in before:
            record = platform.nodes[0].follower.archive.batches[batch["id"]]
            record.receipt, record.chain_position, record.leaves, record.attestations = None, None, (), {}
        with mock.patch.object(platform.chain, "mined_at", side_effect=Unavailable("it is down")) as asked:
            for _ in range(30):
                assert (await http.get("/v1/batches")).json()["items"][0]["chain_tx"] is None
                await asyncio.sleep(0.5)
        assert 1 <= asked.call_count <= 3
        assert "it is down" in (await http.get("/v1/status")).json()["duties"]["receipts"]
        await asyncio.sleep(45)
        assert (await http.get("/v1/batches")).json()["items"] == before
        assert "release without evidence" in (await http.get(f"/v1/tasks/{task}/evidence")).json()["detail"]


@pytest.mark.slow
def test_a_document_proves_only_its_own_payment(market):
    with market.client() as edge:
        (document, evidence), (_, other_evidence) = paid_task(edge), paid_task(edge)
        assert all(check.ok for check in check_document(with_payment(edge.trust, document, evidence), None))
    proof, other = (decode(unhex(one.proof), PaymentProof) for one in (evidence, other_evidence))
    assert f"this task was paid in batch {evidence.batch}" in payment_check(document, proof).sentence
    assert not payment_check(replace(document, offer=other_evidence.offer), other).ok
    for forged, why in (
        (other, "not shown to be in"),
        (replace(proof, leaf=proof.leaf._replace(fuel=0)), "not shown to be in"),
        (replace(proof, settlement=other.settlement), "receipt is not that"),
        (replace(proof, attestations=other.attestations), "not about batch"),
        (replace(proof, attestations=proof.attestations[:1] * 3), "too few"),
        (replace(proof, attestations=()), "too few"),
    ):
        check = payment_check(document, forged)
        assert (check.ok, why in check.sentence) == (False, True), check


def test_a_client_refuses_arguments_that_differ_from_the_proof(market):
    def with_other_address(*arguments):
        return replace_field(rest.evidence_body(*arguments), contract="0x" + "11" * 20)

    types = {"Contract": rest.Contract, "TaskEvidence": rest.TaskEvidence}  # a route is built at its first request
    lying = mock.patch.object(contract, "rest", mock.Mock(evidence_body=with_other_address, **types))
    with market.client() as edge, lying, pytest.raises(Untrusted, match="does not match"):
        paid_task(edge)


def test_a_task_that_the_contract_skipped_does_not_pass_as_paid(market):
    simulated, honest = market.simulated, contract.payment_proof
    settle, skipping = simulated.chain.dev.settle, []

    def too_late_once(batch_id, root, payload, now_s, servers):
        skipping.append(batch_id)
        return settle(batch_id, root, payload, now_s + 10**8 * (len(skipping) == 1), servers)

    def from_the_first_batch(proofs, task):
        return honest(proofs, replace_field(task, state=TaskState.SETTLED, batch=skipping[0]))

    with market.client() as edge, mock.patch.object(simulated.chain.dev, "settle", too_late_once):
        _, evidence = paid_task(edge)
        assert evidence.batch == skipping[0] + 1
        lying = mock.patch.object(contract, "payment_proof", from_the_first_batch)
        with lying, pytest.raises(Untrusted, match="skipped this task"):
            edge.evidence(unhex(evidence.task))
