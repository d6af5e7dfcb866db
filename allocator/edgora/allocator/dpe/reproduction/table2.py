"""table2: iterations and run times of DAUR by size, and the run time of the paper's full lift.

The full lift is the semidefinite relaxation with a single matrix over all users. FP is the resource step (fractional
programming), and QCQP the association step (a quadratically constrained quadratic program). DAUR, the paper's
algorithm, alternates them. An SDP is one solve of the relaxation, which by default has one small block per user.
"""

from typing import Any

import numpy as np

from edgora.allocator.conic.program import ProgramFailed
from edgora.allocator.dpe import Model, draw
from edgora.allocator.dpe.association import gains, nominal_shares, relaxation
from edgora.allocator.dpe.reproduction.methods import COLUMNS, Run, rows, run, run_optimum, warm
from edgora.allocator.reproduce.item import SIZES, Comparison, Note, Points, Reproduction, Rows, Setting, plot_lines

__all__ = ["table2"]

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
    # Formatted for the text, one entry per size: the number of networks, DAUR's seconds, and its gap in percent.
    networks = []
    times = []
    gaps = []
    outer = 0.0  # DAUR's mean number of outer rounds; the text quotes that of the last size
    for users, servers in SIZES:
        size = f"{users} x {servers}"
        note(f"dpe.table2: blocks at {size}")
        warm(users, servers)  # keeps compilation out of the times
        efforts, size_gaps = [], []
        for seed in setting.seeds(20 if users == 10 else 10):
            model = draw(seed, {"N": users, "M": servers}).model
            daur = run("daur", model)
            best = run_optimum(model)
            table += rows("table2", f"{users}x{servers}", seed, {"daur": daur, "optimum": best})
            efforts.append(summarise_effort(daur))
            size_gaps.append(daur.percent_below(best))
        full, full_s = "not run: quick", None
        if not setting.quick or users == 10:
            note(f"dpe.table2: full lift at {size}")
            full, full_s = time_full_lift(users, servers)
            table.append(("table2 full", f"{users}x{servers}", "full", 0, None, None, full_s))

        fp_rounds, iterations, sdp_s, fp_s, total_s = PAPER_TABLE[users, servers]
        mean = {field: float(np.mean([summary[field] for summary in efforts])) for field in efforts[0]}
        outer = mean["outer"]
        printed += [
            Comparison(
                f"{size}: FP rounds",
                str(fp_rounds),
                f"{mean['fps'] / outer:.1f} an outer round, {outer:.1f} outer rounds",
            ),
            Comparison(
                f"{size}: QCQP iterations",
                str(iterations),
                f"{mean['iterations']:.0f} a relaxation, {mean['sdps'] / outer:.1f} relaxations an outer round",
            ),
            Comparison(
                f"{size}: QCQP, FP, total",
                f"{sdp_s:g} s, {fp_s:g} s, {total_s:g} s",
                f"{mean['sdp_s']:.3f} s, {mean['fp_s']:.3f} s, {mean['cpu_s']:.3f} s",
            ),
            Comparison(f"{size}: full lift", "as above", full),
        ]
        seconds = {
            "printed (Mosek, their machine)": total_s,
            "full lift (see table)": full_s,
            "one block a user": mean["cpu_s"],
        }
        points += [("", name, (size, took)) for name, took in seconds.items() if took is not None]
        networks.append(str(len(efforts)))
        times.append(f"{mean['cpu_s']:.2f}")
        gaps.append(f"{np.mean(size_gaps):.2f}")
    return Reproduction(
        title="Iterations and times by size",
        how=f"Blocks: {', '.join(networks)} networks by size, CPU time, programs compiled before, Clarabel. "
        "Full lift: network 0 only.",
        columns=COLUMNS,
        rows=table,
        paragraph=(
            "The paper's times are those of its lift, not of its algorithm. S of order N + N M + 1 makes the QCQP grow "
            "a thousandfold from 10 to 30 users; one block of order M + 2 a user is the same relaxation with the same "
            f"value, and whole runs take {', '.join(times)} s, with {outer:.1f} outer rounds instead of one. Our full "
            f"lift shows the same growth. FP time hardly grows, as printed. DAUR's server part stays {', '.join(gaps)} "
            "% below the optimum, which our own solver proves in less time than DAUR takes. The paper's falling number "
            "of FP rounds (3, 2, 1) does not appear: ours rises with the size, to the cap of twelve in part of the "
            "runs."
        ),
        figure=plot_lines(points, "users x servers", "CPU time, s", yscale="log"),
        printed=printed,
    )


def time_full_lift(users: int, servers: int) -> tuple[str, float | None]:
    """Time the full lift on network 0. Return a description and the CPU seconds."""
    model = draw(0, {"N": users, "M": servers}).model
    if users == 10:  # only the smallest size runs all of DAUR; the others solve one relaxation
        run("aauco", model, lift="full", rank="drop")  # DAUR's first step, run only to compile the program
        daur = run("daur", model, lift="full")
        relaxations = summarise_effort(daur)["sdps"]
        return f"whole run {daur.cpu_s:.2f} s, {relaxations} relaxations; DPE {daur.dpe:.2f}", daur.cpu_s
    solver = "clarabel" if users == 20 else "scs"
    try:
        value, cpu_s = time_relaxation(model, solver)
    except ProgramFailed as error:
        return f"not run to its end: {error.detail}, after at most {SCS_LIMIT_S:.0f} s", None
    blocks_value, _ = time_relaxation(model, "clarabel", full=False)
    return f"one relaxation by {solver} {cpu_s:.2f} s, value {value:.4f}; blocks {blocks_value:.4f}", cpu_s


def time_relaxation(model: Model, solver: Any, *, full: bool = True) -> tuple[float, float]:
    """Return the value and the CPU seconds of DAUR's first relaxation. SCS runs with a tolerance of 1e-4."""
    inst = model.instance
    program = relaxation(inst.N, inst.M, inst.phi_min, inst.phi_max, "full" if full else "blocks", False)
    shares = nominal_shares(model, inst.p_max, model.gamma0)
    # The objective's coefficients at DAUR's start: the greedy association, with half of each user's data offloaded.
    pair_gains = gains(model, model.gucaa(), np.full(inst.N, 0.5), shares, "user")
    limits = (1e-4, SCS_LIMIT_S) if solver == "scs" else ()  # tolerance and time limit
    solved, _, value = program.solve(pair_gains, shares, model, None, solver, *limits)  # None: no penalty on the rank
    return value, solved.cpu_s
