"""`edgora demo`: a whole platform in one process, with a load of simulated devices and a report.

run          runs a scenario once, or serves it with the board
all_papers   puts all five papers to work in the built-in city
one_paper    `--paper`: one paper's own system, beside its baseline and our best solver
python_call  calls a Python function as a user does
progress     shows how far the tasks are
pricing      lets the servers' policies set their asks during a run
decisions    says what each paper's algorithm decided in a run
"""

from edgora.lab.demo.python_call import collatz
from edgora.lab.demo.run import (
    DEMO_SETTINGS,
    SERVED_PER_MINUTE,
    load_demo_scenario,
    run_demo,
    run_scenario,
    run_serving,
    serve,
)

__all__ = [
    "DEMO_SETTINGS",
    "SERVED_PER_MINUTE",
    "collatz",
    "load_demo_scenario",
    "run_demo",
    "run_scenario",
    "run_serving",
    "serve",
]
