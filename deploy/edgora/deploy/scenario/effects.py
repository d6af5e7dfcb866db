"""Names the keys that a scenario sets and a run does not use.

They are no error, because one file serves all kinds of time and `edgora chaos`. A new key that is not always used gets a
rule here. A test changes every key in turn, and demands another result or a line from this module.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Literal

import msgspec
from msgspec.structs import replace

from edgora.city.settings import model_name
from edgora.deploy.scenario.model import Scenario
from edgora.deploy.scenario.parsing import SAME_KEYS, usual_capacity
from edgora.deploy.scenario.tables import CITY_SERVERS, Server
from edgora.ledger.config import params_of

Run = Literal["simulated", "live", "experiment", "running", "chaos"]
"""A simulated run is ideal or in virtual time, as the scenario's `platform` says. An experiment here is a live one
on a platform of its own, unlike one on a running platform.
"""
_Rule = tuple[object, str, str]
"""Whether it applies, the patterns of its keys, and why they have no effect."""


def unused_keys(scenario: Scenario, run: Run) -> list[str]:
    """Return a sentence for each reason why keys that differ from their defaults have no effect in such a run."""
    keys, lines = list(set_keys(scenario)), []
    rules = (*_of_runs(scenario, run), *_of_tasks(scenario), *_of_servers(scenario, run), *_of_phones(scenario))
    for applies, patterns, why in rules:
        if applies and (unused := [key for key in keys if any(fnmatchcase(key, p) for p in patterns.split())]):
            keys = [key for key in keys if key not in unused]
            names = _shortened(unused)
            lines.append(f"{', '.join(names)} {'has' if len(names) == 1 else 'have'} no effect: {why}")
    if scenario.workloads and scenario.is_paced and not scenario.enforce and run != "chaos":
        lines.append("without enforce = true, the market's servers and links are faster than the scenario states")
    return lines + list(_capped_waits(scenario, keys))


def _capped_waits(scenario: Scenario, keys: list[str]) -> Iterator[str]:
    if scenario.platform == "ideal":  # it has no ledger
        return
    consensus = scenario.consensus_params()
    for name in ("block_gap_ms", "first_tx_delay_ms", "seal_delay_ms"):
        wait_ms = getattr(consensus, name)
        if f"consensus.{name}" in keys and (most_ms := params_of(consensus).capped(wait_ms)) < wait_ms:
            yield f"consensus.{name} is {wait_ms}, and counts as {most_ms}; set consensus.timeout_ms to four times the wait"


def _shortened(keys: list[str]) -> list[str]:
    """Write one key of many servers as `servers.N.KEY`."""
    alike: dict[str, list[str]] = {}
    for key in keys:
        alike.setdefault(".".join("N" if part.isdecimal() else part for part in key.split(".")), []).append(key)
    return [name for general, own in alike.items() for name in (own if len(own) < 4 else [general])]


def set_keys(scenario: Scenario) -> Iterator[str]:
    """Yield the keys that differ from their defaults, without those that parsing has derived from others."""
    derived = {f"fleet.planning.{older}" for key, older in SAME_KEYS.items() if getattr(scenario.device, key)}
    derived |= {"fleet.planning.compute_w"} if scenario.device.kappa else set()
    derived |= {"servers.0.policy", "work.prefer"} if scenario.policy_grants else set()
    keys = list(_changed(scenario, Scenario(), ""))
    for index, server in enumerate(scenario.servers):
        built_in = CITY_SERVERS[index % len(CITY_SERVERS)]
        if replace(server, capacity=built_in.capacity) == built_in or server == built_in.unpaced():
            derived.add("paced")
            continue
        usual = Server(speed=server.speed, slots=server.slots)
        keys += _changed(server, replace(usual, capacity=usual_capacity(scenario, usual)), f"servers.{index}.")
    for index, workload in enumerate(scenario.workloads):
        keys += _changed(workload, type(workload)(), f"workloads.{index}.")
    for index, group in enumerate(scenario.groups):
        keys += _changed(group, type(group)(name=group.name, count=group.count), f"groups.{index}.")
    return (key for key in keys if key not in derived)


def _changed(table: msgspec.Struct, usual: msgspec.Struct, prefix: str) -> Iterator[str]:
    for name in table.__struct_fields__:
        value, default = getattr(table, name), getattr(usual, name)
        if isinstance(value, msgspec.Struct):
            yield from _changed(value, default, f"{prefix}{name}.")
        elif value and name in {"market", "consensus", "work"}:
            yield from (f"{name}.{key}" for key in value)
        elif value != default:
            yield prefix + name


def _of_runs(scenario: Scenario, run: Run) -> Iterator[_Rule]:
    is_simulated = run == "simulated"
    is_ideal = is_simulated and scenario.platform == "ideal"
    yield run in {"simulated", "live"}, "chaos.faults", "only `edgora chaos` and live experiments inject these faults"
    yield run == "experiment" and not scenario.faults.allowed, "chaos.faults", "set faults.allowed = true"
    yield run != "chaos", "chaos.[!f]*", "only `edgora chaos` draws faults and runs programs"
    yield (
        run == "chaos",
        "workloads groups city.* device.* fleet.tasks policy servers.*.policy servers.*.pricing",
        "`edgora chaos` has no allocators, and sends the fleet's kernels for chaos.seconds from phones that stand",
    )
    yield not is_simulated, "platform", "a live run always has the market"
    yield not is_simulated, "virtual.thinking virtual.steps virtual.*_ms", "a live run takes the time that it takes"
    yield not is_simulated, "virtual.validators", "all servers of a live run validate"
    yield not is_simulated, "virtual.consensus_bits_s", "a live run does not limit the rate of the ledger's messages"
    yield (
        is_simulated,
        "ports.* faults.* fleet.ongoing_per_minute models chain.kind chain.rpc_url chain.regions consortium.sellers",
        "only a live platform has that",
    )
    yield (
        is_ideal,
        (
            "market.[!s]* market.slack_ms consensus.* work work.* policy_grants fleet.deposit_gwei *.desired_ms "
            "chain.* consortium.id "
            "virtual.think_ms virtual.commit_ms virtual.request_ms virtual.start_ms virtual.call_ms "
            "virtual.validators virtual.consensus_bits_s virtual.sign_ms virtual.verify_ms virtual.message_ms "
            "virtual.execute_ms virtual.block_ms"
        ),
        "the ideal platform has no ledger, and takes no time of its own",
    )
    yield is_ideal, "servers.*.capacity", "only slots limit an ideal server"
    yield is_ideal, "servers.*.policy", "servers do not compete on the ideal platform; set the key `policy` instead"
    yield is_ideal and not scenario.policy, "market.solve_ms", "there is no `policy`"
    solves = scenario.policy or scenario.fleet.allocation
    yield is_ideal and not solves, "virtual.thinking virtual.steps", "there is no `policy` or fleet.allocation"
    yield (
        is_simulated,
        (
            "consensus.timeout_cap_ms consensus.checkpoint_every "
            "consensus.valid_blocks consensus.clock_skew_ms chain.* consortium.id "
            "market.audit_pay market.keep_ms market.lambda_bps work.*_gwei"
        ),
        "virtual time has no faults, storage, chain or payouts, so another value at most draws other tasks for audits",
    )
    policies = (scenario.policy, *(server.policy for server in scenario.servers))
    has_reputation = scenario.work is not None or scenario.fleet.allocation or any("baas:" in p for p in policies)
    yield (
        is_simulated and not has_reputation,
        "*.desired_ms",
        "only baas, [work] and fleet.allocation use reputations, so another value at most makes an offer a few bytes longer",
    )
    is_measured = scenario.virtual.thinking == "measured"
    yield is_measured, "virtual.think_ms virtual.plan_ms virtual.steps", "virtual.thinking is `measured`"


def _of_tasks(scenario: Scenario) -> Iterator[_Rule]:
    fleet, workloads = scenario.fleet, scenario.workloads
    yield (
        workloads,
        "fleet.tasks fleet.long_tasks fleet.rate_per_s fleet.burst fleet.arrivals fleet.kernels plan.*",
        "[[workloads]] replace the fleet's tasks; set workloads.N.arrivals and city.seconds instead",
    )
    yield (
        workloads and not fleet.mining.policy,
        "fleet.margin fleet.desired_ms" + " fleet.patience_ms" * (not fleet.allocation),
        "each workload has its own price, desired_ms and deadline_ms",
    )
    yield not workloads, "city.seconds", "without [[workloads]], fleet.tasks and fleet.rate_per_s set a run's length"
    yield not workloads, "servers.*.pricing city.pricing_ms", "only the tasks of [[workloads]] have prices of their own"
    yield not any(server.pricing for server in scenario.servers), "city.pricing_ms", "no server has a `pricing` policy"
    yield not fleet.kernels.get("hashpuzzle"), "fleet.long_tasks", "fleet.kernels has no hashpuzzle"
    yield not fleet.mining.policy, "fleet.mining.*", "there is no fleet.mining.policy"
    planning = set(fleet.planning.__struct_fields__) - {"clock", "compute_w", "server_compute_w"}
    keys = " ".join(f"fleet.planning.{name}" for name in planning)
    yield not fleet.allocation, f"{keys} virtual.plan_ms", "there is no fleet.allocation"
    yield not any(workload.channel for workload in workloads), "virtual.call_ms", "no workload has channel = true"
    yield workloads and all(workload.channel for workload in workloads), "policy", "calls in channels enter no round"


def _of_servers(scenario: Scenario, run: Run) -> Iterator[_Rule]:
    servers = [scenario.server(index) for index in range(scenario.sellers)]
    is_ideal = run == "simulated" and scenario.platform == "ideal"
    yield scenario.servers, "paced", "it is for the built-in servers; state each server's speed instead"
    yield scenario.policy, "market.prefer market.floor_bps", "`policy` alone decides the rounds"
    yield scenario.policy and scenario.work is None, "servers.*.policy", "`policy` alone decides the rounds"
    followers = range(scenario.virtual_validators, scenario.consortium.nodes)
    yield run == "simulated", " ".join(f"servers.{i}.policy" for i in followers), "only validators propose plans"
    yield all(server.full_w for server in servers), "fleet.planning.server_compute_w", "each server states its own"
    yield is_ideal and scenario.is_paced, "virtual.processor_speed", "each server states its speed"
    yield is_ideal and len(servers) == 1, "*.uplink *.forward servers.*.delay_ms", "one server forwards nothing"
    yield (
        not (scenario.enforce or scenario.phones_decide),
        "servers.*.delay_ms",
        "links keep it only with enforce = true",
    )
    yield not scenario.enforce, "servers.*.slowdown", "servers keep to their speeds only with enforce = true"


def _of_phones(scenario: Scenario) -> Iterator[_Rule]:
    city, fleet, groups = scenario.city, scenario.fleet, scenario.groups
    policies = [group.policy or scenario.device.policy for group in groups]
    policies += [scenario.device.policy] * (sum(group.count for group in groups) < fleet.ues)
    sends_all = [not fleet.allocation and policy in ("any", "edge", "cloud") for policy in policies]
    why = "phones compute nothing unless a device.policy or a fleet.allocation keeps work on them"
    yield (
        all(sends_all),
        "device.speed device.compute_w device.kappa fleet.planning.clock fleet.planning.compute_w *.splittable",
        why,
    )
    for index in range(len(groups)):
        yield sends_all[index], f"groups.{index}.speed groups.{index}.compute_w groups.{index}.kappa", why
    has_unplanned = fleet.mining.policy or (not scenario.workloads and scenario.plan.cancelled + scenario.plan.expired)
    yield (
        fleet.allocation and not has_unplanned,
        "city.rate_bits_s city.sharing city.handover_ms",
        "the plans of fleet.allocation set servers and bands",
    )
    yield not scenario.follows_files, "city.origin", "there is no file of positions"
    is_fixed = city.rate_bits_s and not fleet.allocation
    yield is_fixed, "fleet.bandwidth_hz *.fading city.noise_*", "city.rate_bits_s fixes the rate"
    ways = [city.mobility, *(group.mobility or "stand" for group in groups)]
    stands = all(way == "stand" for way in ways)
    has_own_model = any(":" in model_name(model) for model in (city.handover, city.shadowing, city.path_loss))
    yield stands and not has_own_model, "city.handover city.handover_ms", "nobody moves"
    yield city.handover == "never", "city.handover_ms", "city.handover is `never`"
    may_have_frames = ":" in model_name(scenario.device.policy)  # a frame lasts a step
    has_steps = has_own_model or groups or city.fading != "none" or may_have_frames
    yield stands and not has_steps, "city.step_ms", "nothing moves or fades"
    if sum(group.count for group in groups) == fleet.ues:
        for key in (
            "device.speed",
            "device.compute_w",
            "device.kappa",
            "device.policy",
            "city.battery_j",
            "city.mobility",
        ):
            name = key.partition(".")[2]
            names = ("compute_w", "kappa") if name in {"compute_w", "kappa"} else (name,)
            yield all(any(getattr(group, own) for own in names) for group in groups), key, "each group states its own"
