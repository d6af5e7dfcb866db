"""The outcomes of a scene's cases in every branch of the draws. A trial is run only if no earlier one tells its outcome."""

from collections import defaultdict
from collections.abc import Iterable
from fractions import Fraction
from itertools import product, takewhile
from math import inf, prod

from edgora.lab.cheats.draws import ROTATIONS, Branch
from edgora.lab.cheats.neighbours import NEIGHBOUR
from edgora.lab.cheats.outcomes import Case, Outcome, Weighed
from edgora.lab.cheats.scenes import FAULTY
from edgora.lab.cheats.script import Deviation
from edgora.lab.cheats.steps import AUDIT, DRAW, HOLD
from edgora.lab.cheats.trial import Trials
from edgora.market.model.rules import BASIS_POINTS
from edgora.wire.errors import Broken

_MOST_SALTS = 12
_LONGEST_SHARING = 2
"""Longer cases are few, and have little in common."""


class Cases:
    def __init__(self, trials: Trials, planned: Iterable[Case] = ()) -> None:
        """The `planned` cases are those that will be asked for. Their trials share what they begin with."""
        self._trials = trials
        self._extensions = defaultdict[Case, dict[Deviation, Case]](dict)
        """For each case, the planned ones that have one more deviation."""
        for case in planned:
            for deviation in case:
                self._extensions[_without(case, deviation)][deviation] = case
        self._extended: set[tuple[Case, Branch]] = set()
        self._weighed: dict[Case, Weighed] = {}
        self._known: dict[tuple[Case, Branch], Outcome] = {}
        self.trial_count = 0
        rate = Fraction(trials.platform.genesis.market.audit_bps, BASIS_POINTS)
        self._choose_task()
        self.branches = {
            Branch(audited, rotation): prod(rate if each else 1 - rate for each in audited) * Fraction(1, ROTATIONS)
            for audited in product((False, True), repeat=trials.scene.tasks)
            for rotation in range(ROTATIONS)
        }
        """With their probabilities."""
        for _, outcome in self.outcomes(()):  # where nothing runs, every property holds
            if outcome.got != "right" or not outcome.bill:
                raise Broken(f"without any deviation, no right result is paid for: {outcome.story[-1].strip()}")

    def _choose_task(self) -> None:
        """Choose a task whose witness or checker, and holders, are faulty, if they can be. A native one has only a verifier."""
        trials, reach = self._trials, list[tuple[bool, bool]]()
        best = True, True
        while not trials.scene.is_native and len(reach) < _MOST_SALTS and best not in reach:
            trials.salt = len(reach)
            outcome = trials.run((), Branch((True,) * trials.scene.tasks, rotation=0), until_drawn=True)
            reached, best = outcome.reached, self._best_reach(outcome)
            is_judged = (AUDIT if trials.scene.verify else DRAW).name in reached  # a checker takes an auditor's steps
            reach.append((is_judged, trials.scene.channel or HOLD.name in reached))  # a pack has no holders
        has_verifier = trials.scene.is_native and trials.scene.verify and trials.scene.executor != min(FAULTY)
        while has_verifier and len(reach) < _MOST_SALTS and (True, True) not in reach:  # it follows from the task's id
            trials.salt = len(reach)
            reach.append((True, AUDIT.name in trials.run((), Branch((True,), rotation=0)).reached))
        trials.salt = reach.index(max(reach)) if reach else 0
        self.trial_count += len(reach)

    def _best_reach(self, outcome: Outcome) -> tuple[bool, bool]:
        """Whether the rules let any task of the scene have a faulty witness, and a faulty holder."""
        scene, execution = self._trials.scene, self._trials.platform.ledger.market.execution
        faulty = set(filter(execution.counts, FAULTY))
        if set(outcome.executors) == {scene.executor}:
            faulty.discard(scene.executor)
        return bool(faulty - {scene.source}), scene.channel or bool(faulty)

    def outcomes(self, case: Case) -> Weighed:
        """Return a case's distinct outcomes."""
        if case not in self._weighed:
            weighed: dict[int, tuple[Fraction, Outcome]] = {}
            for branch, weight in self.branches.items():
                outcome = self.outcome(case, branch)
                weighed[id(outcome)] = weight + weighed.get(id(outcome), (0,))[0], outcome
            self._weighed[case] = list(weighed.values())
        return self._weighed[case]

    def outcome(self, case: Case, branch: Branch) -> Outcome:
        if self._needs_trial(case, branch) and 0 < len(case) <= _LONGEST_SHARING:
            self._try_extensions(self._trunk(case, branch), branch)
        if (case, branch) not in self._known:
            self._try(case, branch)
        return self._known[case, branch]

    def _needs_trial(self, case: Case, branch: Branch) -> bool:
        if (case, branch) not in self._known and (implied := self._implied(case, branch)):
            self._known[case, branch] = implied
        return (case, branch) not in self._known

    def _implied(self, case: Case, branch: Branch) -> Outcome | None:
        for deviation in case:  # one at a step that is never reached changes nothing
            rest = _without(case, deviation)
            known = self.outcome(rest, branch) if len(rest) <= 1 else self._known.get((rest, branch))
            if known is not None and deviation.step not in known.reached:
                return known
        for other in self.branches:  # nor does a draw that never comes, or is of the same kind
            known = self._known.get((case, other))
            if known is not None:
                is_drawn_alike = all(other.audited[task] == branch.audited[task] for task in known.by_witness)
                if is_drawn_alike and all(kinds[other.rotation] == kinds[branch.rotation] for kinds in known.draws):
                    return known
        return None

    def _trunk(self, case: Case, branch: Branch) -> Case:
        """Return a case without the deviation whose step comes last."""
        rounds = self.outcome((), branch).reached
        return _without(case, max(case, key=lambda deviation: rounds.get(deviation.step, inf)))

    def _try_extensions(self, trunk: Case, branch: Branch) -> None:
        if (trunk, branch) in self._extended:
            return
        self._extended.add((trunk, branch))
        rounds, extensions, further = self.outcome(trunk, branch).reached, self._extensions[trunk], {}
        for deviation, case in extensions.items():
            if deviation.step in rounds and self._trunk(case, branch) == trunk:
                for earlier in takewhile(branch.__ne__, self.branches):  # the first of each kind stands for the others
                    self.outcome(case, earlier)
                if self._needs_trial(case, branch):
                    further[deviation] = rounds[deviation.step]
        if len(further) > 1:
            for deviation, outcome in self._trials.run_with_each(trunk, branch, further).items():
                if _is_arranged(extensions[deviation], branch, outcome):
                    self._known[extensions[deviation], branch] = outcome
                    self.trial_count += 1

    def _try(self, case: Case, branch: Branch) -> None:
        self.trial_count += 1
        try:
            outcome = self._trials.run(case, branch)
            if not _is_arranged(case, branch, outcome):
                raise Broken("the witness's draw was not the one that `draws` arranged")
        except Broken as error:
            raise Broken(f"{','.join(map(str, case))} in {branch}: {error.detail}") from None
        self._known[case, branch] = outcome


def _without(case: Case, deviation: Deviation) -> Case:
    return tuple(other for other in case if other != deviation)


def _is_arranged(case: Case, branch: Branch, outcome: Outcome) -> bool:
    is_as_drawn = all(branch.audited[task] in drawn for task, drawn in outcome.by_witness.items())
    return is_as_drawn or NEIGHBOUR.name in dict(case)  # their results use up the witness's numbers
