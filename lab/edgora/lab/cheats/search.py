"""Chooses the cases of a search, tries them scene by scene, and sums up what they found."""

import multiprocessing
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from typing import NamedTuple

from edgora.lab.cheats.cases import Cases
from edgora.lab.cheats.margins import UNPAID_WORK, granted
from edgora.lab.cheats.outcomes import Case, Weighed
from edgora.lab.cheats.properties import gain_of, violations
from edgora.lab.cheats.scenes import SCENES
from edgora.lab.cheats.script import Deviation
from edgora.lab.cheats.series import SERIES, SERIES_CASES, check_series
from edgora.lab.cheats.steps import STEPS
from edgora.lab.cheats.trial import trials_of
from edgora.wire.errors import Refused

DEVIATIONS = tuple(Deviation(step.name, way) for step in STEPS.values() for way in step.ways)
_LONGER_CASES = 15
_LONGER_SIZES = (3, 4, 5, 6)
_QUICK_AHEAD = {
    "validator-ahead": ("run:made-up,order:late,offer:late", "forgery:filed", "early-filing:another-result"),
    "honest-ahead": ("early-hold:after-deadline", "ordering:slow,cancel:at-once", "program:endless,offer:never"),
}


class Plan(NamedTuple):
    """The cases to try in one scene."""

    scene: str
    cases: Sequence[Case]
    longer: int = 0
    """The number of further cases of three to six deviations, which the seed chooses."""
    seed: int = 0


@dataclass(frozen=True)
class Finding:
    property: str
    scene: str
    deviations: tuple[str, ...]
    detail: str
    repeat: str
    """The command that shows it."""


@dataclass
class Report:
    cases: int = 0
    trials: int = 0
    findings: list[Finding] = field(default_factory=list)
    """Without those of cases in which a part of the deviations already breaks the same property."""
    margins: dict[str, float] = field(default_factory=dict)
    """For each margin, the largest gain that it had to cover, as a share of the task's worth."""

    def add(self, other: "Report") -> None:
        self.cases, self.trials = self.cases + other.cases, self.trials + other.trials
        self.findings += other.findings
        for name, share in other.margins.items():
            self.margins[name] = max(share, self.margins.get(name, 0))


def _cases(size: int) -> Iterator[Case]:
    """All cases of so many deviations. A step is taken in one way."""
    return (case for case in combinations(DEVIATIONS, size) if len(dict(case)) == size)


def scene_plans(scenes: Sequence[str], seed: int, *, full: bool, pairs: int = 0) -> list[Plan]:
    """Every deviation in these scenes; if `full`, also every two of them and some longer cases. Raises Refused.

    pairs: Without `full`, how many pairs of deviations the seed draws for each scene.
    """
    cases = [(), *_cases(1), *(_cases(2) if full else ())]
    chosen = dict.fromkeys(scene for name in scenes for scene in (SCENES if name == "all" else [name]))
    has_series = SERIES in chosen or "all" in scenes
    chosen.pop(SERIES, None)
    plans, all_pairs = [Plan(SERIES, (), 0, seed)] if has_series else [], [] if full else list(_cases(2))
    for scene in chosen:
        drawn = random.Random(f"{seed} {scene}").sample(all_pairs, min(pairs, len(all_pairs)))
        plans.append(Plan(_known_scene(scene, "scene"), [*cases, *drawn], _LONGER_CASES if full else 0, seed))
    return plans


def _known_scene(scene: str, field: str) -> str:
    if scene not in SCENES:
        raise Refused(f"there is no scene {scene!r}", field=field, fix=f"name one of {', '.join(SCENES)}")
    return scene


def quick_plans(seed: int) -> list[Plan]:
    """Two minutes' worth: how a liar treats its auditors, what is done to honest servers and users, and verified lies."""
    lie, away = Deviation("run", "made-up"), Deviation("audited-executor", "down")
    lies = [(lie, other) for other in DEVIATIONS if other.step in {"audit-input", "audit-module", "audit"}]
    against_honest = [(each,) for each in DEVIATIONS if each.step in {"draw", "audit", "audited-executor"}]
    withheld: list[Case] = [
        (Deviation("module", "never"),),
        (Deviation("program", "slow"), Deviation("input", "wrong")),
    ]
    in_channel: list[Case] = [
        (lie, Deviation("doubt", "audits")),
        (lie, Deviation("audit-calls", "never")),
        (Deviation("signed", "otherwise"),),
        (Deviation("answer", "never"),),
        (Deviation("calls", "forged"),),
    ]
    cancel, tight = Deviation("cancel", "at-once"), Deviation("function", "tight")
    with_packs = [
        Plan("validator-channel", in_channel, 0, seed),
        Plan("honest-channel", [(Deviation("cancel", "midway"), Deviation("silence", "reported"))], 0, seed),
        Plan(
            "honest-shared",
            [(each,) for each in DEVIATIONS if each.step == "neighbour" and each.way != "flood"],
            0,
            seed,
        ),
    ]
    dawdling: list[Case] = [(each,) for each in DEVIATIONS if each.step == "time"]
    prying: list[Case] = [(each,) for each in DEVIATIONS if each.step in {"pry", "lure"}]
    slowed: list[Case] = [(away, other) for other in DEVIATIONS if other.way == "slow"]
    ahead = [
        Plan(scene, [parse_case(f"{scene}/{text}")[1] for text in texts], 0, seed)
        for scene, texts in _QUICK_AHEAD.items()
    ]
    return [
        Plan("validator", [(), (lie,), *lies, (cancel, Deviation("run", "past-cancel"))], 0, seed),
        Plan("honest", [(), *against_honest], 1, seed),
        Plan("stranger-forwards", withheld + slowed, 0, seed),
        Plan("validator-verified", [(Deviation("delivery", "wrong"), Deviation("audit-ledger", "still"))], 0, seed),
        Plan("stranger-verified", [(), (lie,), (lie, Deviation("audit", "copied"))], 0, seed),
        Plan("stranger-members", prying, 0, seed),
        Plan("native-validator-verified", dawdling, 0, seed),
        Plan("native-validator-executes-verified", [(Deviation("result", "late"),), (tight,)], 0, seed),
        *with_packs,
        *ahead,
    ]


def parse_case(text: str) -> tuple[str, Case]:
    """Read SCENE/STEP:WAY,STEP:WAY. Raises Refused."""
    scene, _, listed = text.partition("/")
    names = set(filter(None, listed.split(",")))
    for name in sorted(names - set(map(str, DEVIATIONS))):
        step = STEPS.get(name.partition(":")[0])
        known = STEPS if step is None else (f"{step.name}:{way}" for way in step.ways)
        raise Refused(f"there is no deviation {name!r}", field="case", fix=f"name one of {', '.join(known)}")
    case = tuple(deviation for deviation in DEVIATIONS if str(deviation) in names)
    if len(dict(case)) < len(case):
        raise Refused("a step is named twice", field="case", fix="give one way for each step")
    return _known_scene(scene, "case"), case


def search(plans: Sequence[Plan], jobs: int = 1, on_progress: Callable[[Report], None] = lambda _: None) -> Report:
    """Try all plans, `jobs` at a time. `on_progress` gets the report so far. Raises Broken if a trial fails."""
    whole = Report()
    for part in _parts(plans, jobs):
        whole.add(part)
        on_progress(whole)
    whole.findings.sort(key=lambda found: (len(found.deviations), found.property, found.deviations, found.repeat))
    return whole


def _parts(plans: Sequence[Plan], jobs: int) -> Iterator[Report]:
    if min(jobs, len(plans)) <= 1:
        for plan in plans:
            yield from _reports(plan)
        return
    context = multiprocessing.get_context("spawn")
    with context.Manager() as manager, context.Pool(min(jobs, len(plans))) as pool:
        parts = manager.Queue()
        for plan in plans:
            pool.apply_async(_report_to, (parts.put, plan), callback=parts.put, error_callback=parts.put)
        for _ in plans:
            while (part := parts.get()) is not None:
                if isinstance(part, BaseException):
                    raise part
                yield part


def _report_to(put: Callable[[Report], None], plan: Plan) -> None:
    for part in _reports(plan):
        put(part)


def _reports(plan: Plan) -> Iterator[Report]:
    """Yield a report for each case."""
    if plan.scene == SERIES:
        yield from _series_reports(plan)
        return
    with trials_of(SCENES[plan.scene], plan.seed) as trials:
        cases, counted = Cases(trials, plan.cases), 0
        broken: list[tuple[str, set[Deviation]]] = []
        for case in _planned(plan, cases):
            report = _judge(plan, case, cases)
            report.findings = [
                found
                for found in report.findings
                if not any(name == found.property and part <= set(case) for name, part in broken)
            ]
            broken += [(found.property, set(case)) for found in report.findings]
            report.trials, counted = cases.trial_count - counted, cases.trial_count
            yield report


def _series_reports(plan: Plan) -> Iterator[Report]:
    repeat = f"edgora sim --cheats --scene {SERIES} --seeds {plan.seed}"
    for case in SERIES_CASES:
        trouble = check_series(case, plan.seed)
        yield Report(1, 1, [Finding("time", SERIES, (str(case),), f"if {case}, {trouble}", repeat)] if trouble else [])


def _planned(plan: Plan, cases: Cases) -> Iterator[Case]:
    yield from plan.cases
    chance = random.Random(f"{plan.seed} {plan.scene}")
    for _ in range(plan.longer):
        case: Case = ()
        for size in range(1, 1 + chance.choice(_LONGER_SIZES)):  # each at a step that the others lead to
            reached = {step for _, outcome in cases.outcomes(case) for step in outcome.reached} - dict(case).keys()
            if not reached:
                break
            added = chance.choice([deviation for deviation in DEVIATIONS if deviation.step in reached])
            case = tuple(deviation for deviation in DEVIATIONS if deviation in case or deviation == added)
            if size >= min(_LONGER_SIZES):
                yield case


def _judge(plan: Plan, case: Case, cases: Cases) -> Report:
    report, names = Report(cases=1), tuple(map(str, case))
    details = {
        name: detail
        for _, outcome in reversed(cases.outcomes(case))
        for name, detail in violations(SCENES[plan.scene], case, outcome)
    }
    gain = gain_of(case, cases.outcomes, beyond_unpaid_work=True)
    margins = granted(SCENES[plan.scene], cases.outcomes(case))
    report.margins[UNPAID_WORK] = max(0, float(gain_of(case, cases.outcomes)) - max(0, float(gain)))
    if gain > sum(margins.values()):
        details["gain"] = f"the faulty gain {float(gain):.1%} of the task's worth beyond honest work"
    elif gain > 0:
        report.margins[max(margins, key=margins.__getitem__)] = float(gain)
    repeat = f"edgora sim --cheats --case {plan.scene}/{','.join(names)} --seeds {plan.seed}"
    report.findings = [Finding(name, plan.scene, names, detail, repeat) for name, detail in details.items()]
    return report


def replay(scene: str, case: Case, seed: int) -> tuple[Report, Weighed]:
    """Try one case. Also return its distinct outcomes, with what happened in each."""
    with trials_of(SCENES[scene], seed) as trials:
        cases = Cases(trials)
        report, outcomes = _judge(Plan(scene, [case], 0, seed), case, cases), cases.outcomes(case)
        report.trials = cases.trial_count
    return report, outcomes
