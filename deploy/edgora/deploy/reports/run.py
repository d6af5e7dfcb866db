"""The report of a run: task outcomes, the latency of each stage, rounds, gas and money.

Tasks and rounds are read from the ledger, and money from the contract. `problems` has one sentence for each failed
check. A run is good if there are none. The fleet is the simulated UEs that submitted the tasks.
"""

import statistics
from collections import Counter
from collections.abc import Callable, Mapping, Sequence

import msgspec

from edgora.allocator.outcomes import RunOutcome
from edgora.deploy.reports.ledger_events import TimedEvent, of_kind, read_events
from edgora.deploy.reports.money import Money, reconcile_money
from edgora.deploy.reports.papers import paper_summaries
from edgora.deploy.reports.plans import PlanLine, WaveLine, plan_lines, wave_lines
from edgora.deploy.reports.rounds import RoundLine, count_late_proposals, round_lines
from edgora.deploy.reports.work_rounds import MinerLine, PredictionCheck, compare_predictions, miner_lines
from edgora.node.runs.pacing import Pace
from edgora.ports.bus import Skipped
from edgora.ports.chain import Chain
from edgora.ports.store import BlockReader
from edgora.ue.miner import MinedSlot, PolicyMeans, compare_policies
from edgora.ue.plan import Mining
from edgora.ue.records import FleetRun, TaskRecord
from edgora.wire.consortium.genesis import Genesis, work_params
from edgora.wire.market.events import (
    BatchClosed,
    BatchFrozen,
    ResultFiled,
    TaskAssigned,
    TaskFinal,
    TaskOpened,
    TaskRefunded,
    TaskSettled,
)
from edgora.wire.market.work import WorkRoundOpened

__all__ = ["CallLine", "Latency", "Report", "find_problems", "latencies", "percentile", "read_events", "report_run"]


class Latency(msgspec.Struct, kw_only=True):
    """The latency of one stage, in milliseconds. `what` says where the stage begins and ends."""

    stage: str
    tasks: int
    p50: float
    p99: float
    what: str


class CallLine(msgspec.Struct, kw_only=True):
    """The call of a Python function. `expected` is its value at home, `amount` its price in wei."""

    call: str
    value: int
    expected: int
    state: str
    amount: int
    address: str
    """The caller's account."""
    plain_ms: float
    channel_ms: float
    """The median times of the same call as a task and in a channel."""

    def problems(self) -> list[str]:
        is_good = self.value == self.expected and self.state == "SETTLED"
        return [] if is_good else [f"{self.call} gave {self.value} for {self.expected}, and ended {self.state}"]


class Report(msgspec.Struct, kw_only=True):
    scenario: str
    seed: int
    chain: str
    wall_s: float
    height: int
    tasks: int
    settled: int
    refunded: int
    refunds_planned: int
    verified: int
    """The number of tasks whose UE found the result correct."""
    kernels: dict[str, int]
    """The number of tasks for each kernel."""
    latency_ms: list[Latency]
    gas: dict[str, float]
    rounds: list[RoundLine]
    utility: int
    """The total value of the winning plans, in wei."""
    optimum: int
    """The total value of the best possible plans, in wei."""
    money: Money
    policies: dict[str, int]
    """The number of rounds that each policy won. "greedy" is the nodes' built-in algorithm."""
    waves: list[WaveLine] = []
    """A wave is one plan of the fleet's allocation policy, with the tasks that followed it. Empty without a policy."""
    plans: list[PlanLine] = []
    """The planned and measured values for each UE in each wave."""
    privacy: list[PolicyMeans] = []
    """Means per time slot of the mining UEs' policy, then of its baselines on the same data, channel and load."""
    mined: list[MinedSlot] = []
    """The time slots of the mining UEs, which solve a puzzle in each slot or offload it (privacy.md)."""
    miners: list[MinerLine] = []
    """The results of each server in work rounds, the races by proof of work to publish a batch; may be empty."""
    grants: dict[str, int] = {}
    """The number of work rounds whose hash power each policy granted. "" stands for the built-in grants."""
    predictions: list[PredictionCheck] = []
    """Measurements of the work rounds, compared with the simulation's predictions."""
    papers: dict[str, str] = {}
    """A summary for each research paper whose method the run used."""
    records: list[TaskRecord]
    problems: list[str]
    call: CallLine | None = None
    """None if the run called no function."""
    outcome: RunOutcome | None = None
    """The run as an experiment records it: missed deadlines, energy, and the rounds that its policy decided."""
    failures: list[str] = []
    """The first exceptions that algorithms have raised. The run went on without their answers."""
    notes: list[str] = []
    """What limits the figures without being a fault, such as rounds that a policy missed on a busy machine."""
    lag_ms: float = 0.0
    """How long an event waited for the one process of a demo or experiment, on average, until all tasks were answered."""

    @property
    def good(self) -> bool:
        return not self.problems


def percentile(values: Sequence[float], share: float) -> float:
    """Return the quantile `share` (0 to 1) of `values`, rounded to one decimal."""
    ordered = sorted(values)
    return round(ordered[min(len(ordered) - 1, int(share * len(ordered)))], 1)


def latencies(events: Sequence[TimedEvent], records: Sequence[TaskRecord]) -> list[Latency]:
    """p50 and p99 of each stage that a task of the run went through."""
    # When each task reached each stage on the ledger, in ms, by offer id.
    opened = {e.offer_id: t for t, e in of_kind(events, TaskOpened)}
    assigned: dict[bytes, int] = {e.offer_id: t for t, e in of_kind(events, TaskAssigned)}
    filed = {e.offer_id: e.done_ms for _, e in of_kind(events, ResultFiled)}
    final = {e.offer_id: t for t, e in of_kind(events, TaskFinal)}
    settled = {e.offer_id: t for t, e in of_kind(events, TaskSettled)}

    def between(starts: Mapping[bytes, int], ends: Mapping[bytes, int]) -> list[float]:
        return [float(max(0, ends[task] - starts[task])) for task in ends if task in starts]

    def seen_by_ue(last: str, first: str | None = None) -> list[float]:
        """Return each task's time from the stage `first`, by default its arrival, to the stage `last`."""
        timelines = [r.seen_ms for r in records if last in r.seen_ms and (first is None or first in r.seen_ms)]
        return [float(timeline[last] - (timeline[first] if first else 0)) for timeline in timelines]

    rows = [  # an experiment prints these beside `outcomes.STAGES`, which begin and end elsewhere, so no name is shared
        ("admit", seen_by_ue("stored"), "device: arrival, sealing, upload over the radio, the source's Stored"),
        ("open", seen_by_ue("ordered", "stored"), "device: TASK signed, ordered and executed with code 0"),
        ("allocate", between(opened, assigned), "ledger: TASK ordered to the close of the round that assigned it"),
        (
            "execute",
            between(assigned, filed),
            "ledger: assigned to result held by f+1: transfer, WASM, sealing, holding",
        ),
        ("deliver", seen_by_ue("delivered"), "device: arrival to opened and verified result"),
        ("receipt", between(filed, final), "ledger: result filed to final receipt, audits included"),
        ("settle", between(final, settled), "ledger: final receipt to payment seen on the chain by a quorum"),
        ("total", seen_by_ue("ended"), "device: arrival to SETTLED or REFUNDED"),
    ]
    return [
        Latency(
            stage=stage,
            tasks=len(times),
            p50=round(statistics.median(times), 1),
            p99=percentile(times, share=0.99),
            what=what,
        )
        for stage, times, what in rows
        if times
    ]


def find_problems(
    records: Sequence[TaskRecord],
    mined: Sequence[MinedSlot],
    money: Money,
    rounds: Sequence[RoundLine],
    *,
    is_study: bool = False,
) -> list[str]:
    """Return one sentence for each failed check. A record's `fate` is the ending that the scenario planned for it.

    In a study, a task that nobody took or that came too late is a result.
    """
    names = {record.ue: record.device for record in records}
    problems = [
        f"slot {slot.number} of mining device {names.get(slot.ue) or slot.ue} did not solve its puzzle: "
        f"{slot.error or 'a wrong output'}"
        for slot in mined
        if slot.puzzle_kb > 0 and not slot.verified
    ]
    for record in records:
        name = f"task {record.number} ({record.kernel}, device {record.device or record.ue})"
        if is_study and record.state in {"REFUNDED", "DROPPED"} and record.verified is None:
            continue
        if record.state == "LOCAL" or (record.state in {"ANSWERED", "DROPPED"} and record.verified):
            continue
        if record.state == "ANSWERED":
            problems.append(f"{name} got a wrong answer in its channel")
        elif record.state not in {"SETTLED", "REFUNDED"}:
            problems.append(
                f"{name} ended neither settled nor refunded: {record.state} {record.error or record.reason}"
            )
        elif record.state == "REFUNDED" and record.fate == "settle":
            problems.append(f"{name} was refunded, which was not planned: {record.reason}")
        elif record.state == "SETTLED" and record.fate != "settle":
            problems.append(f"{name} was settled, a refund was planned")
        elif record.fate == "settle" and (record.code != "OK" or not record.verified):
            problems.append(
                f"{name} gave {record.code}, verified {record.verified}: {record.error or 'a wrong output'}"
            )
    problems += money.mismatches()
    problems += [
        f"round {line.round} was won by {line.value} wei, above its optimum {line.optimum}"
        for line in rounds
        if line.value > line.optimum
    ]
    return problems


async def report_run(
    genesis: Genesis,
    name: str,
    seed: int,
    chain_kind: str,
    chain: Chain,
    store: BlockReader,
    run: FleetRun,
    settle_gas: Callable[[], Mapping[str, float]],
    skipped: Mapping[int, Sequence[Skipped]],
    paces: Mapping[bytes, Pace],
    mining: Mining,
    call: CallLine | None = None,
    is_study: bool = False,
    other_accounts: Sequence[bytes] = (),
) -> Report:
    """Assemble the report of a finished run.

    `settle_gas` returns the gas that settlements used, as the relayers saw it. `skipped` lists, by round, the
    allocators that made no proposal. `paces` gives, by offer id, the speed to which the executor throttled the task.
    `mining` holds the fleet's mining settings. `other_accounts` have deposited too, and count in the sums of money.
    """
    events = read_events(store)
    rounds = round_lines(events, count_late_proposals(store), skipped, genesis.market.prefer)
    addresses = [*run.addresses, *([call.address] if call else [])]
    accounts = dict.fromkeys([*(bytes.fromhex(a[2:]) for a in addresses), *other_accounts])
    money = await reconcile_money(genesis, events, chain, list(accounts))
    records = sorted(run.records, key=lambda r: r.number)
    settled = len(of_kind(events, TaskSettled))
    frozen_batches = len({batch.batch_id for _, batch in of_kind(events, BatchFrozen)})  # one may be replaced
    closed_batches = len(of_kind(events, BatchClosed))
    gas = {"batches": float(frozen_batches), "settled_batches": float(closed_batches), **settle_gas()}
    if settled:
        gas["per_settled_task"] = round(gas.get("settle_total", 0.0) / settled, 1)
    work = work_params(genesis)
    miners = miner_lines(events)
    return Report(
        papers=paper_summaries(run, mining.policy, rounds, miners),
        miners=miners,
        grants=dict(Counter("" if e.proposer is None else e.policy for _, e in of_kind(events, WorkRoundOpened))),
        predictions=[] if work is None else compare_predictions(events, work),
        scenario=name,
        seed=seed,
        chain=chain_kind,
        wall_s=round(run.wall_ms / 1000, 1),
        height=store.height(),
        tasks=len(records),
        settled=sum(r.state == "SETTLED" for r in records),
        refunded=len(of_kind(events, TaskRefunded)),
        refunds_planned=sum(r.fate != "settle" for r in records),
        verified=sum(bool(r.verified) for r in records),
        kernels=dict(Counter(r.kernel for r in records)),
        latency_ms=latencies(events, records),
        gas=gas,
        rounds=rounds,
        utility=sum(r.value for r in rounds),
        optimum=sum(r.optimum for r in rounds),
        money=money,
        policies=dict(Counter(r.winner for r in rounds)),
        waves=wave_lines(run),
        plans=plan_lines(run, paces),
        records=records,
        privacy=compare_policies(mining, run.mined),
        mined=run.mined,
        problems=find_problems(records, run.mined, money, rounds, is_study=is_study)
        + (call.problems() if call else []),
        call=call,
    )
