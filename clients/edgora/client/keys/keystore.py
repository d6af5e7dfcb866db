"""Key files protected by a passphrase, in the Web3 Secret Storage format (version 3) of geth and `cast wallet`.

Such a keystore file holds the signing key, which owns the money. Files written here also hold the sealing key, which
decrypts task results, in a field that other programs ignore.
"""

import os
import unicodedata
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec

from edgora.client.keys.wallet import Wallet, read_secret_file, write_secret_file
from edgora.crypto.key_text import parse_secret
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.reading.text import decode_text, parse_json
from edgora.reading.user_files import read_text
from edgora.wire.errors import Refused, TooLarge

_SEALING_FIELD = "edgora_sealing_key"
_PASSWORD_VARIABLE = "EDGORA_PASSWORD_FILE"  # noqa: S105 - the variable's name
_MAX_KDF_STEPS = 2**23
"""Four times geth's scrypt (n * r * p), which makes it 1 GiB of memory, and 32 times the usual rounds of PBKDF2."""


def stored_passphrase() -> str | None:
    """Return the first line of the file in EDGORA_PASSWORD_FILE, or None if that is not set."""
    path = os.environ.get(_PASSWORD_VARIABLE)
    return decode_text(read_secret_file(Path(path)), path, "passphrase").partition("\n")[0] if path else None


def export_wallet(wallet: Wallet, path: Path, passphrase: str) -> None:
    """Write a wallet to a new keystore file, encrypted with the passphrase."""
    from eth_keyfile.keyfile import create_keyfile_json  # imported late, because it is slow to load

    document = create_keyfile_json(wallet.signing.secret, passphrase.encode(), kdf="scrypt")
    document[_SEALING_FIELD] = wallet.sealing.to_pem(passphrase.encode()).decode()
    write_secret_file(path, msgspec.json.encode(document))


def import_wallet(path: Path, passphrase: Callable[[], str], *, allow_foreign: bool = True) -> Wallet:
    """Load a wallet from a keystore file, a key file of ours, or a private key in hex. Raises Refused.

    A file from another program has no sealing key. With `allow_foreign`, the wallet then gets a new one; without, the
    file is refused.
    """
    text, document = _read(path)
    if "signing_key" in document:
        return Wallet.load(path)
    sealing_pem = document.get(_SEALING_FIELD)
    if sealing_pem is None and not allow_foreign:
        raise Refused(
            f"key file {path} has no key that opens results", field="key", fix=f"run `edgora wallet import {path}`"
        )
    if "crypto" not in document:
        return Wallet(_hex_key(path, text), SealingKey.generate())
    signing, phrase = _decrypt_key(path, document, passphrase())
    if sealing_pem is None:
        return Wallet(signing, SealingKey.generate())
    return Wallet(signing, SealingKey.from_pem(str(sealing_pem).encode(), phrase))


def is_keystore(path: Path) -> bool:
    """Return whether the file looks like a keystore file."""
    try:
        return '"crypto"' in read_text(path, "key").lower()
    except Refused:
        return False  # the caller reports the error when it opens the file


def load_signing_key(path: Path, passphrase: Callable[[], str]) -> SigningKey:
    """Read the signing key from any key file: a wallet, a keystore file, or one in hex, such as a node's signer.key."""
    text, document = _read(path)
    if "crypto" in document:
        return _decrypt_key(path, document, passphrase())[0]
    return Wallet.load(path).signing if "signing_key" in document else _hex_key(path, text)


def _read(path: Path) -> tuple[str, dict[str, Any]]:
    """Return a key file's text, and its fields if it is JSON. It is read once, because it may be a pipe."""
    data, what = read_secret_file(path), f"key file {path}"
    text = decode_text(data, what, "key")
    if not text.lstrip().startswith("{"):
        return text, {}
    document = parse_json(data, dict[str, Any], what, "key", "valid JSON")
    return text, {name.lower(): value for name, value in document.items()}  # some programs write "Crypto"


def _hex_key(path: Path, text: str) -> SigningKey:
    secret = parse_secret(text, f"key file {path}", "key")
    try:
        return SigningKey(secret)
    except ValueError:
        raise Refused(f"key file {path} holds a number that is no private key", field="key") from None


def _decrypt_key(path: Path, document: dict[str, Any], passphrase: str) -> tuple[SigningKey, bytes]:
    """Return the key, and the spelling of the passphrase that opened it."""
    from eth_keyfile.keyfile import decode_keyfile_json

    if document.get("version") != 3:
        raise Refused(f"key file {path} is not a keystore of version 3", field="key")
    for spelling in dict.fromkeys(_spellings(passphrase)):
        try:
            cost = document["crypto"]["kdfparams"]
            steps = int(cost.get("c", 1)) * int(cost.get("n", 1)) * int(cost.get("r", 1)) * int(cost.get("p", 1))
            if steps > _MAX_KDF_STEPS:
                detail = f"key file {path} takes {steps:,} steps to open; at most {_MAX_KDF_STEPS:,} are made"
                raise TooLarge(detail, field="key", fix="export the key again, with the wallet's usual settings")
            return SigningKey(decode_keyfile_json(document, spelling)), spelling
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            if "MAC" not in str(error):  # eth_keyfile reports a wrong passphrase as a MAC mismatch
                raise Refused(f"key file {path} does not open: {error}", field="passphrase") from None
    raise Refused(f"key file {path} does not open with this passphrase", field="passphrase")


def _spellings(passphrase: str) -> Iterator[bytes]:
    yield passphrase.encode()
    yield unicodedata.normalize("NFKC", passphrase).encode()  # as ethers does
    yield passphrase.strip().encode()  # `echo` on Windows adds a space
    if (path := Path(os.environ.get(_PASSWORD_VARIABLE, ""))).is_file():
        # Earlier releases took a BOM and a carriage return for part of the passphrase.
        yield read_secret_file(path).partition(b"\n")[0]
