"""table2: run times by size of our solver `priced` and of the paper's DASHF.

DASHF's semidefinite relaxation (the "lift") has two forms: one small block per user, or one full matrix over all users.
Clarabel and SCS are the conic solvers. In the instance profile `delegate`, each user offloads half of its task or more.
"""

import statistics

from edgora.allocator.conic.lift import Kind
from edgora.allocator.conic.program import ProgramFailed, Solver
from edgora.allocator.reproduce.item import SIZES, Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines
from edgora.allocator.reproduce.verdict import grade, large_matrix_growth, listed
from edgora.allocator.tcr.association import Association, Coefficients, PairResources
from edgora.allocator.tcr.reproduction.methods import COLUMNS, rows, run, seeds, sized_instance, warm_up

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
    times: dict[str, list[float]] = {"dashf": [], "priced": []}  # median CPU seconds, by size
    full_times: dict[int, float] = {}  # of one relaxation, by users
    for n, m in SIZES:
        runs = []
        for seed in seeds(setting):
            note(f"tcr.table2: {n} x {m}, seed {seed}")
            runs.append({name: run(name, sized_instance(n, m, seed)) for name in times})
            table += rows("table2", "delegate", f"{n}x{m}", seed, runs[-1])
        for name, by_size in times.items():
            by_size.append(statistics.median(by_method[name].cpu_s for by_method in runs))
        full, full_s = "left out of a quick run", None
        if not setting.quick or n == 10:
            note(f"tcr.table2: full lift at {n} x {m}")
            full, full_s = time_full_lift((n, m))
            full_times |= {} if full_s is None else {n: full_s}
            # The row is for seed 0. Of the measured columns, only cpu_s is filled.
            table.append(("table2 full", "delegate", f"{n}x{m}", "full", 0, *(None,) * 6, full_s, None))
        at, paper = f"{n} users, {m} servers", f"{PAPER_TIMES_S[n, m]:g} s"
        printed += [
            Comparison(f"{at}: DASHF", paper, f"{times['dashf'][-1]:.2f} s"),
            Comparison(f"{at}: with one large matrix", paper, full),
        ]
        seconds = {
            "the paper (Mosek, their machine)": PAPER_TIMES_S[n, m],
            f"one relaxation in one large matrix, {'SCS' if n == 30 else 'Clarabel'}": full_s,
            "one small matrix for each user": times["dashf"][-1],
            "priced (ours)": times["priced"][-1],
        }
        points += [("", name, (n, time_s)) for name, time_s in seconds.items() if time_s is not None]
    text = {name: listed(f"{time_s:.2f}" for time_s in by_size) for name, by_size in times.items()}
    is_steep, growth = large_matrix_growth(full_times)
    return Reproduction(
        title="Running times by size",
        claim="DASHF's time grows steeply, from 3 s for 10 users to 1,600 s for 30.",
        verdict=grade(
            [[is_steep]],
            "in the paper's form, with one large matrix; we timed one relaxation for 10 and for 20 users, on one network each",
        ),
        how=f"Medians of the CPU time over {len(seeds(setting))} random networks of each size, whose users offload at "
        "least half. The large matrix is timed on network 0 only, and for 30 users with SCS, a quicker and less exact solver.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "The paper's running times come from relaxing all users in one large matrix, and the table has our times "
            f"for that. {growth} One small matrix for each user gives the same value far sooner: a whole run of DASHF then takes "
            f"{text['dashf']} s for 10, 20 and 30 users. Our own solver takes {text['priced']} s."
        ),
        figure=plot_lines(points, "users", "seconds", yscale="log"),
        printed=printed,
    )


def time_full_lift(size: tuple[int, int]) -> tuple[str, float | None]:
    """Time one relaxation of the full lift, a single matrix over all users, on seed 0.

    Return a description and the CPU seconds. The largest size is given to SCS, and the others to Clarabel.
    """
    solver: Solver = "scs" if size[0] == 30 else "clarabel"
    try:
        value, cpu_s = time_relaxation(size, "full", solver)
    except ProgramFailed as error:
        return f"not run to its end: {error.detail} (at most {SCS_LIMIT_S:.0f} s)", None
    blocks_value, _ = time_relaxation(size, "blocks", "clarabel")
    return (
        f"{cpu_s:.3g} s for one relaxation by {solver}; its value is {value:.2f}, with small matrices {blocks_value:.2f}",
        cpu_s,
    )


def time_relaxation(size: tuple[int, int], lift: Kind, solver: Solver) -> tuple[float, float]:
    """Return the value and the CPU seconds of DASHF's first relaxation on seed 0."""
    inst = sized_instance(*size)
    baseline_tcr = inst.model.terms(inst.model.baseline()).tcr
    pairs = PairResources.nominal(inst)
    coefficients = Coefficients.of(inst, pairs)
    limits = {"tolerance": SCS_TOLERANCE, "time_limit_s": SCS_LIMIT_S} if solver == "scs" else {}
    solved = Association(inst, lift).relax(baseline_tcr, coefficients, pairs, solver, **limits)
    return solved.value, solved.cpu_s
