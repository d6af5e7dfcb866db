"""Lets an experiment sweep over platform runs.

Each piece of the experiment (one combination of settings with one seed) is one run of a scenario: ideal, in virtual
time, or live as by `edgora demo`.
"""

import asyncio
import json
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import get_args

import msgspec
from rich.console import Console

from edgora.allocator import papers
from edgora.allocator.experiment.pieces import Cell, Columns, Detailed, Settings
from edgora.allocator.experiment.runs import detailed
from edgora.allocator.experiment.sweeps import Time
from edgora.allocator.fleet.plan_messages import split_policies
from edgora.allocator.outcomes import RunOutcome, mean_of_known
from edgora.allocator.policies import policy_runner
from edgora.allocator.recorded_rounds import round_json
from edgora.deploy.accounts import Accounts
from edgora.deploy.load import Load
from edgora.deploy.reports.ledger_events import of_kind
from edgora.deploy.reports.run import Report
from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.effects import unused_keys
from edgora.lab.demo import load_demo_scenario, run_scenario
from edgora.lab.demo.loop_lag import overload_of
from edgora.lab.experiments.fault_schedule import check_schedule
from edgora.lab.experiments.watch import Watch
from edgora.ue.plan import own_paths
from edgora.wire.errors import NotFound, Refused, Unavailable
from edgora.wire.market.events import RoundOpened
from edgora.wire.market.transactions import RoundInstance

DEMO_SCENARIO = "demo"
"""The name that selects the default scenario of `edgora demo`."""
BOUND = "bound"
"""In place of a policy, it asks for the most utility that any policy could earn."""
_MAX_WHY_CHARS = 1_000
_STUDY_FIGURES = ("missed_share", "utility", "latency_p50_ms", "energy_j", "latency_p95_ms", "fairness")
_DEVICE_FIGURES = ("missed_share", "cost", "latency_mean_ms", "device_energy_j", "offloaded_share", "latency_p95_ms")
_PLATFORM_FIGURES = ("total_p50_ms", "utility_share")


class ScenarioWork:
    """Implements `allocator.experiment.pieces.Work`. Settings are dotted scenario keys, such as `fleet.ues`."""

    def __init__(
        self,
        name: str,
        time: Time | None = None,
        *,
        tasks: bool = False,
        rounds: bool = False,
        keys: Collection[str] = (),
    ) -> None:
        """`name` is a scenario file, the name of a bundled scenario, or `DEMO_SCENARIO`. Raises Refused.

        `tasks` asks for a row for each task, and `rounds` for each round's instance. `keys` are those of the settings.
        One named `time` replaces `time`.
        """
        self.name, self._time, self._tasks, self._said = name, time, tasks, {""}
        self._rounds = rounds
        scenario = self._scenario({}, seed=0)
        is_study = scenario.is_study or {"policy", "platform", "time"} & {*keys} or time is not None
        self.default_figures: tuple[str, ...] = _STUDY_FIGURES if is_study else _PLATFORM_FIGURES
        if scenario.phones_decide or any(
            re.match(r"(device|groups\.\d+)\.policy|fleet\.allocation", key) for key in keys
        ):
            self.default_figures = _DEVICE_FIGURES
        self._compares = bool({"platform", "time"} & {*keys})

    def checked_inputs(self, settings: Settings) -> object:
        """Return the complete scenario that `settings` result in, with a fixed seed, and how it is run."""
        scenario, time = self._run_of(settings, seed=0)
        city = scenario.build_city()
        for note in (*city.notes, *unused_keys(scenario, "experiment" if time == "real" else "simulated")):
            self._say(note)
        if time == "real" and scenario.faults.allowed and scenario.chaos.faults:
            check_schedule(Load(scenario), range(scenario.consortium.nodes))
        if settings.get("enforce") is False and scenario.enforce:
            self._say("enforce = false has no effect: the ideal platform and comparisons of times turn it on")
        Accounts(scenario, city)  # it refuses a device policy that cannot be made
        if scenario.policy == BOUND:
            from edgora.lab.policy_sim.bound import check_bounded  # cvxpy takes a second to import

            if time == "real":
                raise Refused("the bound is for simulated runs", field="--time", fix="say --time virtual")
            check_bounded(scenario)
        elif scenario.policy:
            try:
                policy_runner(scenario.policy, 0, {})
            except NotFound as error:
                raise Refused(error.detail, field="policy", fix=error.fix) from None
        inputs = [msgspec.to_builtins(scenario.public()), time, self._tasks or time == "real"]
        inputs += ["with rounds"] * self._rounds
        policies = (scenario.policy, scenario.fleet.mining.policy, *split_policies(scenario.fleet.allocation))
        for policy in (*policies, *(server.policy for server in scenario.servers)):
            inputs += papers.outside_code(papers.split_policy_name(policy, "")[0])
        if not scenario.workloads and (paths := own_paths(scenario.fleet)):
            from edgora.ue.own_tasks import draw_own_task, files_of  # only these need a WASM engine

            for path in paths.values():
                draw_own_task(path, 0)  # it refuses a faulty one
                inputs += map(str, files_of(path))  # a stored result is not reused after one of them has changed
        return inputs

    def run(self, settings: Settings, seed: int) -> Mapping[str, Cell] | Detailed:
        scenario, time = self._run_of(settings, seed)
        if scenario.policy == BOUND:
            from edgora.lab.policy_sim.bound import utility_bound

            return {"policy": BOUND, "time": time, "utility": utility_bound(scenario)}
        outcome: RunOutcome | None
        tables: Mapping[str, Columns] = {}
        rounds: list[RoundInstance] = []
        if time != "real":
            from edgora.lab.policy_sim.run import VirtualRun

            run = VirtualRun(scenario, rounds.append if self._rounds else None)
            outcome, more, plans = run.finish(), {}, run.plans.made
        else:
            watch = Watch(scenario.chaos.faults)
            report = asyncio.run(run_scenario(scenario, keep=None, progress=Console(quiet=True), watch=watch))
            if overload := overload_of(report.lag_ms):
                fix = "leave it an idle core, send fewer tasks a second, or say --time virtual"
                raise Unavailable(f"{overload}; {fix}")
            if self._rounds:
                rounds += (event.instance for _, event in of_kind(watch.events, RoundOpened))
            outcome, more = report.outcome, report_metrics(report)
            if outcome is not None:
                costs, tables = watch.results(outcome)
                more |= costs
            plans = [(wave.policy, wave.why if wave.status == "fallback" else "") for wave in report.waves]
        if plans:
            more["plans_failed"] = self._count_failed(plans)
        if outcome is None:
            return more
        if scenario.workloads:  # else the report's count stands, which includes those that were meant to be refunded
            more.pop("tasks", None)
        keeps_tasks = self._tasks or time == "real"  # a live run is small, and cannot be repeated exactly
        return detailed(outcome, time, more, tables, tasks=keeps_tasks)._replace(rounds=[*map(round_json, rounds)])

    def _count_failed(self, plans: Sequence[tuple[str, str]]) -> int:
        """Say why a fallback has replaced plans. Raises Refused if it has replaced all of a policy."""
        failed = [(policy, why) for policy, why in plans if why]
        for policy, why in dict(failed).items():
            if (policy, "") not in plans:
                detail = f"every plan of {policy} failed, so the figures would be its fallback's: {why}"
                raise Refused(detail, field="fleet.allocation", fix="mend it, or raise fleet.planning.budget_s")
            self._say(f"a fallback has replaced some plans of {policy}; see the figure plans_failed")
        return len(failed)

    def _say(self, line: str) -> None:
        if line not in self._said:
            self._said.add(line)
            Console(stderr=True).out(line, highlight=False)

    def _run_of(self, settings: Settings, seed: int) -> tuple[Scenario, str]:
        """Return the scenario and its kind of time. Compared kinds have the same servers and links."""
        scenario = self._scenario({name: value for name, value in settings.items() if name != "time"}, seed)
        if "platform" in settings and self._time in {None, "virtual"}:
            usual = "ideal" if scenario.platform == "ideal" else "virtual"
        else:
            usual = self._time or ("ideal" if scenario.platform == "ideal" else "real")
        time = str(settings.get("time", usual))
        if time not in get_args(Time):
            raise Refused(f"time is {time!r}", field="time", fix="say ideal, virtual or real")
        platform = "ideal" if time == "ideal" else "market"
        if settings.get("platform", platform) != platform:
            detail = f"platform is {settings['platform']}, and the time is {time}"
            raise Refused(detail, field="platform", fix="leave platform out, and say --time ideal,virtual")
        return msgspec.structs.replace(scenario, platform=platform, enforce=scenario.enforce or self._compares), time

    def _scenario(self, settings: Settings, seed: int) -> Scenario:
        # A table is set before its keys, which it would otherwise replace.
        ordered = sorted({**settings, "seed": seed}.items(), key=lambda pair: pair[0].count("."))
        changes = [f"{name}={json.dumps(value)}" for name, value in ordered]
        if self.name == DEMO_SCENARIO:  # a figure must not depend on the speed of the machine that draws it
            return load_demo_scenario(None, ["paced=true", *changes])
        return load_demo_scenario(Path(self.name), changes)


def report_metrics(report: Report) -> dict[str, Cell]:
    """Flatten a report into named values. `problems` counts the report's problems, and `why` lists them.

    In the names, "met" means measured, as opposed to planned. A wave is one plan and the tasks that follow it.
    """
    metrics: dict[str, Cell] = {
        "problems": len(report.problems),
        "why": "; ".join(report.problems)[:_MAX_WHY_CHARS],
        **{name: getattr(report, name) for name in ("tasks", "settled", "refunded", "verified", "height", "wall_s")},
        "lag_ms": report.lag_ms,
        "utility_wei": report.utility,
        "optimum_wei": report.optimum,
        "utility_share": report.utility / report.optimum if report.optimum else None,
        "round_wei": report.utility / len(report.rounds) if report.rounds else None,
        "charged_wei": report.money.charged,
        "planned_objective": mean_of_known(wave.planned for wave in report.waves),
        "met_objective": mean_of_known(wave.met for wave in report.waves),
        "planner_s": mean_of_known(wave.solver_s for wave in report.waves),
        "fuel": mean_of_known(record.fuel_used for record in report.records if record.state == "SETTLED"),
    }
    for stage in report.latency_ms:
        metrics |= {f"{stage.stage}_p50_ms": stage.p50, f"{stage.stage}_p99_ms": stage.p99}
    metrics |= {f"gas_{name}": value for name, value in report.gas.items()}
    if report.privacy:
        means = report.privacy[0]  # per-slot means of the mining UEs; the run's own policy comes first
        names = ("reward", "privacy", "guessed", "cost", "energy_mj", "latency_ms", "sent")
        metrics |= {f"mining_{name}": getattr(means, name) for name in names}
    if report.mined:
        metrics["mining_met_ms"] = mean_of_known(slot.met_ms for slot in report.mined)
    if batches := report.gas.get("settled_batches"):
        metrics["tasks_per_batch"] = report.settled / batches
    if published := sum(miner.published for miner in report.miners):
        metrics["reward_gwei"] = sum(miner.reward_gwei for miner in report.miners) / published
    for comparison in report.predictions:
        if comparison.what == "task, ms, mean":
            metrics |= {"task_ms": comparison.live, "task_predicted_ms": comparison.predicted}
    return metrics
