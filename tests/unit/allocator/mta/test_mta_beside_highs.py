"""`exact` beside a program's own use of HiGHS, which fixes a thread's number of workers at its first run there."""

from concurrent.futures import ThreadPoolExecutor

import highspy
import pytest

from edgora.allocator import registry
from edgora.allocator.solvers import StepClock


@pytest.mark.slow
def test_exact_searches_its_nodes_after_an_own_run_with_more_workers():
    def solve():
        own = highspy.Highs()
        own.silent()
        own.setOptionValue("threads", 2)
        own.maximize(own.addVariable(0, 1))
        instance = registry.draw(registry.problem("mta"), 0, {})
        return registry.solve("mta", "exact", instance, time_limit_s=1, clock=StepClock(1, 200)).info

    with ThreadPoolExecutor(1) as fresh_thread:
        info = fresh_thread.submit(solve).result()
    assert (info["status"], info["highs_nodes"]) == ("time_limit", 200)
