"""One run of `edgora chaos`: start the load, inject the faults, heal them, and check that nothing was lost."""

import asyncio
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec
from msgspec.structs import replace
from rich.console import Console

from edgora.client import Wallet
from edgora.deploy.launch.link_relays import LinkRelays
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import Chaos, PlannedFault, Scenario
from edgora.deploy.scenario.effects import unused_keys
from edgora.foundation.stopping import cancel_and_wait
from edgora.lab.chaos.checks import CheckResult, check_ledgers, check_new_task, until_caught_up, until_tasks_ended
from edgora.lab.chaos.fault_injection import FaultInjector
from edgora.lab.chaos.programs import ProgramLoad, ProgramTally, find_plaintext
from edgora.lab.chaos.schedule import describe_fault, replay_toml, with_explicit_faults
from edgora.lab.machine import Machine
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import draw_arrivals, with_duration
from edgora.ue.records import TaskRecord
from edgora.wire.errors import Refused

CHAOS_SETTINGS = (
    "name=chaos",
    "market.batch_ms=3000",
    "market.audit_max_ms=5000",
    "market.margin_ms=20000",
    "fleet.rate_per_s=1",
    "fleet.desired_ms=5000",
    "fleet.patience_ms=20000",
)
"""Short deadlines and batch times, so that a short run can wait for every task to end."""
_EXTRA_LOAD_S = 5.0
"""How long new tasks keep arriving after all faults are healed."""
_CATCH_UP_TIMEOUT_S = 120.0
_RUN_PATIENCE_S = 150.0
"""How long the schedule stands still until there is a run to kill. Other faults may keep programs from running."""


class ChaosResult(msgspec.Struct, kw_only=True):
    machine: Machine
    seed: int
    seconds: float
    faults: tuple[PlannedFault, ...]
    tasks: int
    """The number of tasks that clients tried to submit."""
    not_accepted: dict[str, int]
    """The tasks that were not accepted, counted by error. They are not losses, because nothing was promised."""
    proof: CheckResult
    """What the check of the ledgers against each other, the clients' records and the chain found."""
    caught_up_s: float
    """The time from healing until all nodes had all blocks and every task had ended."""
    losses: list[str]
    """The losses in `proof`, plus nodes that crashed or did not catch up, and a failure of the final test task."""
    folder: str | None
    """The folder with the ledgers, logs and schedule; None if it was temporary and has been removed."""
    programs: ProgramTally = msgspec.field(default_factory=ProgramTally)


def run_chaos(scenario: Scenario, folder: Path | None, progress: Console) -> ChaosResult:
    """Run `edgora chaos`.

    `folder` must be new or empty, and is kept. None uses a temporary folder, which is kept only after a loss or an
    error.
    """
    if folder is not None and _is_occupied(folder):
        raise Refused(f"{folder} is there already, and not empty", field="folder", fix="name a new folder")
    for note in unused_keys(scenario, "chaos"):
        progress.out(note, highlight=False)
    free_ports = replace(scenario.ports, api=0, links=0, chain=0, board=0)
    scenario = with_explicit_faults(replace(scenario, ports=free_ports, faults=replace(scenario.faults, allowed=True)))
    keep_folder = folder is not None
    if folder is None:
        folder = Path(tempfile.mkdtemp(prefix="edgora-chaos-"))
    folder.mkdir(parents=True, exist_ok=True)
    schedule = replay_toml(scenario)
    (folder / "chaos.toml").write_text(schedule)
    progress.print(f"{folder / 'chaos.toml'}:", highlight=False)
    for line in schedule.splitlines():
        progress.print(line, highlight=False, soft_wrap=True)
    try:
        result = asyncio.run(_run(scenario, folder, progress))
        keep_folder = keep_folder or bool(result.losses)
    except BaseException:
        progress.print(f"ledgers and logs are in {folder}", highlight=False)
        raise
    if not keep_folder:
        shutil.rmtree(folder)
    return replace(result, folder=str(folder) if keep_folder else None)


def _is_occupied(path: Path) -> bool:
    """Return whether `path` exists and is anything but an empty folder."""
    return path.exists() and (not path.is_dir() or any(path.iterdir()))


async def _run(scenario: Scenario, folder: Path, progress: Console) -> ChaosResult:
    machine = Machine.measure()
    chaos = scenario.chaos
    relays = LinkRelays()
    minutes = (chaos.seconds + _EXTRA_LOAD_S) / 60
    tasks_per_minute = 60 * scenario.fleet.rate_per_s
    fleet = with_duration(scenario.fleet, tasks_per_minute, minutes)
    arrivals = draw_arrivals(fleet, scenario.plan, scenario.seed)
    started = time.monotonic()

    def report(line: str) -> None:
        progress.print(f"{time.monotonic() - started:7.1f} s  {line}", highlight=False, soft_wrap=True)

    async with node_processes(scenario, progress, allocators=False, folder=folder, relays=relays) as nodes:
        injector = FaultInjector(nodes, relays, folder, report)
        first_change = asyncio.Event()
        tally = Counter[str]()

        def on_change(record: TaskRecord) -> None:
            first_change.set()
            if record.done:
                tally[record.state] += 1

        report(f"{len(nodes.urls)} nodes are live")
        supervisor = asyncio.create_task(injector.supervise())
        programs = ProgramLoad(nodes.urls, chaos.programs, scenario.seed, folder, report)
        heavy_load = asyncio.create_task(programs.run())
        load = asyncio.create_task(
            run_fleet(fleet, arrivals, scenario.seed, nodes.urls, nodes.positions_m, on_change=on_change)
        )
        try:
            await _until_started(programs.until_funded(), heavy_load)
            await _until_started(first_change.wait(), load)
            started = time.monotonic()  # from now on `report` counts from the first task, as the schedule does
            await _inject_faults(chaos, injector, programs, tally, report)
            healed_at = time.monotonic()
            programs.healed()
            report("everything is healed")
            run = await load
            await heavy_load
            report("the clients are done")
            failures = await until_caught_up(nodes, _CATCH_UP_TIMEOUT_S)
            caught_up_s = round(time.monotonic() - healed_at, 1)
            newcomer = Wallet.generate()  # sends the final test task; the check of the money must include it
            if not failures:
                await until_tasks_ended(nodes, _CATCH_UP_TIMEOUT_S)
                failures = await check_new_task(nodes.urls, newcomer)  # it is paid after all fines, so the money rests
            addresses = [*run.addresses, *(f"0x{wallet.address.hex()}" for wallet in (newcomer, *programs.wallets))]
            proof = await check_ledgers(nodes, replace(run, addresses=addresses), programs.tasks)
            failures += find_plaintext([folder / f"node{node}" for node in nodes.urls])
            if supervisor.done():
                await supervisor  # it ends only on an error; raise that error
        finally:
            await cancel_and_wait(load, heavy_load, supervisor)
            injector.resume_paused()
    return ChaosResult(
        machine=machine,
        seed=scenario.seed,
        seconds=chaos.seconds,
        faults=chaos.faults,
        tasks=len(run.records) + len(programs.tasks),
        not_accepted=dict(Counter(record.error or record.state for record in run.records if record.task is None)),
        proof=proof,
        caught_up_s=caught_up_s,
        losses=[*proof.losses, *failures, *programs.losses, *injector.crashes],
        folder=str(folder),
        programs=programs.tally,
    )


async def _until_started(start: Awaitable[object], load: "asyncio.Task[object]") -> None:
    """Wait for `start`. If the load fails before that, raise its error."""
    started = asyncio.ensure_future(start)
    await asyncio.wait((started, load), return_when=asyncio.FIRST_COMPLETED)
    if not started.done():
        started.cancel()
        await load


async def _inject_faults(
    chaos: Chaos, injector: FaultInjector, programs: ProgramLoad, tally: Counter[str], report: Callable[[str], None]
) -> None:
    """Start and end each fault at its scheduled time."""
    began = time.monotonic()
    faults = list(chaos.faults)
    moments = {at for fault in chaos.faults for at in (fault.at_s, fault.at_s + fault.for_s)}
    for moment in sorted(moments | {chaos.seconds}):
        await asyncio.sleep(began + moment - time.monotonic())
        for number, fault in enumerate(faults):
            if fault.kind == "kill_mid_run" and fault.at_s == moment:
                await injector.set_active([f for f in faults if f.at_s < moment < f.at_s + f.for_s])
                faults[number] = replace(fault, nodes=await _choose_victim(programs, fault, report))
                began = time.monotonic() - moment
        active = [fault for fault in faults if fault.nodes and fault.at_s <= moment < fault.at_s + fault.for_s]
        await injector.set_active(active)
        starting = [describe_fault(fault) for fault in active if fault.at_s == moment]
        report("; ".join(starting) or f"{len(active)} faults left; tasks so far: {_describe_tally(tally)}")


async def _choose_victim(programs: ProgramLoad, fault: PlannedFault, report: Callable[[str], None]) -> tuple[int, ...]:
    """Wait until one of the fault's nodes runs a program, and return it. Return no node if none does."""
    try:
        victim = await asyncio.wait_for(programs.until_running(fault.nodes), _RUN_PATIENCE_S)
    except TimeoutError:
        report(f"no program ran there for {_RUN_PATIENCE_S:.0f} s, so no node is killed in mid-run")
        return ()
    programs.tally.killed_mid_run += 1
    return (victim,)


def _describe_tally(tally: Counter[str]) -> str:
    labels = {"SEALING": "never accepted"}  # a task that ends in this state never reached the ledger
    counts = [f"{n} {labels.get(state, state.lower())}" for state, n in sorted(tally.items())]
    return ", ".join(counts) or "none has ended"
