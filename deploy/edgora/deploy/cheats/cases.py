"""The outcomes of a scene's cases in every branch of the draws. A trial is run only if no earlier one tells its outcome."""

from fractions import Fraction
from itertools import product
from math import prod

from edgora.deploy.cheats.draws import ROTATIONS, Branch
from edgora.deploy.cheats.neighbours import NEIGHBOUR
from edgora.deploy.cheats.outcomes import Case, Outcome, Weighed
from edgora.deploy.cheats.scenes import FAULTY
from edgora.deploy.cheats.steps import AUDIT, DRAW, HOLD
from edgora.deploy.cheats.trial import Trials
from edgora.market.model.rules import BASIS_POINTS
from edgora.wire.errors import Broken

__all__ = ["Cases"]

_MOST_SALTS = 12


class Cases:
    def __init__(self, trials: Trials) -> None:
        self._trials = trials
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
        may_be_refused = trials.scene.verify and not trials.platform.ledger.market.rules.admission
        for _, outcome in self.outcomes(()):  # where nothing runs, every property holds
            if (outcome.got != "right" or not outcome.bill) and not may_be_refused:
                raise Broken(f"without any deviation, no right result is paid for: {outcome.story[-1].strip()}")

    def _choose_task(self) -> None:
        """Choose a task whose witness and holders are faulty, if they can be. A native one has only a verifier."""
        trials, reach = self._trials, list[tuple[bool, bool]]()
        while not trials.scene.is_native and len(reach) < _MOST_SALTS and (True, True) not in reach:
            trials.salt = len(reach)
            reached = trials.run((), Branch((True,) * trials.scene.tasks, rotation=0), until_drawn=True).reached
            reach.append((DRAW.name in reached, HOLD.name in reached))
        has_verifier = trials.scene.is_native and trials.scene.verify and trials.scene.executor != min(FAULTY)
        while has_verifier and len(reach) < _MOST_SALTS and (True, True) not in reach:  # it follows from the task's id
            trials.salt = len(reach)
            reach.append((True, AUDIT.name in trials.run((), Branch((True,), rotation=0)).reached))
        trials.salt = reach.index(max(reach)) if reach else 0
        self.trial_count += len(reach)

    def outcomes(self, case: Case) -> Weighed:
        """Return a case's distinct outcomes."""
        weighed: dict[int, tuple[Fraction, Outcome]] = {}
        for branch, weight in self.branches.items():
            outcome = self.outcome(case, branch)
            weighed[id(outcome)] = weight + weighed.get(id(outcome), (0,))[0], outcome
        return list(weighed.values())

    def outcome(self, case: Case, branch: Branch) -> Outcome:
        if (case, branch) not in self._known:
            self._known[case, branch] = self._implied(case, branch) or self._try(case, branch)
        return self._known[case, branch]

    def _implied(self, case: Case, branch: Branch) -> Outcome | None:
        for deviation in case:  # one at a step that is never reached changes nothing
            rest = tuple(other for other in case if other != deviation)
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

    def _try(self, case: Case, branch: Branch) -> Outcome:
        self.trial_count += 1
        try:
            outcome = self._trials.run(case, branch)
            is_arranged = all(branch.audited[task] in drawn for task, drawn in outcome.by_witness.items())
            if not is_arranged and NEIGHBOUR.name not in dict(case):  # their results use up the witness's numbers
                raise Broken("the witness's draw was not the one that `draws` arranged")
        except Broken as error:
            raise Broken(f"{','.join(map(str, case))} in {branch}: {error.detail}") from None
        return outcome
