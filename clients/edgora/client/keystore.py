"""Key files protected by a passphrase, in the Web3 Secret Storage format (version 3) of geth and `cast wallet`.

Such a keystore file holds the signing key, which owns the money. Files written here also hold the sealing key, which
opens results, in a field that other programs ignore.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from edgora.client.wallet import Wallet, read_private, write_private
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire.errors import Refused

__all__ = ["export_wallet", "import_wallet", "is_keystore", "signing_key"]

_SEALING = "edgora_sealing_key"


def export_wallet(wallet: Wallet, path: Path, passphrase: str) -> None:
    """Write a wallet to a new keystore file, encrypted with the passphrase."""
    from eth_keyfile.keyfile import create_keyfile_json

    document = create_keyfile_json(wallet.signing.secret, passphrase.encode(), kdf="scrypt")
    document[_SEALING] = wallet.sealing.to_pem(passphrase.encode()).decode()
    write_private(path, msgspec.json.encode(document))


def import_wallet(path: Path, passphrase: Callable[[], str], *, foreign: bool = True) -> Wallet:
    """Load a wallet from a keystore file. Raises Refused for a wrong passphrase.

    A file from another program has no sealing key. With `foreign`, the wallet then gets a new one; without, the file is
    refused.
    """
    document = _document(path, read_private(path))
    sealed = document.get(_SEALING)
    if sealed is None and not foreign:
        raise Refused(
            f"key file {path} has no key that opens results", field="key", fix=f"run `edgora wallet import {path}`"
        )
    said = passphrase()
    signing = _opened(path, document, said)
    return Wallet(
        signing, SealingKey.generate() if sealed is None else SealingKey.from_pem(sealed.encode(), said.encode())
    )


def is_keystore(path: Path) -> bool:
    """Return whether the file looks like a keystore file."""
    try:
        return b'"crypto"' in path.read_bytes().lower()
    except OSError:
        return False  # the caller reports the error when it opens the file


def signing_key(path: Path, passphrase: Callable[[], str]) -> SigningKey:
    """Read the signing key from any key file: a wallet, a node's signer.key, or a keystore file."""
    if is_keystore(path):
        return _opened(path, _document(path, read_private(path)), passphrase())
    try:
        return SigningKey(bytes.fromhex(read_private(path).decode().strip().removeprefix("0x")))
    except ValueError:
        return Wallet.load(path).signing


def _document(path: Path, data: bytes) -> dict[str, Any]:
    try:
        found = msgspec.json.decode(data, type=dict[str, Any])
    except msgspec.DecodeError as error:
        raise Refused(f"key file {path} holds no key: {error}", field="key") from None
    return {name.lower(): value for name, value in found.items()}  # some programs write "Crypto"


def _opened(path: Path, document: dict[str, Any], passphrase: str) -> SigningKey:
    from eth_keyfile.keyfile import decode_keyfile_json

    if document.get("version") != 3:
        raise Refused(f"key file {path} is not a keystore of version 3", field="key")
    try:
        return SigningKey(decode_keyfile_json(document, passphrase.encode()))
    except (KeyError, TypeError, ValueError) as error:
        why = " with this passphrase" if "MAC" in str(error) else f": {error}"
        raise Refused(f"key file {path} does not open{why}", field="passphrase") from None
