"""The load that a scenario puts on a live platform: its tasks, its phones, and the books of their energy."""

from msgspec.structs import replace

from edgora.allocator.outcomes import TaskOutcome
from edgora.allocator.view import Surroundings
from edgora.city.city import City
from edgora.city.settings import CitySettings
from edgora.deploy.accounts import Accounts
from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.effects import unused_keys
from edgora.ue.plan import Arrival, draw_arrivals, own_paths, with_duration
from edgora.ue.records import TaskRecord
from edgora.ue.roaming import Roaming
from edgora.ue.workload import draw_task
from edgora.wire.market.transactions import RoundInstance

_LONGEST_S, _MOST_TASKS = 7_200.0, 300_000
"""All tasks of workloads are drawn in advance, and every step of a city is kept."""


class Load:
    """The tasks and phones of one run. Raises Refused for a model of the city that cannot be made."""

    def __init__(self, scenario: Scenario) -> None:
        unused = unused_keys(scenario, "live")
        scenario = replace(scenario, platform="market")
        self.scenario, self.fleet = scenario, scenario.fleet
        city = scenario.build_city()
        self.accounts = Accounts(scenario, city)
        self.notes = [*city.notes, *unused]
        """What the user should read before the run: how files were read, and which keys have no effect."""
        if scenario.workloads:
            self.arrivals = [Arrival.of(job) for job in city.jobs]
        else:
            self.arrivals = kernel_arrivals(scenario, city)
        self._tasks: dict[int, TaskOutcome] = {}
        has_cloud = not all(site.radio for site in city.sites)
        self.roaming: Roaming | None = None
        """None if the scenario says nothing of a city: its phones then stand, and every request takes air time."""
        if scenario.is_study or has_cloud or scenario.city != CitySettings():
            powers_w = [scenario.server(index).full_w for index in range(len(city.sites))]
            self.roaming = Roaming(
                city, self.accounts, self.task, powers_w, enforce=scenario.enforce, fuel_scale=scenario.fuel_scale
            )

    @classmethod
    def lasting(cls, scenario: Scenario, per_minute: float, minutes: float | None) -> "Load":
        """Return the scenario's load for so many minutes. Workloads keep their own rates, for two hours or 300,000 tasks."""
        fleet = with_duration(scenario.fleet, per_minute, minutes)
        # What the run does not use stays as the user wrote it, or `notes` would name it.
        mining = fleet.mining if fleet.mining.policy else scenario.fleet.mining
        scenario = replace(scenario, fleet=replace(scenario.fleet if scenario.workloads else fleet, mining=mining))
        if scenario.workloads and minutes is not None:
            task_s = scenario.city.seconds / max(1, len(scenario.build_city().jobs))
            seconds = min(60.0 * minutes, _LONGEST_S, _MOST_TASKS * task_s)
            scenario = replace(scenario, city=replace(scenario.city, seconds=seconds, warmup_s=0.0))
        return cls(scenario)

    def hasten(self, tasks: int, factor: int) -> None:
        """Let so many of the first tasks arrive `factor` times as fast. The later ones keep their intervals."""
        opening_ms = max((arrival.at_ms for arrival in self.arrivals[:tasks]), default=0)
        saved_ms = opening_ms - opening_ms // factor
        self.arrivals = [
            arrival._replace(at_ms=max(arrival.at_ms // factor, arrival.at_ms - saved_ms)) for arrival in self.arrivals
        ]

    @property
    def length_s(self) -> float:
        """The time until the last task arrives."""
        return max((arrival.at_ms for arrival in self.arrivals), default=0) / 1000

    @property
    def seconds(self) -> float:
        """The time in which tasks may arrive."""
        return self.scenario.city.seconds if self.scenario.workloads else self.length_s

    def survey(self, instance: RoundInstance) -> Surroundings:
        """Return a round's surroundings. Of a user who is not in the fleet, such as a real phone, nothing is known."""
        roaming = self.roaming
        assert roaming is not None  # only a sole policy asks
        ues = [roaming.ue_of.get(task.ue) for task in instance.tasks]
        at_ms = instance.now_ms - roaming.start_unix_ms if roaming.start_unix_ms else 0
        seen = self.accounts.surroundings(at_ms, [s.id for s in instance.servers], [ue or 0 for ue in ues])
        strangers = [task for task, ue in enumerate(ues) if ue is None]
        seen.user_position[strangers] = seen.battery[strangers] = float("nan")
        return seen

    def task(self, record: TaskRecord) -> TaskOutcome:
        """Return the row in which the task's outcome is collected."""
        if record.number < 0:
            return uncounted(record.ue)
        if record.number not in self._tasks:
            job = self.arrivals[record.number].job
            self._tasks[record.number] = TaskOutcome(
                task=record.number,
                user=record.ue,
                workload=record.kernel,
                arrival_ms=(job or self.arrivals[record.number]).at_ms,
                deadline_ms=self.scenario.fleet.patience_ms if job is None else job.deadline_ms,
                fuel=0 if job is None else job.fuel,
                graph=None if job is None else job.graph,
            )
        return self._tasks[record.number]


def kernel_arrivals(scenario: Scenario, city: City) -> list[Arrival]:
    """Return the tasks of a scenario without workloads, but for those whose phone is absent."""
    for name, path in own_paths(scenario.fleet).items():
        draw_task(name, 0, path=path)  # refuses a faulty one before a platform starts
    drawn = draw_arrivals(scenario.fleet, scenario.plan, scenario.seed)
    return [arrival for arrival in drawn if city.profiles[arrival.ue].is_present(arrival.at_ms)]


def uncounted(ue: int) -> TaskOutcome:
    """Return a row for work that takes energy and is not among the run's tasks, such as a miner's puzzle."""
    return TaskOutcome(task=-1, user=ue, workload="", arrival_ms=0, deadline_ms=0)
