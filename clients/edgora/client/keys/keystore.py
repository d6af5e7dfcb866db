"""Key files protected by a passphrase, in the Web3 Secret Storage format (version 3) of geth and `cast wallet`.

Such a keystore file holds the signing key, which owns the money. Files written here also hold the sealing key, which
decrypts task results, in a field that other programs ignore.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from edgora.client.keys.wallet import Wallet, read_secret_file, write_secret_file
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire.errors import Refused

__all__ = ["export_wallet", "import_wallet", "is_keystore", "load_signing_key"]

_SEALING_FIELD = "edgora_sealing_key"


def export_wallet(wallet: Wallet, path: Path, passphrase: str) -> None:
    """Write a wallet to a new keystore file, encrypted with the passphrase."""
    from eth_keyfile.keyfile import create_keyfile_json  # imported late, because it is slow to load

    document = create_keyfile_json(wallet.signing.secret, passphrase.encode(), kdf="scrypt")
    document[_SEALING_FIELD] = wallet.sealing.to_pem(passphrase.encode()).decode()
    write_secret_file(path, msgspec.json.encode(document))


def import_wallet(path: Path, passphrase: Callable[[], str], *, allow_foreign: bool = True) -> Wallet:
    """Load a wallet from a keystore file. Raises Refused for a wrong passphrase.

    A file from another program has no sealing key. With `allow_foreign`, the wallet then gets a new one; without, the
    file is refused.
    """
    document = _parse_keystore(path, read_secret_file(path))
    sealing_pem = document.get(_SEALING_FIELD)
    if sealing_pem is None and not allow_foreign:
        raise Refused(
            f"key file {path} has no key that opens results", field="key", fix=f"run `edgora wallet import {path}`"
        )
    phrase = passphrase()
    signing = _decrypt_key(path, document, phrase)
    if sealing_pem is None:
        return Wallet(signing, SealingKey.generate())
    return Wallet(signing, SealingKey.from_pem(sealing_pem.encode(), phrase.encode()))


def is_keystore(path: Path) -> bool:
    """Return whether the file looks like a keystore file."""
    try:
        return b'"crypto"' in path.read_bytes().lower()
    except OSError:
        return False  # the caller reports the error when it opens the file


def load_signing_key(path: Path, passphrase: Callable[[], str]) -> SigningKey:
    """Read the signing key from any key file: a wallet, a node's signer.key, or a keystore file."""
    if is_keystore(path):
        return _decrypt_key(path, _parse_keystore(path, read_secret_file(path)), passphrase())
    try:
        return SigningKey(bytes.fromhex(read_secret_file(path).decode().strip().removeprefix("0x")))
    except ValueError:  # not the plain hex of a signer.key
        return Wallet.load(path).signing


def _parse_keystore(path: Path, data: bytes) -> dict[str, Any]:
    try:
        document = msgspec.json.decode(data, type=dict[str, Any])
    except msgspec.DecodeError as error:
        raise Refused(f"key file {path} holds no key: {error}", field="key") from None
    return {name.lower(): value for name, value in document.items()}  # some programs write "Crypto"


def _decrypt_key(path: Path, document: dict[str, Any], passphrase: str) -> SigningKey:
    from eth_keyfile.keyfile import decode_keyfile_json

    if document.get("version") != 3:
        raise Refused(f"key file {path} is not a keystore of version 3", field="key")
    try:
        return SigningKey(decode_keyfile_json(document, passphrase.encode()))
    except (KeyError, TypeError, ValueError) as error:
        wrong_passphrase = "MAC" in str(error)  # eth_keyfile reports it as a MAC mismatch
        reason = " with this passphrase" if wrong_passphrase else f": {error}"
        raise Refused(f"key file {path} does not open{reason}", field="passphrase") from None
