"""The faults of a run: drawn from a seed, checked, and written as the file that repeats them."""

import math
import random
import sys
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec
import tomlkit
from msgspec.structs import replace

from edgora.deploy.scenario import PlannedFault, Scenario
from edgora.wire.errors import Refused
from edgora.wire.ledger import faulty

__all__ = ["planned", "told", "written"]

_FIRST_S = 1.0
_LEAST_S = 0.5
_ONE = {"kill": 4, "pause": 3, "cut": 4, "slow": 3, "full_disk": 2, "clock": 2}
"""How often each kind comes."""


def planned(scenario: Scenario) -> Scenario:
    """The scenario with all its faults named. Raises Refused for one that cannot happen."""
    chaos, nodes = scenario.chaos, range(scenario.consortium.nodes)
    if not chaos.faults:
        chaos = replace(chaos, faults=tuple(_draw(scenario)))
    for number, fault in enumerate(chaos.faults):
        strangers = [node for node in (*fault.nodes, *fault.peers) if node not in nodes]
        path = f"chaos.faults[{number}]"
        if strangers or not fault.nodes:
            said = f"there is no node {strangers[0]}" if strangers else "it names no node"
            raise Refused(f"{path}: {said}", field=f"{path}.nodes", fix=f"name some of 0 to {nodes[-1]}")
        if fault.kind == "full_disk" and sys.platform != "linux":
            said = "only Linux can take room from a running process"
            raise Refused(f"{path}: {said}", field=f"{path}.kind", fix="leave it out")
        end_s = round(fault.at_s + fault.for_s, 3)
        if end_s > chaos.seconds:
            raise Refused(
                f"{path} lasts until {end_s:g} s, and all is healed after {chaos.seconds:g} s",
                field=f"{path}.for_s",
                fix="make it shorter, or chaos.seconds larger",
            )
    return replace(scenario, chaos=replace(chaos, faults=tuple(_with_peers(fault, nodes) for fault in chaos.faults)))


def _with_peers(fault: PlannedFault, nodes: Sequence[int]) -> PlannedFault:
    if fault.peers or fault.kind not in {"cut", "slow"}:
        return fault
    return replace(fault, peers=tuple(node for node in nodes if node not in fault.nodes) or fault.nodes)


def _draw(scenario: Scenario) -> Iterable[PlannedFault]:
    """Mostly as many nodes at a time as the others can do without; now and then more, or all."""
    draw, count, chaos = random.Random(f"chaos {scenario.seed}"), scenario.consortium.nodes, scenario.chaos
    kinds = {kind: often for kind, often in _ONE.items() if kind != "full_disk" or sys.platform == "linux"}
    at = _FIRST_S
    while at + _LEAST_S <= chaos.seconds:
        left_s = math.floor(10 * (chaos.seconds - at)) / 10
        for_s = min(round(chaos.every_s * draw.uniform(0.3, 1.5), 1), left_s)
        kind = draw.choices(list(kinds), list(kinds.values()))[0]
        luck = draw.random()
        many = count if luck < 0.1 else min(count, faulty(count) + 1) if luck < 0.25 else draw.randint(1, faulty(count))
        nodes = tuple(sorted(draw.sample(range(count), many)))
        fault = PlannedFault(at_s=round(at, 1), for_s=for_s, kind=kind, nodes=nodes)  # type: ignore[arg-type]
        others = [node for node in range(count) if node not in nodes]
        match kind:
            case "cut":
                peers = draw.sample(others, draw.randint(1, len(others))) if others else ()
                fault = replace(fault, peers=tuple(sorted(peers)), one_way=draw.random() < 0.4)
            case "slow":
                fault = replace(fault, ms=draw.choice((20, 100, 400)))
            case "clock":
                fault = replace(fault, ms=draw.choice((-10_000, -1_500, 1_500, 10_000)))
        yield fault
        at = round(at + chaos.every_s * draw.uniform(0.5, 1.5), 1)


def told(fault: PlannedFault) -> str:
    """A fault in words."""
    who = f"node{'s' * (len(fault.nodes) > 1)} {', '.join(map(str, fault.nodes))}"
    others = ", ".join(map(str, fault.peers))
    match fault.kind:
        case "kill":
            said = f"{who} killed"
        case "pause":
            said = f"{who} paused"
        case "cut":
            said = f"{who}: nothing {'gets through to' if fault.one_way else 'goes to or comes from'} {others}"
        case "slow":
            said = f"{who}: links to {others} slower by {fault.ms} ms"
        case "full_disk":
            said = f"{who}: disk full"
        case "clock":
            said = f"{who}: clock {abs(fault.ms)} ms {'ahead' if fault.ms > 0 else 'behind'}"
    return f"{said}, for {fault.for_s:g} s"


def written(scenario: Scenario) -> str:
    """The scenario as a TOML file."""
    return "# Repeats this run: edgora chaos --scenario FILE\n" + tomlkit.dumps(_chosen(scenario))


def _chosen(value: object) -> Any:
    """The value without those fields, at any depth, that have their default."""
    if isinstance(value, tuple):
        return [_chosen(inner) for inner in value]
    if not isinstance(value, msgspec.Struct):
        return value
    found = {}
    for field in msgspec.structs.fields(value):
        usual = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        if getattr(value, field.name) != usual:
            found[field.name] = _chosen(getattr(value, field.name))
    return found
