"""The methods that the figures on the trust-cost ratio (TCR) compare, and helpers to run, time and tabulate them.

A run's CPU time includes compiling its convex programs. It excludes imports, which `warm_up` does beforehand. Runs
are cached by instance, because three figures share the default settings.
"""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial

from edgora.allocator.reproduce import item
from edgora.allocator.reproduce.item import Cell, Setting
from edgora.allocator.solvers import Found, Search
from edgora.allocator.tcr import Decision, Instance, draw
from edgora.allocator.tcr.problem import TCR

COLUMNS = ("item", "profile", "x", "method", "seed", "tcr", "T_s", "E_J", "trust", "cost", "bound", "cpu_s", "wall_s")

# DASHF is the paper's algorithm, the four before it are its baselines, and `priced` is our solver.
METHODS = ("rucaa", "gucaa", "aauco", "gucro", "dashf", "priced")
LABELS: Mapping[str, str] = {name: "priced (ours)" if name == "priced" else name.upper() for name in METHODS}
PAPER_ORDER = ("dashf", "gucro", "aauco", "gucaa", "rucaa")
"""The paper's ranking of the methods by TCR, best first."""
PROFILES = ("delegate", "paper")  # variants of the model: a user offloads at least half of its task, or any share
READINGS: Mapping[str, str] = {
    "delegate": "at least half offloaded",
    "paper": "no minimum share",
    "half": "share held at half",
    "kappa": "the capacitance of dpe",
}
"""How the figures name each reading: the two profiles, of which the first is the most likely, and two that only fig6 has."""
Settings = tuple[tuple[str, object], ...]  # the settings of `draw` as (name, value) pairs, which a cache can hash


@dataclass(frozen=True, slots=True)
class Run:
    """The result of one method on one instance. T is the system delay in seconds, E the energy in joules."""

    tcr: float
    T: float
    E: float
    trust: float
    cost: float
    cpu_s: float
    wall_s: float
    found: Found

    @property
    def plan(self) -> Decision:
        decision: Decision = self.found.plan
        return decision


spread = partial(item.spread, digits=(".3g", ".2g"))


@lru_cache(maxsize=1024)
def instance(seed: int, settings: Settings) -> Instance:
    return draw(seed, dict(settings))


def sized_instance(users: int, servers: int, seed: int = 0) -> Instance:
    """Return the instance of this size with the default settings."""
    return instance(seed, (("N", users), ("M", servers)))


def run(name: str, e: Instance, **options: object) -> Run:
    """Run and time the solver `name` on the instance `e`, then check the constraints and evaluate its decision."""
    solver = TCR.solver(name, options)
    wall, cpu = time.perf_counter(), time.process_time()
    found = TCR.search(solver, e, Search())
    wall, cpu = time.perf_counter() - wall, time.process_time() - cpu
    audit = e.model.audit(found.plan)
    assert audit.feasible, audit.violations
    terms = audit.terms
    return Run(terms.tcr, terms.T, terms.E, terms.trust, terms.C, cpu, wall, found)


@lru_cache(maxsize=1024)
def compare(seed: int, settings: Settings) -> Mapping[str, Run]:
    """Run every method on one instance."""
    return {name: run(name, instance(seed, settings)) for name in METHODS}


@lru_cache(maxsize=1024)
def run_with_bound(seed: int, settings: Settings) -> Run:
    """Run `priced` and also compute its proven upper bound."""
    return run("priced", instance(seed, settings), bound=1)


def warm_up() -> None:
    """Import every solver's libraries, by solving a tiny instance."""
    compare(0, (("N", 3), ("M", 2)))


def seeds(setting: Setting) -> range:
    return setting.seeds(full=5, quick=1)


def profiles(setting: Setting) -> tuple[str, ...]:
    return PROFILES[:1] if setting.quick else PROFILES


def rows(item: str, profile: str, x: Cell, seed: int, runs: Mapping[str, Run]) -> Iterator[tuple[Cell, ...]]:
    """Yield one CSV row per method. `item` names the figure or table, and `x` is the point on its x-axis."""
    for name, r in runs.items():
        yield item, profile, x, name, seed, r.tcr, r.T, r.E, r.trust, r.cost, r.found.bound, r.cpu_s, r.wall_s
