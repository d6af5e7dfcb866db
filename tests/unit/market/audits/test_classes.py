"""A class of a model is a runtime of its own (models.md)."""

from msgspec.structs import replace

from edgora.lab.protocol_sim.market.actors import engines_of
from edgora.wire.market.transactions import TaskState
from edgora.wire.tasks.classes import ModelClass, Tariff
from unit.market.cores import CORES_PARAMS, Cores

OURS, THEIRS = (ModelClass(bytes(32), bytes([i]) * 8, Tariff.parse("fuel=1 memory=1 output=1")) for i in (1, 2))


def join(w, model_class, *servers):
    w.sell(*servers, runtimes=(*engines_of(0), (model_class.runtime, model_class.engine)))


def test_a_class_counts_from_2f_plus_1_validators_and_runs_and_audits_stay_in_it():
    w = Cores(replace(CORES_PARAMS, audit_bps=10_000))
    join(w, THEIRS, 0)
    join(w, OURS, 1, 2)
    task = w.submit(w.ue, runtime=OURS.runtime, source=0)
    w.run(1_000)
    assert w.task(task).state == TaskState.OPEN
    join(w, OURS, 3)
    executor = w.until_state(task, TaskState.ASSIGNED).executor
    w.file(task)
    w.draw(task)
    assert {executor, *w.auditors(task)} == {1, 2, 3}
    assert THEIRS.runtime not in w.market.engines()
