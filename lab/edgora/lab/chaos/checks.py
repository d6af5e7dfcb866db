"""The checks after all faults are healed: no accepted task or money is lost, and no node forked or equivocated.

Each violation is called a loss, and is reported as a sentence that says what is wrong and where.
"""

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack

import httpx2
import msgspec

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.disk.sqlite_store import SqliteReader
from edgora.client import AsyncClient, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.deploy.launch.nodes import NodeProcesses
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind, read_events
from edgora.deploy.reports.money import Money, reconcile_money
from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client
from edgora.ue.records import FleetRun, TaskRecord
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.market.events import TaskOpened, TaskRefunded, TaskSettled

_POLL_S = 0.25
_LEDGER_POLL_S = 2.0
_PAGE_SIZE = 10_000
_DEPOSIT_WEI = 10**15
"""What the new user deposits for the final test task."""
_MAX_FORKS_LISTED = 5
"""The most differing heights reported per node. After the first one, all later heights differ too."""


class CheckResult(msgspec.Struct, kw_only=True):
    """What the checks counted, and the losses that they found."""

    accepted: int
    """The number of tasks whose client was told that they are on the ledger."""
    settled: int
    refunded: int
    """`settled` and `refunded` count all tasks on the ledger, including any whose client got no confirmation."""
    blocks: int
    money: Money
    losses: list[str]


async def until_caught_up(nodes: NodeProcesses, timeout_s: float) -> list[str]:
    """Wait until every node has reached the highest height seen at the start, and no task is open.

    Return one message for each node that is not there after `timeout_s`; [] on success.
    """
    deadline = time.monotonic() + timeout_s
    height = 0  # set by the first poll that gets an answer
    behind = ["no node answers"]
    while behind and time.monotonic() < deadline:
        statuses = {status.server: status for status in await nodes.statuses()}
        height = height or max((status.committed_height for status in statuses.values()), default=0)
        behind = [line for node in nodes.urls if (line := _describe_lag(node, statuses.get(node), height))]
        await asyncio.sleep(_POLL_S)
    return behind


async def until_tasks_ended(nodes: NodeProcesses, timeout_s: float) -> None:
    """Wait until every task is settled or refunded, or for `timeout_s`. A result may still be under audit."""
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        with ExitStack() as stack:
            events = read_events(*(stack.enter_context(nodes.open_store(node)) for node in nodes.urls))
        if not any(find_lost_tasks((), events)):
            return
        await asyncio.sleep(_LEDGER_POLL_S)


def _describe_lag(node: int, status: rest.Status | None, height: int) -> str:
    """Say why a node has not caught up with `height`; "" if it has. Its follower is the half that serves the API."""
    if status is None:
        return f"node {node} does not answer"
    if status.follower_height < height or not status.view_active or status.alarm:
        return f"node {node} is at height {status.follower_height} of {height}: {status.alarm or status.sentence}"
    return f"node {node} has {status.open_tasks} open tasks" if status.open_tasks else ""


async def check_new_task(urls: Mapping[int, str], wallet: Wallet) -> list[str]:
    """Check that a new user's task is computed and settled. Return the failure message in a list; [] on success."""
    async with AsyncClient(list(urls.values()), wallet) as ue:
        try:
            await ue.fund(_DEPOSIT_WEI)
            task = (await ue.submit(order_for_kernel("spin", b"", {"rounds": 1_000}))).task
            state = (await ue.finish(task)).state
        except EdgoraError as error:
            return [f"after all faults a new user's task is not done: {error.detail}"]
    return [] if state == "SETTLED" else [f"after all faults a new user's task ended as {state}"]


async def check_ledgers(nodes: NodeProcesses, run: FleetRun, other_tasks: Sequence[str] = ()) -> CheckResult:
    """Check the nodes' ledgers against each other, against the clients' records, and against the Ethereum chain.

    `other_tasks` are the ids of accepted tasks that are not the fleet's.
    """
    with ExitStack() as stack:
        stores = {node: stack.enter_context(nodes.open_store(node)) for node in nodes.urls}
        return await _check_stores(nodes, stores, run, other_tasks)


async def _check_stores(
    nodes: NodeProcesses, stores: Mapping[int, SqliteReader], run: FleetRun, other_tasks: Sequence[str]
) -> CheckResult:
    events = read_events(*stores.values())
    genesis = nodes.genesis
    chain = RpcChain(nodes.chain_url, genesis.market_address)
    try:
        money = await reconcile_money(genesis, events, chain, [bytes.fromhex(address[2:]) for address in run.addresses])
    finally:
        await chain.close()
    opened = {f"0x{event.offer_id.hex()}" for _, event in of_kind(events, TaskOpened)}
    losses = [
        *find_lost_tasks(run.records, events),
        *(f"task {task} was accepted and is not on the ledger" for task in other_tasks if task not in opened),
        *money.mismatches(),
        *find_forks(stores),
        *await find_evidence(nodes.urls),
    ]
    return CheckResult(
        accepted=sum(record.task is not None for record in run.records) + len(other_tasks),
        settled=len(_settled_ids(events)),
        refunded=len(_refunded_ids(events)),
        blocks=max(store.height() for store in stores.values()),
        money=money,
        losses=losses,
    )


def find_lost_tasks(records: Sequence[TaskRecord], events: Sequence[TimedEvent]) -> Iterable[str]:
    """Yield a loss for each task that is missing, unfinished, paid for a wrong result, or misreported to its client.

    A client may have timed out before its task ended. The ledger alone then decides whether the task is finished.
    """
    opened = {e.offer_id for _, e in of_kind(events, TaskOpened)}
    settled = _settled_ids(events)
    for record in records:
        if record.task is None:  # never accepted
            continue
        task = bytes.fromhex(record.task.removeprefix("0x"))
        if task not in opened:
            yield f"task {record.task} was accepted and is not on the ledger"
            continue
        # A fault can make a run miss its deadline. It then has no result, and is settled by the rules for late runs.
        if record.verified is False and record.state == "SETTLED" and record.code != "SLOW":
            yield f"task {record.task} was paid for a wrong result"
        if (record.state == "SETTLED" and task not in settled) or (record.state == "REFUNDED" and task in settled):
            yield f"task {record.task}: its client was told that it is {record.state}, and the ledger says otherwise"
    for task in opened - settled - _refunded_ids(events):
        yield f"task 0x{task.hex()} is neither settled nor refunded"


def _settled_ids(events: Sequence[TimedEvent]) -> set[bytes]:
    return {e.offer_id for _, e in of_kind(events, TaskSettled)}


def _refunded_ids(events: Sequence[TimedEvent]) -> set[bytes]:
    return {e.offer_id for _, e in of_kind(events, TaskRefunded)}


def find_forks(stores: Mapping[int, SqliteReader]) -> Iterable[str]:
    """Yield a loss for each height at which two nodes have different blocks or state roots."""
    first_seen: dict[int, tuple[int, bytes, bytes]] = {}  # by height: (node, block hash, state root)
    for node, store in stores.items():
        after = 0
        differences = 0
        while page := store.roots(after, _PAGE_SIZE):
            for height, block, root in page:
                first_node, *expected = first_seen.setdefault(height, (node, block, root))
                if expected == [block, root]:
                    continue
                differences += 1
                if differences <= _MAX_FORKS_LISTED:
                    yield f"nodes {first_node} and {node} have different blocks or states at height {height}"
            after, _, _ = page[-1]


async def find_evidence(urls: Mapping[int, str]) -> Iterable[str]:
    """Return a loss for each proof of a validator's misconduct, and for each node that cannot be asked."""
    losses = set()
    async with async_http_client(timeout=10) as http:
        for node, url in urls.items():
            try:
                reply = (await http.get(f"{url}/v1/evidence")).raise_for_status()
            except httpx2.HTTPError as error:
                losses.add(f"node {node} does not say whether it holds evidence: {str(error) or type(error).__name__}")
                continue
            evidence = msgspec.json.decode(reply.content, type=prepared(rest.EvidenceList))
            losses |= {
                f"node {node} holds evidence of {item.offence} by validator {item.accused}" for item in evidence.held
            }
            losses |= {f"the ledger holds evidence at height {item.height}: {item.kind}" for item in evidence.items}
    return sorted(losses)
