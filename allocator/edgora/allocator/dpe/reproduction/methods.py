"""Who is compared in the DPE figures, how a run is timed, and how means are shown.

CPU seconds are those of this process, with the convex programs of the size compiled before (`warm`): a compilation is
paid once for a size, not once for a network. AAUCO is the first step of DAUR, so its value and time are read off
DAUR's own record.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from edgora.allocator.dpe import Decision, Model, draw
from edgora.allocator.dpe.problem import DPE
from edgora.allocator.goals.measured import timed
from edgora.allocator.reproduce.item import COLORS, SIZES, Cell, Spread, figure, spread  # released here
from edgora.allocator.solvers import Found, Search

__all__ = [
    "COLORS",
    "COLUMNS",
    "LABELS",
    "METHODS",
    "PAPER",
    "SIZES",
    "Run",
    "Spread",
    "compare",
    "figure",
    "ours",
    "rows",
    "run",
    "spread",
    "warm",
]

COLUMNS = ("item", "x", "method", "seed", "dpe", "server_part", "cpu_s")

METHODS = ("rucaa", "gucaa", "aauco", "gucro", "daur", "optimum")
LABELS: Mapping[str, str] = {name: name if name == "optimum" else name.upper() for name in METHODS}
PAPER: Mapping[str, float] = {"rucaa": 80.78, "gucaa": 80.38, "aauco": 83.25, "gucro": 84.82, "daur": 87.87}
"""DPE as printed for one random network of 10 users and 2 servers."""


@dataclass(frozen=True, slots=True)
class Run:
    """One method on one network."""

    dpe: float
    server_part: float
    cpu_s: float
    found: Found

    @property
    def steps(self) -> Any:
        """What DAUR or AAUCO did, one record a step."""
        return self.found.info["steps"]

    def below(self, best: "Run") -> float:
        """How far the server part is below the best one, %."""
        return 100.0 * (best.server_part - self.server_part) / best.server_part


def run(name: str, model: Model, **settings: object) -> Run:
    """Run a solver by its name and options; its decision is audited and valued here."""
    found, cpu_s = timed(DPE.solver(name, settings).solve, model, Search())
    plan: Decision = found.plan
    audit = model.audit(plan)
    assert audit.feasible, audit.violations
    return Run(model.dpe(plan), model.server_part(plan), cpu_s, found)


def warm(users: int, servers: int, **settings: object) -> None:
    """Compile the convex programs of a size, and whatever else the first run does once."""
    model = draw(0, {"N": users, "M": servers}).model
    run("daur", model, outer=1, dc_rounds=1, fp_iters=1, **settings)
    run("gucro", model)
    ours(model)


def compare(model: Model) -> dict[str, Run]:
    """Every method on one network; the optimum is enumerated up to 12 users, proven by `priced` beyond."""
    found = {name: ours(model) if name == "optimum" else run(name, model) for name in METHODS if name != "aauco"}
    first = found["daur"].steps[0]
    aauco = Run(first["dpe"], first["dpe"] - model.user_part, first["cpu_s"], found["daur"].found)
    return {name: found.get(name, aauco) for name in METHODS}


def ours(model: Model) -> Run:
    return run("exact" if model.instance.N <= 12 else "priced", model)


def rows(item: str, x: Cell, seed: int, runs: Mapping[str, Run]) -> Iterator[tuple[Cell, ...]]:
    """Lines of the CSV."""
    for method, made in runs.items():
        yield item, x, method, seed, made.dpe, made.server_part, made.cpu_s
