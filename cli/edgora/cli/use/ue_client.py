"""Sets up the client for a command: its key, its journal of tasks, and the consortium that it trusts."""

import contextlib
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from edgora.cli.options import nodes_or_local
from edgora.cli.output import print_wrapped, progress
from edgora.cli.use.payments import open_contract, read_passphrase
from edgora.cli.use.timeline import Timeline, end_progress
from edgora.client import Client, Journal, Untrusted, Wallet
from edgora.client.tools import OpenLock, Pins, hex0x, journal_path, node_urls, open_key
from edgora.telemetry.tracing import client_span, from_environment, open_tracing
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NoAnswer

__all__ = ["end_progress", "open_client", "open_wallet", "published_block"]


def open_wallet(key: Path | None) -> tuple[Wallet, Path]:
    """Open the user's key file, creating it if it is missing. Return the wallet and the file's path."""
    return open_key(key, partial(print_wrapped, progress), read_passphrase)


def published_block(client: Client) -> int:
    """Return the block that a node says has created the contract, or 0. Without it, the chain is searched."""
    with contextlib.suppress(EdgoraError):
        return client.get("/v1/contract", rest.Contract).creation_block or 0
    return 0


@contextlib.contextmanager
def open_client(
    node: list[str] | None,
    key: Path | None,
    genesis_id: str | None,
    *,
    lock_rpc: str = "",
    verbose: bool = False,
    quiet: bool = False,
    accept_code: str | None = None,
) -> Iterator[Client]:
    """Yield a connected client. Its key file is created if it is missing, and its journal is stored next to that file.

    `lock_rpc` is the chain's JSON-RPC URL. Only tasks paid by lock (money locked for one task) need it, and
    `accept_code`. `verbose` prints every step. `quiet` prints none of a task's, which would break into text that is
    being printed.

    Without `genesis_id`, the client trusts the consortium that was pinned at the first contact with the first node.
    A pin is not enforced for a node on this machine, so a local platform can be recreated without `edgora pins forget`.
    """
    wallet, path = open_wallet(key)

    def open_lock(step: OpenLock) -> None:
        trust = client.trust  # `client` is bound below, before it can call this
        genesis = trust.genesis
        end_progress()
        with open_contract(lock_rpc, genesis, wallet.signing, accept_code, published_block(client)) as contract:
            contract.transact("lock for this task", "open", step.offer, step.deadline_s, wei=step.wei, yes=True)

    nodes = node_urls(nodes_or_local(node))
    pins = Pins()
    pinned = pins.get(nodes[0])
    with (
        contextlib.closing(open_tracing("client", "cli", from_environment(os.environ))) as spans,
        Client(
            nodes,
            wallet,
            genesis_id=genesis_id or pins.binding(nodes[0]),
            journal=Journal(journal_path(path)),
            on_progress=Timeline(pinned, verbose=verbose, quiet=quiet),
            on_done=partial(client_span, spans),
            open_lock=open_lock if lock_rpc else None,
        ) as client,
    ):
        client.session.learn_members(pins.members_of(nodes[0]))
        try:
            client.connect()
        except Untrusted as error:
            if genesis_id is None:
                error.fix = f"if it was set up anew, take your deposit out with `edgora wallet exit`, and run `edgora pins forget {nodes[0]}`"
            raise
        except NoAnswer as error:
            if not node:
                error.fix = "start a platform with `edgora demo --serve`, or name one with --node URL"
            raise
        trust = client.trust
        pins.pin(nodes[0], hex0x(trust.id))
        pins.save_genesis(trust.genesis)
        try:
            yield client
        finally:
            pins.save_members(nodes[0], client.session.members)
            end_progress()
