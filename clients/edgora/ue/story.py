"""One real task, told in the seven steps of docs/how_it_works.md. Every figure is read from the ledger's records."""

from edgora.client import AsyncClient
from edgora.client.tools import format_bytes, format_money, unhex
from edgora.ue.nicknames import nickname
from edgora.ue.records import TaskRecord
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Unavailable

_STAGED = {"cancel": "its device cancels it", "expire": "it bids too little"}


def describe_ending(record: TaskRecord) -> str:
    """Return how a task has ended, and whether its scenario wanted it to fail."""
    if record.error is None and record.state == "REFUNDED" and record.fate in _STAGED:
        return f"staged to show a refund: {_STAGED[record.fate]}"
    return record.error or record.reason


async def story_of(client: AsyncClient, record: TaskRecord) -> list[str]:
    """Return a heading and seven lines about a task that is paid, or one line if the nodes cannot tell it."""
    try:
        return await _lines(client, record)
    except EdgoraError as error:
        return [f"task {record.number} is paid, and its steps cannot be read: {error.detail}"]


async def _lines(client: AsyncClient, record: TaskRecord) -> list[str]:
    task_id = unhex(record.task or "")
    task, info = await client.finish(task_id), await client.connect()
    proofs = await client.get(f"/v1/tasks/{task.id}/proof", rest.TaskProofs)
    heights = {proof.name: proof.height for proof in proofs.items}
    deciders = (await client.why(task_id)).decided_by
    if not ({"TASK", "RESULT_HASH"} <= heights.keys() and task.result and deciders and deciders.server):
        raise Unavailable("the node lacks some of its blocks")
    batch = await client.get(f"/v1/batches/{task.batch}", rest.Batch)
    offer, quorum = task.offer, f"{info.quorum} of {len(info.validators)} servers"
    audit = f"no audit has confirmed it; servers repeat a sample of at least {client.trust.genesis.market.audit_bps / 100:g} %"
    if task.confirmed_by:
        audit = f"server {' and '.join(map(str, task.confirmed_by))} computed the same result"
    steps = {
        "Sealed": f"device {nickname(offer.ue)} encrypted {format_bytes(offer.input_octets)} for server {offer.source}'s RSA key",
        "Ordered": f"by PBFT, {quorum} agreed on it in block {heights['TASK']}",
        "Allocated": deciders.server.sentence,
        "Run": f"server {task.executor} ran {record.kernel} in its sandbox, for {task.result.fuel_used:,} fuel",
        "Certified": f"{quorum} signed block {heights['RESULT_HASH']}, which has the result's hash",
        "Audited": audit,
        "Paid": f"the contract paid {format_money(int(task.amount))}"
        + (f", and {format_money(int(task.settling))} for gas," if int(task.settling) else "")
        + f" in batch {batch.id}"
        + ("" if batch.chain_block is None else f", Ethereum block {batch.chain_block}"),
    }
    return [f"Task {task.id}", *(f"{number}. {step:<10}{text}" for number, (step, text) in enumerate(steps.items(), 1))]
