"""Lets an experiment measure a platform that is already running. It sees only what the nodes' REST shows."""

import asyncio
import signal
from collections import Counter
from collections.abc import Collection, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.adapters.faults.http_faults import HttpFaults
from edgora.allocator.experiment.pieces import UNKNOWN, Cell, Detailed, Settings
from edgora.allocator.experiment.runs import detailed
from edgora.allocator.outcomes import TaskOutcome
from edgora.client import AsyncClient, Budget, Journal, Wallet
from edgora.deploy.load import Load
from edgora.deploy.reports.ledger_events import of_kind
from edgora.deploy.reports.outcome import outcome_of
from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.effects import unused_keys
from edgora.foundation.systems import IS_WINDOWS, on_stop_signal
from edgora.lab.experiments.asking import ask
from edgora.lab.experiments.fault_schedule import check_schedule
from edgora.lab.experiments.generator import busy_for, generator_figures
from edgora.lab.experiments.running_ledger import RunningLedger
from edgora.lab.experiments.running_scenario import on_platform
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.lab.experiments.watch import Watch
from edgora.lab.wallets import new_wallets
from edgora.ports.faults import State
from edgora.ue.fleet import run_fleet
from edgora.ue.records import TaskRecord
from edgora.wire import rest
from edgora.wire.encoding.codec import from_u96
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.market.events import TaskSettled
from edgora.wire.urls import shown_url

_FIGURES = (
    "throughput_per_s",
    "latency_p50_ms",
    "latency_p95_ms",
    "missed_share",
    "cpu_s_per_task",
    "gas_per_settled_task",
)
_OTHERS_SHARE = 0.05


class Payer(NamedTuple):
    """A user's key, which pays for all phones of all runs."""

    wallet: Wallet
    journal: Path
    budget: Budget


class RunningWork(ScenarioWork):
    """`board` injects faults. Raises Refused if the platform's money is real, and there is no `payer`."""

    def __init__(
        self, name: str, keys: Collection[str], ledger: RunningLedger, board: str, payer: Payer | None
    ) -> None:
        super().__init__(name, "real", keys=keys)
        self.default_figures = _FIGURES
        self._ledger, self._board, self._payer = ledger, board, payer
        if payer is None and not ledger.genesis.is_development:
            fix = "give --key FILE and --limit AMOUNT to pay with your own"
            raise Refused("the platform of --node has no play money", field="--key", fix=fix)

    def checked_inputs(self, settings: Settings) -> object:
        load = Load(self._on_platform(settings, seed=0))
        check_schedule(load, sorted(self._ledger.urls))
        if load.scenario.chaos.faults:
            asyncio.run(self._check_board())
        for note in (*load.scenario.build_city().notes, *unused_keys(self._scenario(settings, 0), "running")):
            self._say(note)
        return [msgspec.to_builtins(self._scenario(settings, 0).public()), self._ledger.genesis.id.hex(), UNKNOWN]

    def run(self, settings: Settings, seed: int) -> Detailed:
        load = Load(self._on_platform(settings, seed))
        try:
            return asyncio.run(self._until_stopped(self._measure(load)))
        except asyncio.CancelledError:
            raise KeyboardInterrupt from None

    def _on_platform(self, settings: Settings, seed: int) -> Scenario:
        ledger = self._ledger
        return on_platform(self._scenario(settings, seed), [*settings], ledger.genesis, ledger.servers, [*ledger.urls])

    async def _check_board(self) -> None:
        """The board of another platform may have the same port."""
        nodes = await HttpFaults(self._board).nodes()
        if broken := [node.index for node in nodes if node.state is not State.UP or node.lie]:
            raise Refused(f"node {broken[0]} has a fault already", fix=f"run `edgora break {broken[0]} heal`")
        infos = await asyncio.gather(*(ask(self._board, f"/nodes/{node.index}/v1/info", rest.Info) for node in nodes))
        if {info.genesis_id for info in infos if info} != {self._ledger.genesis_id}:
            detail = f"the board at {shown_url(self._board)} does not show the platform of --node"
            raise Refused(detail, field="--board", fix="give that platform's board")

    async def _until_stopped(self, run: Coroutine[Any, Any, Detailed]) -> Detailed:
        """Let Ctrl-C, SIGTERM and a closed terminal cancel the run, which then heals the platform."""
        task = asyncio.create_task(run)
        on_stop_signal(task.cancel)
        if not IS_WINDOWS and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup ignores it
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, task.cancel)
        try:
            return await task
        except EdgoraError as error:
            if not task.cancelling():
                raise
            self._say(error.detail)  # the healing has failed, and no further run may follow
            raise asyncio.CancelledError from None

    async def _measure(self, load: Load) -> Detailed:
        if load.scenario.chaos.faults:
            await self._check_board()  # the last run may have failed to heal
        ledger, scenario, watch = self._ledger, load.scenario, Watch(load.scenario.chaos.faults)
        remarks = await ledger.until_at_rest()
        if load.roaming is not None:
            load.roaming.is_measured, load.roaming.has_faults = bool(scenario.workloads), bool(scenario.chaos.faults)
        unpaid = asyncio.Event()

        def on_change(record: TaskRecord) -> None:
            if record.lacks_money and self._payer is not None:
                unpaid.set()

        async with AsyncExitStack() as stack:
            generating = asyncio.create_task(busy_for(watch.begun, load.seconds))
            stack.callback(generating.cancel)
            sending = run_fleet(
                load.fleet,
                load.arrivals,
                scenario.seed,
                ledger.urls,
                {index: (scenario.server(index).x_m, scenario.server(index).y_m) for index in ledger.urls},
                genesis_id=ledger.genesis_id,
                on_change=on_change,
                wallets=None if self._payer else new_wallets(load.fleet.ues),
                enough=unpaid,
                roaming=load.roaming,
                on_begin=watch.begin,
                payer=await self._paying_client(stack),
            )
            run = await watch.during(sending, ledger.urls, HttpFaults(self._board) if scenario.chaos.faults else None)
            if unpaid.is_set():
                why = next(record.error for record in run.records if record.lacks_money)
                raise Unavailable(f"--limit or the deposit does not cover this run: {why}; go on with --resume")
            busy = await generating
        watch.events, others = await ledger.events_of(run)
        outcome = outcome_of(load, run.records, watch.events, {})
        outcome.why = _explain_misses(outcome.counted)
        figures, tables = watch.results(outcome)
        generator, limits = generator_figures(busy, outcome.counted, run.put_off, has_one_key=self._payer is not None)
        remarks += limits
        if others > _OTHERS_SHARE * len(run.records):
            remarks.append("Others sent tasks too, whose costs count as ours.")
        more: Mapping[str, Cell] = {
            **figures,
            "offered_per_s": len(outcome.counted) / max(load.seconds - scenario.city.warmup_s, 0.001),
            "charged_wei": sum(from_u96(event.paid) for _, event in of_kind(watch.events, TaskSettled)),
            **await ledger.batch_figures(watch.events),
            "other_tasks": others,
            **generator,
            "remark": " ".join(remarks),
        }
        return detailed(outcome, "real", more, tables, tasks=True)

    async def _paying_client(self, stack: AsyncExitStack) -> AsyncClient | None:
        if self._payer is None:
            return None
        wallet, path, budget = self._payer
        stack.callback((journal := Journal(path)).close)
        urls, genesis_id = [*self._ledger.urls.values()], self._ledger.genesis_id
        client = AsyncClient(
            urls, wallet, genesis_id=genesis_id, journal=journal, budget=budget, verify=False, servers="any"
        )
        return await stack.enter_async_context(client)


def _explain_misses(tasks: Sequence[TaskOutcome]) -> str:
    """The usual advice names keys that a running platform has fixed."""
    reasons = Counter(task.reason for task in tasks if task.missed)
    named = ", ".join(f"{count:,} by {reason}" for reason, count in reasons.most_common())
    return f"{reasons.total():,} of {len(tasks):,} tasks were missed: {named}." * (2 * reasons.total() > len(tasks))
