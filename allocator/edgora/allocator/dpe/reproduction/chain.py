"""fig4: a diagram of the sequence of problems that DAUR solves, labelled with the functions that solve them.

DAUR is the dpe paper's algorithm. P1 to P3 are the paper's forms of the problem; `dpe.daur` explains their symbols.
In the labels, x is the association of users with servers, and phi is a user's offloaded share.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from edgora.allocator.conic import lift, rank, rounding
from edgora.allocator.dpe import association, daur, fractional
from edgora.allocator.dpe.model import Model
from edgora.allocator.reproduce.item import Comparison, Note, Reproduction, Setting


@dataclass(frozen=True, slots=True)
class Stage:
    """A box of the diagram."""

    name: str
    problem: str
    code: Sequence[Callable[..., Any]]
    """The functions and classes that implement this stage. The box shows their names."""
    x: float
    y: float
    """x and y are the centre of the box, within 0..1 from the lower left."""

    @property
    def names(self) -> list[str]:
        return [f"{c.__module__.removeprefix('edgora.allocator.')}.{c.__qualname__}" for c in self.code]


STAGES = (
    Stage("P1", "max  sum of A/B over users and servers (14)", (Model.dpe,), 0.50, 0.94),
    Stage("P2", "epigraph of every ratio (Lemma 1)", (Model.terms,), 0.50, 0.77),
    Stage(
        "P3",
        "max  sum of alpha (A - beta B),\nalpha = 1/B, beta = A/B (Lemma 2)",
        (daur.Daur.solve, association.gains),
        0.50,
        0.57,
    ),
    Stage("association", "resources held: QCQP in (x, phi)", (association.associate,), 0.26, 0.37),
    Stage(
        "resources",
        "x, phi held: transfer energy\nby its tangent form (Lemma 3)",
        (fractional.allocate, fractional.program),
        0.82,
        0.37,
    ),
    Stage("lift", "S = y y^T, rank dropped: SDP", (lift.Lift, association.relaxation), 0.09, 0.18),
    Stage("rank one", "tr S - lambda_max(S) as a penalty", (rank.alternate,), 0.50, 0.18),
    Stage("rounding", "one server a user", (rounding.hungarian, rounding.rank_one, rounding.nearest), 0.82, 0.18),
)
ARROWS = (
    ("P1", "P2", ""),
    ("P2", "P3", ""),
    ("P3", "association", ""),
    ("association", "resources", "at most three times"),
    ("association", "lift", ""),
    ("lift", "rank one", ""),
    ("rank one", "rounding", ""),
)
"""(from, to, label). An arrow with a label points both ways."""


def fig4(setting: Setting, note: Note) -> Reproduction:  # noqa: ARG001 - the diagram has no quick mode
    note("dpe.fig4: the chain of problems")
    from matplotlib.figure import Figure

    drawing = Figure(figsize=(12, 7), layout="constrained")
    axis = drawing.subplots()
    axis.set(xlim=(-0.06, 1.0), ylim=(0.08, 1.0))
    axis.set_axis_off()
    by_name = {stage.name: stage for stage in STAGES}
    boxes = {}
    for stage in STAGES:
        box_style = {"boxstyle": "round,pad=0.45", "facecolor": "#e3f2fd", "edgecolor": "#1565c0"}
        text = f"{stage.name}: {stage.problem}\n" + "\n".join(stage.names)
        boxes[stage.name] = axis.text(
            stage.x, stage.y, text, ha="center", va="center", fontsize=8, bbox=box_style, family="monospace", zorder=2
        )
    for start, end, label in ARROWS:
        a, b = by_name[start], by_name[end]
        ends = {"patchA": boxes[start].get_bbox_patch(), "patchB": boxes[end].get_bbox_patch()}
        arrow = {"arrowstyle": "<->" if label else "->", "color": "#37474f", **ends}
        axis.annotate("", xy=(b.x, b.y), xytext=(a.x, a.y), arrowprops=arrow, zorder=1)
        axis.text((a.x + b.x) / 2, a.y + 0.01, label, ha="center", va="bottom", fontsize=8, color="#37474f")
    return Reproduction(
        title="The chain of problems",
        claim="A chain of transformations turns the problem into convex programs.",
        verdict="not testable: it is a diagram, which our DAUR follows",
        how="The diagram is drawn from the names of the functions that solve each problem.",
        columns=("item", "stage", "problem", "code"),
        rows=[("fig4", s.name, s.problem.replace("\n", " "), " ".join(s.names)) for s in STAGES],
        paragraph=(
            "Each box is one of the paper's problems, with the code that solves it. We made three choices. We leave the "
            "users' own computing out of problem P3, because no decision there changes its value. We assign users to "
            "servers before we divide resources, as the paper's experiments do, although its description of the "
            "algorithm starts with the resources. And we relax each user in a small matrix of its own, which gives the "
            "same value as the paper's one large matrix."
        ),
        figure=drawing,
        printed=(  # what the paper prints, next to what the code does
            Comparison(
                "first step of a round",
                "resources in section V-F, association in figure 6",
                "association; `order=fp_first` starts with the resources",
            ),
        ),
    )
