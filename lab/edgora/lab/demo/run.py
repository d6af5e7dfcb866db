"""`edgora demo`: runs a whole platform in one process, loads it with simulated devices, and makes a report.

A device (`ue`) is a phone or headset that hands out tasks. The "built-in city" is the default scenario, with four servers.

Every result is recomputed by its device, and every balance is read from the contract. `edgora demo --serve` keeps
the platform running instead.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace
from rich.console import Console

from edgora.allocator.registry import PolicyError
from edgora.board.settings import Rival
from edgora.client import AsyncClient, Wallet
from edgora.deploy.launch.allocator_port import describe_allocator
from edgora.deploy.launch.embedded import Cluster
from edgora.deploy.launch.phones import choose_address, interface_addresses, print_invitation
from edgora.deploy.launch.play_gateway import describe_gateway, play_gateway
from edgora.deploy.launch.readiness import LIVE_S, wait_live
from edgora.deploy.load import Load
from edgora.deploy.reports.ledger_events import TimedEvent, read_events
from edgora.deploy.reports.outcome import outcome_of, papers_figures
from edgora.deploy.reports.run import Report, report_run
from edgora.deploy.scenario import Scenario, load
from edgora.deploy.setup.environments import await_environments, science_offered
from edgora.deploy.setup.runtimes import runtimes_offered
from edgora.foundation.stopping import cancel_and_wait, until_interrupted
from edgora.lab.demo.all_papers import SERVED_SETTINGS, grants_policy, paper_settings, with_few_slots
from edgora.lab.demo.loop_lag import mean_lag_ms, overload_of
from edgora.lab.demo.pricing import with_pricing
from edgora.lab.demo.progress import TaskProgress
from edgora.lab.demo.python_call import call_function
from edgora.node.host.gc_tuning import short_gc_pauses
from edgora.ports.faults import Faults
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import MAX_MINUTES
from edgora.ue.records import FleetRun, TaskRecord
from edgora.ue.story import story_of

DEMO_SETTINGS = (
    "name=demo",
    "market.batch_ms=3000",
    "market.audit_max_ms=120000",
    "market.margin_ms=20000",
    "market.proposal_ms=500",
    "market.solve_ms=150",
)
"""Short batch and audit times, so that a demo shows both.

Proposals get more time than usual, because four nodes share one interpreter.
"""
_MINING_SETTINGS = ("fleet.mining.policy=ddqn-vec",)
"""Makes one UE mine (solve puzzles or offload them), so that the report can show what its choices reveal about it."""
_OPENING_TASKS, _OPENING_FACTOR = 80, 3
_PACED_SETTINGS = (
    "fleet.tasks=12",
    "fleet.long_tasks=0",
    "fleet.rate_per_s=10",
    "fleet.planning.tasks=6",
    "fleet.mining.slots=5",
    "fleet.mining.slot_ms=600",
)
"""The plain demo sends each task once the last one is answered, because all nodes and phones share one event loop.

A user's settings start from the scenario's own load."""
SERVED_PER_MINUTE = 30.0
"""The default task rate of `edgora demo --serve`: enough to watch, and light enough for a laptop."""


class Watcher(Protocol):
    """What accompanies the load of an experiment."""

    events: Sequence[TimedEvent]

    def begin(self) -> None: ...
    async def during(self, load: Awaitable[FleetRun], urls: Mapping[int, str], faults: Faults | None) -> FleetRun: ...


async def _announce_when_live(cluster: Cluster, progress: Console, *, with_urls: bool = True) -> None:
    began = time.monotonic()
    await wait_live(list(cluster.urls.values()))
    elapsed_s = time.monotonic() - began
    progress.print(f"{len(cluster.nodes)} nodes live on {cluster.chain.kind} after {elapsed_s:.1f} s", highlight=False)
    if with_urls:
        for index, url in cluster.urls.items():
            progress.print(f"node {index}: {url}  (API: {url}/docs)", highlight=False)


async def _new_wallets(count: int) -> list[Wallet]:
    return await asyncio.gather(*(asyncio.to_thread(Wallet.generate) for _ in range(count)))


async def _run_load(
    cluster: Cluster,
    tasks: Load,
    on_change: Callable[[TaskRecord], None],
    wallets: Sequence[Wallet] = (),
    *,
    in_turn: bool = False,
    watch: Watcher | None = None,
) -> FleetRun:
    """Send the tasks. Raises PolicyError as soon as the scenario's sole policy or a pricing policy fails."""
    if cluster.policy is not None:
        cluster.policy.survey = tasks.survey
    if tasks.roaming is not None:
        for node in cluster.nodes:
            node.api.share_uplinks(tasks.accounts.uplinks, tasks.roaming.now_ms)
    sending = run_fleet(
        tasks.fleet,
        tasks.arrivals,
        cluster.scenario.seed,
        cluster.urls,
        cluster.places,
        genesis_id="0x" + cluster.setup.genesis.id.hex(),
        on_change=on_change,
        wallets=wallets,
        planner=cluster.planner,
        on_done=cluster.on_done,
        roaming=tasks.roaming,
        in_turn=in_turn,
        on_begin=watch.begin if watch else lambda: None,
    )
    if watch is not None:
        sending = watch.during(sending, cluster.urls, cluster.faults)
    if tasks.roaming is not None and tasks.accounts.prices.deciders:
        sending = with_pricing(sending, [node.api for node in cluster.nodes], tasks.roaming, tasks.scenario.city)
    return await cluster.unless_policy_fails(sending)


async def run_scenario(
    scenario: Scenario,
    keep: Path | None,
    progress: Console,
    *,
    with_call: bool = False,
    verbose: bool = False,
    is_study: bool | None = None,
    in_turn: bool = False,
    watch: Watcher | None = None,
) -> Report:
    """Run a scenario once, in this process, and report. `keep` is the folder for the ledgers; None is temporary.

    `with_call` adds the call of a Python function to the scenario's tasks, and tells one task's story.
    `verbose` prints a line for each task.
    `is_study` says whether a missed deadline is a result and not a problem; by default the scenario does.
    `in_turn` is as for `run_fleet`. An experiment's `watch` injects its faults, and takes the nodes' costs.
    """
    began = time.monotonic()
    tasks = Load(scenario)
    for note in tasks.notes:
        progress.out(note, highlight=False)
    if tasks.roaming is not None:
        tasks.roaming.is_measured = bool(scenario.workloads)
        tasks.roaming.has_faults = watch is not None and scenario.faults.allowed and bool(scenario.chaos.faults)
    async with Cluster(scenario, keep) as cluster:
        _, wallets = await asyncio.gather(  # RSA keys take seconds, in which the nodes wait for the chain
            _announce_when_live(cluster, progress, with_urls=verbose), _new_wallets(tasks.fleet.ues + with_call)
        )
        caller = wallets.pop() if with_call else None
        if scenario.workloads:  # else the tasks of the first second would wait for it
            await asyncio.wait_for(asyncio.gather(*(node.api.see_chain() for node in cluster.nodes)), LIVE_S)
        display = TaskProgress(progress, len(tasks.arrivals), verbose=verbose)

        async def until_idle() -> None:
            await display.all_answered.wait()  # so that no task slows the calls that are timed

        calling = asyncio.create_task(until_idle() if caller is None else call_function(cluster, caller, until_idle))
        lagging = asyncio.create_task(mean_lag_ms(display.all_answered))
        try:
            with display.status, short_gc_pauses():
                run = await _run_load(cluster, tasks, display.update, wallets, in_turn=in_turn, watch=watch)
            display.all_answered.set()
            call, lag_ms = await calling, await lagging
        finally:
            lagging.cancel()
            await cancel_and_wait(calling)
        if with_call and call is None:
            progress.out("after `edgora runtime install python`, this demo also calls a function", highlight=False)
        if with_call and (paid := next((record for record in run.records if record.state == "SETTLED"), None)):
            async with AsyncClient(list(cluster.urls.values()), wallets[0]) as reader:
                for line in ("", *await story_of(reader, paid), ""):
                    progress.out(line, highlight=False)
        broken = {node for fault in scenario.chaos.faults for node in fault.nodes}  # these may have skipped blocks
        store = cluster.nodes[min(cluster.urls, key=broken.__contains__)].consensus.store
        report = await report_run(
            cluster.setup.genesis,
            name=scenario.name,
            seed=scenario.seed,
            chain_kind=cluster.chain.kind,
            chain=cluster.chain.chain,
            store=store,
            run=run,
            settle_gas=cluster.chain.gas.summary,
            skipped=cluster.skipped(),
            paces=cluster.paces(),
            mining=scenario.fleet.mining,
            call=call,
            other_accounts=[caller.address] if caller else [],
            is_study=scenario.is_study if is_study is None else is_study,
        )
        events = read_events(store)
        report.outcome = outcome_of(tasks, report.records, events, cluster.paces())
        report.outcome.more = papers_figures(report, events) | report.outcome.more
        if watch is not None:
            watch.events = events
        report.failures = cluster.failures.sentences
        report.wall_s, report.lag_ms = round(time.monotonic() - began, 1), lag_ms
        report.notes += filter(None, [overload_of(report.lag_ms)])
        return report


def load_demo_scenario(path: Path | None, settings: Sequence[str]) -> Scenario:
    """Load the scenario for `edgora demo` from a file or by name; None gives the built-in city. Raises Refused."""
    if path is not None:
        return load(path, settings)
    long_tasks = int(not load(None, settings).is_paced)
    return load(None, [*DEMO_SETTINGS, *_MINING_SETTINGS, f"fleet.long_tasks={long_tasks}", *settings])


def load_city_with_papers(settings: Sequence[str], *, is_served: bool = False) -> Scenario:
    """Load the built-in city with all five papers at work, for one run or for `--serve`. Raises Refused."""
    plain = load_demo_scenario(None, settings)
    pace = ("faults.allowed=true", *SERVED_SETTINGS) if is_served else () if settings else _PACED_SETTINGS
    if is_served and plain.is_study:
        return load(None, [*DEMO_SETTINGS, "faults.allowed=true", *settings])
    city = load_demo_scenario(None, [*paper_settings(plain, settings, is_served=is_served), *pace, *settings])
    if is_served and not plain.servers:
        city = with_few_slots(city)
    if policy := grants_policy(plain, settings):  # the city has no tables of servers that a setting could change
        first, second, *others = map(city.server, range(city.sellers))
        city = replace(city, servers=(first, replace(second, policy=policy), *others))
    return city


def run_demo(
    scenario: Path | None, settings: Sequence[str], keep: Path | None, progress: Console, *, verbose: bool = False
) -> Report:
    """Run `edgora demo`. `settings` are overrides of the scenario, each as a.b=value."""
    loaded = load_demo_scenario(scenario, settings)
    is_study = loaded.is_study  # the papers' policies do not make the city one: each of its tasks must end as planned
    if scenario is None:
        loaded = load_city_with_papers(settings)
    if keep is not None:
        keep.mkdir(parents=True, exist_ok=True)
    progress.out(f"starting a chain, {loaded.consortium.nodes} nodes and their allocators", highlight=False)
    report = asyncio.run(
        run_scenario(
            loaded,
            keep,
            progress,
            with_call=scenario is None,
            verbose=verbose,
            is_study=is_study,
            in_turn=scenario is None and not settings,
        )
    )
    if gas_price := loaded.market_params().gas_price:
        report.gas["gas_price"] = gas_price
    report.problems += report.failures
    return report


async def serve(
    scenario: Scenario,
    keep: Path | None,
    progress: Console,
    per_minute: float,
    lan: str | None = None,
    *,
    is_study: bool | None = None,
    starts_fast: bool = False,
) -> FleetRun:
    """Run a scenario and the board, its web page, in this process until Ctrl-C. `per_minute` is the mean task rate.

    `lan` is the address at which phones can open the page. "" chooses one automatically, and None disables phone
    access. `is_study` is as for `run_scenario`; a study does not print its tasks' errors. With `starts_fast`, the
    first bursts come sooner, so that each paper soon has five decisions.

    Raises PolicyError at the end if an algorithm has raised an exception.
    """
    interfaces = interface_addresses()
    phone_address = "" if lan is None else choose_address(lan, interfaces)
    tasks = Load.lasting(scenario, per_minute, MAX_MINUTES)
    if starts_fast:
        tasks.hasten(_OPENING_TASKS, _OPENING_FACTOR)
    for note in tasks.notes:
        progress.out(note, highlight=False)
    rivals: tuple[Rival, ...] = ()
    if scenario.policy and scenario.workloads:
        from edgora.lab.policy_sim.rivals import compare_rivals  # it loads the solvers

        progress.print("comparing policies in virtual time")
        rivals = compare_rivals(scenario)  # before the platform starts, which it would slow down
    async with (
        Cluster(scenario, keep, scenario.ports.board, own_ports=True, phones=phone_address, rivals=rivals) as cluster,
        AsyncExitStack() as gateway,
    ):
        url = await gateway.enter_async_context(
            play_gateway(scenario.ports.gateway, [*cluster.urls.values()], cluster.setup.genesis.id, progress.print)
        )
        allocator_url = await cluster.serve_allocator(scenario.ports.allocator, progress.print)
        await _announce_when_live(cluster, progress)
        await await_environments([*cluster.urls.values()])
        interrupted = until_interrupted()
        cluster.failures.report = partial(progress.out, highlight=False)
        for line in (describe_allocator(allocator_url), *describe_gateway(url)):
            progress.print(line, highlight=False, soft_wrap=True)
        progress.print(f"board: {cluster.board_url}; Ctrl-C ends it", highlight=False)
        if phone_address:
            print_invitation(cluster.phones_url, interfaces, progress)
        is_quiet = scenario.is_study if is_study is None else is_study
        run = await _load_until(interrupted, cluster, tasks, None if is_quiet else progress)
        if cluster.faults is not None:
            cluster.faults.resume_all()
        await gateway.aclose()  # it needs the nodes to end its tasks
        await asyncio.gather(*(node.kill() for node in cluster.nodes))  # `stop` would wait for each node's long polls
        if cluster.failures.sentences:
            raise PolicyError(cluster.failures.sentences[0])
        return run


async def _load_until(interrupted: asyncio.Event, cluster: Cluster, tasks: Load, errors: Console | None) -> FleetRun:
    """Send tasks until `interrupted`, and print their `errors`. Nobody waits for tasks under way: they cost play money."""
    began = time.monotonic()
    records: dict[int, TaskRecord] = {}

    def note(record: TaskRecord) -> None:
        if interrupted.is_set():
            return
        records[record.number] = replace(record)  # a copy, because cancelling marks a record as done
        if record.done and record.error is not None and errors is not None:
            errors.print(f"task {record.number}: {record.error}", markup=False, highlight=False)

    sending = asyncio.create_task(_run_load(cluster, tasks, note))
    sending.add_done_callback(lambda _: interrupted.set() if not sending.cancelled() and sending.exception() else None)
    try:
        await interrupted.wait()  # keep serving if the load has ended first
    finally:
        sending.cancel()
        with suppress(asyncio.CancelledError):
            await sending
    wall_ms = int(1000 * (time.monotonic() - began))
    return FleetRun(records=list(records.values()), addresses=[], rates_bits_s=[], positions_m=[], wall_ms=wall_ms)


def run_serving(
    scenario: Path | None,
    settings: Sequence[str],
    keep: Path | None,
    progress: Console,
    per_minute: float,
    lan: str | None = None,
    *,
    is_default_rate: bool = False,
) -> FleetRun:
    """Run `edgora demo --serve`. The built-in city runs the papers, and faults can be injected from the web page."""
    loaded = load_city_with_papers(settings, is_served=True) if scenario is None else load(scenario, settings)
    if keep is not None:
        keep.mkdir(parents=True, exist_ok=True)
    with (
        runtimes_offered(progress),
        science_offered(progress, is_private=lan is None and not (loaded.chain.kind == "rpc" and loaded.chain.rpc_url)),
    ):
        is_study = load(scenario, settings).is_study  # the papers' policies do not make the city one
        starts_fast = is_default_rate and scenario is None and not is_study
        return asyncio.run(serve(loaded, keep, progress, per_minute, lan, is_study=is_study, starts_fast=starts_fast))
