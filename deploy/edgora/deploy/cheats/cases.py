"""The outcomes of a scene's cases in every branch of the draws. A trial is run only if no earlier one tells its outcome."""

from collections import Counter
from fractions import Fraction

from edgora.deploy.cheats.draws import ROTATIONS, Branch
from edgora.deploy.cheats.properties import Case, Weighed
from edgora.deploy.cheats.scenes import FAULTY
from edgora.deploy.cheats.steps import DRAW, HOLD
from edgora.deploy.cheats.trial import Outcome, Trials
from edgora.market.model.rules import BASIS_POINTS
from edgora.wire.errors import Broken

__all__ = ["Cases"]


class Cases:
    def __init__(self, trials: Trials) -> None:
        self._trials = trials
        self._known: dict[tuple[Case, Branch], Outcome] = {}
        self.trial_count = 0
        rate = Fraction(trials.platform.genesis.market.audit_bps, BASIS_POINTS)
        rotations = self._survey()
        self.branches = {
            Branch(audited, rotation): (rate if audited else 1 - rate) * share
            for audited in (False, True)
            for rotation, share in rotations.items()
        }
        """With their probabilities."""

    def _survey(self) -> dict[int, Fraction]:
        """Choose a task whose witness and holders are faulty, if they can be. Return the draws that differ.

        Two draws are alike if they have as many faulty auditors, and the source in both or in neither.
        """
        trials, first, frequency = self._trials, dict[tuple[int, bool], int](), Counter[int]()
        reach = []
        for number in range(ROTATIONS):
            trials.salt = number
            outcome = trials.run((), Branch(audited=True, rotation=number), until_drawn=True)
            kind = len(FAULTY.intersection(outcome.auditors)), trials.scene.source in outcome.auditors
            frequency[first.setdefault(kind, number)] += 1
            reach.append((DRAW.name in outcome.reached, HOLD.name in outcome.reached))
        trials.salt = reach.index(max(reach))
        self.trial_count += ROTATIONS
        return {rotation: Fraction(count, ROTATIONS) for rotation, count in frequency.items()}

    def outcomes(self, case: Case) -> Weighed:
        return [(weight, self._outcome(case, branch)) for branch, weight in self.branches.items()]

    def _outcome(self, case: Case, branch: Branch) -> Outcome:
        if (case, branch) not in self._known:
            self._known[case, branch] = self._implied(case, branch) or self._try(case, branch)
        return self._known[case, branch]

    def _implied(self, case: Case, branch: Branch) -> Outcome | None:
        for deviation in case:  # one at a step that is never reached changes nothing
            rest = tuple(other for other in case if other != deviation)
            known = self._outcome(rest, branch) if len(rest) <= 1 else self._known.get((rest, branch))
            if known is not None and deviation.step not in known.reached:
                return known
        for other in self.branches:  # nor does a draw that never comes
            known = self._known.get((case, other))
            if known is not None:
                is_drawn_alike = other.audited == branch.audited or not known.by_witness
                if is_drawn_alike and (other.rotation == branch.rotation or not known.was_audited):
                    return known
        return None

    def _try(self, case: Case, branch: Branch) -> Outcome:
        self.trial_count += 1
        try:
            outcome = self._trials.run(case, branch)
            if outcome.by_witness == {not branch.audited}:
                raise Broken("the witness's draw was not the one that `draws` arranged")
        except Broken as error:
            raise Broken(f"{','.join(map(str, case))} in {branch}: {error.detail}") from None
        return outcome
