"""The entry points through which the platform uses the dpe paper (data processing efficiency).

Sizes are (users, servers). The printed rows are (users, servers, seconds) of DAUR, the paper's algorithm.
"""

from edgora.allocator.papers import Demo, GrowthBenchmark, Paper

PAPER = Paper(
    problem="edgora.allocator.dpe.problem:DPE",
    plans="edgora.allocator.dpe.plans:DPE_PLANS",
    about="Choose each device's server, offloaded share and resources for the best processing efficiency.",
    solvers=("aauco", "daur", "exact", "gucaa", "gucro", "priced", "rucaa"),
    compared=("daur", "priced"),
    live_solvers=("priced", "daur", "gucro", "aauco", "gucaa", "rucaa"),
    baseline="gucaa",
    measure="processing efficiency",
    demo=Demo(
        scenario="paper-dpe",
        key="fleet.allocation",
        best="dpe:priced",
        measures=(("plan_objective", "efficiency, as planned"), ("plan_met_objective", "efficiency, as met")),
    ),
    goals="edgora.allocator.dpe.goals:measure",
    reproduction="edgora.allocator.dpe.reproduction",
    items=("table2", "fig2", "fig3", "fig4", "fig5", "fig6", "fig7"),
    growth=GrowthBenchmark(
        users_setting="N",
        servers_setting="M",
        sizes=((8, 2), (10, 2), (20, 3), (30, 4), (100, 5), (300, 10), (1_000, 20)),
        published_times=("DAUR, the paper's Table II", ((10, 2, 0.22), (20, 3, 13.98), (30, 4, 228.86))),
    ),
)
