"""The committed artifact says what contracts.md says of storage and code. (That the sources give it: `make check`.)"""

import pytest

from chain.evm_world import CHAIN_ID, RICH, World
from edgora.contracts import Artifact, build, expected_code, settlement
from edgora.crypto.sign import SigningKey
from edgora.wire.encoding.hashing import keccak

SLOTS = ["_head", "_servers", "_serverOf", "_counters", "_request", "_voteEnds", "_earned", "_account", "_lock"]
WORDS = {
    "_head": [("page", 160), ("epoch", 24), ("batchId", 32), ("endsAt", 40)],
    "_servers": [
        ("stake", 96),
        ("fined", 96),
        ("finedAt", 40),
        ("owner", 160),
        ("unbondAt", 40),
        ("otherSigner", 160),
        ("metaHash", 256),
    ],
    "_request": [("serial", 32), ("requestedAt", 40)],
    "_counters": [("serverCount", 16), ("burnt", 96)],
    "_earned": [("balance", 96), ("desiredMs", 56), ("actualMs", 56), ("tasks", 40), ("open", 8)],
    "_account": [("balance", 96), ("spent", 96), ("exitAt", 40), ("exitNonce", 24)],
    "_lock": [("amount", 96), ("deadline", 40)],
}


def test_check_tells_a_stale_artifact(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    changed = {"Settlement.json": build.artifact_text.__doc__ or ""}
    monkeypatch.setattr(build, "build", lambda _names: changed)
    monkeypatch.setattr(Artifact, "from_json", classmethod(lambda cls, text: None))
    assert build.main(["--check"]) == 1
    assert "Settlement.json: differs" in capsys.readouterr().err


def test_storage_stands_where_the_specification_puts_it() -> None:
    rows = settlement().storage
    slots = {row["name"]: row["slot"] for row in rows if "slot" in row}
    assert slots == {name: place for place, name in enumerate(SLOTS)}
    for name, fields in WORDS.items():
        members = [row for row in rows if str(row["name"]).startswith(name + ".")]
        assert [(str(row["name"]).split(".")[1], 8 * int(str(row["octets"]))) for row in members] == fields
        place = 0
        for row, (_, bits) in zip(members, fields, strict=True):
            place = max(place, 256 * int(str(row["word"])))
            assert 256 * int(str(row["word"])) + 8 * int(str(row["octet"])) == place, row["name"]
            place += bits


def test_code_of_a_deployment_follows_from_its_parameters() -> None:
    world = World(validators=5, registered=0, lambda_bps=777)
    deployer = SigningKey.derived("deployer").address
    expected = expected_code(world.parameters, CHAIN_ID, deployer, world.artifact)
    assert world.code(world.market) == expected
    other = expected_code(world.parameters._replace(lambda_bps=778), CHAIN_ID, deployer, world.artifact)
    assert keccak(other) != keccak(expected)


def test_runtime_hash_is_the_runtimes() -> None:
    assert settlement().runtime_hash == keccak(settlement().runtime)
    assert len(settlement().runtime) <= 24_576  # EIP-170


def test_a_page_is_code_that_nobody_can_run() -> None:
    world = World(validators=13, registered=0)
    page = world.view("head")[0]
    code = world.code(page)
    assert code[: 1 + 20 * 13] == b"\0" + b"".join(world.quorum.addresses)
    assert world.call(RICH.address, page, b"\x01").output == b""
