"""`edgora gas --node`: what a running platform has spent on paying its batches."""

from collections.abc import Sequence
from urllib.parse import quote

from edgora.cli.output import CommandResult
from edgora.client import Client, Wallet
from edgora.client.tools import format_money
from edgora.wire import rest

_SHOWN_BATCHES = 10


def gas_spent(node: str) -> CommandResult:
    """Sum the receipts that a node has, and say which are missing."""
    paid = _settled_batches(node)
    known = [batch for batch in paid if batch.chain_tx is not None]
    receipts = {batch.chain_tx: batch for batch in known}.values()  # a contract can relay several in one transaction
    gas, tasks = sum(batch.gas_used or 0 for batch in receipts), sum(batch.lines for batch in known)
    fees = [batch.gas_fee for batch in receipts]
    fee = None if None in fees else sum(int(one or 0) for one in fees)
    pending, absent = len(paid) - len(known), paid[0].id - len(paid) if paid else 0
    keys = ("id", "lines", "gas", "gas_used", "gas_fee", "chain_block", "chain_tx")
    document = {
        "gas_used": gas,
        "gas_fee": None if fee is None else str(fee),
        "tasks": tasks,
        "gas_per_task": gas // tasks if tasks else None,
        "batches_without_receipt": pending,
        "batches_not_on_node": absent,
        "batches": [{key: getattr(batch, key) for key in keys} for batch in paid],
    }
    if not paid:
        return CommandResult(document, "this node knows no settled batch; run a task, and ask again")
    total = f"batches: {len(known):,}, tasks: {tasks:,}, gas: {gas:,}"
    total += f", for each task: {gas // tasks:,}" if tasks else ""
    notes = [total if fee is None else f"{total}, fees: {format_money(fee)}"]
    if pending:
        notes.append(f"not counted: {pending:,} without a receipt yet; ask again, or see `receipts` in `edgora status`")
    if absent:
        notes.append(f"not counted: {absent:,} that this node missed or no longer keeps; ask another node")
    rows = [(b.id, b.lines, f"{b.gas_used or 0:,}", b.chain_block, b.chain_tx) for b in known[:_SHOWN_BATCHES]]
    line = "{:>7} {:>6} {:>11} {:>10}  {}".format  # a table would break the hashes
    lines = [line("batch", "tasks", "gas", "block", "transaction"), *(line(*map(str, row)) for row in rows)]
    return CommandResult(document, *lines, *notes)


def _settled_batches(node: str) -> Sequence[rest.Batch]:
    """Newest first."""
    batches: list[rest.Batch] = []
    with Client(
        node, Wallet.generate(), only_given_nodes=True
    ) as client:  # nothing is signed, so the user's key stays closed
        query = ""
        while True:
            page = client.get(f"/v1/batches?limit=200{query}", rest.BatchPage)
            older = [batch for batch in page.items if not batches or 0 < batch.id < batches[-1].id]
            batches += older
            if page.cursor is None or not older:
                return [batch for batch in batches if batch.state == "SETTLED"]
            query = f"&cursor={quote(page.cursor)}"
