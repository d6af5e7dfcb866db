"""Among distant servers no result waits for a later block, and the release before this one accepts the proofs."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from edgora.client.keys.trust import unhex
from edgora.client.proofs import check_document, document_of
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from edgora.node.data.attestations import Attestations
from edgora.wire.encoding.codec import decode
from edgora.wire.ledger.blocks import EXECUTED_PHASE, MAX_ATTESTED_TXS, Kind, ReceiptProof
from virtual.distant import USUAL_ASKS, Distant, now_s

MATRICES = b'{"a": [[2]], "b": [[3]]}'
RELEASE = "e13d645c"


def attested(document):
    """Return the attested headers of a proof, by the name of the transaction."""
    proofs = {one.name: decode(unhex(one.proof), ReceiptProof) for one in document.proofs if one.kind == "receipt"}
    return {name: one.headers[0] for name, one in proofs.items() if one.certificate.vote.phase == EXECUTED_PHASE}


async def proven_call(edge):
    (result,) = (await edge.run("matmul", MATRICES)).parts
    trust = edge.session.known()[0]
    document = document_of(trust, result.ticket, result.delivery, with_salt=True)
    assert all(check.ok for check in check_document(document, trust.id, result.delivery.output))
    return document


async def ready_users(platform, count):
    users = [platform.user(number % 4) for number in range(count)]
    await asyncio.gather(*(edge.fund(10**16) for edge in users))
    await asyncio.sleep(5)  # the servers measure their distances
    for _ in range(2):
        await asyncio.gather(*map(proven_call, users))
    return users


def proofs_of_a_crowd(between_ms):
    async def main():
        async with Distant(between_ms, asks=USUAL_ASKS) as platform:
            users = await ready_users(platform, 8)
            await asyncio.sleep(1)
            return await asyncio.gather(*map(proven_call, users))

    return run_in_virtual_time(main())


@pytest.fixture(scope="module")
def distant_proofs():
    return proofs_of_a_crowd(50)


@pytest.mark.slow
def test_distant_validators_attest_large_blocks_and_those_that_opened_the_tasks(distant_proofs):
    headers = list(map(attested, distant_proofs))
    assert all("RESULT_HASH" in one for one in headers)
    assert max(one["RESULT_HASH"].tx_count for one in headers) > MAX_ATTESTED_TXS
    assert any("TASK" in one for one in headers)


@pytest.mark.slow
def test_near_validators_leave_large_blocks_to_the_next_header():
    headers = list(map(attested, proofs_of_a_crowd(1)))
    assert {} in headers
    assert all(header.tx_count <= MAX_ATTESTED_TXS for one in headers for header in one.values())


@pytest.mark.slow
def test_verify_of_the_last_release_accepts_an_attested_task(distant_proofs, tmp_path):
    git = ["git", "-C", Path(__file__).parents[2]]
    if subprocess.run([*git, "cat-file", "-e", RELEASE], capture_output=True, check=False).returncode:
        pytest.skip("this checkout lacks the history with release 0.8.0")
    folders = ["allocator", "cli", "clients", "contracts", "deploy", "lab", "services"]
    archive = subprocess.check_output([*git, "archive", RELEASE, *(f"{name}/edgora" for name in folders)])
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive, check=True)
    document = next(one for one in distant_proofs if attested(one).keys() == {"TASK", "RESULT_HASH"})
    (tmp_path / "proof.json").write_bytes(msgspec.json.encode(document))
    script = "import sys, edgora.crypto.proof as p, edgora.cli; print(p.__file__, file=sys.stderr); edgora.cli.main()"
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(folders), "EDGORA_HOME": str(tmp_path / "home")}
    words = [sys.executable, "-c", script, "verify", "proof.json"]
    done = subprocess.run(words, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False)
    assert (done.returncode, str(tmp_path) in done.stderr) == (0, True), done.stdout + done.stderr


@pytest.mark.slow
def test_a_source_asks_for_a_block_at_once_if_older_validators_attest_only_the_result(monkeypatch):
    take = Attestations.take

    async def main():
        platform = Distant(50, asks=USUAL_ASKS)

        def without_the_task(attestations, server, sent):
            txs = platform.replicas[server].store.block(sent.height).block.txs
            if server < 2 or any(signed.tx.kind == Kind.RESULT_HASH for signed in txs):
                take(attestations, server, sent)

        monkeypatch.setattr(Attestations, "take", without_the_task)
        async with platform:
            (edge,) = await ready_users(platform, 1)
            await asyncio.sleep(10)
            began_s = now_s()
            assert "TASK" not in attested(await proven_call(edge.limited(verify=False)))
            return round((now_s() - began_s) / 0.05)

    assert 7 < run_in_virtual_time(main()) <= 12  # messages; a call that waits for its first block takes twelve
