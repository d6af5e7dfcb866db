"""Compares the policy `adaptive` with the others and with the bound, for benchmarks.md. It prints JSON.

Each case is one `edgora experiment` in virtual time, whose folder stays in run/benchmarks/policies.
"""

import json
from pathlib import Path

from edgora.allocator.experiment import sweep

OUT = Path(__file__).parent.parent / "run/benchmarks/policies"
SEEDS = range(1001, 1031)
"""Nobody may try changes of `adaptive` on these."""
POLICIES = ["default", "exact", "deadline", "qlearning", "random", "adaptive", "bound"]
RATE, USUAL_RATE = "workloads.0.arrivals.rate_per_s", 1.05
CASES: dict[str, tuple[str, dict[str, object], tuple[float | None, ...]]] = {
    "short tasks bid more": ("rush", {}, (0.5, 1, 2, 3, 4, 6)),
    "long tasks bid more": ("rush", {"workloads.0.price": [28, 34], "workloads.1.price": [210, 250]}, (0.5, 1, 2, 6)),
    "commute": ("commute", {}, (None,)),
    "mta-50x20": ("mta-50x20", {}, (None,)),
    "paper-mta": ("paper-mta", {}, (None,)),
    "mixed bids": ("rush", {"workloads.0.price": [30, 250], "workloads.1.price": [30, 250]}, (3,)),
    "a slow server": ("rush", {"servers.0.slowdown": 3}, (1,)),
}
"""A scenario, its settings, and the multiples of the rate of short tasks."""


def main() -> None:
    rows = []
    for case, (scenario, settings, loads) in CASES.items():
        for load in loads:
            fixed = settings | ({RATE: round(load * USUAL_RATE, 3)} if load else {})
            folder = OUT / f"{case} {load or 1}".replace(" ", "_")
            found = sweep(scenario, fixed, {"policy": POLICIES}, SEEDS, folder, time="virtual", show=["utility"])
            means = {line.settings["policy"]: line.value.mean for line in found.lines(["utility"])}
            rows.append({"case": case, "load": load, "utility": means})
    print(json.dumps(rows))


if __name__ == "__main__":
    main()
