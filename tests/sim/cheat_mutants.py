"""Regressions that the quick search for cheats must find, each with the case of that search which shows it."""

from typing import NamedTuple

from support.checks.planted import Edit, plant
from support.plugins.sizes import sized


class Mutant(NamedTuple):
    edit: Edit
    case: str
    broken: str
    """The property."""


MUTANTS = {
    "an auditor's proof of its run is ignored": Mutant(
        Edit("edgora.market.audits.filings", " and run_key == execution.state.run_proofs[task.offer_id].address", ""),
        "honest/audit:copied",
        "gain",
    ),
    "the rule for cancelling is swapped between tasks and packs": Mutant(
        Edit(
            "edgora.market.audits.slow_runs",
            "if not run.cancel_ms or task.offer.is_channel:",
            "if not run.cancel_ms or not task.offer.is_channel:",
        ),
        "validator/cancel:at-once,run:past-cancel",
        "gain",
    ),
    "one SILENT ends a pack": Mutant(
        Edit("edgora.market.audits.channels", "if len(silent_to) > execution.f:", "if silent_to:"),
        "honest-channel/cancel:midway,silence:reported",
        "pay",
    ),
    "an auditor ignores the user's signature on a call": Mutant(
        Edit("edgora.node.runs.channels.audit", " or recover(signed, record.signature) != given.signer", ""),
        "validator-channel/calls:forged",
        "user",
    ),
    "idle packs do not give way": Mutant(
        Edit("edgora.node.runs.channels.crowding", "pack.give_way()", "pass"), "honest-shared/neighbour:idle", "turn"
    ),
    "a crowded server hands no call back": Mutant(
        Edit("edgora.node.runs.channels.executor", "        self._is_handed_back = True\n", ""),
        "honest-shared/neighbour:busy",
        "pay",
    ),
    "a ban keeps all users' tasks from a server": Mutant(
        Edit("edgora.market.model.state", "return ue + source.to_bytes(2)", "return source.to_bytes(2)"),
        "honest-shared/neighbour:unrunnable",
        "ban",
    ),
    "a native checker is timed against a result that was filed late": Mutant(
        Edit("edgora.market.audits.waits", "min((filed_ms, *", "min((task.result.done_ms, *"),
        "native-validator-executes-verified/result:late",
        "ban",
    ),
    "sampled audits are not paid": Mutant(
        Edit("edgora.market.audits.verdicts", "audit_pay.book_debt(execution, task, auditors)", "pass"),
        "honest/",
        "audit",
    ),
    "a block depends on a flag that is in no snapshot": Mutant(
        Edit(
            "edgora.market.machine",
            "self._executed_last_block = True",
            "self._executed_last_block = self._executed_last_block or execution.state.next_order() >= 0",
        ),
        "honest/",
        "restart",
    ),
}


def broken_by(name: str) -> set[str]:
    """The properties that the mutant's case breaks. Changes this process."""
    plant([MUTANTS[name].edit])
    from edgora.lab.cheats.draws import Branch
    from edgora.lab.cheats.properties import violations
    from edgora.lab.cheats.scenes import SCENES
    from edgora.lab.cheats.search import parse_case, quick_plans, replay
    from edgora.lab.cheats.trial import trials_of
    from support.plugins.route_fields import share_route_fields

    share_route_fields()
    scene, case = parse_case(MUTANTS[name].case)
    assert any(plan.scene == scene and case in plan.cases for plan in quick_plans(0))
    if MUTANTS[name].broken != "gain" and sized(True, False):  # only a gain is an average over all draws
        with trials_of(SCENES[scene], 0) as trials:
            outcome = trials.run(case, Branch((True,) * trials.scene.tasks, rotation=0))
        return {broken for broken, _ in violations(trials.scene, case, outcome)}
    report, _ = replay(scene, case, 0)
    return {finding.property for finding in report.findings}
