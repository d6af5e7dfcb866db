"""`edgora fleet`: simulated devices that load a running platform."""

import asyncio
import contextlib
import os
from functools import partial
from typing import Annotated

import msgspec
import typer

from edgora.cli.local_defaults import IfNeeded, announced
from edgora.cli.options import GenesisId, NodeUrls, ScenarioFile, ScenarioOverrides, nodes_or_local
from edgora.cli.output import CommandResult, cli_command, progress
from edgora.cli.waiting import retry_until_available
from edgora.foundation.stopping import until_interrupted

_SERVERS_S, _PLATFORM_START_S = 120.0, 600.0
"""How long a fleet waits for servers. One inside the deployment starts with them, perhaps on a small machine."""
_OWN_RUN_MARGIN_S = 30.0
"""For the deposits, the first plan and the last payment of the fleet that sends the scenario's own tasks."""


@cli_command(needs_extra="solve")
def fleet(
    scenario: ScenarioFile = None,
    settings: ScenarioOverrides = None,
    node: NodeUrls = None,
    genesis_id: GenesisId = None,
    inside: Annotated[
        bool, typer.Option("--inside", help="Use the nodes' internal addresses on the deployment's own network.")
    ] = False,
    allocator: Annotated[
        str, typer.Option(help="URL of an allocator, for scenarios with fleet.allocation.")
    ] = IfNeeded("http://127.0.0.1:8190"),
    rate: Annotated[
        float | None,
        typer.Option(
            "--rate", envvar="EDGORA_FLEET_RATE", help="Tasks per minute, up to 600. Default: as in the scenario."
        ),
    ] = None,
    minutes: Annotated[
        float | None,
        typer.Option(
            "--minutes",
            envvar="EDGORA_FLEET_MINUTES",
            help="Send tasks for this many minutes, up to 1440. Ctrl-C stops sending and waits for the unfinished "
            "tasks.",
        ),
    ] = None,
    ongoing: Annotated[
        bool,
        typer.Option(
            "--ongoing",
            help="Wait while another fleet with these options sends its tasks. Then send fleet.ongoing_per_minute tasks "
            "a minute, until Ctrl-C.",
        ),
    ] = False,
    tour: Annotated[
        str,
        typer.Option(
            metavar="GREETING",
            help="Print this once the servers are live. Then follow one task step by step, and list only unpaid ones.",
        ),
    ] = "",
) -> CommandResult:
    """Send tasks from simulated devices to a running platform.

    The scenario describes the devices. Give --node once for each server, in order; a quorum of them must be live.
    Exits with 1 if a task was neither paid nor refunded.
    """
    from edgora.allocator import own_policies
    from edgora.client import AsyncClient, Wallet
    from edgora.deploy.launch.following import follow_scenario
    from edgora.deploy.load import Load
    from edgora.deploy.operate.live_servers import ServerWait
    from edgora.deploy.scenario import load
    from edgora.deploy.scenario.files import PENDING_EDITS
    from edgora.telemetry.tracing import client_span, from_environment, open_tracing
    from edgora.ue.fleet import run_fleet
    from edgora.ue.plan import Refunds
    from edgora.ue.records import FleetRun, TaskRecord
    from edgora.ue.replanning import PlanService
    from edgora.ue.story import describe_ending, story_of

    stories: list[asyncio.Task[None]] = []

    def print_record(record: TaskRecord) -> None:
        if not record.done:
            return
        if not (tour and record.state == "SETTLED" and record.error is None):
            task = f"task {record.number:3d}  device {record.device:<14}  {record.kernel:<10} {record.state:<9}"
            progress.out(f"{task} {describe_ending(record)}", highlight=False)
        elif not stories:
            stories.append(asyncio.create_task(tell_story(record)))

    async def tell_story(record: TaskRecord) -> None:
        async with AsyncClient(list(urls.values()), genesis_id=genesis_id, inside=inside) as client:
            for line in await story_of(client, record):
                progress.out(line, highlight=False)

    own_policies.add_folder_to_path()
    follow_scenario(scenario, own_policies.FOLDER)
    config = load(scenario, settings or [])
    if config.fleet.allocation:
        announced(allocator)
    urls = dict(enumerate(nodes_or_local(node)))  # by server number
    own_rate = 60 * config.fleet.rate_per_s if rate is None else rate
    planned = Load(config) if rate is None and minutes is None else Load.lasting(config, own_rate, minutes)

    async def run() -> FleetRun:
        for note in planned.notes:
            progress.out(note, highlight=False)
        if rate is not None and config.workloads:
            progress.out("--rate has no effect: [[workloads]] keep their own rates", highlight=False)
        if planned.accounts.prices.deciders:
            progress.out("servers.N.pricing has no effect: running nodes keep their own asks", highlight=False)
        positions = await await_servers()
        for line in tour.splitlines():
            progress.out(line, highlight=False)
        if scenario is not None and (scenario / PENDING_EDITS).is_file():  # a detached start has shown them to nobody
            for line in (scenario / PENDING_EDITS).read_text("utf-8").splitlines():
                progress.out(line, highlight=False)
        # Once the event `enough` is set, the fleet sends no new tasks.
        sent = await send(planned, positions, None if minutes is None else until_interrupted(_say_ending))
        await asyncio.gather(*stories)
        return sent

    async def run_ongoing() -> FleetRun:
        """Return the last hour's run. The devices keep their keys from hour to hour."""
        per_minute = config.fleet.ongoing_per_minute
        last = FleetRun(records=[], addresses=[], rates_bits_s=[], positions_m=[], wall_ms=0)
        if not per_minute:  # a service that ended would be started again and again
            progress.out("fleet.ongoing_per_minute is 0, so no tasks follow; Ctrl-C ends it", highlight=False)
            await until_interrupted().wait()
            return last
        positions, delay_s = await await_servers(), _OWN_RUN_MARGIN_S + planned.length_s
        enough = until_interrupted(_say_ending)
        progress.out(f"{per_minute:g} tasks a minute follow in {delay_s:.0f} s; Ctrl-C ends it", highlight=False)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(enough.wait(), delay_s)
        wallets = [Wallet.generate() for _ in range(config.fleet.ues)]
        hour = msgspec.structs.replace(config, seed=config.seed + 1, plan=Refunds(cancelled=0, expired=0))
        while not enough.is_set():
            last = await send(Load.lasting(hour, per_minute, minutes=60), positions, enough, wallets)
        return last

    async def await_servers() -> dict[int, tuple[float, float]]:
        async with AsyncClient(list(urls.values()), genesis_id=genesis_id, inside=inside) as client:
            servers = ServerWait(client, config, urls)
            positions = await retry_until_available(servers.positions, _PLATFORM_START_S if inside else _SERVERS_S)
        for number in servers.absent:
            progress.out(f"server {number} is not live; the devices use the others", highlight=False)
        return positions

    async def send(
        tasks: Load,
        positions: dict[int, tuple[float, float]],
        enough: asyncio.Event | None,
        wallets: list[Wallet] | None = None,
    ) -> FleetRun:
        with contextlib.closing(open_tracing("client", "fleet", from_environment(os.environ))) as spans:
            return await run_fleet(
                tasks.fleet,
                tasks.arrivals,
                tasks.scenario.seed,
                urls,
                positions,
                genesis_id=genesis_id,
                inside=inside,
                on_change=print_record,
                planner=PlanService(allocator),
                wallets=wallets,
                enough=enough,
                on_done=partial(client_span, spans),
                roaming=tasks.roaming,
            )

    outcome = asyncio.run(run_ongoing() if ongoing else run())
    ended = sum(record.state in {"SETTLED", "REFUNDED", "DROPPED", "LOCAL", "ANSWERED"} for record in outcome.records)
    tasks = len(outcome.records)
    summary = f"{ended} of {tasks} tasks settled or refunded in {outcome.wall_ms / 1000:.1f} s"
    return CommandResult(outcome, summary, success=ended == tasks)


def _say_ending() -> None:
    progress.print("no further tasks; waiting for those under way. Interrupt again to stop at once")


def app_commands(app: typer.Typer) -> None:
    app.command()(fleet)
