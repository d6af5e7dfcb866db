"""The entry points through which the platform uses the tcr paper."""

from edgora.allocator.papers import Demo, GrowthBenchmark, Paper

PAPER = Paper(
    problem="edgora.allocator.tcr.problem:TCR",
    plans="edgora.allocator.tcr.plans:TCR_PLANS",
    about="Choose each device's server, offloaded share and resources for the best trust per cost.",
    solvers=("aauco", "dashf", "exact", "gucaa", "gucro", "gucro-exact", "priced", "rucaa"),
    compared=("dashf", "priced"),
    live_solvers=("priced", "dashf", "gucro", "aauco", "gucaa", "rucaa"),
    baseline="gucaa",
    measure="trust per cost",
    demo=Demo(
        scenario="paper-tcr",
        key="fleet.allocation",
        best="tcr:priced",
        measures=(("plan_objective", "trust per cost, as planned"), ("plan_met_objective", "trust per cost, as met")),
    ),
    goals="edgora.allocator.tcr.goals:measure",
    reproduction="edgora.allocator.tcr.reproduction",
    items=("table2", "fig3", "fig4", "fig5", "fig6", "fig7", "fig8", "fig9"),
    growth=GrowthBenchmark(
        users_setting="N",
        servers_setting="M",
        sizes=((6, 2), (10, 2), (20, 3), (30, 4), (100, 5), (300, 10)),
        published_times=("DASHF, the paper's Table II", ((10, 2, 3.07), (20, 3, 26.94), (30, 4, 1600.09))),
    ),
)
