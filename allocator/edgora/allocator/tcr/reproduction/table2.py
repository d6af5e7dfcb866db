"""table2: run times by size of our solver `priced` and of the paper's DASHF.

DASHF's semidefinite relaxation (the "lift") has two forms: one small block per user, or one full matrix over all users.
Clarabel and SCS are the conic solvers. In the instance profile `delegate`, each user offloads half of its task or more.
"""

import statistics

import numpy as np

from edgora.allocator.conic.lift import Kind
from edgora.allocator.conic.program import ProgramFailed, Solver
from edgora.allocator.goals.growth import log_log_slope
from edgora.allocator.reproduce.item import SIZES, Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines
from edgora.allocator.tcr.association import Association, Coefficients, PairResources
from edgora.allocator.tcr.reproduction.methods import COLUMNS, rows, run, seeds, sized_instance, warm_up

__all__ = ["table2"]

PAPER_TIMES_S = {(10, 2): 3.07, (20, 3): 26.94, (30, 4): 1600.09}
"""The paper's run times in seconds by (users, servers), measured with MOSEK on the authors' machine."""
SCS_LIMIT_S = 120.0
"""The time limit of SCS for the largest full lift, in seconds."""
SCS_TOLERANCE = 1e-4


def table2(setting: Setting, note: Note) -> Reproduction:
    warm_up()
    table: Rows = []
    printed: list[Comparison] = []  # the times printed in the paper, next to ours
    points: Points = []
    cpu: dict[str, dict[tuple[int, int], float]] = {"dashf": {}, "priced": {}}
    full: dict[str, str] = {}  # a description of the full lift's run, by size
    gains = []  # by how much `priced` beats DASHF in the objective, the trust-cost ratio (TCR)
    for n, m in SIZES:
        size = f"{n} x {m}"
        runs = []
        for seed in seeds(setting):
            note(f"tcr.table2: {size}, seed {seed}")
            runs.append({name: run(name, sized_instance(n, m, seed)) for name in cpu})
            gains.append(runs[-1]["priced"].tcr / runs[-1]["dashf"].tcr - 1)
            table += rows("table2", "delegate", f"{n}x{m}", seed, runs[-1])
        full[size], full_s = "not run: quick", None
        if not setting.quick or n == 10:
            note(f"tcr.table2: full lift at {size}")
            full[size], full_s = time_full_lift((n, m))
            # The row is for seed 0. Of the measured columns, only cpu_s is filled.
            table.append(("table2 full", "delegate", f"{n}x{m}", "full", 0, *(None,) * 6, full_s, None))
        timings = []
        for name, by_size in cpu.items():
            by_size[n, m] = statistics.median(by_method[name].cpu_s for by_method in runs)
            wall_s = statistics.median(by_method[name].wall_s for by_method in runs)
            timings.append(f"{name} {by_size[n, m]:.2f} s CPU ({wall_s:.2f} s wall)")
        printed.append(Comparison(size, f"{PAPER_TIMES_S[n, m]:g} s", f"{', '.join(timings)}; full lift: {full[size]}"))
        seconds = {
            "printed (MOSEK, their machine)": PAPER_TIMES_S[n, m],
            "full lift (see table)": full_s,
            "DASHF, one block a user": cpu["dashf"][n, m],
            "priced (ours)": cpu["priced"][n, m],
        }
        points += [("", name, (size, time_s)) for name, time_s in seconds.items() if time_s is not None]
    times = {name: ", ".join(f"{time_s:.2f}" for time_s in by_size.values()) for name, by_size in cpu.items()}
    growth = {
        name: f"{log_log_slope([(n, time_s) for (n, _), time_s in by_size.items()]):.1f}"
        for name, by_size in {**cpu, "paper": PAPER_TIMES_S}.items()
    }
    our_growth = f"dashf {growth['dashf']}, priced {growth['priced']}"
    return Reproduction(
        title="Time by size",
        how=f"{len(seeds(setting))} seeds a size, `delegate`, medians, one thread, Clarabel. Full lift: seed 0 only.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "The printed times are those of the lift, not of the algorithm. One matrix of order N + N M + 1 over all "
            f"users makes them grow with the power {growth['paper']} of the users; one block of order M + 2 a user is "
            f"the same relaxation with the same value, and the whole of DASHF then takes {times['dashf']} s and grows "
            f"with the power {growth['dashf']}. The full lift explodes here as it did there: "
            f"{'; '.join(f'{size}: {text}' for size, text in full.items())}. Our solver takes {times['priced']} s and "
            f"ends {100 * np.mean(gains):.1f} % above DASHF."
        ),
        figure=plot_lines(points, "users x servers", "seconds (ours: CPU)", yscale="log"),
        printed=[*printed, Comparison("growth exponent of users", growth["paper"], our_growth)],
    )


def time_full_lift(size: tuple[int, int]) -> tuple[str, float | None]:
    """Time the full lift, a single matrix over all users, on seed 0. Return a description and the CPU seconds.

    With 10 users, the whole of DASHF is timed. Larger sizes time one relaxation: by Clarabel at 20 users, else by SCS.
    """
    users, _ = size
    inst = sized_instance(*size)
    if users == 10:
        result = run("dashf", inst, lift="full")
        return f"whole run {result.cpu_s:.2f} s, TCR {result.tcr:.4f}", result.cpu_s
    solver: Solver = "clarabel" if users == 20 else "scs"
    try:
        value, cpu_s = time_relaxation(size, "full", solver)
    except ProgramFailed as error:
        return f"not run to its end: {error.detail} (at most {SCS_LIMIT_S:.0f} s)", None
    blocks_value, _ = time_relaxation(size, "blocks", "clarabel")
    return f"one relaxation by {solver} {cpu_s:.1f} s, value {value:.4f} (blocks {blocks_value:.4f})", cpu_s


def time_relaxation(size: tuple[int, int], lift: Kind, solver: Solver) -> tuple[float, float]:
    """Return the value and the CPU seconds of DASHF's first relaxation on seed 0."""
    inst = sized_instance(*size)
    baseline_tcr = inst.model.terms(inst.model.baseline()).tcr
    pairs = PairResources.nominal(inst)
    coefficients = Coefficients.of(inst, pairs)
    limits = {"tolerance": SCS_TOLERANCE, "time_limit_s": SCS_LIMIT_S} if solver == "scs" else {}
    solved = Association(inst, lift).relax(baseline_tcr, coefficients, pairs, solver, **limits)
    return solved.value, solved.cpu_s
