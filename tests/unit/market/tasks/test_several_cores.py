"""The ledger reads a native task's cores off its fuel for each millisecond."""

import pytest

from edgora.wire.market.transactions import OfferFlag
from edgora.wire.tasks.environments import FUEL_PER_MS, Environment
from unit.market.cores import Cores

SCIENCE = Environment("science", 32 * "a", {})
CLASS = SCIENCE.class_of("cp311-x86_64")
RUNTIMES = tuple(sorted({**SCIENCE.approval, CLASS: CLASS}.items()))


def market(version=5, cores=4000):
    w = Cores()
    w.version = version
    w.sell(cores=cores, runtimes=RUNTIMES)
    return w


def task(cores, flags=0):
    return {"runtime": CLASS, "run_ms": 100, "fuel_limit": 100 * cores * FUEL_PER_MS, "flags": flags}


@pytest.mark.parametrize(
    ("version", "cores", "flags", "answer"),
    [
        (5, 4, 0, "OK"),
        (5, 5, 0, "NO_SERVER_FITS"),
        (5, 65, 0, "NATIVE_FORM"),
        (5, 1, OfferFlag.CHANNEL, "OK"),
        (5, 2, OfferFlag.CHANNEL, "NATIVE_FORM"),
        (4, 1, 0, "OK"),
        (4, 2, 0, "NATIVE_FORM"),
    ],
)
def test_which_tasks_may_have_several(version, cores, flags, answer):
    assert market(version).refusal(**task(cores, flags)) == answer


def test_a_task_goes_to_the_one_server_that_has_its_cores():
    w = market(cores=1000)
    w.sell(2, cores=2000, runtimes=RUNTIMES, fine_ask=90)
    assert w.task(w.assigned(w.ue, **task(2))).executor == 2
