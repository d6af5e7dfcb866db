"""A user's two keys: one signs, and one decrypts results. Both stay on the device, in one file of mode 0600."""

import os
import sys
from pathlib import Path
from tempfile import mkstemp
from typing import Self

import msgspec

from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import sync
from edgora.foundation.systems import IS_WINDOWS, others_rights, shell_line, when_not_in_use
from edgora.reading.text import decode_text
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file, read_stream
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import Upload
from edgora.wire.units import Address


def read_secret_file(path: Path) -> bytes:
    """Read a key file. Raises Refused if it is unreadable, or if other users have access to it."""
    if IS_WINDOWS and path == Path("/dev/stdin"):  # it has no name for that
        return read_stream(sys.stdin.buffer, "standard input", SMALL_FILE_BYTES, "key")
    data = read_file(path, SMALL_FILE_BYTES, "key")
    if others_rights(mode := path.stat().st_mode & 0o777) and path.is_file():  # a pipe keeps nothing for others to read
        is_mounted = hasattr(os, "statvfs") and os.statvfs(path).f_flag & os.ST_RDONLY
        if is_mounted and not mode & 0o037:  # Kubernetes gives a Secret to root, and the pod reads it by its group
            return data
        chmod = f"chmod 600 {shell_line(path)}"
        raise Refused(
            f"key file {path} has mode {mode:04o}; others can read it",
            field="key",
            fix=f"{chmod}, or mount its Secret with defaultMode: 0440" if is_mounted else chmod,
        )
    return data


def write_secret_file(path: Path, data: bytes) -> None:
    """Write a new file of mode 0600. Raises Refused if the file exists, because a lost key is a lost deposit."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        descriptor, draft = mkstemp(dir=path.parent)  # has mode 0600
        try:
            _write_and_close(descriptor, data)
            _publish(Path(draft), path)
        finally:
            when_not_in_use(Path(draft).unlink)
    except OSError as error:
        exists = isinstance(error, FileExistsError) and path.exists()
        reason = "exists; it is not overwritten" if exists else f"cannot be made: {error.strerror}"
        fix = "name another file" + ("" if exists else ", or another folder for the default one in EDGORA_HOME")
        raise Refused(f"key file {path} {reason}", field="key", fix=fix) from None


def _publish(draft: Path, path: Path) -> None:
    """Give a finished file its name, so that a process that starts at the same time never reads half a key."""
    try:
        os.link(draft, path)  # unlike a rename, it never replaces
    except FileExistsError:
        raise
    except OSError:  # a memory stick has no links
        _write_and_close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), draft.read_bytes())


def _write_and_close(descriptor: int, data: bytes) -> None:
    with os.fdopen(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        sync(descriptor)


class _KeyFile(msgspec.Struct, forbid_unknown_fields=True):
    version: int
    address: str
    signing_key: str
    sealing_key_pem: str


class Wallet:
    """A device's signing key (secp256k1) and sealing key (RSA-3072), which decrypts its results."""

    __slots__ = ("sealing", "signing")

    def __init__(self, signing: SigningKey, sealing: SealingKey) -> None:
        self.signing = signing
        self.sealing = sealing

    @property
    def address(self) -> Address:
        return self.signing.address

    def upload_query(self, domain: Domain, content: bytes) -> str:
        """Return a URL query parameter with a signature that identifies the uploader.

        `content` is the digest of the uploaded module, or the id of the offer whose input is uploaded. Nodes accept
        more bytes from an account that the ledger knows than from other uploaders.
        """
        return f"signature=0x{self.signing.sign(Upload(content).digest(domain)).hex()}"

    @classmethod
    def generate(cls) -> Self:
        """Generate new random keys. The RSA key takes about 0.1 to 1 s."""
        return cls(SigningKey(os.urandom(32)), SealingKey.generate())

    @classmethod
    def load(cls, path: Path) -> Self:
        """Load the keys from a file. Raises Refused if other users have access to it, or if it is not a wallet."""
        text = decode_text(read_secret_file(path), f"key file {path}", "key")
        try:
            file = msgspec.json.decode(text, type=prepared(_KeyFile))
            wallet = cls(
                SigningKey(bytes.fromhex(file.signing_key)), SealingKey.from_pem(file.sealing_key_pem.encode())
            )
        except (msgspec.DecodeError, ValueError) as error:
            reason = f": {error}" if text.lstrip().startswith("{") else ""
            fix = f"if it has a private key: edgora wallet import {shell_line(path)} --key new.key"
            raise Refused(f"key file {path} does not hold Edgora keys{reason}", field="key", fix=fix) from None
        if file.address != "0x" + wallet.address.hex():
            raise Refused(f"key file {path} names {file.address}, its key is 0x{wallet.address.hex()}", field="key")
        return wallet

    def save(self, path: Path) -> None:
        """Write a new file of mode 0600. Raises Refused if the file exists, because a lost key is a lost deposit."""
        file = _KeyFile(
            version=1,
            address="0x" + self.address.hex(),
            signing_key=self.signing.secret.hex(),
            sealing_key_pem=self.sealing.to_pem().decode(),
        )
        write_secret_file(path, msgspec.json.format(msgspec.json.encode(file), indent=1))

    @classmethod
    def open(cls, path: Path) -> tuple[Self, bool]:
        """Load the wallet at `path`, or create it if the file is missing. Return the wallet and whether it is new."""
        if path.exists():
            return cls.load(path), False
        wallet = cls.generate()
        try:
            wallet.save(path)
        except Refused:
            if path.exists():  # another process created the file meanwhile
                return cls.load(path), False
            raise
        return wallet, True

    def __repr__(self) -> str:
        return f"Wallet(0x{self.address.hex()})"
