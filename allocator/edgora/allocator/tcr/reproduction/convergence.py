"""The convergence of DASHF, the paper's algorithm: fig4 shows its two parts, and fig5 its outer iterations (rounds).

Part 1 chooses servers by a semidefinite relaxation. Part 2 chooses resources by a series of convex surrogates.
Both parts maximise V - y C: trust minus the Dinkelbach parameter y times the cost.
"""

from collections.abc import Sequence
from itertools import product
from typing import Any

import numpy as np

from edgora.allocator.reproduce.item import (
    SIZES,
    Comparison,
    Note,
    Points,
    Reproduction,
    Rows,
    Setting,
    convergence_index,
    plot_lines,
)
from edgora.allocator.reproduce.verdict import judge, listed
from edgora.allocator.tcr.association import Association, Coefficients, PairResources
from edgora.allocator.tcr.model import Instance
from edgora.allocator.tcr.powers import Powers
from edgora.allocator.tcr.reproduction.methods import run, seeds, sized_instance

MAX_SOLVES = 40
"""The maximum number of surrogates that part 2 solves in fig4."""
PAPER_ITERATIONS = 9
"""The number of iterations within which the paper reports convergence."""


def first_round(inst: Instance) -> tuple[list[tuple[float, float]], list[tuple[float, float]], Sequence[float]]:
    """Run the first outer iteration of DASHF.

    Return the primal and dual objective at each solver iteration of the relaxation, the same of part 2's first
    surrogate, and the value of each surrogate.
    """
    model = inst.model
    y = model.terms(model.baseline()).tcr
    pairs = PairResources.nominal(inst)
    association = Association(inst)
    # The relaxation's value omits a constant: the cost of e0, the users' energy if they offload nothing.
    constant = y * inst.params.w_e * float(Coefficients.of(inst, pairs).e0.sum())
    placed = association.place(y, pairs)
    steps = [(step.primal - constant, step.dual - constant) for step in association.program.trace_iterations()]
    powers, start = Powers(inst), pairs.to_decision(placed.assoc, placed.phi)
    powers.optimise(start, y, 1, tol=1e-9)  # leaves the first surrogate's parameters in the program
    first_surrogate = [(step.primal, step.dual) for step in powers.program.trace_iterations()]
    return steps, first_surrogate, powers.optimise(start, y, MAX_SOLVES, tol=1e-9).surrogate


def solves_to_converge(surrogate: Sequence[float]) -> str:
    """Return, as text, the number of solves until the surrogate's relative change is at most 1e-4."""
    converged = np.abs(np.diff(surrogate)) <= 1e-4 * np.abs(surrogate[1:])
    # `converged[0]` belongs to the second solve.
    return str(int(np.argmax(converged)) + 2) if converged.any() else f"not within {MAX_SOLVES}"


def fig4(setting: Setting, note: Note) -> Reproduction:
    table: Rows = []
    points: Points = []
    # By part and size, each network's iteration from which it stays within 1 % of its result.
    settled: dict[int, dict[str, list[int]]] = {1: {}, 2: {}}
    solves = []
    for (n, m), seed in product(SIZES[: 1 if setting.quick else 3], seeds(setting)):
        size = f"{n} x {m}"
        note(f"tcr.fig4: {size}, seed {seed}")
        *traces, surrogates = first_round(sized_instance(n, m, seed))
        for part, trace in enumerate(traces, 1):
            table += [(f"part {part}", f"{n}x{m}", k, *primal_dual, seed) for k, primal_dual in enumerate(trace)]
            primal = [value for value, _ in trace]
            settled[part].setdefault(size, []).append(convergence_index(primal))
            if seed == 0:  # the first iterates are far from the optimum and would distort the axis
                points += [(f"part {part}: objective by iteration", size, point) for point in enumerate(primal[2:], 2)]
        table += [("part 2 repeated", f"{n}x{m}", k, value, None, seed) for k, value in enumerate(surrogates, 1)]
        if seed == 0:
            points += [("part 2 repeated: objective by program", size, point) for point in enumerate(surrogates, 1)]
            solves.append(solves_to_converge(surrogates))
    most = {part: [max(ks) for ks in by_size.values()] for part, by_size in settled.items()}
    limits = {1: 15, 2: PAPER_ITERATIONS}
    return Reproduction(
        title="How the two parts of DASHF converge",
        claim="The solver converges within 15 iterations in part 1, and within nine in part 2.",
        verdict="not testable: the paper counts the iterations of another solver",
        how=f"The first round of DASHF on {len(seeds(setting))} random networks each of 10, 20 and 30 users, who offload "
        "at least half. The plots show network 0.",
        columns=("item", "size", "iteration", "primal", "dual", "seed"),
        rows=table,
        paragraph=(
            "Part 1 of DASHF assigns users to servers, and part 2 divides the resources. Each hands a convex program to "
            "a solver, and the paper plots that solver's estimates of the objective. It uses Mosek, and we use "
            f"Clarabel. Part 1 comes within 1 % of its result after at most {listed(most[1])} iterations, by size, and part 2 "
            f"after at most {listed(most[2])}. Part 2 also repeats its program until the result settles. If the paper's nine "
            "iterations count those repetitions instead, we need more: the last panel shows them, and the table counts them."
        ),
        figure=plot_lines(points, "", ""),
        printed=(
            *(
                Comparison(f"part {part}, most solver iterations, by size", f"within {limits[part]}", listed(ks))
                for part, ks in most.items()
            ),
            Comparison("part 2, programs until the change is below 0.01 %, on network 0", "no number", listed(solves)),
        ),
    )


def fig5(setting: Setting, note: Note) -> Reproduction:
    table: Rows = []
    points: Points = []
    rounds, settled = [], []  # for each run, its rounds, and the one from which it stays within 1 % of its result
    for (n, m), seed in product(SIZES, seeds(setting)):
        size = f"{n} x {m}"
        note(f"tcr.fig5: {size}, seed {seed}")
        info: Any = run("dashf", sized_instance(n, m, seed)).found.info
        values = [record["tcr"] for record in info["rounds"]]
        rounds.append(len(values))
        settled.append(convergence_index(values) + 1)
        table += [("fig5", f"{n}x{m}", seed, k, value) for k, value in enumerate(values, 1)]
        points += [(f"{n} users, {m} servers", f"seed {seed}", point) for point in enumerate(values, 1)]
    return Reproduction(
        title="DASHF round by round",
        claim="DASHF converges within nine rounds.",
        verdict=judge({f"it needs up to {max(settled)} rounds": max(settled) <= PAPER_ITERATIONS}),
        how=f"{len(seeds(setting))} random networks of each size, whose users offload at least half.",
        columns=("item", "size", "seed", "round", "tcr"),
        rows=table,
        paragraph=(
            f"A round of DASHF runs both of its parts once. All {len(rounds)} runs are within 1 % of their final TCR "
            f"from round {max(settled)} on. Our DASHF goes on until a round changes TCR by less than 0.01 %, or for ten "
            f"rounds, and so takes {min(rounds)} to {max(rounds)} rounds."
        ),
        figure=plot_lines(points, "round", "TCR"),
        printed=(Comparison("rounds until within 1 %", "at most nine", f"{min(settled)} to {max(settled)}"),),
    )
