"""Runtimes, the engines that count for them, and a consortium that changes its engines (market.md 2)."""

import pytest
from msgspec.structs import replace

from edgora.lab.protocol_sim.market.actors import engines_of
from edgora.market.duties import audits_owed
from edgora.market.reasons import explain_task, reason_sentence
from edgora.wire.market.terms import Terms, counting_engine
from edgora.wire.market.transactions import OfferFlag, TaskState
from edgora.wire.tasks.runtimes import CLASSIC, WASI
from unit.market.audited import code
from unit.market.cores import CORES_PARAMS, Cores

NEW = engines_of(1)
AUDITED = replace(CORES_PARAMS, audit_bps=10_000)


@pytest.mark.parametrize(
    ("runtime", "listed", "counts"),
    [
        (CLASSIC, "....", "g"),  # a dot is an advert without terms, and g is the genesis engine
        (CLASSIC, "a.g.", "g"),
        (CLASSIC, "aa.g", None),
        (CLASSIC, "aaa.", "a"),
        (CLASSIC, "aaagg", None),  # 2f + 1, but no quorum
        (CLASSIC, "aaaag", "a"),
        (CLASSIC, "aaaggg", "g"),
        (WASI, "....", None),
        (WASI, "aa..", None),
        (WASI, "aaab", "a"),
        (WASI, "aaaabbb", None),
        (WASI, "aaaaabb", "a"),
    ],
)
def test_the_engine_that_counts(runtime, listed, counts):
    terms = [None if engine == "." else Terms(1, 0, 0, ((runtime, engine),)) for engine in listed]
    assert counting_engine(runtime, terms, "g") == counts


def test_a_runtime_that_no_validator_lists_is_refused():
    assert Cores().refusal(runtime="python") == "RUNTIME_UNKNOWN"


def test_allocation_and_audits_stay_among_the_servers_with_the_engine():
    w = Cores(AUDITED)
    w.sell(0, runtimes=NEW, fine_ask=1)
    w.id = w.assigned(w.ue)
    assert w.task(w.id).executor == 1
    w.ends()
    w.draw(w.id)
    assert sorted(w.auditors(w.id)) == [2, 3]
    assert audits_owed(w.market, 2)[0].engine == "simulated wasi 0"


@pytest.mark.parametrize("runtime", [CLASSIC, WASI])
def test_a_task_follows_a_change_of_engines_and_waits_while_too_few_could_audit(runtime):
    w = Cores(AUDITED)
    w.start(runtime=runtime)
    w.sell(0, runtimes=NEW)
    assert w.task(w.id).executor == 1
    w.sell(1, runtimes=NEW)
    w.run(60_000)
    (reason,) = explain_task(w.market, w.id, w.now_ms)
    assert "2 validators have the same engine for its runtime, 3 are needed" in reason_sentence(reason)
    w.sell(2, runtimes=NEW)
    assert w.task(w.id).run.engine == dict(NEW)[runtime]
    assert w.finish(w.id).state == TaskState.FINAL
    assert (w.penalties(), w.faults()) == ([], [])


def test_an_auditor_that_changes_its_engine_is_released_without_a_fine():
    w = Cores(AUDITED)
    w.start()
    w.ends()
    w.draw(w.id)
    leaving, staying = w.auditors(w.id)
    w.sell(leaving, runtimes=NEW)
    assert w.confirm() == staying
    assert (w.state(), w.penalties(), w.faults()) == (TaskState.FINAL, [], [])


def test_the_last_result_of_an_engine_stands_unaudited():
    w = Cores(AUDITED)
    w.start()
    w.sell(1, 2, 3, runtimes=NEW)
    w.ends()
    w.draw(w.id)
    assert (w.state(), w.task(w.id).run.unaudited) == (TaskState.FINAL, True)


def test_one_that_must_be_verified_runs_again_instead():
    w = Cores()
    w.start(flags=OfferFlag.AUDITABLE | OfferFlag.VERIFY)
    w.sell(1, 2, 3, runtimes=NEW)
    w.ends(fuel_used=7_000)
    w.miss_checkers()
    assert (w.state(), w.task(w.id).executor) == (TaskState.ASSIGNED, 1)
    w.ends(fuel_used=8_000)
    w.confirm(fuel_used=8_000)
    assert (w.bill(), w.penalties(), w.faults()) == (2 * 8_000 * 100, [], [])


def test_a_server_cannot_shed_work_by_dropping_its_engine_for_a_moment():
    w = Cores()
    w.start()
    w.sell(0, runtimes=NEW)
    assert code(w.block(w.long_advert_tx(0), after_ms=599_999)[0]) == "ENGINE_DROPPED"
    w.sell(0)
