"""The search for cheats: what it finds, and that its short cuts hide nothing."""

import json
from collections import Counter
from dataclasses import replace
from fractions import Fraction
from types import SimpleNamespace

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.lab.cheats.cases import Cases
from edgora.lab.cheats.draws import ROTATIONS, Branch
from edgora.lab.cheats.margins import UNPAID_WORK, granted
from edgora.lab.cheats.outcomes import Outcome
from edgora.lab.cheats.properties import violations
from edgora.lab.cheats.scenes import FAULTY, SCENES
from edgora.lab.cheats.script import ServedPack
from edgora.lab.cheats.search import Plan, parse_case, quick_plans, replay, search
from edgora.lab.cheats.trial import trials_of
from sim.cheat_mutants import MUTANTS, broken_by
from support.checks.planted import check_places, hunt_all
from support.plugins.sizes import sized

FORMER_HOLES = "honest/audit:made-up", "validator/run:made-up,audit-input:rubbish-result-key"
FEW_CASES = *FORMER_HOLES, "honest/audit:copied"
ONE_FOR_EACH_PROPERTY = list({mutant.broken: name for name, mutant in MUTANTS.items()}.values())


def case_of(text: str):
    return parse_case(f"honest/{text}")[1]


def telling_part(plan: Plan) -> Plan:
    """A few cases that show a planted regression or a former hole, and one of verified work."""
    telling = set(map(parse_case, FEW_CASES))
    kept = [case for case in plan.cases if (plan.scene, case) in telling]
    return plan._replace(cases=plan.cases[-1:] if plan.scene == "validator-verified" else kept)


@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_the_quick_search_finds_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    whole = quick_plans(0)
    assert sum(len(plan.cases) for plan in whole) > 30
    plans = sized([plan for plan in map(telling_part, whole) if plan.cases], whole)
    monkeypatch.setattr("edgora.lab.cheats.search.quick_plans", lambda *_: plans)
    done = CliRunner().invoke(app, ["sim", "--cheats", "--jobs", "1", "--json"])
    told = json.loads(done.stdout)
    assert (told["findings"], done.exit_code) == ([], 0)
    assert told["trials"] > told["cases"] >= sum(len(plan.cases) for plan in plans)


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("plan", quick_plans(0), ids=lambda plan: plan.scene)
def test_each_cheat_of_the_quick_search_breaks_nothing_when_it_is_audited(plan: Plan) -> None:
    """In the first draw of auditors that lets it happen. Only a gain needs all draws, as the search above has them."""
    scene = SCENES[plan.scene]
    with trials_of(scene, plan.seed) as trials:
        outcome_of = trials.run if scene.is_shared else Cases(trials).outcome  # a neighbour needs no chosen witness
        for case in plan.cases:
            for rotation in range(ROTATIONS):
                outcome = outcome_of(case, Branch((True,) * scene.tasks, rotation))
                assert list(violations(scene, case, outcome)) == [], case
                if outcome.deviated_at == dict(case).keys():
                    break


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", sized(ONE_FOR_EACH_PROPERTY, MUTANTS))
def test_the_quick_search_finds_a_planted_regression(name: str) -> None:
    assert MUTANTS[name].broken in hunt_all([name], broken_by, str, jobs=1)[name]


def test_every_regression_can_still_be_planted() -> None:
    for mutant in MUTANTS.values():
        check_places([mutant.edit])


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("case", ["executor:stopped,ledger:still", "call:wrong,draw:late"])
def test_draws_are_arranged_though_the_witness_changes_or_is_late(case: str) -> None:
    report, outcomes = replay("honest-channel", case_of(case), 0)
    assert not report.findings
    assert {drawn for _, outcome in outcomes for drawn in outcome.by_witness[0]} == {False, True}


@pytest.mark.slow
def test_to_skip_a_sampled_audit_gains_nothing_even_on_a_dear_processor() -> None:
    assert search([Plan("honest", [case_of("audit:never")])]).margins[UNPAID_WORK] == 0


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_each_of_two_tasks_is_audited_by_a_draw_of_its_own() -> None:
    """If both were audited or neither, an audited server would gain by giving up the second."""
    report, outcomes = replay(*parse_case("stranger-shared/audit-advert:other-engine"), 0)
    both = sum(weight for weight, outcome in outcomes if outcome.by_witness == {0: {True}, 1: {True}})
    assert (report.findings, both) == ([], Fraction(5, 100) ** 2)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_an_executor_that_keeps_auditors_waiting_pays_its_next_audit_in_full() -> None:
    report, _ = replay(*parse_case("honest-shared/audited-executor:rebooted,audit-advert:other-engine"), 0)
    assert not report.findings


@pytest.mark.slow
def test_auditors_that_take_any_result_key_let_a_liar_escape(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.node.data.bulk.misfit", lambda *_: "")
    cases = [case_of(f"run:made-up,audit-input:{way}") for way in ("never", "rubbish-result-key")]
    (finding,) = search([Plan("validator", cases)]).findings
    assert (finding.property, finding.deviations) == ("gain", ("run:made-up", "audit-input:rubbish-result-key"))

    repeated = CliRunner().invoke(app, [*finding.repeat.split()[1:], "--json"])
    told = json.loads(repeated.stdout)
    assert (repeated.exit_code, finding.detail in [each["detail"] for each in told["findings"]]) == (1, True)
    assert sum(branch["probability"] for branch in told["branches"]) == pytest.approx(1)


@pytest.mark.slow
def test_a_stranger_gets_a_key_if_nobody_checks_who_asks(monkeypatch: pytest.MonkeyPatch) -> None:
    for check in "client.tasks.inputs.may_read", "market.duties.may_fetch_input":
        monkeypatch.setattr(f"edgora.{check}", lambda *_, **__: True)
    monkeypatch.setattr("edgora.node.data.peer_answers.OfferFlag", SimpleNamespace(MEMBERS=0))
    cheats = "lure:to-stranger", "pry:asked"
    findings = search([Plan("stranger-members", [(), *map(case_of, cheats)])]).findings
    assert [(each.property, *each.deviations) for each in findings] == [("secret", cheat) for cheat in cheats]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_native_code_gets_nobody_fined_and_a_verified_result_is_right() -> None:
    cases = {
        "native-validator-verified": ("run:made-up", "limit:time", "seal:wrong,audit-advert:withdrawn"),
        "native-honest-verified": ("function:random", "function:two-faced", "audit:made-up", "hold:never"),
        "native-stranger-executes-verified": ("executor:rebooted,seal:wrong",),
    }
    assert not search([Plan(scene, list(map(case_of, texts))) for scene, texts in cases.items()]).findings


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_channel_that_a_contradiction_ends_still_gets_its_server_fined() -> None:
    cases = "program:slow,signed:otherwise", "executor:stopped,signed:otherwise", "calls:forged,delivery:never"
    assert not search([Plan("validator-channel", list(map(case_of, sized(cases[:1], cases))))]).findings


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_friend_that_lies_in_the_repeat_of_a_pack_is_fined_with_the_liar() -> None:
    report, outcomes = replay("stranger-channel", case_of("executor:rebooted,signed:otherwise"), 0)
    assert not report.findings
    assert {frozenset(+outcome.fined) for _, outcome in outcomes} == {frozenset((1, 4))}


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_stranger_cannot_stall_the_repeat_that_would_convict_its_friend() -> None:
    assert not search([Plan("stranger-channel", [case_of("input:slow,signed:otherwise")])]).findings


def broken_in(trials, text: str) -> list[str]:
    case = case_of(text)
    return [name for name, _ in violations(trials.scene, case, trials.run(case, Branch((False,), 0)))]


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["validator-ahead"], ["validator-ahead", "honest-ahead"]))
def test_a_source_files_before_the_ledger_has_its_task_and_is_audited_like_any_executor(name: str) -> None:
    report, outcomes = replay(name, (), 0)
    source = SCENES[name].source
    for _, outcome in outcomes:
        assert (outcome.filed_ahead, outcome.executors, len(outcome.runs_s[source])) == (True, [source], 1)
    audited = sum(weight for weight, outcome in outcomes if outcome.by_witness == {0: {True}})
    assert (report.findings, audited) == ([], Fraction(5, 100))


@pytest.mark.slow
def test_a_source_harms_a_task_that_runs_elsewhere_only_if_holders_take_any_early_copy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cheats = "forgery:flood", "forgery:last-copy"
    with trials_of(SCENES["validator-forwards-ahead"], 0) as trials:
        assert [broken_in(trials, cheat) for cheat in cheats] == [[], []]
        monkeypatch.setattr("edgora.node.data.early_results.EarlyResults.admit", lambda *_: bytes(20))
        assert [broken_in(trials, cheat) for cheat in cheats] == [["ahead"], ["copy"]]


@pytest.mark.slow
def test_an_executor_cannot_take_back_the_copies_that_it_files() -> None:
    with trials_of(SCENES["validator-ahead"], 0) as trials:
        assert broken_in(trials, "early-copy:another-once-assigned") == []


@pytest.mark.slow
def test_a_fine_that_is_too_low_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.market.payments.stakes.split_fine", lambda *_, **__: ())
    (finding,) = search([Plan("validator", [case_of("run:made-up"), case_of("run:made-up,result:late")])]).findings
    assert (finding.property, finding.deviations) == ("gain", ("run:made-up",))


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_pauses_forks_and_implied_outcomes_change_nobodys_money() -> None:
    def money(outcome: Outcome):
        """A draw of one honest auditor stands for that of another, so it does not count which of them earns."""
        earned = sorted((server if server in FAULTY else -1, wei) for server, wei in outcome.earned.items())
        return earned, outcome.fined, outcome.bill, outcome.got

    with trials_of(SCENES["validator-forwards"], 0) as trials:
        cases = Cases(trials)
        branches = [Branch((audited,), rotation) for audited in (False, True) for rotation in sized((0, 3), range(4))]
        for case in map(case_of, ("input:never", "audited-executor:rebooted,audit-input:slow")):
            told = [cases.outcome(case, branch) for branch in branches]
            assert len(set(map(id, told))) < len(branches)  # some are implied
            tried = [trials.run(case, branch, pauses=False) for branch in branches]
            assert list(map(money, told)) == list(map(money, tried))
        trunk, further = case_of("deadline:near"), case_of("input:late,executor:rebooted,audited-executor:rebooted")
        rounds = trials.run(trunk, branches[-1]).reached
        forked = trials.run_with_each(trunk, branches[-1], {each: rounds[each.step] for each in further})
        assert forked == {each: trials.run((*trunk, each), branches[-1]) for each in further}


PAID = Outcome(worth=100, signed=200, bill=50, paid_tasks=1, paid={0}, got="right", got_for={0: "right"})


@pytest.mark.parametrize(
    ("scene", "case", "changes", "broken"),
    [
        ("honest", "", {}, []),
        ("honest", "", {"fined": Counter({2: 1})}, ["stake"]),
        ("honest", "", {"fined": Counter({1: 1})}, ["stake"]),
        ("honest", "audit:never", {"fined": Counter({1: 10**9}), "deviants": {1}}, []),
        ("honest", "auditor:down", {"fined": Counter({3: 1}), "crashed": {3}}, ["stake"]),
        ("honest", "", {"bill": 201}, ["user"]),
        ("honest", "", {"paid_tasks": 2}, ["user"]),
        ("honest", "", {"got": "nothing"}, ["user"]),
        ("honest", "", {"got": "nothing", "bill": 0}, []),
        ("honest", "", {"got": "stopped"}, ["user"]),
        ("honest", "cancel:midway", {"got": "stopped"}, []),
        ("honest", "program:slow,deadline:near", {"got": "stopped"}, []),
        ("validator", "program:slow,result:never", {"got": "stopped"}, ["user"]),
        ("validator", "run:made-up", {"got": "false"}, []),
        ("validator", "run:made-up", {"got": "false", "false": {0}, "audited": {0}}, ["user"]),
        ("stranger-shared", "run:made-up", {"got": "false", "false": {0, 1}, "audited": {1}}, []),
        ("validator-verified", "run:made-up", {"got": "false", "bill": 0}, ["user"]),
        ("honest", "", {"is_resolved": False}, ["end"]),
        ("honest-shared", "", {"paid_tasks": 2}, []),
        ("honest-shared", "", {"got": "stopped", "got_for": {0: "right", 1: "stopped"}}, []),
        ("honest-shared", "", {"got": "stopped", "got_for": {0: "stopped", 1: "right"}}, ["user"]),
        ("honest-shared", "", {"got_for": {1: "right"}}, ["user"]),
        ("honest-shared", "neighbour:idle", {"longest_wait_ms": 11_000}, ["turn"]),
        ("honest-shared", "neighbour:idle", {"bill": 201}, ["user"]),
        ("honest-shared", "neighbour:busy", {"unpaid_packs": [ServedPack(2, 1)]}, ["pay"]),
        ("honest-shared", "neighbour:busy", {"late_servers": {2}}, ["pay"]),
        ("honest-channel", "executor:down", {"unpaid_packs": [ServedPack(2, 1)]}, []),
        ("honest-ahead", "", {"executors": [2], "has_lost_result": True}, ["copy"]),
        ("honest-ahead", "offer:never", {}, ["ahead"]),
        ("honest-ahead", "offer:never", {"got": "nothing", "runs_s": {2: [2.0]}}, []),
        ("honest-ahead", "offer:never", {"got": "nothing", "runs_s": {2: [2.0, 0.5]}}, ["ahead"]),
        ("honest", "", {"sampled_price": Counter({3: 100}), "audit_pay": Counter({3: 74})}, ["audit"]),
    ],
)
def test_what_breaks_a_property(scene: str, case: str, changes: dict, broken: list[str]) -> None:
    assert [name for name, _ in violations(SCENES[scene], case_of(case), replace(PAID, **changes))] == broken


def test_a_margin_needs_its_cause_and_is_a_share_of_what_was_paid() -> None:
    def bound(**changes):
        outcome = replace(PAID, runs_s={server: [] for server in range(6)}, **changes)
        return sum(granted(SCENES["honest-channel"], [(Fraction(1), outcome)]).values())

    assert bound(executors=[2, 3], run_pay=Counter({3: 50})) == 0
    assert bound(executors=[2, 4], run_pay=Counter({2: 25, 4: 25})) == Fraction(25, 100)


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("--cheats --case nobody/run:made-up", "name one of validator"),
        ("--cheats --case honest/run:fast", "run:made-up"),
        ("--cheats --case honest/run:made-up,run:longer", "named twice"),
        ("--cheats --full --case honest/", "leave out --full"),
        ("--cheats --scene all --scene nobody", "name one of validator"),
        ("--cheats --strategies", "--strategies does not apply"),
        ("--cheats --app market", "--app does not apply"),
        ("--cheats --scene honest --case honest/", "leave out"),
        ("--full", "add --cheats"),
    ],
)
def test_a_wrong_command_says_what_would_be_right(words: str, says: str) -> None:
    done = CliRunner().invoke(app, ["sim", *words.split()])
    assert (done.exit_code, says in " ".join(done.output.split())) == (2, True), done.output
