"""Tells a user that the consortium ends, or has ended."""

import time
from contextlib import suppress

from edgora.cli.output import print_wrapped, progress
from edgora.cli.use.payments import ContractSession, format_time
from edgora.client import Client
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

_LATEST_S = 2**40
"""The contract's times are below this, so a later one is a node's invention."""


def warn_if_contract_ends(contract: ContractSession) -> None:
    with suppress(EdgoraError):  # accepted code may answer anything
        end = contract.run(contract.chain.ending())
        if end is not None and 0 < end.notice_at_s <= (now_s := contract.run(contract.chain.time_s())):
            _warn(end.ends_at_s, now_s)


def warn_if_ledger_ends(client: Client) -> None:
    """Pass on a node's word, for a command that does not ask the chain. A node names only an end that is decided."""
    with suppress(EdgoraError):
        if 0 < (ends_at_s := client.get("/v1/info", rest.Info).ends_at_s or 0) < _LATEST_S:
            _warn(ends_at_s, time.time())


def _warn(ends_at_s: int, now_s: float) -> None:
    if ends_at_s <= now_s:
        warning = f"this consortium ended at {format_time(ends_at_s)}; take your deposit out with `edgora wallet exit`"
    else:
        warning = f"this consortium ends at {format_time(ends_at_s)}"
    print_wrapped(progress, f"warning: {warning}")
