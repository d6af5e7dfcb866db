"""The user's folder, `~/.edgora`, which the command line and a `Client()` without nodes share: key, journal and pins.

A pin records the consortium that a node belonged to when the user first contacted it.
"""

import hashlib
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from getpass import getpass
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from edgora.client.keys.keystore import import_wallet, is_keystore, stored_passphrase
from edgora.client.keys.wallet import Wallet
from edgora.foundation.fsync import write_atomically
from edgora.foundation.systems import when_not_in_use
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, WireError
from edgora.wire.urls import HIDDEN, is_loopback, redact, without_userinfo


def edgora_home() -> Path:
    """Return the folder where the command line keeps keys, journals and pins."""
    return Path(os.environ.get("EDGORA_HOME", "~/.edgora")).expanduser()


def is_loopback_url(node: str) -> bool:
    """Return whether a node's URL points to localhost or a loopback address."""
    return is_loopback(urlsplit(node).hostname or "")


def open_key(
    path: Path | None, tell: Callable[[str], object], passphrase: Callable[[], str] | None = None
) -> tuple[Wallet, Path]:
    """Open a key file, or with None the user's own. If it is missing, make it and `tell` so. Also return its path."""
    path = path or edgora_home() / "ue.key"
    if is_keystore(path):
        # A foreign keystore, made by another program, lacks the key that opens results.
        return import_wallet(path, passphrase or _passphrase, allow_foreign=False), path
    wallet, is_new = Wallet.open(path)
    if is_new:
        tell(f"made a key for 0x{wallet.address.hex()} in {path}: whoever has this file can spend your deposit")
    return wallet, path


def _passphrase() -> str:
    stored = stored_passphrase()
    return getpass("passphrase of the key file: ") if stored is None else stored


def journal_path(key: Path) -> Path:
    return key.with_suffix(".journal")


def pin_name(node: str) -> str:
    """Return what a node is called in the pin file: its URL without any password, and a digest in place of a key."""
    url = without_userinfo(node).rstrip("/")
    shown = redact(url)
    return url if shown == url or HIDDEN in url else f"{shown}~{hashlib.sha256(url.encode()).hexdigest()[:8]}"


class Pins:
    """The pin file, which maps each node URL to the genesis id of its consortium."""

    def __init__(self) -> None:
        self._path = edgora_home() / "consortia.json"
        try:
            stored = msgspec.json.decode(when_not_in_use(self._path.read_bytes), type=dict[str, str])
        except FileNotFoundError:
            stored = {}
        except OSError as error:
            fix = "set EDGORA_HOME to a folder that you can read and write"
            raise Refused(f"{self._path}: {error.strerror}", field="EDGORA_HOME", fix=fix) from None
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise Refused(
                f"{self._path}: {error}", field="genesis-id", fix="remove the file to trust on first use again"
            ) from None
        self.genesis_ids = {pin_name(node): pin for node, pin in stored.items()}
        if self.genesis_ids != stored:  # earlier releases stored URLs whole
            with suppress(OSError):
                self.write()

    def get(self, node: str) -> str | None:
        return self.genesis_ids.get(pin_name(node))

    def binding(self, node: str) -> str | None:
        """Return the pin that is enforced. One for this machine is not, so that a local platform can be made anew."""
        return None if is_loopback_url(node) else self.get(node)

    def pin(self, node: str, genesis_id: str) -> None:
        if self.get(node) != genesis_id:
            self.genesis_ids[pin_name(node)] = genesis_id
            self.write()

    def save_genesis(self, genesis: Genesis) -> None:
        """Save a genesis document. It names the contract, so users can reclaim deposits even if no node answers."""
        path = self._genesis_path(f"0x{genesis.id.hex()}")
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            path.write_bytes(encode(genesis))

    def genesis_of(self, node: str) -> Genesis | None:
        """Return the saved genesis document of the node's pinned consortium, or None."""
        pin = self.get(node)
        return None if pin is None else self.saved_genesis(pin)

    def saved_genesis(self, genesis_id: str) -> Genesis | None:
        """Return the saved genesis document with this id, in hex. None if it is missing or damaged."""
        with suppress(OSError, ValueError, WireError):
            wanted = bytes.fromhex(genesis_id.removeprefix("0x"))
            genesis = Genesis.from_bytes(self._genesis_path(f"0x{wanted.hex()}").read_bytes())
            if genesis.id == wanted:
                return genesis
        return None

    def members_of(self, node: str) -> list[str]:
        """Return the saved URLs of the validators of the consortium that is enforced for a node."""
        if (pin := self.binding(node)) is not None:
            with suppress(OSError, msgspec.DecodeError, UnicodeDecodeError):
                return msgspec.json.decode(self._members_path(pin).read_bytes(), type=list[str])
        return []

    def save_members(self, node: str, urls: Sequence[str]) -> None:
        """Save the validators' URLs, so that a later process can start while this node is down."""
        if urls and (pin := self.binding(node)) is not None and list(urls) != self.members_of(node):
            with suppress(OSError):  # a missing or torn file is written again at the next contact
                self._members_path(pin).write_bytes(msgspec.json.encode(urls))

    def _members_path(self, pin: str) -> Path:
        return self._genesis_path(f"{pin}.members.json")

    def _genesis_path(self, pin: str) -> Path:
        return self._path.parent / "consortia" / pin

    def write(self) -> None:
        """Replace the file atomically, so that a concurrent reader or a crashed process never sees it half written."""
        self._path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_atomically(self._path, msgspec.json.format(msgspec.json.encode(self.genesis_ids)), flush=False)
