"""Builds a `Scenario` from decoded TOML, and refuses one that could not run."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from edgora.deploy.scenario.model import Scenario
from edgora.deploy.scenario.quantities import plain_numbers
from edgora.deploy.scenario.tables import MAX_U64, MIN_NODES, NEW_CONTRACT
from edgora.market.model.execution import U48_MAX, check_params, check_work_params
from edgora.market.model.rules import MAX_POLICY_OCTETS
from edgora.wire.chain.coins import parse_address
from edgora.wire.errors import Refused
from edgora.wire.units import ceil_div, fine_price

__all__ = ["SAME_KEYS", "parse"]

SAME_KEYS = {"speed": "clock", "compute_w": "compute_w"}
"""Keys of `[device]`, and their older names in `[fleet.planning]`."""

_MAX_WINDOW = 16
"""The most blocks that the ledger can have in flight at once."""

_NEVER_ZERO = ("block_txs", "block_octets", "timeout_ms", "timeout_cap_ms", "checkpoint_every", "valid_blocks")
"""Consensus parameters that must be positive. If one of them is 0, no transaction is ever ordered."""


def parse(tables: Mapping[str, Any]) -> Scenario:
    """Build and validate a scenario from decoded TOML. Raises Refused with the path of the first invalid field."""
    tables = plain_numbers(tables)
    if tables.get("policy") == "default":  # a sweep cannot name the empty text
        tables = {**tables, "policy": ""}
    sellers = _count_sellers(tables)
    if sellers is not None:
        tables = {**tables, "consortium": {**tables.get("consortium", {}), "nodes": max(MIN_NODES, sellers)}}
    try:
        scenario = msgspec.convert(tables, Scenario)
    except msgspec.ValidationError as error:
        sentence, _, path = str(error).partition(" - at ")
        raise Refused(f"scenario: {sentence} at {path or '$'}", field=path.strip("`$.") or None) from None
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
    scenario = _with_servers(scenario, sellers, tables.get("servers", ()))
    if scenario.policy_grants:
        scenario = _with_granting_policy(scenario)
    _check_rules(scenario)
    return scenario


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
        if scenario.workloads and server.speed and not (stated and stated[index].get("capacity")):
            # A task weighs a slot's share rounded up, so the last slot needs a capacity that divides evenly.
            slots, largest = server.slots or 1, max(workload.most_fuel for workload in scenario.workloads)
            share = min(max(largest, ceil_div(server.capacity or 0, slots)), U48_MAX // slots)
            servers[index] = msgspec.structs.replace(server, capacity=slots * share)
    is_same = servers == [scenario.server(index) for index in range(scenario.sellers)]
    return scenario if is_same else msgspec.structs.replace(scenario, servers=tuple(servers))


def _check_rules(scenario: Scenario) -> None:
    """Refuse parameters with which the consortium could not work."""
    consensus = scenario.consensus_params()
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
        raise Refused(detail, field="policy", fix="give its module or class a shorter name")
    if scenario.chain.regions not in {"", NEW_CONTRACT}:
        parse_address(scenario.chain.regions, "chain.regions")
    work = scenario.work_params()
    try:
        check_params(scenario.market_params(), scenario.consortium.nodes)
        if work is not None:
            check_work_params(work)
    except ValueError as error:
        raise Refused(f"scenario: {error}", field="market") from None
