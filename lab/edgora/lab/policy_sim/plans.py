"""The fleet's plans in virtual time: the real planners, asked when and how `ue.replanning` asks them live."""

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from edgora.allocator.fleet.measured_objective import TaskMeans, achieved_objective
from edgora.allocator.fleet.plan_messages import (
    MAX_USERS,
    Costs,
    PlanRequest,
    PlanServer,
    PlanUser,
    RadioLink,
    RadioPlan,
    UeShare,
    split_policies,
)
from edgora.allocator.fleet.radio_plan import solve_plan
from edgora.allocator.outcomes import mean_of_known
from edgora.allocator.radio import LogDistance, distances
from edgora.city.city import City
from edgora.city.jobs import DecidedTask
from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.allocators import Thinking
from edgora.lab.policy_sim.errands import CountedTask
from edgora.lab.policy_sim.timeline import Timeline
from edgora.market.model.records import Task
from edgora.ue.replanning import HISTORY
from edgora.wire.errors import Refused


class _Platform(Protocol):
    """What a planner needs of a `trips.Platform`."""

    def air_bits(self, job: DecidedTask, size: int) -> float: ...
    def punctuality(self) -> dict[int, float]: ...


@dataclass(slots=True)
class Wave:
    """One plan, and what the tasks that followed it met."""

    request: PlanRequest
    plan: RadioPlan
    met: dict[str, list[tuple[float, Mapping[str, float]]]] = field(default_factory=dict)
    """For each phone's address, the offloaded share and the delays of each task that was delivered."""

    def met_objective(self) -> float | None:
        servers = {server.id: server for server in self.request.servers}
        means = []
        for user, share in zip(self.request.users, self.plan.ues, strict=True):
            if tasks := self.met.get(user.ue):
                delays = {part: statistics.fmean(met[part] for _, met in tasks) for part in tasks[0][1]}
                phi = statistics.fmean(phi for phi, _ in tasks)
                means.append(TaskMeans(user, servers[share.server], share, phi, delays))
        return achieved_objective(self.request, means)


class Plans:
    """Makes a plan before the first task, and again as `[fleet.planning]` says. Raises Refused for an invalid request."""

    def __init__(
        self,
        scenario: Scenario,
        city: City,
        timeline: Timeline,
        errands: Sequence[CountedTask],
        addresses: Sequence[bytes],
    ) -> None:
        self._scenario, self._city, self._timeline = scenario, city, timeline
        self._errands, self._addresses = errands, addresses
        self._planning = scenario.fleet.planning
        self._policies = split_policies(scenario.fleet.allocation)
        self.binds = self._planning.binds
        if self._policies and city.ues > MAX_USERS:
            detail = f"fleet.ues is {city.ues}, and a plan of fleet.allocation covers at most {MAX_USERS} phones"
            raise Refused(detail, field="fleet.ues", fix="leave fleet.allocation empty")
        self._thinking = Thinking(scenario.virtual, self._planning.budget_s, scenario.virtual.plan_ms)
        self._waves: list[Wave] = []
        self.shares: dict[int, tuple[Wave, UeShare]] = {}
        """Each phone's newest plan, and what that gives it."""
        self._first, self._asked_ms = 0, 0.0
        """The first task that the newest plan covers, and when that plan was asked for."""
        self._is_thinking = False

    def begin(self, platform: _Platform) -> None:
        self._platform = platform
        if self._policies and (request := self._request(0)):
            self._adopt(Wave(request, self._solve(request)[0]))

    def replan_if_due(self, number: int) -> None:
        """Ask for a new plan at the arrival of this task, if one is due. Until it is there, the old one holds."""
        if not self._policies or self._is_thinking:
            return
        now_ms, arrived = self._timeline.now_ms, number - self._first
        is_old = now_ms - self._asked_ms >= 1000 * self._planning.every_s
        if arrived >= self._planning.tasks or (is_old and arrived > 0):
            self._first, self._asked_ms = number, now_ms
            if request := self._request(number):
                plan, took_ms = self._solve(request)
                self._is_thinking = True
                self._timeline.after(took_ms, self._adopt, Wave(request, plan))

    def pace_of(self, ue: int, server: int, task: Task, ledger_ms: int) -> int | None:
        """Return the speed at which a node would run the task now; None if no plan gives its phone a share there."""
        wave, share = self.shares.get(ue, (None, None))
        if share is None or share.server != server or wave is not self._waves[-1]:
            return None
        from edgora.node.runs.pacing import FILE_LEAD_MS, FINISH_LEAD_MS, pace  # a run without plans needs no node

        offer = task.offer
        end_ms = min(task.file_by_ms - FILE_LEAD_MS if task.file_by_ms else offer.deadline_ms, offer.deadline_ms)
        left_ms = end_ms - FINISH_LEAD_MS - ledger_ms
        return pace(task.offer_id, share.speed, task.run.speed, offer.fuel_limit, left_ms).speed

    @property
    def made(self) -> list[tuple[str, str]]:
        """The policy of each plan so far, and why a fallback replaced it, if one did."""
        return [(wave.request.policy, wave.plan.fallback) for wave in self._waves]

    def figures(self) -> dict[str, float | None]:
        if not self._policies:
            return {}
        return {
            "plan_objective": mean_of_known([wave.plan.objective for wave in self._waves]),
            "plan_met_objective": mean_of_known([wave.met_objective() for wave in self._waves]),
        }

    def _solve(self, request: PlanRequest) -> tuple[RadioPlan, int]:
        return self._thinking.timed(partial(solve_plan, request, self._thinking.clock))

    def _adopt(self, wave: Wave) -> None:
        self._is_thinking = False
        self._waves.append(wave)
        self.shares |= {self._addresses.index(bytes.fromhex(share.ue[2:])): (wave, share) for share in wave.plan.ues}

    def _request(self, number: int) -> PlanRequest | None:
        fleet, planning = self._scenario.fleet, self._planning
        scores = self._platform.punctuality()
        servers = [self._server(server, score) for server, score in scores.items() if self._city.sites[server].radio]
        upcoming: dict[int, list[CountedTask]] = {}
        for later in range(number, len(self._errands)):
            errand, is_near = self._errands[later], later < number + planning.tasks
            if not is_near and len(upcoming) in {self._city.ues, planning.ues}:
                break
            is_planned = errand.fate == "settle" and planning.covers(errand.job.ue)
            if is_planned and (is_near or errand.job.ue not in upcoming):
                upcoming.setdefault(errand.job.ue, []).append(errand)
        if not (servers and upcoming):
            return None
        ids = [server.id for server in servers]
        return PlanRequest(
            policy=self._policies[len(self._waves) % len(self._policies)],
            users=tuple(self._user(ue, errands, ids) for ue, errands in sorted(upcoming.items())),
            servers=tuple(servers),
            radio=RadioLink(noise_w_per_hz=self._city.settings.noise_w_per_hz),
            costs=Costs(w_t=planning.w_t, w_e=planning.w_e, omega_b=planning.block_fuel_per_bit),
            phi_min=planning.offload[0],
            phi_max=planning.offload[1],
            seed=self._scenario.seed,
            budget_s=planning.budget_s,
            valid_s=planning.every_s + fleet.patience_ms / 1000,
            settings=planning.settings,
            enforce=self._scenario.enforce or planning.binds,
        )

    def _server(self, server: int, punctuality: float) -> PlanServer:
        site, settings = self._city.sites[server], self._scenario.server(server)
        return PlanServer(
            id=server,
            position_m=(site.x_m, site.y_m),
            speed=site.speed,
            slots=site.slots,
            uplink=site.uplink,
            bandwidth_hz=self._scenario.fleet.bandwidth_hz,
            power_w=self._planning.server_power_w,
            compute_w=settings.full_w or self._planning.server_compute_w,
            score=HISTORY * punctuality,
        )

    def _user(self, ue: int, errands: Sequence[CountedTask], servers: list[int]) -> PlanUser:
        city, now_ms, air_bits = self._city, self._timeline.now_ms, self._platform.air_bits
        position = city.position(ue, now_ms)
        # A planner computes the default path loss from the positions. All that the city adds to that is its fading.
        assumed = LogDistance().gain(distances([position], [city.sites[server][:2] for server in servers]))[0]
        return PlanUser(
            ue=f"0x{self._addresses[ue].hex()}",
            position_m=position,
            bits=statistics.fmean(air_bits(errand.job, errand.job.input_bytes or 1) for errand in errands),
            fuel=statistics.fmean(errand.job.fuel for errand in errands),
            output_bits=statistics.fmean(air_bits(errand.job, errand.job.output_bytes) for errand in errands),
            splittable=any(errand.job.is_splittable for errand in errands),
            clock=city.profiles[ue].speed,
            compute_w=city.profiles[ue].compute_w,
            power_w=city.profiles[ue].power_w,
            fading=tuple((city.gains(now_ms)[ue, servers] / assumed).tolist()),
        )
