"""The data that `edgora top` shows: rows for the screen, and one JSON document.

All values come from the nodes' responses. Ages use the answering node's clock, because ledger time does not advance
while the ledger is idle. Untrusted text is sanitised, because terminals interpret control characters.

A node is two processes. Its API process can still answer while its consensus process, which knows the status, is down.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from functools import cache

import msgspec

from edgora.cli.output import sanitise
from edgora.kernels import load, names
from edgora.wire import rest
from edgora.wire.chain.coins import format_money
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.units import FINE_PER_WHOLE

__all__ = [
    "ENDED",
    "UNDER_WAY",
    "Panel",
    "Picture",
    "RoundRow",
    "ServerRow",
    "StatusProbe",
    "TaskRow",
    "VoterRow",
    "format_tokens",
    "json_document",
    "round_rows",
    "sanitise",
    "server_rows",
    "short_hex",
    "task_rows",
    "voter_rows",
]

UNDER_WAY = ("OPEN", "ASSIGNED", "DONE", "FINAL", "CERTIFIED")
"""The states of tasks that have not ended."""
ENDED = frozenset(("SETTLED", "REFUNDED", "EXPIRED", "CANCELLED", "LATE", "FAILED", "DISPUTED", "UNPAYABLE"))
"""The states of tasks that have ended."""


class Panel(StrEnum):
    TASKS = "tasks"
    ROUNDS = "rounds"
    LEDGER = "ledger"
    SERVERS = "servers"


class StatusProbe(msgspec.Struct, frozen=True, kw_only=True):
    """The result of requesting /v1/status from one node."""

    url: str
    server: int | None
    """The node's server number, from a status response or its key document. None if unknown."""
    status: rest.Status | None
    problem: str | None
    """The error, if the request failed."""


class Picture(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one poll. All fields except `nodes` and `says` come from a single node, the answering node."""

    node: str
    """The URL of the answering node."""
    info: rest.Info
    servers: rest.ServerList
    under_way: Sequence[rest.Task]
    """Tasks that have not ended, oldest first."""
    lately: Sequence[rest.Task]
    """The most recent tasks in any state, newest first."""
    rounds: Sequence[rest.Allocation]
    """The most recent allocation rounds, newest first."""
    batches: Sequence[rest.Batch]
    """Batches of finished tasks that are paid together on the chain."""
    nodes: Sequence[StatusProbe]
    says: Sequence[str]
    """Messages about each switch to another node and its cause, oldest first."""

    @property
    def status(self) -> rest.Status | None:
        """The status of the answering node, or None while its consensus process is unreachable."""
        return next((probe.status for probe in self.nodes if probe.url == self.node), None)

    @property
    def sentence(self) -> str:
        """The answering node's description of what consensus is waiting for."""
        probe = next((probe for probe in self.nodes if probe.url == self.node), None)
        if probe is None:
            return "no status"
        if probe.status is None:
            return sanitise(probe.problem or "no status")
        return sanitise(probe.status.sentence)

    @property
    def chain_warnings(self) -> list[str]:
        """What is wrong with the nodes' access to the chain.

        Validators report the chain's head only while the market has work. `chain_seen` is therefore false on a healthy
        platform that is idle, and only each node's own status shows a fault there.
        """
        warnings = []
        if self.under_way and not self.info.chain_seen:
            warnings.append("no quorum of validators sees the chain: tasks that vouchers pay are not admitted")
        statuses = [probe.status for probe in self.nodes if probe.status is not None]
        problems = {status.server: status.chain_trouble or status.chain_unseen for status in statuses}
        return warnings + [f"node {server}: {sanitise(problem)}" for server, problem in problems.items() if problem]


# ---- formatting ------------------------------------------------------------------------------------------------------


def short_hex(hexadecimal: str) -> str:
    """Abbreviate a hex digest to "0x" and eight digits."""
    return sanitise(hexadecimal[:10])


def format_tokens(wei: str | int) -> str:
    """Format wei in the unit that keeps it short. JSON output keeps the exact amount."""
    return format_money(int(wei))


@cache
def _kernel_names() -> Mapping[str, str]:
    return {"0x" + keccak(load(name).wasm).hex(): name for name in names()}


def _kernel_name(module_digest: str) -> str:
    """Return the name of a bundled kernel, or the abbreviated digest of any other module."""
    return _kernel_names().get(module_digest, short_hex(module_digest))


# ---- rows ------------------------------------------------------------------------------------------------------------


class TaskRow(msgspec.Struct, frozen=True, kw_only=True):
    id: str
    state: str
    age_ms: int
    """The time since the task was opened."""
    kernel: str
    ue: str
    source: int
    executor: int | None
    fuel_limit: int
    price: int
    """The price in gwei per Mfuel, rounded up."""
    fine_price: int = 0
    """The exact price, in wei per fuel."""
    runtime: str = ""
    """Empty for the classic runtime."""
    maximum_wei: str
    amount_wei: str
    why: str
    """What the task is waiting for, or how it ended."""
    settling_wei: str = "0"
    """What it has paid for gas, on top of the amount."""


def task_rows(tasks: Iterable[rest.Task], now_ms: int) -> list[TaskRow]:
    return [
        TaskRow(
            id=sanitise(task.id),
            state=task.state,
            age_ms=max(0, now_ms - task.opened_ms),
            kernel=_kernel_name(task.offer.module_digest),
            ue=sanitise(task.offer.ue),
            source=task.offer.source,
            executor=task.executor,
            fuel_limit=task.offer.fuel_limit,
            price=task.offer.price,
            fine_price=task.offer.long.fine_price if task.offer.long else FINE_PER_WHOLE * task.offer.price,
            runtime=sanitise(task.offer.long.runtime) if task.offer.long else "",
            maximum_wei=task.maximum,
            amount_wei=task.amount,
            settling_wei=task.settling,
            why=sanitise(task.why),
        )
        for task in tasks
    ]


class RoundRow(msgspec.Struct, frozen=True, kw_only=True):
    """An allocation round. The amounts in wei are None while the round is open."""

    round: int
    opened_ms: int
    closed_ms: int | None
    tasks: int
    placed: int
    """The number of those tasks that got a server."""
    winner: str | None
    """The name of the winning policy. "greedy" is the built-in policy."""
    winner_validator: int | None
    value_wei: str | None
    """The winning plan's value: its bids above the asks, less forwarding fees. `greedy_wei` is the built-in plan's."""
    greedy_wei: str | None
    bound_wei: str | None
    """A proven upper bound on the value of any plan, or None if no bound was proven."""
    verdict: str
    refused: Sequence[str]
    """Each refused or late proposal with its reason."""
    skipped: Sequence[str]
    """The answering node's allocators that made no proposal, each with its reason."""


def round_rows(rounds: Iterable[rest.Allocation]) -> list[RoundRow]:
    return [
        RoundRow(
            round=allocation.round,
            opened_ms=allocation.opened_ms,
            closed_ms=allocation.closed_ms,
            tasks=allocation.tasks,
            placed=len(allocation.pairs),
            winner=None if allocation.winner is None else sanitise(allocation.winner),
            winner_validator=allocation.winner_validator,
            value_wei=allocation.value,
            greedy_wei=allocation.greedy_value,
            bound_wei=allocation.bound,
            verdict=sanitise(allocation.verdict.sentence) if allocation.verdict is not None else "open",
            refused=[
                sanitise(
                    f"{proposal.policy} of validator {proposal.validator}: "
                    f"{proposal.reason.sentence if proposal.reason else 'refused'}"
                )
                for proposal in allocation.proposals
                if not proposal.accepted
            ],
            skipped=[sanitise(f"{proposal.policy}: {proposal.reason.sentence}") for proposal in allocation.skipped],
        )
        for allocation in rounds
    ]


class VoterRow(msgspec.Struct, frozen=True, kw_only=True):
    """One validator as the answering node sees it, together with the validator's own status."""

    index: int
    primary: bool
    connected: bool
    voted: bool
    """Whether its vote for the next height has arrived, in the phase that still lacks a quorum."""
    heard_ms: int | None
    """Milliseconds since its last message. None for the answering node itself, or if no message ever arrived."""
    height: int
    view: int
    url: str | None
    waits_for: str
    """The validator's own status sentence, or the reason why it is unavailable."""


def voter_rows(picture: Picture) -> list[VoterRow]:
    """Return one row per validator, or no rows while the answering node's consensus process is unreachable."""
    status = picture.status
    if status is None:
        return []
    probes = {probe.server: probe for probe in picture.nodes if probe.server is not None}
    rows = []
    for voter in status.voters:
        probe = probes.get(voter.index)
        if probe is None:
            waits_for = "no URL of its REST is known"
        elif probe.status is None:
            waits_for = probe.problem or ""
        else:
            waits_for = probe.status.sentence
        rows.append(
            VoterRow(
                index=voter.index,
                primary=voter.index == status.primary,
                connected=voter.connected or voter.index == status.server,
                voted=voter.voted,
                heard_ms=voter.last_heard_ms,
                height=voter.committed_height,
                view=voter.view,
                url=None if probe is None else sanitise(probe.url),
                waits_for=sanitise(waits_for),
            )
        )
    return rows


class ServerRow(msgspec.Struct, frozen=True, kw_only=True):
    id: int
    live: bool
    tasks: int
    """The number of tasks currently assigned to the server."""
    slots: int | None
    used: int
    """The fuel that the server's current tasks take up."""
    room: int | None
    """The most fuel that the server can hold at once, including `used`. None if it has advertised no capacity."""
    ask: int | None
    """The asking price in gwei per Mfuel, rounded up."""
    fine_ask: int | None = None
    """The exact ask, in wei per fuel."""
    speed: int | None
    """Fuel per second: of a core, or of each slot if the server is paced."""
    cores: float | None = None
    """The cores that it sells. None if it is paced."""
    memory_mib: int | None = None
    runtimes: Mapping[str, str] = {}
    """Its engine for each runtime."""
    earned_wei: str
    score: float | None
    """The reputation: desired time over actual time. None before the first task."""
    done: int
    late: int
    failed: int
    disputed: int


def server_rows(servers: Iterable[rest.Server]) -> list[ServerRow]:
    rows = []
    for server in servers:
        advert = server.advert
        terms = advert.terms if advert else None
        reputation = server.reputation
        rows.append(
            ServerRow(
                id=server.id,
                live=server.live,
                tasks=server.tasks,
                slots=advert.slots if advert else None,
                used=server.used,
                room=min(advert.capacity, server.credit) if advert else None,
                ask=advert.ask if advert else None,
                fine_ask=terms.fine_ask if terms else FINE_PER_WHOLE * advert.ask if advert else None,
                speed=advert.speed if advert else None,
                cores=terms.cores / WHOLE_CORE if terms and terms.cores else None,
                memory_mib=terms.memory_mib if terms else None,
                runtimes={sanitise(name): sanitise(engine) for name, engine in terms.runtimes.items()} if terms else {},
                earned_wei=server.earned,
                score=reputation.score,
                done=reputation.done,
                late=reputation.late,
                failed=reputation.failed,
                disputed=reputation.disputed,
            )
        )
    return rows


# ---- the document ----------------------------------------------------------------------------------------------------


def json_document(picture: Picture) -> dict[str, object]:
    """Build the document of `edgora top --json`: all rows, without truncation, and exact amounts in wei."""
    now_ms = picture.info.time_ms
    status = picture.status
    return {
        "node": picture.node,
        "server": picture.info.server,
        "version": picture.info.version,
        "genesis_id": picture.info.genesis_id,
        "time_ms": now_ms,
        "header_time_ms": picture.info.header_time_ms,
        "height": picture.info.height,
        "says": [sanitise(message) for message in picture.says],
        "tasks": {
            "under_way": task_rows(picture.under_way, now_ms),
            "ended": task_rows((task for task in picture.lately if task.state in ENDED), now_ms),
        },
        "rounds": round_rows(picture.rounds),
        "ledger": {
            "sentence": picture.sentence,
            "waiting": None if status is None else status.waiting,
            "waiting_since_ms": None if status is None else status.waiting_since_ms,
            "view": None if status is None else status.view,
            "primary": None if status is None else status.primary,
            "quorum": picture.info.quorum,
            "committed_height": None if status is None else status.committed_height,
            "pool_txs": None if status is None else status.pool_txs,
            "chain_seen": picture.info.chain_seen,
            "voters": voter_rows(picture),
            "nodes": [
                {
                    "url": probe.url,
                    "server": probe.server,
                    "height": probe.status.committed_height if probe.status else None,
                    "problem": probe.problem,
                }
                for probe in picture.nodes
            ],
            "batches": [
                {"id": batch.id, "state": batch.state, "lines": batch.lines, "why": sanitise(batch.reason.sentence)}
                for batch in picture.batches
            ],
        },
        "servers": server_rows(picture.servers.items),
    }
