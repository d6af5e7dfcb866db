"""Formats the report of a run as tables."""

from collections.abc import Iterator, Mapping

from rich.table import Table

from edgora.cli.output import grid
from edgora.deploy.reports.run import Report

__all__ = ["shown"]


def shown(report: Report) -> Iterator[str | Table]:
    rows: list[tuple[object, ...]]
    rows = [(x.stage, x.tasks, x.p50, x.p99, x.what) for x in report.latency_ms]
    yield grid("latency, ms", "stage | tasks | p50 | p99 | from .. to", rows)
    yield from _rounds(report)
    if report.waves:
        yield from _plans(report)
    if report.mined:
        yield from _mining(report)
    if report.miners:
        yield from _work(report)
    if report.papers:
        yield grid("papers", "paper | its part", list(report.papers.items()))
    rows = [
        (what, ledger, chain, "equal" if ledger == chain else "NOT EQUAL")
        for what, (ledger, chain) in report.money.checks.items()
    ]
    yield grid("money, wei", "what | by the ledger | on the chain | ", rows)
    share = f"{100 * report.utility / report.optimum:.2f} % of the proven optimum" if report.optimum else "no round"
    yield (
        f"{report.tasks} tasks: {report.settled} settled, {report.refunded} refunded ({report.refunds_planned} planned), "
        f"{report.verified} results recomputed and right; utility {report.utility} wei, {share}; "
        f"{report.gas.get('per_settled_task', 0):.0f} gas a task in {report.gas['settled_batches']:.0f} batches on {report.chain}; "
        f"{report.height} blocks, {report.wall_s} s"
    )
    yield from (f"PROBLEM: {problem}" for problem in report.problems)


def _rounds(report: Report) -> Iterator[Table]:
    rows: list[tuple[object, ...]] = []
    for r in report.rounds:
        value, greedy, optimum = (f"{wei / 1e9:.0f}" for wei in (r.value, r.greedy, r.optimum))
        proven = optimum if r.proven else f"{optimum} (bound)"
        share = f"{100 * r.value / r.optimum:.2f} %" if r.optimum else "-"
        answers = f"{r.proposals}, {r.refused}, {r.late}"
        rows.append((r.round, r.tasks, r.winner, value, greedy, proven, share, answers, r.why))
    columns = "round | tasks | winner | Gwei | greedy | optimum | share | taken, refused, late | why"
    yield grid("rounds", columns, rows)
    silent = [(r.round, words) for r in report.rounds if not r.proposals for words in r.skipped]
    if silent:
        yield grid("rounds without a proposal", "round | why", silent)


def _plans(report: Report) -> Iterator[Table]:
    """Yield tables of the fleet's allocation plans, with planned and measured values for each UE."""
    rows: list[tuple[object, ...]] = []
    for w in report.waves:
        solved = ("-" if x is None else f"{x:.6g}" for x in (w.objective, w.bound, w.planned, w.met))
        rows.append(
            (w.wave, w.at_ms, w.policy, *solved, w.status, w.solver_s, w.ues, w.tasks, w.at_source, w.split, w.why)
        )
    columns = "wave | at ms | policy | objective | bound | of its tasks | as met | status | s | UEs | tasks | at source | split | why"
    yield grid("waves", columns, rows)
    rows = []
    for p in report.plans:
        times = (
            _planned_and_measured(p.planned_ms, p.met_ms, part)
            for part in ("upload", "run", "download", "local", "total")
        )
        met = "-" if p.speed_met is None else f"{p.speed_met / 1e6:.1f}"
        rows.append(
            (
                p.wave,
                p.ue,
                p.server,
                f"{p.tasks} ({p.at_source} there)",
                f"{p.phi:.3f} / {'-' if p.phi_met is None else f'{p.phi_met:.3f}'}",
                f"{p.bandwidth_hz / 1e6:.2f}",
                f"{p.power_up_uw / 1e3:.1f}, {p.power_down_uw / 1e3:.0f}",
                f"{p.rate_up / 1e6:.1f}, {p.rate_down / 1e6:.1f}",
                f"{p.speed / 1e6:.1f} / {met}",
                f"{p.local_speed / 1e6:.1f}",
                *times,
            )
        )
    columns = "wave | UE | server | tasks | phi | MHz | up, down mW | up, down Mbit/s | Mfuel/s | own Mfuel/s"
    yield grid("plan (planned / met; ms)", f"{columns} | upload | run | download | local | total", rows)
    told = sorted({(p.ue, words) for p in report.plans for words in p.reasons})
    if told:
        yield grid("not as it was solved", "UE | why", told)


def _planned_and_measured(planned: Mapping[str, float], met: Mapping[str, float], part: str) -> str:
    return " / ".join("-" if part not in ms else f"{ms[part]:.0f}" for ms in (planned, met))


def _work(report: Report) -> Iterator[Table]:
    """Yield tables of each server's hash power and rewards, and of live results against the simulation's prediction."""
    rows: list[tuple[object, ...]]
    rows = [
        (m.server, f"{m.reputation:.2f}", m.granted, m.wins, m.orphans, m.published, f"{m.reward_gwei:,}")
        for m in report.miners
    ]
    columns = "server | reputation | mean grant | wins | orphans | batches published | reward, gwei"
    yield grid("work rounds", columns, rows)
    rows = [
        (c.what, f"{c.live:,}", f"{c.predicted:,}", f"{c.low:,} .. {c.high:,}", "" if c.within else "outside")
        for c in report.predictions
    ]
    yield grid("work rounds against their simulation", "what | live | predicted | 95 % of simulated runs | ", rows)


def _mining(report: Report) -> Iterator[Table]:
    """Yield tables of the mining UEs' decisions, and of how other policies would have done on the same data."""
    rows: list[tuple[object, ...]] = []
    for s in report.mined:
        channel, decision = "good" if s.good else "bad", "sent" if s.sent else "kept"
        worth = (f"{s.privacy:.3f}", f"{s.cost:.1f}", f"{s.energy_mj:.1f}", f"{s.latency_ms:.1f}")
        met = "-" if s.met_ms is None else f"{s.met_ms:.0f}"
        rows.append((s.ue, s.number, f"{s.new_kb:.0f}", f"{s.waiting_kb:.0f}", channel, s.level, decision, *worth, met))
    columns = (
        "UE | slot | new kb | waiting kb | channel | load | decision | privacy | cost | mJ | ms (model) | ms (met)"
    )
    yield grid("mining: what is sent and what is kept", columns, rows)
    rows = []
    for m in report.privacy:
        means = (f"{m.reward:.2f}", f"{m.privacy:.3f}", f"{m.cost:.2f}", f"{m.energy_mj:.1f}", f"{m.latency_ms:.1f}")
        rows.append((m.policy, m.slots, f"{100 * m.sent:.0f} %", *means))
    columns = "policy | slots | sent | reward | privacy | cost | mJ | ms"
    yield grid("privacy, means a slot, on the same data and channel", columns, rows)
