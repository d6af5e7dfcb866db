"""The report of a run in full, as tables. `summary` has what fits on one screen.

Terms: a wave is one allocation plan for the simulated devices, with the tasks sent under it. "met" means measured, as
opposed to planned. `phi` is the share of a task that the server computes. "at source" counts the tasks
that ran on the planned server. A work round is the servers' race by proof of work to publish a batch; a grant is a
server's hash power in it. Mining is unrelated: in each time slot, a device sends a puzzle to a server or keeps its data.
"""

from collections.abc import Iterator, Mapping

from rich.table import Table

from edgora.cli.output import build_table, format_gwei
from edgora.client.tools import format_money
from edgora.deploy.reports.run import Report
from edgora.wire.chain.coins import format_ether


def format_report(report: Report) -> Iterator[str | Table]:
    rows: list[tuple[object, ...]]
    rows = [(stage.stage, stage.tasks, stage.p50, stage.p99, stage.what) for stage in report.latency_ms]
    yield build_table("latency, ms", "stage | tasks | p50 | p99 | from .. to", rows)
    yield from _round_tables(report)
    if report.waves:
        yield from _wave_tables(report)
    if report.mined:
        yield from _mining_tables(report)
    if report.miners:
        yield from _work_round_tables(report)
    if report.papers:
        yield build_table("papers", "paper | its part", list(report.papers.items()))
    rows = [
        (what, format_ether(ledger), format_ether(chain), "equal" if ledger == chain else "NOT EQUAL")
        for what, (ledger, chain) in report.money.checks.items()
    ]
    yield build_table("money", "what | by the ledger | on the chain | ", rows)
    if computed := [record for record in report.records if record.verified]:
        largest = max(computed, key=lambda record: record.fuel_used)
        yield (
            f"the largest task, {largest.kernel}, used {largest.fuel_used:,} fuel on server {largest.executor}, came back "
            f"after {largest.seen_ms['delivered'] / 1000:.1f} s and cost {format_gwei(largest.amount)} gwei"
        )
    if (call := report.call) is not None:
        yield f"the Python function {call.call} returned {call.value} from a server, and cost {format_gwei(call.amount)} gwei"
        yield f"its median time is {call.channel_ms:g} ms in a channel, and {call.plain_ms:g} ms as a task"
    vs_optimum = "no round"
    if report.optimum:
        vs_optimum = f"{100 * report.utility / report.optimum:.2f} % of the proven optimum"
    yield (
        f"{report.tasks} tasks: {report.settled} settled, {report.refunded} refunded ({report.refunds_planned} planned), "
        f"{report.verified} results recomputed and right; utility {format_money(report.utility)}, {vs_optimum}; "
        f"{report.gas.get('per_settled_task', 0):.0f} gas a task in {report.gas['settled_batches']:.0f} batches on {report.chain}; "
        f"{report.height} blocks, {report.wall_s} s"
    )
    yield from (f"PROBLEM: {problem}" for problem in report.problems)


def _round_tables(report: Report) -> Iterator[Table]:
    rows: list[tuple[object, ...]] = []
    for r in report.rounds:
        value, greedy, optimum = map(format_gwei, (r.value, r.greedy, r.optimum))
        optimum_or_bound = optimum if r.proven else f"{optimum} (bound)"
        vs_optimum = f"{100 * r.value / r.optimum:.2f} %" if r.optimum else "-"
        proposals = f"{r.proposals}, {r.refused}, {r.late}"
        rows.append((r.round, r.tasks, r.winner, value, greedy, optimum_or_bound, vs_optimum, proposals, r.why))
    columns = "round | tasks | winner | gwei | greedy | optimum | share | taken, refused, late | why"
    yield build_table("rounds", columns, rows)
    skipped = [(r.round, reason) for r in report.rounds if not r.proposals for reason in r.skipped]
    if skipped:
        yield build_table("rounds without a proposal", "round | why", skipped)


def _wave_tables(report: Report) -> Iterator[Table]:
    """Yield tables of the fleet's allocation plans, with planned and measured values for each device."""
    rows: list[tuple[object, ...]] = []
    for wave in report.waves:
        objectives = (
            "-" if value is None else f"{value:.6g}" for value in (wave.objective, wave.bound, wave.planned, wave.met)
        )
        rows.append(
            (
                wave.wave,
                wave.at_ms,
                wave.policy,
                *objectives,
                wave.status,
                wave.solver_s,
                wave.ues,
                wave.tasks,
                wave.at_source,
                wave.split,
                wave.why,
            )
        )
    columns = "wave | at ms | policy | objective | bound | of its tasks | as met | status | s | devices | tasks | at source | split | why"
    yield build_table("waves", columns, rows)
    rows = []
    for plan in report.plans:
        times = (
            _planned_and_measured(plan.planned_ms, plan.met_ms, part)
            for part in ("upload", "run", "download", "local", "total")
        )
        measured_phi = "-" if plan.phi_met is None else f"{plan.phi_met:.3f}"
        measured_speed = "-" if plan.speed_met is None else f"{plan.speed_met / 1e6:.1f}"
        rows.append(
            (
                plan.wave,
                plan.ue,
                plan.server,
                f"{plan.tasks} ({plan.at_source} there)",
                f"{plan.phi:.3f} / {measured_phi}",
                f"{plan.bandwidth_hz / 1e6:.2f}",
                f"{plan.power_up_uw / 1e3:.1f}, {plan.power_down_uw / 1e3:.0f}",
                f"{plan.rate_up / 1e6:.1f}, {plan.rate_down / 1e6:.1f}",
                f"{plan.speed / 1e6:.1f} / {measured_speed}",
                f"{plan.local_speed / 1e6:.1f}",
                *times,
            )
        )
    columns = "wave | device | server | tasks | phi | MHz | up, down mW | up, down Mbit/s | Mfuel/s | own Mfuel/s"
    yield build_table("plan (planned / met; ms)", f"{columns} | upload | run | download | local | total", rows)
    deviations = sorted({(plan.ue, reason) for plan in report.plans for reason in plan.reasons})
    if deviations:
        yield build_table("not as it was solved", "device | why", deviations)


def _planned_and_measured(planned: Mapping[str, float], measured: Mapping[str, float], part: str) -> str:
    return " / ".join("-" if part not in ms else f"{ms[part]:.0f}" for ms in (planned, measured))


def _work_round_tables(report: Report) -> Iterator[Table]:
    """Yield tables of each server's hash power and rewards, and of live results against the simulation's prediction."""
    rows: list[tuple[object, ...]]
    rows = [
        (
            miner.server,
            f"{miner.reputation:.2f}",
            miner.granted,
            miner.wins,
            miner.orphans,
            miner.published,
            f"{miner.reward_gwei:,}",
        )
        for miner in report.miners
    ]
    columns = "server | reputation | mean grant | wins | orphans | batches published | reward, gwei"
    yield build_table("work rounds", columns, rows)
    rows = [
        (
            check.what,
            f"{check.live:,}",
            f"{check.predicted:,}",
            f"{check.low:,} .. {check.high:,}",
            "" if check.within else "outside",
        )
        for check in report.predictions
    ]
    yield build_table(
        "work rounds against their simulation", "what | live | predicted | 95 % of simulated runs | ", rows
    )


def _mining_tables(report: Report) -> Iterator[Table]:
    """Yield tables of the mining devices' decisions, and of how other policies would have done on the same data."""
    rows: list[tuple[object, ...]] = []
    for slot in report.mined:
        channel = "good" if slot.good else "bad"
        decision = "sent" if slot.sent else "kept"
        metrics = (f"{slot.privacy:.3f}", f"{slot.cost:.1f}", f"{slot.energy_mj:.1f}", f"{slot.latency_ms:.1f}")
        measured_ms = "-" if slot.met_ms is None else f"{slot.met_ms:.0f}"
        rows.append(
            (
                slot.ue,
                slot.number,
                f"{slot.new_kb:.0f}",
                f"{slot.waiting_kb:.0f}",
                channel,
                slot.level,
                decision,
                *metrics,
                measured_ms,
            )
        )
    columns = (
        "device | slot | new kb | waiting kb | channel | load | decision | privacy | cost | mJ | ms (model) | ms (met)"
    )
    yield build_table("mining: what is sent and what is kept", columns, rows)
    rows = []
    for result in report.privacy:
        means = (
            f"{result.reward:.2f}",
            f"{result.privacy:.3f}",
            f"{result.cost:.2f}",
            f"{result.energy_mj:.1f}",
            f"{result.latency_ms:.1f}",
        )
        rows.append((result.policy, result.slots, f"{100 * result.sent:.0f} %", *means))
    columns = "policy | slots | sent | reward | privacy | cost | mJ | ms"
    yield build_table("privacy, means a slot, on the same data and channel", columns, rows)
