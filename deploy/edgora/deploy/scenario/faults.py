"""Checks a scenario's `chaos.faults` against what a command can inject."""

from collections.abc import Sequence

from edgora.deploy.scenario.tables import PlannedFault
from edgora.wire.errors import Refused


def check_faults(
    faults: Sequence[PlannedFault], nodes: Sequence[int], kinds: Sequence[str], seconds: float, length_key: str
) -> None:
    """Raise Refused unless all faults are of these kinds, hit these nodes, and end within `seconds`."""
    for number, fault in enumerate(faults):
        unknown_nodes = [node for node in (*fault.nodes, *fault.peers) if node not in nodes]
        path = f"chaos.faults[{number}]"
        if unknown_nodes or not fault.nodes:
            problem = f"there is no node {unknown_nodes[0]}" if unknown_nodes else "it names no node"
            raise Refused(f"{path}: {problem}", field=f"{path}.nodes", fix=f"name some of {nodes[0]} to {nodes[-1]}")
        if fault.kind not in kinds:
            fix = f"name one of {', '.join(kinds)}; `edgora chaos` and `edgora experiment` each have their own"
            raise Refused(f"{path}: this command cannot inject {fault.kind}", field=f"{path}.kind", fix=fix)
        if (end_s := round(fault.at_s + fault.for_s, 3)) > seconds:
            raise Refused(
                f"{path} lasts until {end_s:g} s, and all is healed after {seconds:g} s",
                field=f"{path}.for_s",
                fix=f"make it shorter, or {length_key} larger",
            )
