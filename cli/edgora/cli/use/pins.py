"""`edgora pins`: trust on first use.

A pin records the consortium that a node belonged to when the user first contacted it. The client refuses a node that
later names a different consortium. Nodes on this machine are exempt: their pin is updated instead.
"""

import os
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import msgspec
import typer

from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import NotFound, Refused

__all__ = ["Pins", "app_commands", "edgora_home", "is_loopback_url"]

pins_app = typer.Typer(help="List and forget the consortia that you trust.", no_args_is_help=True)


def edgora_home() -> Path:
    """Return the folder where the command line keeps keys, journals and pins."""
    return Path(os.environ.get("EDGORA_HOME", "~/.edgora")).expanduser()


def is_loopback_url(node: str) -> bool:
    """Return whether a node's URL points to localhost or a loopback address."""
    host = urlsplit(node).hostname or ""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


class Pins:
    """The pin file, which maps each node URL to the genesis id of its consortium."""

    def __init__(self) -> None:
        self._path = edgora_home() / "consortia.json"
        try:
            self.genesis_ids = msgspec.json.decode(self._path.read_bytes(), type=dict[str, str])
        except FileNotFoundError:
            self.genesis_ids = {}
        except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
            raise Refused(
                f"{self._path}: {error}", field="genesis-id", fix="remove the file to trust on first use again"
            ) from None

    def get(self, node: str) -> str | None:
        return self.genesis_ids.get(node.rstrip("/"))

    def pin(self, node: str, genesis_id: str) -> None:
        if self.get(node) != genesis_id:
            self.genesis_ids[node.rstrip("/")] = genesis_id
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
        path = None if pin is None else self._genesis_path(pin)
        return Genesis.from_bytes(path.read_bytes()) if path is not None and path.exists() else None

    def _genesis_path(self, pin: str) -> Path:
        return self._path.parent / "consortia" / pin

    def write(self) -> None:
        """Replace the file atomically, so that a concurrent reader or a crashed process never sees it half written."""
        self._path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        temporary = self._path.with_suffix(f".{os.getpid()}")
        temporary.write_bytes(msgspec.json.format(msgspec.json.encode(self.genesis_ids)))
        temporary.replace(self._path)


@pins_app.command("list")
@cli_command()
def pins_list() -> CommandResult:
    """List the nodes that you have used, and the consortium pinned for each."""
    # A binding pin is enforced: the node is refused if it names another consortium.
    # The table's last column says what happens to that other consortium.
    pins = [
        {"node": node, "genesis_id": pin, "binding": not is_loopback_url(node)}
        for node, pin in Pins().genesis_ids.items()
    ]
    rows = [(pin["node"], pin["genesis_id"], "refused" if pin["binding"] else "taken: this machine") for pin in pins]
    return CommandResult({"pins": pins}, build_table("pins", "node | consortium | another one is", rows))


@pins_app.command("forget")
@cli_command()
def pins_forget(
    node: Annotated[list[str] | None, typer.Argument(help="URL of a node, as `edgora pins list` shows it.")] = None,
    everything: Annotated[bool, typer.Option("--all", help="Forget all pins.")] = False,
) -> CommandResult:
    """Forget a node's pin, and trust the next consortium that the node names."""
    pins = Pins()
    if everything == bool(node):  # both or neither
        raise Refused("name a node or give --all", field="node", fix="`edgora pins list` shows them")
    forgotten = [url.rstrip("/") for url in node or pins.genesis_ids]
    for url in forgotten:
        if pins.genesis_ids.pop(url, None) is None:
            raise NotFound(f"{url} has no pin", field="node", fix="`edgora pins list` shows them")
    pins.write()
    return CommandResult({"forgotten": forgotten}, f"forgotten: {', '.join(forgotten) or 'nothing'}")


def app_commands(app: typer.Typer) -> None:
    app.add_typer(pins_app, name="pins")
