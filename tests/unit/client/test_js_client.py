"""The client in JavaScript and the one in Python make the same octets, say the same words and read each other."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import msgspec
import pytest

from edgora.client import Wallet
from edgora.client.keys.trust import offer_of, unhex
from edgora.crypto.results import result_secret
from edgora.crypto.seal import Context, Envelope, open_sealed
from edgora.crypto.sign import recover
from edgora.wire import rest
from unit.client.js_vectors import WALLET, vectors

HERE = Path(__file__).parent


def run_own_tests(node: str, folder: Path) -> dict[str, Any]:
    """What JavaScript made, once its own tests have passed on what Python made."""
    WALLET.save(folder / "ue.key")
    (folder / "vectors.json").write_bytes(vectors((folder / "ue.key").read_text()))
    ran = subprocess.run(
        [node, "--test", "--test-reporter=spec", *map(str, sorted((HERE / "js").glob("*.test.mjs")))],
        env={**os.environ, "VECTORS": str(folder / "vectors.json"), "MADE": str(folder / "made.json")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return {"folder": folder, **json.loads((folder / "made.json").read_text())}


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    return run_own_tests("node", tmp_path_factory.mktemp("js"))


def test_python_reads_the_keys_and_signatures_that_javascript_makes(made: dict[str, Any]) -> None:
    path = made["folder"] / "fresh.key"
    path.touch(0o600)
    path.write_text(made["key"])
    wallet = Wallet.load(path)
    assert "0x" + wallet.address.hex() == made["address"]
    assert recover(unhex(made["digest"]), unhex(made["signature"])) == wallet.address


def test_python_opens_what_javascript_seals(made: dict[str, Any]) -> None:
    envelope = Envelope.from_jwe(msgspec.convert(made["envelope"], rest.JweEnvelope))
    offer = offer_of(msgspec.convert(made["offer"], rest.OfferBody))
    assert (offer.nonce, offer.ue) == (5, WALLET.address)
    world = msgspec.json.decode((made["folder"] / "vectors.json").read_bytes())
    nonce = int(world["offer"]["nonce"])
    context = Context(31337, unhex(world["genesis_id"]), offer.ue, nonce, offer.module_digest)
    opened = open_sealed(envelope, WALLET.sealing, context, unhex(made["commit"]))
    assert opened.plaintext == b"for you alone"
    assert "0x" + envelope.cipher_digest.hex() == made["cipher"]
    assert "0x" + opened.key.result_salt.hex() == made["salt"]
    assert "0x" + result_secret(opened.key).hex() == made["secret"]
