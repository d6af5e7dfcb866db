"""table2: iterations and run times of DAUR by size, and the run time of the paper's full lift.

The full lift is the semidefinite relaxation with a single matrix over all users. FP is the resource step (fractional
programming), and QCQP the association step (a quadratically constrained quadratic program). DAUR, the paper's
algorithm, alternates them. An SDP is one solve of the relaxation, which by default has one small block per user.
"""

from typing import Any

import numpy as np

from edgora.allocator.conic.program import ProgramFailed
from edgora.allocator.dpe import Model
from edgora.allocator.dpe.association import gains, nominal_shares, relaxation
from edgora.allocator.dpe.model import cpu_split
from edgora.allocator.dpe.reproduction.constants import network
from edgora.allocator.dpe.reproduction.methods import COLUMNS, Run, rows, run, warm
from edgora.allocator.reproduce.item import SIZES, Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines
from edgora.allocator.reproduce.verdict import grade, large_matrix_growth, listed

PAPER_TABLE = {
    (10, 2): (3, 21, 0.19, 0.03, 0.22),
    (20, 3): (2, 25, 13.88, 0.10, 13.98),
    (30, 4): (1, 41, 228.78, 0.08, 228.86),
}
"""The paper's values by (users, servers): FP iterations, QCQP iterations, QCQP seconds, FP seconds, total seconds."""

SCS_LIMIT_S = 120.0
"""The time limit in seconds for the largest full lift, which is given only to the first-order solver SCS."""


def summarise_effort(result: Run) -> dict[str, float]:
    """Summarise a run of DAUR: outer iterations, solves of each kind, mean iterations per relaxation, CPU seconds."""
    sdp_solves, fp_solves = (
        [solve for step in result.steps if step["step"] == kind for solve in step["solves"]]
        for kind in ("association", "resources")
    )
    return {
        "first": 100.0 * result.steps[1]["dpe"] / result.dpe,  # what the first round reaches, in percent
        "outer": sum(step["step"] == "association" for step in result.steps),
        "sdps": len(sdp_solves),
        "fps": len(fp_solves),
        "iterations": float(np.mean([solve["iterations"] for solve in sdp_solves])),
        "sdp_s": sum(solve["cpu_s"] for solve in sdp_solves),
        "fp_s": sum(solve["cpu_s"] for solve in fp_solves),
        "cpu_s": result.cpu_s,
    }


def table2(setting: Setting, note: Note) -> Reproduction:
    table: Rows = []
    printed: list[Comparison] = []
    points: Points = []
    seeds = setting.seeds(10)
    times, firsts = [], []  # one entry per size
    full_times: dict[int, float] = {}  # of one relaxation, by users
    for users, servers in SIZES:
        size = f"{users} x {servers}"
        note(f"dpe.table2: blocks at {size}")
        warm(users, servers)  # keeps compilation out of the times
        efforts = []
        for seed in seeds:
            daur = run("daur", network(seed, {"N": users, "M": servers}))
            table += rows("table2", f"{users}x{servers}", seed, {"daur": daur})
            efforts.append(summarise_effort(daur))
        full, full_s = "left out of a quick run", None
        if not setting.quick or users == 10:
            note(f"dpe.table2: full lift at {size}")
            full, full_s = time_full_lift(users, servers)
            table.append(("table2 full", f"{users}x{servers}", "full", 0, None, None, full_s))
            full_times |= {} if full_s is None else {users: full_s}

        fp_rounds, iterations, sdp_s, fp_s, total_s = PAPER_TABLE[users, servers]
        mean = {field: float(np.mean([summary[field] for summary in efforts])) for field in efforts[0]}
        at = f"{users} users, {servers} servers"
        printed += [
            Comparison(f"{at}: programs in a resource step", str(fp_rounds), f"{mean['fps'] / mean['outer']:.1f}"),
            Comparison(f"{at}: solver iterations in a relaxation", str(iterations), f"{mean['iterations']:.0f}"),
            Comparison(
                f"{at}: time for association, resources, all",
                f"{sdp_s:g} s, {fp_s:g} s, {total_s:g} s",
                f"{mean['sdp_s']:.3f} s, {mean['fp_s']:.3f} s, {mean['cpu_s']:.3f} s",
            ),
            Comparison(f"{at}: time for association with one large matrix", f"{sdp_s:g} s", full),
        ]
        seconds = {
            "the paper (Mosek, their machine)": total_s,
            f"one relaxation in one large matrix, {'SCS' if users == 30 else 'Clarabel'}": full_s,
            "one small matrix for each user": mean["cpu_s"],
        }
        points += [("", name, (users, took)) for name, took in seconds.items() if took is not None]
        times.append(f"{mean['cpu_s']:.2f}")
        firsts.append(mean["first"])
    is_steep, growth = large_matrix_growth(full_times)
    is_enough = min(firsts) >= 99.0
    return Reproduction(
        title="Iterations and running times by size",
        claim="One round of DAUR is enough, and its time grows steeply with the size of the network.",
        verdict=grade(
            [[is_enough], [is_steep]],
            ("" if is_enough else f"one round reaches only {min(firsts):.1f} %; ")
            + f"the time {'grows' if is_steep else 'does not grow'} steeply in the paper's form, with one large matrix; "
            "we timed one relaxation for 10 and for 20 users, on one network each",
        ),
        how=f"Means over {len(seeds)} random networks of each size, in CPU time, without compiling the programs. The "
        "large matrix is timed on network 0 only, and for 30 users with SCS, a quicker and less exact solver.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            f"DAUR's first round reaches {min(firsts):.1f} % of its final DPE, at the size where that is least. The "
            "paper's running times come from relaxing all users in one large matrix, and the table has our times for "
            f"that. {growth} One small matrix for each user gives the same value far sooner: a whole run then takes "
            f"{listed(times)} s for 10, 20 and 30 users. How many programs a resource step solves depends on when it "
            "stops, and our copy of the paper does not give that threshold."
        ),
        figure=plot_lines(points, "users", "CPU time, s", yscale="log"),
        printed=printed,
    )


def time_full_lift(users: int, servers: int) -> tuple[str, float | None]:
    """Time one relaxation of the full lift on network 0. Return a description and the CPU seconds."""
    model = network(0, {"N": users, "M": servers})
    solver = "scs" if users == 30 else "clarabel"
    try:
        value, cpu_s = time_relaxation(model, solver)
    except ProgramFailed as error:
        return f"not run to its end: {error.detail}, after at most {SCS_LIMIT_S:.0f} s", None
    blocks_value, _ = time_relaxation(model, "clarabel", full=False)
    return (
        f"{cpu_s:.3g} s for one relaxation by {solver}; its value is {value:.3f}, with small matrices {blocks_value:.3f}",
        cpu_s,
    )


def time_relaxation(model: Model, solver: Any, *, full: bool = True) -> tuple[float, float]:
    """Return the value and the CPU seconds of DAUR's first relaxation. SCS runs with a tolerance of 1e-4."""
    inst = model.instance
    program = relaxation(inst.N, inst.M, inst.phi_min, inst.phi_max, "full" if full else "blocks", False)
    shares = nominal_shares(model, inst.p_max, cpu_split(model, "half"))
    # The objective's coefficients at DAUR's start: the greedy association, with half of each user's data offloaded.
    pair_gains = gains(model, model.gucaa(), np.full(inst.N, 0.5), shares, "user")
    limits = (1e-4, SCS_LIMIT_S) if solver == "scs" else ()  # tolerance and time limit
    solved, _, value = program.solve(pair_gains, shares, model, None, solver, *limits)  # None: no penalty on the rank
    return value, solved.cpu_s
