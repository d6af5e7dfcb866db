"""The JSON that we write keeps its values when Node parses it and writes it again."""

import io
import json
import subprocess
from pathlib import Path

import msgspec
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.cli.output import print_json
from edgora.client import Wallet
from edgora.client.maps.proof import check_map_proof
from edgora.client.proofs import check_document, document_of, read_document
from edgora.client.tasks import offers
from edgora.kernels.bundled import from_kernel_output, to_kernel_output
from edgora.wire.encoding.exact_json import exact_json
from edgora.wire.errors import Refused
from support.platforms.embedded import hexed, spin
from virtual import Virtual
from virtual.test_maps import edgora

REWRITE = "for (const text of fs.readFileSync(0, 'utf8').split('\\0')) console.log(JSON.stringify(JSON.parse(text)))"
MATRICES = b'{"a": [[1, 2]], "b": [[3], [4]]}'


def through_node(*texts: bytes) -> list[bytes]:
    done = subprocess.run(["node", "-e", REWRITE], input=b"\0".join(texts), capture_output=True, check=True)
    return done.stdout.splitlines()


def assert_unchanged(*texts: bytes) -> None:
    for before, after in zip(texts, through_node(*texts), strict=True):
        assert json.loads(after) == json.loads(before)


def failed(checks) -> list[str]:
    return [check.name for check in checks if not check.ok]


def test_only_integers_that_javascript_cannot_keep_become_strings() -> None:
    kept = [2**53 - 1, 1 - 2**53, 0.12345678901234568, 1234567890123456.5, f'",{2**60},\\', {f":{2**60},": None}]
    wide = [2**53, -(2**53), 10**30]
    text = exact_json([kept, wide, {"n": 2**64}])
    assert json.loads(text) == [kept, list(map(str, wide)), {"n": str(2**64)}]
    assert_unchanged(text)


def test_a_kernels_large_number_stays_one_and_comes_as_text_too() -> None:
    output = (value := 12345678901234567891).to_bytes(8, "little")
    file = from_kernel_output("spin", output)[0]
    assert json.loads(file) == {"value": value, "value_text": str(value)}
    assert to_kernel_output("spin", *through_node(file)) == output
    with pytest.raises(Refused):
        to_kernel_output("spin", json.dumps({"value": value + 1, "value_text": str(value)}).encode())


@pytest.mark.parametrize(("setting", "printed"), [("", 2**60), ("1", str(2**60))])
def test_commands_write_large_integers_as_strings_if_asked(monkeypatch, capsys, setting, printed) -> None:
    monkeypatch.setenv("EDGORA_EXACT_JSON", setting)
    print_json({"wei": 2**60})
    assert json.loads(capsys.readouterr().out) == {"wei": printed}


def test_an_unclear_setting_is_refused_before_the_command_runs() -> None:
    done = CliRunner().invoke(app, ["verify", "missing.json"], env={"EDGORA_EXACT_JSON": "off"})
    assert (done.exit_code, "EDGORA_EXACT_JSON is 'off'" in done.output) == (2, True)


@pytest.mark.slow
@pytest.mark.parametrize("has_old_nonces", [False, True])
def test_proofs_hold_afterwards(
    platform: Virtual, rich: Wallet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_old_nonces: bool
) -> None:
    if has_old_nonces:
        monkeypatch.setattr(offers, "MAX_EXACT", 2**63 - 1)  # as version 0.4 drew them
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    with platform.client(rich) as ue:
        ticket = ue.submit(spin())
        delivery = ue.deliver(ticket)
        proof = msgspec.json.encode(document_of(ue.trust, ticket, delivery, with_salt=True))
        list(ue.map("matmul", [MATRICES] * 2, proof=tmp_path / "map"))
        ue.finish(ticket.task)

    async def call() -> None:
        async with platform.async_client(rich) as edge, edge.channel("matmul") as near:
            await near(MATRICES)
            await near.proof(tmp_path / "channel")

    platform.run(call())
    stored, result = through_node(proof, from_kernel_output("spin", delivery.output)[0])
    assert failed(check_document(read_document(stored), platform.genesis.id, to_kernel_output("spin", result))) == []
    forged = json.loads(stored)
    forged["offer"]["nonce"] += 4096 if has_old_nonces else 1
    assert failed(check_document(read_document(json.dumps(forged).encode()), None)) == ["offer"]
    proofs = [proof]
    for name in ("map", "channel"):
        proofs += (lines := (tmp_path / name).read_bytes().splitlines())
        assert failed(check_map_proof(io.BytesIO(b"\n".join(through_node(*lines))), platform.genesis.id)) == []
    assert (list(map(json.loads, through_node(*proofs))) != list(map(json.loads, proofs))) == has_old_nonces

    stream = platform.get(f"/v1/tasks/{hexed(ticket)}/events").content.splitlines()
    events = [line[5:] for line in stream if line.startswith(b"data:")]
    if has_old_nonces:
        monkeypatch.setenv("EDGORA_EXACT_JSON", "1")
        del events[0]  # it has the offer
    shown = edgora("tasks", "evidence", hexed(ticket), "--node", platform.urls[0])
    assert_unchanged(*events, json.dumps(shown).encode())


@pytest.mark.slow
def test_a_nodes_answers_and_a_clients_journal_are_unchanged(platform: Virtual) -> None:
    with platform.client(platform.funded(10**18 - 1)) as ue:
        ticket = ue.submit(spin())
        ue.deliver(ticket)
        task = ue.finish(ticket.task)
        journal = [msgspec.json.encode(fields) for fields in ue.journal.tasks().values()]
    height = platform.get(f"/v1/tx/{task.tx_hash}").json()["height"]
    paths = [
        *("info", "status", "servers", "kernels", "contract"),
        *("blocks", "headers?limit=50", "batches", "allocations", "work"),
        *(f"tasks/{task.id}{part}" for part in ("", "/why", "/progress", "/proof", "/delivery", "/evidence")),
        *(f"accounts/{task.offer.ue}{part}" for part in ("", "/exit")),
        f"allocations/{task.round}",
        f"blocks/{height}",
    ]
    answers = [platform.get(f"/v1/{path}").raise_for_status().content for path in paths]
    assert_unchanged(ticket.body, *journal, *answers)
