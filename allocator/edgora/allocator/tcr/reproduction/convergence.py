"""The convergence of DASHF, the paper's algorithm: fig4 shows its two parts, and fig5 its outer iterations (rounds).

Part 1 chooses servers by a semidefinite relaxation. Part 2 chooses resources by a series of convex surrogates.
Both parts maximise V - y C: trust minus the Dinkelbach parameter y times the cost.
"""

import itertools
from collections.abc import Sequence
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
from edgora.allocator.tcr.association import Association, Coefficients, PairResources
from edgora.allocator.tcr.model import Instance
from edgora.allocator.tcr.powers import Powers
from edgora.allocator.tcr.reproduction.methods import run, seeds, sized_instance

__all__ = ["fig4", "fig5"]

MAX_SOLVES = 40
"""The maximum number of surrogates that part 2 solves in fig4."""
PAPER_ITERATIONS = 9
"""The number of iterations within which the paper reports convergence."""


def first_round(inst: Instance) -> tuple[list[tuple[float, float]], Sequence[float]]:
    """Run the first outer iteration of DASHF.

    Return the relaxation's primal and dual V - y C at each solver iteration, and part 2's surrogate after each solve.
    """
    model = inst.model
    y = model.terms(model.baseline()).tcr
    pairs = PairResources.nominal(inst)
    association = Association(inst)
    # The relaxation's value omits a constant: the cost of e0, the users' energy if they offload nothing.
    constant = y * inst.params.w_e * float(Coefficients.of(inst, pairs).e0.sum())
    placed = association.place(y, pairs)
    steps = [(step.primal - constant, step.dual - constant) for step in association.program.trace_iterations()]
    optimised = Powers(inst).optimise(pairs.to_decision(placed.assoc, placed.phi), y, MAX_SOLVES, tol=1e-9)
    return steps, optimised.surrogate


def solves_to_converge(surrogate: Sequence[float]) -> str:
    """Return, as text, the number of solves until the surrogate's relative change is at most 1e-4."""
    converged = np.abs(np.diff(surrogate)) <= 1e-4 * np.abs(surrogate[1:])
    # `converged[0]` belongs to the second solve.
    return str(int(np.argmax(converged)) + 2) if converged.any() else f"not within {MAX_SOLVES}"


def fig4(setting: Setting, note: Note) -> Reproduction:  # noqa: ARG001 - it takes only seconds, so it has no quick mode
    table: Rows = []
    points: Points = []
    iterations = {}
    settled = []  # the iteration from which part 1 stays within 1 % of its result
    stop_counts = {}
    gains = []  # what part 2 still gains after the paper's last iteration
    for n, m in SIZES:
        size = f"{n} x {m}"
        note(f"tcr.fig4: {size}")
        part1, part2 = first_round(sized_instance(n, m))
        table += [("fig4a", f"{n}x{m}", k, *primal_dual) for k, primal_dual in enumerate(part1)]
        table += [("fig4b", f"{n}x{m}", k, value, None) for k, value in enumerate(part2, 1)]
        points += [
            ("part 1: V - yC of the relaxation, by iteration", size, (k, primal)) for k, (primal, _) in enumerate(part1)
        ]
        points += [("part 2: surrogate of V - yC, by solve", size, point) for point in enumerate(part2, 1)]
        iterations[size] = len(part1) - 1
        stop_counts[size] = solves_to_converge(part2)
        settled.append(str(convergence_index([primal for primal, _ in part1])))
        gains.append(f"{part2[-1] - part2[PAPER_ITERATIONS - 1]:.2f}")
    return Reproduction(
        title="How the two parts of DASHF converge",
        how="Seed 0 of three sizes, `delegate`, first round, y of GUCAA; part 1: Clarabel's log; part 2: surrogate "
        "after each solve.",
        columns=("item", "size", "iteration", "primal", "dual"),
        rows=table,
        paragraph=(
            "Part 1 holds but for the last digits: the semidefinite program takes "
            f"{', '.join(map(str, iterations.values()))} interior-point iterations, and is within 1 % after "
            f"{', '.join(settled)}; the paper shows at most 15, with another solver. Part 2 rises in every solve, as "
            "promised, but is not converged within the nine that the paper shows: the surrogate changes by less than "
            f"1e-4 after {', '.join(f'{end} solves at {size}' for size, end in stop_counts.items())}, and has "
            f"{', '.join(gains)} to gain after the ninth. Each solve only moves to the next tangent point, so the "
            "steps shrink geometrically; nothing in the paper's update makes nine enough."
        ),
        figure=plot_lines(points, "", ""),
        printed=(
            Comparison("part 1, iterations", "within 15", ", ".join(f"{size}: {k}" for size, k in iterations.items())),
            Comparison(
                "part 2, solves", "within nine", ", ".join(f"{size}: {end}" for size, end in stop_counts.items())
            ),
        ),
    )


def fig5(setting: Setting, note: Note) -> Reproduction:
    table: Rows = []
    points: Points = []
    counts: dict[str, list[int]] = {}
    converged = 0
    ratios = []  # the TCR after three rounds, as a share of the run's best
    fell = []  # the runs in which TCR fell from one round to the next
    for n, m in SIZES:
        size = f"{n} x {m}"
        counts[size] = []
        for seed in seeds(setting):
            note(f"tcr.fig5: {size}, seed {seed}")
            info: Any = run("dashf", sized_instance(n, m, seed)).found.info
            values = [record["tcr"] for record in info["rounds"]]
            converged += info["converged"]
            counts[size].append(len(values))
            ratios.append(values[:3][-1] / max(values))  # the third round, or the last if there are fewer
            if any(b < a for a, b in itertools.pairwise(values)):
                fell.append(f"{size} seed {seed}")
            table += [("fig5", f"{n}x{m}", seed, k, value) for k, value in enumerate(values, 1)]
            points += [(size, f"seed {seed}", point) for point in enumerate(values, 1)]
    rounds = [k for size_counts in counts.values() for k in size_counts]
    runs = len(rounds)
    within = sum(k <= PAPER_ITERATIONS for k in rounds)
    drops = f"it fell in {len(fell)} of {runs} runs ({'; '.join(fell)})" if fell else f"it fell in none of {runs} runs"
    return Reproduction(
        title="DASHF round by round",
        how=f"Three sizes, {len(seeds(setting))} seeds each, `delegate`, whatif=mixed; TCR of each outer round.",
        columns=("item", "size", "seed", "round", "tcr"),
        rows=table,
        paragraph=(
            f"Holds for most runs: {within} of {runs} end within the paper's nine rounds, {runs - converged} run into "
            "the cap of ten; rounds are "
            + "; ".join(f"{size}: {', '.join(map(str, size_counts))}" for size, size_counts in counts.items())
            + f". Three rounds reach {100 * np.mean(ratios):.2f} % of the final value on average. The rise from round to "
            f"round is not a theorem, since rounding knows nothing of the objective: here {drops}; with "
            "`whatif=nominal` it falls at 30 x 4 seed 0 from 3.0335 to 3.0122. That the loop settles does not mean "
            "that it settles well: see fig6."
        ),
        figure=plot_lines(points, "outer round", "TCR"),
        printed=(Comparison("rounds until flat", "within nine", f"{min(rounds)} to {max(rounds)}"),),
    )
