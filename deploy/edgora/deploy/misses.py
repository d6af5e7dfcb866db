"""Why a task missed its deadline, and which keys of the scenario would change that."""

from collections import Counter
from collections.abc import Sequence

from edgora.allocator.outcomes import TaskOutcome
from edgora.city.city import City
from edgora.deploy.scenario import Scenario
from edgora.wire.market.transactions import MAX_FUEL, MAX_INPUT, MAX_OPEN, MAX_OPEN_PER_UE, MAX_OUTPUT

__all__ = ["Misses"]

_NAMED_SHARE = 0.2
"""Beside the most frequent reason, those are named that stopped this share of the missed tasks."""


class Misses:
    def __init__(self, scenario: Scenario, city: City) -> None:
        self._scenario, self._params, self._city = scenario, scenario.market_params(), city
        self._margin_ms = (self._params.proposal_ms + self._params.slack_ms) * (scenario.platform == "market")
        self._top_speed = max(site.speed for site in city.sites)

    def reason(self, task: TaskOutcome) -> str:
        """Return what stopped a missed task. Of one that was merely late, that is what took longest."""
        if task.reason not in {"", "DEADLINE_TOO_SOON", "CHANNEL_BUSY"}:  # a slow radio or server ends so too
            return task.reason
        spent = {"WAITED_FOR_PARENT": task.parents_ms, "RADIO_TOO_SLOW": task.upload_ms + task.download_ms}
        if task.executor is None and task.latency_ms is None:
            speed = self._top_speed if task.chosen is None else self._city.sites[task.chosen].speed
            spent["SERVER_TOO_SLOW"] = 1000 * task.offloaded * task.fuel / speed
            left_ms = task.deadline_ms - sum(spent.values())
            if left_ms >= 0:
                return task.reason or (
                    "DEADLINE_TOO_SOON" if left_ms < task.order_ms + self._margin_ms else "NO_FREE_SLOT"
                )
        else:
            spent |= {
                "NO_FREE_SLOT": task.queue_ms,
                "SERVER_TOO_SLOW": task.compute_ms,
                "DEVICE_TOO_SLOW": task.local_ms and (task.latency_ms or 0.0) - task.parents_ms,
                "PLATFORM_TOO_SLOW": task.order_ms + task.run_ms - task.compute_ms + task.certify_ms,
            }
        return max(spent, key=spent.__getitem__)

    def explain(self, tasks: Sequence[TaskOutcome]) -> str:
        """Return what stopped the tasks and what to change; "" unless most were missed."""
        reasons = Counter(task.reason for task in tasks if task.missed)
        missed = reasons.total()
        if 2 * missed <= len(tasks):
            return ""
        named = (
            f"{count:,} by {reason}: {self._advice(reason)}."
            for rank, (reason, count) in enumerate(reasons.most_common())
            if not rank or count >= _NAMED_SHARE * missed
        )
        return f"{missed:,} of {len(tasks):,} tasks were missed. {' '.join(named)}"

    def _advice(self, reason: str) -> str:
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
            "DEVICE_LEFT": "their phone left before it had the result; raise groups.N.stay_s, or shorten the tasks",
            "BATTERY_EMPTY": f"raise city.battery_j ({scenario.city.battery_j:g}){grouped}",
            "DEVICE_TOO_SLOW": f"raise device.speed ({scenario.fleet.planning.clock:,} Hz{grouped}), or offload more by device.policy",
            "RADIO_TOO_SLOW": f"raise fleet.bandwidth_hz ({scenario.fleet.bandwidth_hz:,.0f}), fleet.power_w or "
            'city.rate_bits_s, or set city.sharing = "none"; for a far server, see its delay_ms and uplink',
            "SERVER_TOO_SLOW": f"raise servers.N.speed (at most {max(site.speed for site in self._city.sites):,} Hz) "
            "or workloads.N.deadline_ms",
            "NO_FREE_SLOT": f"raise {room if is_capped else 'servers.N.slots or speed'}, lower the rate of arrivals, "
            "or change the policy",
            "DEADLINE_TOO_SOON": f"the market keeps market.proposal_ms ({params.proposal_ms:,}) and market.slack_ms "
            f"({params.slack_ms:,}) free; lower them, set workloads.N.channel = true, {ideal}",
            "PLATFORM_TOO_SLOW": "ordering, forwarding and certifying took longest; see servers.N.delay_ms and uplink, "
            "or set workloads.N.channel = true. A live run also needs an idle machine",
            "NO_CHANNEL": "their channel was still opening, or found no slot; raise city.warmup_s or servers.N.slots",
            "CHANNEL_BUSY": "a channel computes one call at a time; raise servers.N.speed, or spread the calls by device.policy",
            "WAITED_FOR_PARENT": "an earlier task of their graph was slow or missed; raise workloads.N.deadline_ms",
            "PRICE_TOO_LOW": "their bids were below what servers.N.pricing asked; see workloads.N.price and device.policy"
            if any(server.pricing for server in servers)
            else f"raise workloads.N.price above servers.N.ask (up to {max(s.ask or 0 for s in servers):g})",
            "FUEL_TOO_LARGE": f"raise {room}",
            "FUEL_LIMIT": f"lower workloads.N.fuel to {MAX_FUEL:,}, {ideal}",
            "INPUT_SIZE": f"lower workloads.N.input_bytes below {MAX_INPUT:,}, {ideal}",
            "OUTPUT_SIZE": f"lower workloads.N.output_bytes to {MAX_OUTPUT:,}, {ideal}",
            "DEPOSIT_SHORT": f"raise fleet.deposit_gwei ({scenario.fleet.deposit_gwei:,})",
            "NOT_AUDITABLE": f"raise market.audit_max_ms ({params.audit_max_ms:,})",
            "UE_TASKS_FULL": f"at most {MAX_OPEN_PER_UE} tasks of a phone can wait; raise fleet.ues or servers.N.slots",
            "TASKS_FULL": f"at most {MAX_OPEN:,} tasks can wait; raise servers.N.slots, {ideal}",
        }.get(reason.removeprefix("FINE_").replace("_ABOVE", "_SIZE"), "docs/reference/reasons.md explains it")
