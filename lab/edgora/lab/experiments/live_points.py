"""For each figure of the papers: the runs that measure it on a live platform, or the reason why there are none.

Settings are dotted scenario keys. The papers: mta (who computes which task), tcr (trust-cost ratio), dpe (data
processing efficiency), baas (servers that compute and mine), privacy (UEs that mine). Names such as gucaa, dashf and
daur are their solvers; priced is our own. "Met" means measured, as opposed to planned.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from edgora.allocator.experiment.pieces import Settings
from edgora.allocator.reproduce.live import Trend


class Column(NamedTuple):
    """One column in the table of a live figure."""

    metric: str
    """The key of the value in the result of `lab.experiments.sweep.report_metrics`."""
    heading: str
    """The column heading."""
    divisor: float = 1.0
    """The value is divided by this for display."""
    is_prediction: bool = False
    """Whether this column holds what the paper's model predicts for the table's last column, which is measured."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FigureRuns:
    """The runs behind one figure. Each point is a run of `scenario` with `fixed` plus the point's own settings."""

    scenario: str
    fixed: Settings
    x_label: str
    """The label of the parameter that varies from point to point."""
    points: Mapping[str, Settings]
    """The settings of each point, by its label."""
    columns: tuple[Column, ...]
    simulated_trend: Trend = ""
    """Whether the quantity rises or falls over the points in the simulation; "" if there is no trend."""
    caveat: str
    """How the live runs differ from the paper's setup."""
    seed_count: int = 1
    """The number of seeds with which each point is run."""


_Figures = Mapping[str, FigureRuns | str]
"""For each figure its runs, or a text "none: ..." that says why it has no runs."""

_GWEI = 1e9
_NO_REFUNDS: Settings = {"plan.cancelled": 0, "plan.expired": 0}  # no task is cancelled or expires on purpose
_NO_MINING: Settings = {"fleet.mining.policy": ""}


def _on_all_servers(key: str, value: object) -> Settings:
    """Return settings that set `key` to `value` on all four servers."""
    return {f"servers.{server}.{key}": value for server in range(4)}


# ---- mta: what servers earn together ---------------------------------------------------------------------------------

_MTA_LOAD: Settings = {**_NO_REFUNDS, **_NO_MINING, "fleet.rate_per_s": 10}
_UTILITY_COLUMNS = (Column("optimum_wei", "best possible, gwei", _GWEI), Column("utility_wei", "utility, gwei", _GWEI))

_MTA: _Figures = {
    "mta.fig2": FigureRuns(
        scenario="demo",
        fixed=_MTA_LOAD,
        x_label="tasks",
        points={str(tasks): {"fleet.tasks": tasks} for tasks in (6, 12, 24)},
        columns=_UTILITY_COLUMNS,
        simulated_trend="rises",
        caveat="There are four servers throughout.",
    ),
    "mta.fig3": FigureRuns(
        scenario="demo",
        fixed={**_MTA_LOAD, "fleet.tasks": 12},
        x_label="bid above the dearest ask, gwei/Mfuel",
        points={str(margin): {"fleet.margin": [margin, margin]} for margin in (5, 20, 80)},
        columns=_UTILITY_COLUMNS,
        simulated_trend="rises",
        caveat="Only prices vary: a program's inputs have one size.",
    ),
    "mta.fig4": "none: episodes are a learner's own, and a round sees only the plan that they end in",
}

# ---- tcr and dpe: the objective with planned delays and with measured delays ----------------------------------------

_ONE_WAVE: Settings = {**_NO_REFUNDS, "fleet.planning.every_s": 600, "fleet.planning.budget_s": 20}
"""A wave is one plan and the tasks that follow it. With ten minutes between plans, a run has only one."""
_TWELVE_TASKS: Settings = {**_ONE_WAVE, "fleet.tasks": 12, "fleet.planning.tasks": 12}
_DELAY_CAVEAT = (
    "Tasks also wait for consensus and for the market's rounds, of which plans know nothing, and NFT checks go whole, "
    "although plans split them."
)
_TIMING_CAVEAT = "This is wall time, on processors that the servers use as well."


def _objective_columns(objective: str) -> tuple[Column, Column]:
    planned = Column("planned_objective", f"{objective} as planned", is_prediction=True)
    return planned, Column("met_objective", f"{objective} as met")


def _method_points(paper: str, *solvers: str) -> Mapping[str, Settings]:
    return {solver: {"fleet.allocation": f"{paper}:{solver}"} for solver in solvers}


def _timing_points(paper: str, solver: str) -> FigureRuns:
    """Return the runs that measure a solver's wall time for 6, 12 and 24 UEs."""
    return FigureRuns(
        scenario=paper,
        fixed={**_ONE_WAVE, "fleet.allocation": f"{paper}:{solver}"},
        x_label="UEs",
        points={str(n): {"fleet.ues": n, "fleet.tasks": n, "fleet.planning.tasks": n} for n in (6, 12, 24)},
        columns=(Column("planner_s", f"time of {solver}, s"),),
        simulated_trend="rises",
        caveat=_TIMING_CAVEAT,
    )


_TCR: _Figures = {
    "tcr.table2": _timing_points("tcr", "dashf"),
    "tcr.fig3": "none: the [board](board.md) draws this map of a platform that runs",
    "tcr.fig4": "none: these are iterations within a solver",
    "tcr.fig5": "none: these are iterations within a solver",
    "tcr.fig6": FigureRuns(
        scenario="tcr",
        fixed=_TWELVE_TASKS,
        x_label="method",
        points=_method_points("tcr", "gucaa", "gucro", "dashf", "priced"),
        seed_count=3,
        columns=_objective_columns("TCR"),
        simulated_trend="rises",
        caveat=f"{_DELAY_CAVEAT} That doubles the longest delay of `priced`, whose plan has no time to spare "
        "([why](reference/papers/tcr.md#where-a-run-differs-from-its-plan)).",
    ),
    "tcr.fig7": FigureRuns(
        scenario="tcr",
        fixed=_TWELVE_TASKS,
        x_label="bandwidth of a server, MHz",
        points={f"{mhz:g}": {"fleet.bandwidth_hz": mhz * 1e6} for mhz in (0.5, 2.0, 8.0)},
        columns=_objective_columns("TCR"),
        simulated_trend="rises",
        caveat=_DELAY_CAVEAT,
    ),
    "tcr.fig8": FigureRuns(
        scenario="tcr",
        fixed=_TWELVE_TASKS,
        x_label="speed of a server's slot, Mfuel/s",
        points={str(speed): _on_all_servers("speed", speed * 1_000_000) for speed in (1, 2, 4)},
        columns=_objective_columns("TCR"),
        simulated_trend="falls",
        caveat=f"A slot is 1 to 4 times as fast as a UE, where the paper's servers are 20 to 200 times. {_DELAY_CAVEAT}",
    ),
    "tcr.fig9": FigureRuns(
        scenario="tcr",
        fixed=_TWELVE_TASKS,
        x_label="weights of delay and energy",
        points={
            f"{w_t:g}, {1 - w_t:g}": {"fleet.planning.w_t": w_t, "fleet.planning.w_e": round(1 - w_t, 3)}
            for w_t in (0.1, 0.5, 0.9)
        },
        columns=(Column("met_objective", "TCR as met"), Column("deliver_p50_ms", "median delay, ms")),
        simulated_trend="falls",
        caveat=_DELAY_CAVEAT,
    ),
}

_DPE_METHODS = _method_points("dpe", "gucaa", "gucro", "daur", "priced")
_DPE: _Figures = {
    "dpe.table2": _timing_points("dpe", "daur"),
    "dpe.fig2": "none: a rounding is a step within a solver",
    "dpe.fig3": "none: a penalty is a step within a solver",
    "dpe.fig4": "none: this is a drawing of a solver's steps",
    "dpe.fig5": FigureRuns(
        scenario="dpe",
        fixed=_TWELVE_TASKS,
        x_label="method",
        points=_DPE_METHODS,
        seed_count=5,
        columns=_objective_columns("DPE"),
        simulated_trend="rises",
        caveat=_DELAY_CAVEAT,
    ),
    "dpe.fig6": FigureRuns(
        scenario="dpe",
        fixed=_TWELVE_TASKS,
        x_label="method",
        points=_DPE_METHODS,
        seed_count=5,
        columns=(Column("planned_objective", "DPE as planned"), Column("planner_s", "time of the method, s")),
        caveat=_TIMING_CAVEAT,
    ),
    "dpe.fig7": FigureRuns(
        scenario="dpe",
        fixed=_TWELVE_TASKS,
        x_label="clock of a UE, Mfuel/s",
        points={f"{clock / 1e6:g}": {"fleet.planning.clock": clock} for clock in (250_000, 1_000_000, 4_000_000)},
        columns=_objective_columns("DPE"),
        simulated_trend="rises",
        caveat=_DELAY_CAVEAT,
    ),
}

# ---- baas: the paper's blocks are batches here, and its time slots are rounds ---------------------------------------

_SIXTEEN_TASKS: Settings = {**_NO_REFUNDS, **_NO_MINING, "fleet.tasks": 16, "fleet.rate_per_s": 4}
_ARRIVAL_RATE_POINTS: Mapping[str, Settings] = {  # nobody mines for the first batch, so there must be several
    str(rate): {"fleet.rate_per_s": rate, "fleet.tasks": tasks} for rate, tasks in ((1, 16), (4, 32), (12, 48))
}
_BATCH_SIZE_COLUMN = Column("tasks_per_batch", "tasks in a batch")

_BAAS: _Figures = {
    "baas.fig4": "none: policies have learnt before they serve, and their weights stay as they are",
    "baas.training": "none: policies have learnt before they serve, and their weights stay as they are",
    "baas.fig5": FigureRuns(
        scenario="baas",
        fixed=_SIXTEEN_TASKS,
        x_label="UEs, each with two tasks in four seconds",
        points={
            str(ues): {"fleet.ues": ues, "fleet.tasks": 2 * ues, "fleet.rate_per_s": ues / 2} for ues in (4, 8, 16)
        },
        columns=(Column("round_wei", "utility of a round, gwei", _GWEI),),
        simulated_trend="rises",
        caveat="Utility is what users bid above the servers' asks; mining is not part of it.",
    ),
    "baas.fig6": FigureRuns(
        scenario="baas",
        fixed=_SIXTEEN_TASKS,
        x_label="program",
        points={kernel: {"fleet.kernels": {kernel: 1}} for kernel in ("nftcheck", "sobel", "matmul")},
        columns=(Column("fuel", "fuel of a task"), Column("round_wei", "utility of a round, gwei", _GWEI)),
        simulated_trend="rises",
        caveat="Demand is a program's; utility is what users bid above the servers' asks.",
    ),
    "baas.fig7": FigureRuns(
        scenario="baas",
        fixed={**_NO_REFUNDS, **_NO_MINING},
        x_label="tasks that arrive in a second",
        points=_ARRIVAL_RATE_POINTS,
        columns=(_BATCH_SIZE_COLUMN, Column("reward_gwei", "reward for a batch, gwei")),
        simulated_trend="rises",
        caveat="A batch is what is mined for, and its reward is what the contract paid. Nobody mines for the first batch, so "
        "it counts in the first column alone.",
    ),
    "baas.table2": FigureRuns(
        scenario="baas",
        fixed=_SIXTEEN_TASKS,
        x_label="scheme",
        points={
            name: {"market.prefer": f"baas:{name}", **_on_all_servers("policy", f"baas:{name}")}
            for name in ("ga", "struct-ddqn", "exact")
        },
        columns=(
            Column("task_predicted_ms", "latency of a task by the market's model, ms", is_prediction=True),
            Column("task_ms", "latency of a task, ms"),
        ),
        caveat="A server takes several tasks at a time.",
    ),
    "baas.table3": FigureRuns(
        scenario="baas",
        fixed={**_NO_REFUNDS, **_NO_MINING},
        x_label="tasks that arrive in a second",
        points=_ARRIVAL_RATE_POINTS,
        columns=(_BATCH_SIZE_COLUMN, Column("gas_per_settled_task", "gas for a task")),
        caveat="This is the gas of all transactions that settle; deposits are apart.",
    ),
}

# ---- privacy: UEs that mine ------------------------------------------------------------------------------------------


def _mining_points(beta: float) -> FigureRuns:
    """Return the runs that compare mining policies. `beta` is the weight of energy against latency.

    A slot is a step of time here. In each slot, a UE mines its stream of transaction data or sends it to a server.
    """
    mining = {"fleet.mining.ues": 4, "fleet.mining.slots": 5, "fleet.mining.beta": beta}
    small_fleet = {"fleet.ues": 4, "fleet.tasks": 4, "fleet.rate_per_s": 4, "fleet.kernels": {"hashpuzzle": 1}}
    return FigureRuns(
        scenario="demo",
        fixed={**_NO_REFUNDS, **small_fleet, **mining},
        x_label="policy",
        # EO offloads everything to a server, and NO offloads nothing.
        points={policy: {"fleet.mining.policy": policy} for policy in ("ddqn-vec", "EO", "NO")},
        columns=(
            Column("mining_sent", "share of slots sent"),
            Column("mining_energy_mj", "energy by the model, mJ a slot"),
            Column("mining_cost", "cost by the model"),
            Column("mining_latency_ms", "latency by the model, ms", is_prediction=True),
            Column("mining_met_ms", "latency, ms"),
        ),
        caveat="Four UEs mine one stream each. What is sent is sealed, ordered and paid for, which the model leaves out.",
    )


_ONE_STREAM = "none: a UE mines one stream"
_PRIVACY: _Figures = {
    "privacy.fig4": "none: a UE's policy has learnt before it mines",
    "privacy.fig5": _ONE_STREAM,
    "privacy.fig6": _ONE_STREAM,
    "privacy.fig7": "none: the new data of a UE are of the same sizes in every run",
    "privacy.observer": "none: `edgora demo --paper privacy` measures an observer of real tasks",
    "privacy.table2": _mining_points(beta=0.5),
    "privacy.table3": _mining_points(beta=0.8),
}

LIVE: _Figures = {**_MTA, **_TCR, **_DPE, **_BAAS, **_PRIVACY}
"""The runs for each figure and table of the papers, or a text that says why it has none."""
