"""Signatures are made, accepted and refused as in earlier releases. signatures.json was recorded with coincurve 21."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from eth_keys import KeyAPI
from eth_keys.exceptions import BadSignature

from edgora.adapters.chain.eth_keys_backend import Backend
from edgora.crypto.sign import HALF_ORDER, SigningKey, recover

ORDER = 2 * HALF_ORDER + 1
RECORDED = {
    name: [tuple(map(bytes.fromhex, row)) for row in rows]
    for name, rows in json.loads(Path(__file__).with_name("signatures.json").read_text()).items()
}


def test_a_key_has_its_recorded_address_and_signatures():
    for secret, address, digest, signature in RECORDED["signed"]:
        key = SigningKey(secret)
        assert (key.address, key.sign(digest), recover(digest, signature)) == (address, signature, address)
        assert key.secret == secret.rjust(32, b"\0")


def test_odd_signatures_have_their_recorded_signers():
    assert [
        (digest, signature, recover(digest, signature)) for digest, signature, _ in RECORDED["recovered"]
    ] == RECORDED["recovered"]


@pytest.mark.parametrize("secret", [b"", bytes(32), ORDER.to_bytes(32), b"\xff" * 32, b"\1" * 33, b"\0" + b"\1" * 32])
def test_a_secret_outside_the_curves_order_is_refused(secret):
    with pytest.raises(ValueError, match="secret key"):
        SigningKey(secret)


@pytest.mark.parametrize("size", [0, 31, 33])
def test_only_a_digest_is_signed(size):
    with pytest.raises(ValueError):
        SigningKey(b"\1").sign(bytes(size))


def test_the_chains_libraries_get_what_their_own_arithmetic_gives():
    ours, theirs, digest = KeyAPI(Backend), KeyAPI("eth_keys.backends.NativeECCBackend"), bytes(range(32))
    key = ours.PrivateKey(b"\7" * 32)
    signature = ours.ecdsa_sign(digest, key)
    assert signature == theirs.ecdsa_sign(digest, key)
    high = ours.Signature(vrs=(1 - signature.v, signature.r, ORDER - signature.s))  # the EVM's ecrecover takes it
    signers = {
        ours.ecdsa_recover(digest, signature),
        ours.ecdsa_recover(digest, high),
        ours.private_key_to_public_key(key),
    }
    assert signers == {theirs.private_key_to_public_key(key)}
    with pytest.raises(BadSignature):
        ours.ecdsa_recover(digest, ours.Signature(vrs=(0, 5, 1)))


@pytest.mark.slow
@pytest.mark.parametrize("module", ["libraries", "evm_chain"])
def test_the_chains_libraries_use_libsecp256k1(module):
    script = f"import edgora.adapters.chain.{module}, eth_keys; print(type(eth_keys.keys.backend).__module__)"
    assert subprocess.check_output([sys.executable, "-c", script], text=True).strip() == Backend.__module__


def test_signing_works_where_warnings_are_errors():
    script = "from edgora.crypto.sign import SigningKey; SigningKey(b'1').sign(bytes(32))"
    done = subprocess.run([sys.executable, "-W", "error", "-c", script], capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
