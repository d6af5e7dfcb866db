"""Builds a `Scenario` from decoded TOML, and refuses one that could not run."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from edgora.allocator.formats.policy_options import join_options
from edgora.deploy.scenario.model import Scenario
from edgora.deploy.scenario.quantities import plain_numbers
from edgora.deploy.scenario.tables import MAX_IDEAL_SERVERS, MAX_NODES, MAX_U64, MIN_NODES, NEW_CONTRACT, Server
from edgora.foundation.decoding import prepared
from edgora.foundation.numpy_values import takes_numpy
from edgora.market.model.execution import U48_MAX, check_params, check_work_params
from edgora.market.model.rules import MAX_POLICY_OCTETS
from edgora.wire.chain.coins import parse_address
from edgora.wire.errors import Refused
from edgora.wire.units import ceil_div, fine_price

SAME_KEYS = {"speed": "clock", "compute_w": "compute_w"}
"""Keys of `[device]`, and their older names in `[fleet.planning]`."""

_MAX_WINDOW = 16
"""The most blocks that the ledger can have in flight at once."""

_NEVER_ZERO = ("block_txs", "block_octets", "timeout_ms", "timeout_cap_ms", "checkpoint_every", "valid_blocks")
"""Consensus parameters that must be positive. If one of them is 0, no transaction is ever ordered."""


@takes_numpy
def parse(tables: Mapping[str, Any]) -> Scenario:
    """Build and validate a scenario from decoded TOML. Raises Refused with the path of the first invalid field."""
    tables = plain_numbers(tables)
    if isinstance(tables.get("policy"), dict):
        tables = {**tables, "policy": join_options(tables["policy"], "policy")}
    if tables.get("policy") == "default":  # a sweep cannot name the empty text
        tables = {**tables, "policy": ""}
    stated = tables.get("servers")
    has_stations = isinstance(stated, list) and any(isinstance(table, dict) and "file" in table for table in stated)
    if has_stations:
        from edgora.deploy.scenario.stations import with_stations  # a node reads a scenario too, and needs no numpy

        tables = with_stations(tables)
    sellers = _count_sellers(tables)
    if sellers is not None:
        is_listed = sellers == len(tables.get("servers", ())) <= MAX_IDEAL_SERVERS
        nodes = max(MIN_NODES, min(sellers, MAX_NODES) if is_listed else sellers)
        tables = {**tables, "consortium": {**tables.get("consortium", {}), "nodes": nodes}}
    try:
        scenario = msgspec.convert(tables, prepared(Scenario))
    except msgspec.ValidationError as error:
        raise _refusal(error, tables) from None
    scenario.check_sellers()
    if has_stations and not scenario.follows_files:  # the origin has served, and must not be named as unused
        scenario = msgspec.structs.replace(scenario, city=msgspec.structs.replace(scenario.city, origin=None))
    sellers = sellers or scenario.consortium.nodes
    if scenario.servers and len(scenario.servers) != sellers:
        raise Refused(
            f"scenario: {len(scenario.servers)} servers for consortium.nodes = {sellers}; "
            "give one [[servers]] table per node, or none",
            field="servers",
        )
    for index, server in enumerate(scenario.servers):
        fine_price(str(server.ask), f"servers.{index}.ask")
    if scenario.device.policy != "any" and not scenario.workloads:
        raise Refused("device.policy decides the tasks of workloads", field="device.policy", fix="add [[workloads]]")
    for key, older in SAME_KEYS.items():
        value, other = getattr(scenario.device, key), tables.get("fleet", {}).get("planning", {}).get(older)
        if value and other and value != other:
            detail = f"device.{key} is {value}, and fleet.planning.{older}, which means the same, is {other}"
            raise Refused(detail, field=f"device.{key}", fix="leave one of them out")
    planned_w = tables.get("fleet", {}).get("planning", {}).get("compute_w")
    if scenario.device.kappa and planned_w not in {None, scenario.fleet.planning.compute_w}:
        detail = f"device.kappa is {scenario.device.kappa:g}, and replaces fleet.planning.compute_w, {planned_w}"
        raise Refused(detail, field="device.kappa", fix="leave one of them out")
    if scenario.city.noise_w and scenario.fleet.allocation:
        detail = f"city.noise_w is {scenario.city.noise_w:g}, but the planners of fleet.allocation need a density"
        raise Refused(detail, field="city.noise_w", fix="state city.noise_dbm_per_hz instead")
    scenario = _with_groups(scenario, tables.get("fleet", {}).get("ues"))
    scenario = _with_servers(scenario, sellers, tables.get("servers", ()))
    if scenario.policy_grants:
        scenario = _with_granting_policy(scenario)
    _check_rules(scenario)
    return scenario


def _refusal(error: msgspec.ValidationError, tables: Mapping[str, Any]) -> Refused:
    sentence, _, path = str(error).partition(" - at ")
    detail, field = f"scenario: {sentence} at {path or '$'}", path.strip("`$.")
    if not (sentence.startswith("Expected `int") and sentence.endswith("got `float`")):
        return Refused(detail, field=field or None)
    value: Any = tables
    for name in re.findall(r"\w+", field):
        value = value[int(name) if isinstance(value, list) else name]
    return Refused(f"{detail}, which is {value!r:.200}", field=field, fix="round it: this key counts whole units")


def _with_groups(scenario: Scenario, stated_ues: int | None) -> Scenario:
    """Return the scenario whose fleet has the phones of all groups."""
    names, total = [group.name for group in scenario.groups], sum(group.count for group in scenario.groups)
    for index, workload in enumerate(scenario.workloads):
        if workload.group and workload.group not in names:
            field, fix = f"workloads.{index}.group", f"name one of {', '.join(names)}" if names else "add [[groups]]"
            raise Refused(f"{field} is {workload.group!r}, which is no group", field=field, fix=fix)
    if not names:
        return scenario
    for index, name in enumerate(names):
        if name in names[:index]:
            raise Refused(f"two groups are called {name!r}", field=f"groups.{index}.name", fix="rename one")
    if not scenario.workloads or scenario.fleet.mining.policy:
        fix = "leave fleet.mining.policy empty" if scenario.workloads else "add [[workloads]]"
        raise Refused("the phones of groups send only the tasks of workloads", field="groups", fix=fix)
    if (ues := stated_ues or total) < max(1, total):
        fix = "leave fleet.ues out, and set groups.N.count"
        raise Refused(f"fleet.ues is {ues}, and the groups have {total} phones", field="fleet.ues", fix=fix)
    return msgspec.structs.replace(scenario, fleet=msgspec.structs.replace(scenario.fleet, ues=ues))


def _with_granting_policy(scenario: Scenario) -> Scenario:
    """Return the scenario in which the first server proposes the grants of `policy`, and the ledger prefers them."""
    if not scenario.policy:
        raise Refused("policy_grants is true, and there is no policy", field="policy_grants", fix="name a policy")
    first, *others = map(scenario.server, range(scenario.sellers))
    servers = (msgspec.structs.replace(first, policy=scenario.policy), *others)
    return msgspec.structs.replace(scenario, servers=servers, work={**(scenario.work or {}), "prefer": scenario.policy})


def _count_sellers(tables: Mapping[str, Any]) -> int | None:
    """Return how many servers the tables ask for; None if they do not say, or say what is refused later."""
    consortium, servers = tables.get("consortium", {}), tables.get("servers", [])
    if not (isinstance(consortium, dict) and isinstance(servers, list)):
        return None
    least = 1 if tables.get("workloads") or tables.get("platform") == "ideal" else MIN_NODES
    count = consortium.get("nodes", len(servers))
    if count == MIN_NODES and least <= len(servers) < count:  # as a run folder stores it
        return len(servers)
    return count if type(count) is int and count >= least else None


def _with_servers(scenario: Scenario, sellers: int, stated: Sequence[Mapping[str, Any]]) -> Scenario:
    """Return the scenario with so many servers. One that states no capacity can fill its slots with any of the tasks."""
    servers = [scenario.server(index) for index in range(sellers)]
    for index, server in enumerate(servers):
        if not (stated and stated[index].get("capacity")):
            servers[index] = msgspec.structs.replace(server, capacity=usual_capacity(scenario, server))
    is_same = servers == [scenario.server(index) for index in range(scenario.sellers)]
    return scenario if is_same else msgspec.structs.replace(scenario, servers=tuple(servers))


def usual_capacity(scenario: Scenario, server: Server) -> int | None:
    """Return the capacity of a server that states none."""
    if not (scenario.workloads and server.speed):
        return server.capacity
    # A task weighs a slot's share rounded up, so the last slot needs a capacity that divides evenly.
    slots, largest = server.slots or 1, max(workload.most_fuel for workload in scenario.workloads)
    return slots * min(max(largest, ceil_div(server.capacity or 0, slots)), U48_MAX // slots)


def _check_rules(scenario: Scenario) -> None:
    """Refuse parameters with which the consortium could not work."""
    consensus = msgspec.structs.replace(scenario, servers=()).consensus_params()  # ideal servers may be too many
    limits = [  # (name, value, maximum)
        ("consortium.id", scenario.consortium.id, MAX_U64),
        ("chain.chain_id", scenario.chain.chain_id, MAX_U64),
        ("consensus.window", consensus.window, _MAX_WINDOW),
        *((f"consensus.{name}", getattr(consensus, name), MAX_U64) for name in _NEVER_ZERO),
    ]
    for name, value, maximum in limits:
        if not 1 <= value <= maximum:
            raise Refused(f"{name} is {value}; it must be within 1..{maximum:,}", field=name)
    if len(scenario.policy.encode()) > MAX_POLICY_OCTETS:
        detail = f"policy {scenario.policy} has a name of over {MAX_POLICY_OCTETS} bytes"
        raise Refused(detail, field="policy", fix="give its module or class a shorter name, or state fewer options")
    if scenario.chain.regions not in {"", NEW_CONTRACT}:
        parse_address(scenario.chain.regions, "chain.regions")
    work = scenario.work_params()
    try:
        check_params(scenario.market_params(), scenario.consortium.nodes)
        if work is not None:
            check_work_params(work)
    except ValueError as error:
        raise Refused(f"scenario: {error}", field="market") from None
