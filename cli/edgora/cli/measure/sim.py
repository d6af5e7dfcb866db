"""`edgora sim`: simulate the ledger under seeded faults (docs/protocol/ledger.md, section 19).

A schedule is one simulated run. Its faults come from a seed and one of four generators: "seed" (long and random),
"scenario" (short, aimed at view changes), "members" (validators join and leave) and "rollbacks" (disks are taken back).

Exit codes: 0 every property held, 1 a property was violated, 2 bad usage. Each failure is printed with a command that
reproduces it.
"""

import os
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from edgora.cli.measure.cheats import replay_cheat, search_cheats
from edgora.cli.options import parse_range
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.lab.protocol_sim.campaign import Job, SeedResult


_PROGRESS_S = 2.0
"""The minimum time between two progress lines."""

_MORE_AUDITS_BPS = 2_000
"""Fines fall as audits rise, so a lie is worth the same. At the usual share, one run in thirty would catch none."""

_MAX_PRINTED_FAILURES = 5
"""The maximum number of failures that are printed in full."""


def app_commands(app: typer.Typer) -> None:
    """Register the `sim` command."""
    app.command()(sim)


@cli_command(needs_extra="node")
def sim(
    seeds: Annotated[
        str,
        typer.Option(
            metavar="A..B", help="Seeds of long random fault schedules, inclusive. Default: 0..99 if no range is given."
        ),
    ] = "",
    scenarios: Annotated[
        str, typer.Option(metavar="A..B", help="Seeds of short scenarios that target view changes.")
    ] = "",
    members: Annotated[
        str,
        typer.Option(metavar="A..B", help="Seeds of long schedules in which validators join, leave and are replaced."),
    ] = "",
    jobs: Annotated[int, typer.Option(min=0, metavar="N", help="Number of processes; 0 means one per core.")] = 0,
    application: Annotated[
        Literal["counter", "market"],
        typer.Option(
            "--app", metavar="counter|market", help="Application that the ledger executes in the --seeds schedules."
        ),
    ] = "counter",
    real_crypto: Annotated[
        bool, typer.Option("--real-crypto", help="Use secp256k1 signatures instead of a stub.")
    ] = False,
    shrink: Annotated[
        bool,
        typer.Option("--shrink", help="Minimise the first failing schedule: remove faults as long as it still fails."),
    ] = False,
    cheats: Annotated[
        bool,
        typer.Option(
            "--cheats",
            help="Instead, search the real nodes and market for ways of cheating that pay, or that cost an honest party "
            "money. It takes a few minutes.",
        ),
    ] = False,
    full: Annotated[
        bool,
        typer.Option(
            "--full", help="With --cheats: try every two deviations, and longer cases. All scenes take hours."
        ),
    ] = False,
    scene: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="With --cheats: try every deviation in this scene, or in `all`. Repeatable."),
    ] = None,
    case: Annotated[
        str,
        typer.Option(metavar="SCENE/STEP:WAY,...", help="With --cheats: try only this case, and tell what happens."),
    ] = "",
    strategies: Annotated[
        bool,
        typer.Option(
            "--strategies",
            help="Instead, show what cheats earn over many tasks among seven validators, which --cheats does not try.",
        ),
    ] = False,
    reputation: Annotated[
        bool,
        typer.Option(
            "--reputation",
            help="Instead, show how a server's behaviour affects its reputation and its rewards in work rounds.",
        ),
    ] = False,
    replay_verbose: Annotated[
        bool, typer.Option("--replay-verbose", help="Print the events of each schedule to stderr.")
    ] = False,
    pairs: Annotated[
        int,
        typer.Option(min=0, metavar="N", help="With --cheats: also try N random pairs of deviations in each scene."),
    ] = 0,
    rollbacks: Annotated[
        str,
        typer.Option(metavar="A..B", help="Seeds of schedules in which validators start from old copies or bare keys."),
    ] = "",
) -> CommandResult:
    """Simulate the PBFT core under seeded faults, and check its guarantees."""
    if cheats:
        others = {"scenarios": scenarios, "members": members, "strategies": strategies, "reputation": reputation}
        others |= {"real-crypto": real_crypto, "shrink": shrink, "replay-verbose": replay_verbose}
        others |= {"app": application == "market", "rollbacks": rollbacks}
        for name, is_given in others.items():
            if is_given:
                raise Refused(f"--{name} does not apply to --cheats", field=name, fix="leave one of them out")
        if pairs and (full or case):
            raise Refused("--pairs does not apply to --full or --case", field="pairs", fix="leave one of them out")
        chosen = parse_range(seeds or "0..0", "seeds")
        return _search_cheats(chosen, jobs, case, scene or [], full=full, pairs=pairs)
    if full or pairs or scene or case:
        raise Refused(
            "--full, --pairs, --scene and --case belong to the search for cheats", field="cheats", fix="add --cheats"
        )
    if strategies:
        return _compare_strategies(parse_range(seeds or "1..1", "seeds"))
    if reputation:
        return _simulate_reputation(parse_range(seeds or "1..1", "seeds"))
    from edgora.lab.protocol_sim import campaign

    if not seeds and not scenarios and not members and not rollbacks:
        seeds = "0..99"
    work = campaign.jobs_of("seed", parse_range(seeds, "seeds") if seeds else (), application, real_crypto=real_crypto)
    work += campaign.jobs_of(
        "scenario", parse_range(scenarios, "scenarios") if scenarios else (), real_crypto=real_crypto
    )
    work += campaign.jobs_of("members", parse_range(members, "members") if members else (), real_crypto=real_crypto)
    work += campaign.jobs_of(
        "rollbacks", parse_range(rollbacks, "rollbacks") if rollbacks else (), real_crypto=real_crypto
    )
    started = time.monotonic()
    if replay_verbose:
        outcomes = [campaign.run_job(job, tell=lambda line: progress.print(line, highlight=False)) for job in work]
    else:
        outcomes = _run_parallel(work, jobs or os.cpu_count() or 1)
    seconds = time.monotonic() - started
    failures = [outcome for outcome in outcomes if outcome.rule]  # `rule` names the violated property, if any
    # Only these two generators draw options that can shrink.
    if shrink and failures and failures[0].job.generator in ("seed", "members"):
        minimal = campaign.shrink(failures[0].job, failures[0].rule, lambda line: progress.print(f"shrunk to {line}"))
        progress.print(f"smallest options that still break {failures[0].rule}: {campaign.to_json(minimal)}")
    return _summarise_outcomes(outcomes, seconds)


def _search_cheats(
    seeds: Sequence[int], jobs: int, case: str, scenes: Sequence[str], *, full: bool, pairs: int
) -> CommandResult:
    if case and (full or scenes or len(seeds) > 1):
        raise Refused(
            "--case tries one case with one seed", field="case", fix="leave out --full and --scene, and give one seed"
        )
    if case:
        return replay_cheat(case, seeds[0])
    return search_cheats(seeds, jobs or os.cpu_count() or 1, scenes, full=full, pairs=pairs)


def _compare_strategies(seeds: Iterable[int]) -> CommandResult:
    """Simulate the same market once per cheating strategy of server 0. Exit with 1 if one earns more than honesty."""
    from edgora.lab.protocol_sim.market.strategies import UNSEARCHED, compare_strategies
    from edgora.lab.protocol_sim.market.time_strategies import compare_time_strategies

    outcomes = [
        outcome
        for seed in seeds
        for outcome in (
            *compare_strategies(seed, strategies=UNSEARCHED, audit_bps=_MORE_AUDITS_BPS),
            *compare_time_strategies(seed),
        )
    ]
    rows = [
        (o.seed, o.strategy, o.tasks, o.caught, *(f"{gwei:,}" for gwei in (o.paid, o.fined, o.cost, o.gain, o.honest)))
        for o in outcomes
    ]
    columns = "seed | server 0 | tasks paid | verdicts against | paid | fined | cost | gain | honest gain"
    good = all(o.gain <= o.honest for o in outcomes)
    return CommandResult(
        {"strategies": outcomes}, build_table("what lying earns, in gwei", columns, rows), success=good
    )


def _simulate_reputation(seeds: Iterable[int]) -> CommandResult:
    """Simulate 10,000 tasks for each behaviour (`conduct`) of server 0.

    Exit with 1 if a behaviour earns more rewards than honest work without working proportionally longer.
    """
    from edgora.lab.protocol_sim.market.reputation import simulate_conducts

    standings = [standing for seed in seeds for standing in simulate_conducts(seed=seed)]
    rows = [
        (s.conduct, s.tasks, f"{s.least:.2f}", f"{s.last:.2f}", f"{s.reward:.1f}", f"{s.honest:.1f}", f"{s.busy:.1f}")
        for s in standings
    ]
    columns = "server 0 | tasks | least reputation | at the end | % of rewards | honest | working time"
    # `reward` and `honest` are shares of the rewards; `busy` is the working time as a multiple of an honest server's.
    good = all(s.reward <= s.honest or s.busy > s.reward / s.honest for s in standings if s.conduct != "honest")
    return CommandResult({"reputation": standings}, build_table("reputation and rewards", columns, rows), success=good)


def _run_parallel(work: "list[Job]", workers: int) -> "list[SeedResult]":
    from edgora.lab.protocol_sim import campaign

    outcomes: list[SeedResult] = []
    printed_failures = 0
    last_printed = time.monotonic()
    for outcome in campaign.campaign(work, min(workers, len(work))):
        outcomes.append(outcome)
        if outcome.rule and printed_failures < _MAX_PRINTED_FAILURES:
            printed_failures += 1
            _print_failure(outcome)
        if time.monotonic() - last_printed > _PROGRESS_S:
            last_printed = time.monotonic()
            broken = sum(bool(o.rule) for o in outcomes)
            progress.print(f"{len(outcomes)} of {len(work)} schedules, {broken} with a finding", highlight=False)
    return outcomes


def _print_failure(outcome: "SeedResult") -> None:
    """Print a failure: the violated rule, the replicas' states, the options, and the command that reproduces it."""
    progress.print(f"{outcome.rule}: {outcome.detail}", style="red", highlight=False)
    for state in outcome.states:
        progress.print(f"  {state}", highlight=False)
    progress.print(f"  options {outcome.options}", highlight=False, soft_wrap=True)
    progress.print(f"  repeat with: {outcome.job.command()}", highlight=False)


def _summarise_outcomes(outcomes: "list[SeedResult]", seconds: float) -> CommandResult:
    from edgora.lab.protocol_sim import campaign

    document: dict[str, object] = {}
    lines = []
    for kind, name in (
        ("seed", "seeds"),
        ("scenario", "scenarios"),
        ("members", "members"),
        ("rollbacks", "rollbacks"),
    ):
        part = [outcome for outcome in outcomes if outcome.job.generator == kind]
        if part:
            # The schedules ran in parallel, so each kind gets its share of the total wall time.
            part_s = seconds * sum(o.seconds for o in part) / max(sum(o.seconds for o in outcomes), 1e-9)
            summary = campaign.summarise(part, part_s)
            document[name] = summary
            lines.append(
                f"{summary.schedules} {name}: {summary.events_median} events in the median "
                f"(least {summary.events_min}), "
                f"{summary.blocks_total} blocks, {summary.views_total} view changes, {summary.answered_total} answers; "
                f"{summary.forks} forks, {summary.lost_commits} lost commits, {summary.stuck} stuck, "
                f"{summary.other} other; {summary.seconds:.1f} s, {summary.rate_per_minute:.0f} a minute"
            )
    if endings := dict(sorted(Counter(outcome.ending for outcome in outcomes if outcome.ending).items())):
        document["endings"] = endings
        excused = sum(count for ending, count in endings.items() if ending.endswith("excused"))
        lines.append(", ".join(f"{ending} {count}" for ending, count in endings.items()))
        lines.append(f"{excused} excused: no reachable honest peer held what an undeclared copy had lost")
    document["failures"] = [
        {"rule": o.rule, "detail": o.detail, "options": o.options, "states": o.states, "repeat": o.job.command()}
        for o in sorted(outcomes, key=lambda o: o.job)
        if o.rule
    ]
    if len(outcomes) == 1:
        document["trace"] = outcomes[0].trace
    return CommandResult(document, *lines, success=not document["failures"])
