"""The methods that the DPE figures compare, and helpers to run, time and tabulate them.

DPE is the objective, data processing efficiency: a constant user part plus a server part. A network is a drawn
instance. DAUR is the paper's algorithm. RUCAA, GUCAA and GUCRO are its baselines: a random or a greedy association with
equal resource shares, and the greedy one with optimised resources. AAUCO is the first step of DAUR, which
leaves the users at full speed.

A run's CPU time excludes compiling the convex programs. `warm` does that beforehand, because it is needed once per
size, not once per network.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from edgora.allocator.dpe import Decision, Model, draw
from edgora.allocator.dpe.problem import DPE
from edgora.allocator.goals.measured import cpu_timed
from edgora.allocator.reproduce.item import Cell
from edgora.allocator.solvers import Found, Search

COLUMNS = ("item", "x", "method", "seed", "dpe", "server_part", "cpu_s")
"""The columns of the CSV tables. `item` names the figure or table, and `x` is the value on the horizontal axis."""

METHODS = ("rucaa", "gucaa", "aauco", "gucro", "daur", "optimum")
LABELS: Mapping[str, str] = {name: name if name == "optimum" else name.upper() for name in METHODS}
PAPER: Mapping[str, float] = {"rucaa": 80.78, "gucaa": 80.38, "aauco": 83.25, "gucro": 84.82, "daur": 87.87}
"""The DPE that the paper reports for one random network of 10 users and 2 servers."""
SPLITS: Mapping[str, str] = {"half": "clock split in half", "gamma0": "clock split for the least delay"}
"""The two readings of the paper's Lemma 4, by their value of the option `gamma`."""


@dataclass(frozen=True, slots=True)
class Run:
    """One method on one network."""

    dpe: float
    server_part: float
    cpu_s: float
    found: Found

    @property
    def steps(self) -> Any:
        """The record of each step of DAUR or AAUCO."""
        return self.found.info["steps"]

    def percent_below(self, best: "Run") -> float:
        """Return the percentage by which this run's server part is below that of `best`."""
        return 100.0 * (best.server_part - self.server_part) / best.server_part


def run(name: str, model: Model, **settings: object) -> Run:
    """Run and time the solver `name`, then check its decision against the constraints and evaluate it."""
    found, cpu_s = cpu_timed(DPE.solver(name, settings).solve, model, Search())
    plan: Decision = found.plan
    audit = model.audit(plan)
    assert audit.feasible, audit.violations
    return Run(model.dpe(plan), model.server_part(plan), cpu_s, found)


def warm(users: int, servers: int) -> None:
    """Compile the convex programs for one size, and trigger all other one-time initialisation."""
    model = draw(0, {"N": users, "M": servers}).model
    run("daur", model, outer=1, dc_rounds=1, fp_iters=1)
    run_optimum(model)


def compare(model: Model) -> dict[str, Run]:
    """Run every method on one network. The optimum comes from `exact` up to 12 users, and from `priced` above that."""
    return {**compare_papers(model, "half"), "optimum": run_optimum(model)}


def compare_papers(model: Model, gamma: str) -> dict[str, Run]:
    """Run the paper's five methods on one network, all with the CPU split `gamma`."""
    return {name: run(name, model, gamma=gamma) for name in PAPER}


def run_optimum(model: Model) -> Run:
    return run("exact" if model.instance.N <= 12 else "priced", model)


def rows(item: str, x: Cell, seed: int, runs: Mapping[str, Run]) -> Iterator[tuple[Cell, ...]]:
    """Yield one CSV row per method."""
    for method, result in runs.items():
        yield item, x, method, seed, result.dpe, result.server_part, result.cpu_s
