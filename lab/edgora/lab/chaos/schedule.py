"""The fault schedule of a run: generates it from a seed, validates it, and writes the file that replays it."""

import math
import random
import sys
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec
import tomlkit
from msgspec.structs import replace

from edgora.deploy.scenario import PlannedFault, Scenario
from edgora.deploy.scenario.faults import check_faults
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import max_faulty

_FIRST_FAULT_S = 1.0
"""The start time of the first random fault."""
_MIN_FAULT_S = 0.5
"""No random fault starts when less than this is left of the fault phase, which lasts `chaos.seconds`."""
_KIND_WEIGHTS = {"kill": 4, "pause": 3, "cut": 4, "slow": 3, "full_disk": 2, "clock": 2}
"""The relative frequency of each kind among random faults."""
_PROGRAM_KINDS = ("lost_chunk", "wrong_chunk", "full_mid_upload", "kill_mid_run")
"""The faults that only programs notice."""
_LINK_DELAYS_MS = (20, 100, 400)
_CLOCK_OFFSETS_MS = (-10_000, -1_500, 1_500, 10_000)


def with_explicit_faults(scenario: Scenario) -> Scenario:
    """Return the scenario with explicit faults, random ones if it has none. Raises Refused for an invalid fault."""
    chaos = scenario.chaos
    nodes = range(scenario.consortium.nodes)
    if scenario.is_paced:  # a second of a processor would be sold as a quarter of an hour
        chaos = replace(chaos, programs=0)
    if not chaos.faults:
        drawn = [*_draw_faults(scenario), *(_draw_program_faults(scenario) if chaos.programs else ())]
        chaos = replace(chaos, faults=tuple(sorted(drawn, key=lambda fault: fault.at_s)))
    check_faults(chaos.faults, nodes, (*_KIND_WEIGHTS, *_PROGRAM_KINDS), chaos.seconds, "chaos.seconds")
    for number, fault in enumerate(chaos.faults):
        path = f"chaos.faults[{number}]"
        if fault.kind == "full_disk" and sys.platform != "linux":
            raise Refused(f"{path}: full_disk works only on Linux", field=f"{path}.kind", fix="leave it out")
        if fault.kind in _PROGRAM_KINDS and not chaos.programs:
            fix = "set chaos.programs to 1 or more, and leave the servers' speeds out"
            raise Refused(f"{path}: {fault.kind} needs programs, and none run", field=f"{path}.kind", fix=fix)
    return replace(scenario, chaos=replace(chaos, faults=tuple(_with_peers(fault, nodes) for fault in chaos.faults)))


def _with_peers(fault: PlannedFault, nodes: Sequence[int]) -> PlannedFault:
    """Fill in a link fault's missing peers, the far ends of its links: all other nodes, or its own if it hits all."""
    if fault.peers or fault.kind not in {"cut", "slow"}:
        return fault
    return replace(fault, peers=tuple(node for node in nodes if node not in fault.nodes) or fault.nodes)


def _draw_faults(scenario: Scenario) -> Iterable[PlannedFault]:
    """Generate random faults. 10 % hit all nodes, 15 % hit f + 1, and 75 % at most the f that PBFT tolerates.

    A fault lasts 0.3 to 1.5 times `chaos.every_s`, and the next one starts 0.5 to 1.5 times `chaos.every_s` after
    its start. 40 % of the cuts are one-way.
    """
    rng = random.Random(f"chaos {scenario.seed}")
    count = scenario.consortium.nodes
    chaos = scenario.chaos
    kinds = {kind: weight for kind, weight in _KIND_WEIGHTS.items() if kind != "full_disk" or sys.platform == "linux"}
    at_s = _FIRST_FAULT_S
    while at_s + _MIN_FAULT_S <= chaos.seconds:
        left_s = math.floor(10 * (chaos.seconds - at_s)) / 10  # rounded down to 0.1 s
        for_s = min(round(chaos.every_s * rng.uniform(0.3, 1.5), 1), left_s)
        kind = rng.choices(list(kinds), list(kinds.values()))[0]
        roll = rng.random()
        if roll < 0.1:
            victim_count = count
        elif roll < 0.25:
            victim_count = min(count, max_faulty(count) + 1)
        else:
            victim_count = rng.randint(1, max_faulty(count))
        nodes = tuple(sorted(rng.sample(range(count), victim_count)))
        fault = PlannedFault(at_s=round(at_s, 1), for_s=for_s, kind=kind, nodes=nodes)  # type: ignore[arg-type]
        others = [node for node in range(count) if node not in nodes]
        match kind:
            case "cut":
                peers = rng.sample(others, rng.randint(1, len(others))) if others else ()
                fault = replace(fault, peers=tuple(sorted(peers)), one_way=rng.random() < 0.4)
            case "slow":
                fault = replace(fault, ms=rng.choice(_LINK_DELAYS_MS))
            case "clock":
                fault = replace(fault, ms=rng.choice(_CLOCK_OFFSETS_MS))
        yield fault
        at_s = round(at_s + chaos.every_s * rng.uniform(0.5, 1.5), 1)


def _draw_program_faults(scenario: Scenario) -> Iterable[PlannedFault]:
    """Generate faults that only programs notice: half as many as the others, and twice as long, as programs are rare."""
    rng = random.Random(f"chaos programs {scenario.seed}")
    nodes, chaos = tuple(range(scenario.consortium.nodes)), scenario.chaos
    at_s = round(chaos.every_s * rng.uniform(0.5, 1.5), 1)
    while at_s + _MIN_FAULT_S <= chaos.seconds:
        for_s = min(round(chaos.every_s * rng.uniform(0.6, 3), 1), math.floor(10 * (chaos.seconds - at_s)) / 10)
        kind = rng.choice(_PROGRAM_KINDS)
        victims = nodes if kind == "kill_mid_run" else rng.sample(nodes, rng.randint(1, max_faulty(len(nodes)) + 1))
        # `kind` is one of the literal kinds, which mypy sees as str.
        yield PlannedFault(at_s=at_s, for_s=for_s, kind=kind, nodes=tuple(sorted(victims)))  # type: ignore[arg-type]
        at_s = round(at_s + for_s + chaos.every_s * rng.uniform(0.1, 0.5), 1)


def describe_fault(fault: PlannedFault) -> str:
    """Describe a fault in words."""
    noun = "nodes" if len(fault.nodes) > 1 else "node"
    subject = f"{noun} {', '.join(map(str, fault.nodes))}"
    peers = ", ".join(map(str, fault.peers))
    match fault.kind:
        case "kill":
            text = f"{subject} killed"
        case "pause":
            text = f"{subject} paused"
        case "cut":
            text = f"{subject}: nothing {'gets through to' if fault.one_way else 'goes to or comes from'} {peers}"
        case "slow":
            text = f"{subject}: links to {peers} slower by {fault.ms} ms"
        case "full_disk":
            text = f"{subject}: disk full"
        case "clock":
            text = f"{subject}: clock {abs(fault.ms)} ms {'ahead' if fault.ms > 0 else 'behind'}"
        case "lost_chunk":
            text = f"{subject}: a chunk of every file is lost"
        case "wrong_chunk":
            text = f"{subject}: a chunk of every file is served wrong"
        case "full_mid_upload":
            text = f"{subject}: disk full in the middle of every upload"
        case "kill_mid_run":
            text = f"{subject} killed while running a program"
        case lie:
            text = f"{subject}: {lie}"
    return f"{text}, for {fault.for_s:g} s"


def replay_toml(scenario: Scenario) -> str:
    """Return the scenario as TOML text, without the values that equal their defaults."""
    return "# Repeats this run: edgora chaos --scenario FILE\n" + tomlkit.dumps(_without_defaults(scenario.public()))


def _without_defaults(value: object) -> Any:
    """Convert structs to dicts, recursively, and omit the fields that have their default value."""
    if isinstance(value, tuple):
        return [_without_defaults(inner) for inner in value]
    if not isinstance(value, msgspec.Struct):
        return value
    table = {}
    for field in msgspec.structs.fields(value):
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        if getattr(value, field.name) != default:
            table[field.name] = _without_defaults(getattr(value, field.name))
    return table
