"""Why a task missed its deadline, and which keys of the scenario would change that."""

from collections import Counter
from collections.abc import Sequence

import numpy as np

from edgora.allocator.formats.arrays import Bools
from edgora.allocator.outcomes import TaskOutcome
from edgora.city.arrivals import ARRIVALS, Frames
from edgora.city.city import City
from edgora.city.frames import FrameWait
from edgora.city.models import make_model
from edgora.city.settings import LEAST_STEP_MS, model_name
from edgora.deploy.scenario import Scenario
from edgora.market.model.rules import greedy, round_table
from edgora.wire.market.events import Choice
from edgora.wire.market.transactions import MAX_FUEL, MAX_INPUT, MAX_OPEN, MAX_OPEN_PER_UE, MAX_OUTPUT, RoundInstance

LEFT_BY_POLICY = "LEFT_BY_POLICY"
"""A run enters this reason when a plan passes a task over. It stands if the task never gets a server."""
WRONG_RESULT = "WRONG_RESULT"
_WAITED_FOR_FRAME = "WAITED_FOR_FRAME"
_NAMED_SHARE = 0.2
"""Beside the most frequent reason, those are named that stopped this share of the missed tasks."""


def passed_over(instance: RoundInstance, choices: Sequence[Choice]) -> list[bytes]:
    """Return the offers that a round's plan left waiting, although a server could have taken them too."""
    servers = {choice.offer_id: choice.server for choice in choices}
    pairs = [(j, server) for j, task in enumerate(instance.tasks) if (server := servers.get(task.offer_id)) is not None]
    if len(pairs) == len(instance.tasks):
        return []
    placed = dict(pairs)
    return [instance.tasks[j].offer_id for j, _ in greedy(round_table(instance), pairs).pairs if j not in placed]


def _was_too_long(frame: FrameWait, task: TaskOutcome) -> bool:
    """Whether the wait for its frame took all the time of a task that was too slow, or all that it had to spare."""
    if task.reason not in {"", "DEADLINE_TOO_SOON", "CHANNEL_BUSY", "DEVICE_TOO_SLOW", "RADIO_TOO_SLOW"}:
        return False
    left_ms = task.deadline_ms - task.parents_ms
    if frame.least_ms > left_ms:
        return False
    needed_ms = frame.least_ms if task.latency_ms is None else task.latency_ms - task.parents_ms - frame.wait_ms
    return 0 < left_ms <= frame.wait_ms or needed_ms <= left_ms < needed_ms + frame.wait_ms


class Misses:
    """The reasons for the misses of one run."""

    def __init__(self, scenario: Scenario, city: City) -> None:
        self._scenario, self._params, self._city = scenario, scenario.market_params(), city
        self._margin_ms = (self._params.proposal_ms + self._params.slack_ms) * (scenario.platform == "market")
        self._top_speed = max(site.speed for site in city.sites)
        self._speed = np.array([site.speed for site in city.sites[: scenario.sellers]], np.float64)

    def reason(self, task: TaskOutcome, affordable: Bools | None = None, frame: FrameWait | None = None) -> str:
        """Return what stopped a missed task. Of one that was merely late, that is what took longest.

        `affordable` has the servers that it could pay for while it waited. The wait for a `frame` is the reason also if
        the task would have been in time without it.
        """
        if frame is not None and _was_too_long(frame, task):
            return _WAITED_FOR_FRAME
        was_placed_later = task.reason == LEFT_BY_POLICY and task.executor is not None
        # A slow radio or server ends with these rules too.
        if task.reason not in {"", "DEADLINE_TOO_SOON", "CHANNEL_BUSY"} and not was_placed_later:
            return task.reason
        frame_ms = 0.0 if frame is None else frame.wait_ms
        spent = {
            "WAITED_FOR_PARENT": task.parents_ms,
            "RADIO_TOO_SLOW": max(0.0, task.upload_ms - frame_ms) + task.download_ms,
            _WAITED_FOR_FRAME: frame_ms if frame and frame.least_ms <= task.deadline_ms - task.parents_ms else 0.0,
        }
        if task.executor is None and task.latency_ms is None:
            speed = self._top_speed if task.chosen is None else self._city.sites[task.chosen].speed
            spent["SERVER_TOO_SLOW"] = 1000 * task.offloaded * task.fuel / speed
            left_ms = task.deadline_ms - sum(spent.values())
            if left_ms < task.order_ms + self._margin_ms <= left_ms + frame_ms:
                return _WAITED_FOR_FRAME
            if left_ms >= 0:
                return task.reason or (
                    "DEADLINE_TOO_SOON"
                    if left_ms < task.order_ms + self._margin_ms
                    else self._why_unplaced(task, affordable)
                )
        else:
            spent |= {
                "NO_FREE_SLOT": task.queue_ms,
                "SERVER_TOO_SLOW": task.compute_ms,
                "DEVICE_TOO_SLOW": task.local_ms and (task.latency_ms or 0.0) - task.parents_ms - frame_ms,
                "PLATFORM_TOO_SLOW": task.order_ms + task.run_ms - task.compute_ms + task.certify_ms,
            }
        return max(spent, key=spent.__getitem__)

    def _why_unplaced(self, task: TaskOutcome, affordable: Bools | None) -> str:
        """Return what kept a task from the servers that are fast enough for it."""
        if affordable is None or task.source is None:
            return "NO_FREE_SLOT"
        if task.chosen is not None:
            return "NO_FREE_SLOT" if affordable[task.chosen] else "PRICE_TOO_LOW"
        left_ms = task.deadline_ms - task.parents_ms - task.upload_ms - task.order_ms - self._margin_ms
        spare_ms = left_ms - 1000 * task.offloaded * task.fuel / self._speed
        if not (servers := np.flatnonzero(affordable & (spare_ms >= 0)).tolist()):
            return "PRICE_TOO_LOW"
        if not self._scenario.workloads:
            return "NO_FREE_SLOT"
        part, source, wire_ms = self._city.jobs[task.task].part(task.offloaded), task.source, self._city.wire_ms
        is_near = (
            wire_ms(source, i, part.input_bytes) + wire_ms(i, source, part.output_bytes) <= spare_ms[i] for i in servers
        )
        return "NO_FREE_SLOT" if any(is_near) else "RADIO_TOO_SLOW"

    def explain(self, tasks: Sequence[TaskOutcome], *, has_frames: bool = False) -> str:
        """Return what stopped the tasks and what to change; "" unless most were missed, or some waited for a frame."""
        reasons = Counter(task.reason for task in tasks if task.missed)
        missed = reasons.total()
        if 2 * missed <= len(tasks) and not reasons[_WAITED_FOR_FRAME]:
            return ""
        named = (
            f"{count:,} by {reason}: {self._advice(reason, has_frames=has_frames)}."
            for rank, (reason, count) in enumerate(reasons.most_common())
            if not rank or count >= _NAMED_SHARE * missed or reason == _WAITED_FOR_FRAME
        )
        return f"{missed:,} of {len(tasks):,} tasks were missed. {' '.join(named)}"

    def _frame_advice(self) -> str:
        step_ms = self._scenario.city.step_ms
        rhythms: list[Frames] = [
            make_model(ARRIVALS, workload.arrivals, "arrivals")
            for workload in self._scenario.workloads
            if model_name(workload.arrivals) == "frames"
        ]
        is_apart = any(not len(rhythm.together_s(self._scenario.city.seconds)) for rhythm in rhythms)
        cures = ["give the arrivals `frames` together = true and no jitter_ms"] * is_apart
        cures += ["lower city.step_ms"] * (step_ms > LEAST_STEP_MS)
        cures += ["let the policy decide each task at once, with decide"]
        return f"decide_all decides when tasks arrive together, and else every city.step_ms ({step_ms:,}); {', or '.join(cures)}"

    def _radio_advice(self, *, has_frames: bool) -> str:
        city, fleet = self._scenario.city, self._scenario.fleet
        if city.rate_bits_s and not fleet.allocation:
            cure = f"raise city.rate_bits_s ({city.rate_bits_s:,.0f})"
        else:
            cure = f"raise fleet.bandwidth_hz ({fleet.bandwidth_hz:,.0f}) or fleet.power_w"
        if has_frames:
            cure += ", or let decide_all give the band to fewer phones"
        elif city.sharing == "even" and not fleet.allocation:
            cure += ', or set city.sharing = "none"'
        return f"{cure}; for a far server, see its delay_ms and uplink"

    def _advice(self, reason: str, *, has_frames: bool = False) -> str:
        if reason == _WAITED_FOR_FRAME:
            return self._frame_advice()
        scenario, params = self._scenario, self._params
        servers = [scenario.server(index) for index in range(scenario.sellers)]
        capacity = max(server.capacity or params.credit0 for server in servers)
        room = f"servers.N.capacity ({capacity:,}) and market.credit0 ({params.credit0:,})"
        largest = max((workload.most_fuel for workload in scenario.workloads), default=0)
        is_capped = scenario.platform == "market" and any(
            largest * (server.slots or 1) > min(server.capacity or params.credit0, params.credit0) for server in servers
        )
        ideal = 'or set platform = "ideal"'
        grouped = "; a group may state its own" * bool(scenario.groups)
        return {
            WRONG_RESULT: "a server returned something else than their result; heal the one that lies",
            "DEVICE_LEFT": "their phone left before it had the result; raise groups.N.stay_s, or shorten the tasks",
            "BATTERY_EMPTY": f"raise city.battery_j ({scenario.city.battery_j:g}){grouped}",
            "DEVICE_TOO_SLOW": f"raise device.speed ({scenario.fleet.planning.clock:,} Hz{grouped}), or offload more by device.policy",
            "RADIO_TOO_SLOW": self._radio_advice(has_frames=has_frames),
            "SERVER_TOO_SLOW": f"raise servers.N.speed (at most {max(site.speed for site in self._city.sites):,} Hz) "
            "or workloads.N.deadline_ms",
            "NO_FREE_SLOT": f"raise {room if is_capped else 'servers.N.slots or speed'}, lower the rate of arrivals, "
            "or change the policy",
            LEFT_BY_POLICY: "a server had room for them, but the policy let them wait; change the policy",
            "DEADLINE_TOO_SOON": f"the market keeps market.proposal_ms ({params.proposal_ms:,}) and market.slack_ms "
            f"({params.slack_ms:,}) free; lower them, set workloads.N.channel = true, {ideal}",
            "PLATFORM_TOO_SLOW": "ordering, forwarding and certifying took longest; see servers.N.delay_ms and uplink, "
            "or set workloads.N.channel = true. A live run also needs an idle machine",
            "NO_CHANNEL": "their channel was still opening, or found no slot; raise city.warmup_s or servers.N.slots",
            "CHANNEL_BUSY": "a channel computes one call at a time; raise servers.N.speed, or spread the calls by device.policy",
            "WAITED_FOR_PARENT": "an earlier task of their graph was slow or missed; raise workloads.N.deadline_ms",
            "PRICE_TOO_LOW": "their bids were below what servers.N.pricing asked; see workloads.N.price and device.policy"
            if any(server.pricing for server in servers)
            else f"raise workloads.N.price above servers.N.ask (up to {max(s.ask or 0 for s in servers):g}), "
            "by enough to pay servers.N.forward",
            "FUEL_TOO_LARGE": f"raise {room}",
            "FUEL_LIMIT": f"lower workloads.N.fuel to {MAX_FUEL:,}, {ideal}",
            "INPUT_SIZE": f"lower workloads.N.input_bytes below {MAX_INPUT:,}, {ideal}",
            "OUTPUT_SIZE": f"lower workloads.N.output_bytes to {MAX_OUTPUT:,}, {ideal}",
            "DEPOSIT_SHORT": f"raise fleet.deposit_gwei ({scenario.fleet.deposit_gwei:,})",
            "NOT_AUDITABLE": f"raise market.audit_max_ms ({params.audit_max_ms:,})",
            "UE_TASKS_FULL": f"at most {MAX_OPEN_PER_UE} tasks of a phone can wait; raise fleet.ues or servers.N.slots",
            "TASKS_FULL": f"at most {MAX_OPEN:,} tasks can wait; raise servers.N.slots, {ideal}",
        }.get(reason.removeprefix("FINE_").replace("_ABOVE", "_SIZE"), "docs/reference/reasons.md explains it")
