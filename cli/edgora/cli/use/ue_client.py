"""Sets up the client for a command: its key, its journal of tasks, and the consortium that it trusts."""

import contextlib
import os
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from rich.control import Control
from rich.segment import ControlType

from edgora.cli.options import nodes_or_local
from edgora.cli.output import progress
from edgora.cli.use.payments import open_contract, read_passphrase
from edgora.client import Client, Journal, Tell, Untrusted, Wallet
from edgora.client.keys.home import Pins, journal_path, open_key
from edgora.client.keys.trust import hex0x
from edgora.client.network.steps import OpenLock
from edgora.telemetry.tracing import client_span, from_environment, open_tracing

__all__ = ["end_progress", "open_client", "open_wallet"]

_COUNTING_STAGES = frozenset(("uploading", "running", "downloading"))
_LOGGED_EVERY_S = 2


def open_wallet(key: Path | None) -> tuple[Wallet, Path]:
    """Open the user's key file, creating it if it is missing. Return the wallet and the file's path."""
    return open_key(key, progress.print, read_passphrase)


@contextlib.contextmanager
def open_client(
    node: list[str] | None, key: Path | None, genesis_id: str | None, *, lock_rpc: str = ""
) -> Iterator[Client]:
    """Yield a connected client. Its key file is created if it is missing, and its journal is stored next to that file.

    `lock_rpc` is the chain's JSON-RPC URL. Only tasks paid by lock (money locked for one task) need it.

    Without `genesis_id`, the client trusts the consortium that was pinned at the first contact with the first node.
    A pin is not enforced for a node on this machine, so a local platform can be recreated without `edgora pins forget`.
    """
    wallet, path = open_wallet(key)

    def open_lock(step: OpenLock) -> None:
        trust, _ = client.session.known()  # `client` is bound below, before it can call this
        genesis = trust.genesis
        with open_contract(lock_rpc, genesis, wallet.signing) as contract:
            contract.transact("lock for this task", "open", step.offer, step.deadline_s, wei=step.wei, yes=True)

    nodes = nodes_or_local(node)
    pins = Pins()
    pinned = pins.get(nodes[0])
    with (
        contextlib.closing(open_tracing("client", "cli", from_environment(os.environ))) as spans,
        Client(
            nodes,
            wallet,
            genesis_id=genesis_id or pins.binding(nodes[0]),
            journal=Journal(journal_path(path)),
            on_progress=partial(_timeline.add, pinned),
            on_done=partial(client_span, spans),
            open_lock=open_lock if lock_rpc else None,
        ) as client,
    ):
        try:
            client.connect()
        except Untrusted as error:
            if genesis_id is None:
                error.fix = f"if it was set up anew, run `edgora pins forget {nodes[0]}`"
            raise
        trust, _ = client.session.known()
        pins.pin(nodes[0], hex0x(trust.id))
        pins.save_genesis(trust.genesis)
        try:
            yield client
        finally:
            end_progress()


class _Timeline:
    """Prints the client's progress. On a terminal, a line that only counts up is replaced by the next one."""

    def __init__(self) -> None:
        self._is_open = False
        """Whether the cursor stands in a line that is to be replaced."""
        self._counted_s = 0.0
        self._last = ""

    def add(self, pinned: str | None, update: Tell) -> None:
        already_pinned = update.stage == "trust" and pinned is not None and pinned in update.sentence
        if not update.sentence or already_pinned or update.sentence == self._last:
            return
        counts = update.stage in _COUNTING_STAGES
        replaces = counts and progress.is_terminal
        if counts and not replaces:
            if time.monotonic() - self._counted_s < _LOGGED_EVERY_S:
                return
            self._counted_s = time.monotonic()
        self.end()
        self._last = update.sentence
        progress.print(f"{update.stage:>12}  ", style="cyan", end="")
        if replaces:
            progress.print(update.sentence[: max(0, progress.width - 15)], highlight=False, end="")
            self._is_open = True
        else:
            progress.print(update.sentence, highlight=False, soft_wrap=True)

    def end(self) -> None:
        if self._is_open:
            progress.control(Control(ControlType.CARRIAGE_RETURN, (ControlType.ERASE_IN_LINE, 2)))
            self._is_open = False


_timeline = _Timeline()


def end_progress() -> None:
    """Clear the line of progress, before anything else is printed."""
    _timeline.end()
