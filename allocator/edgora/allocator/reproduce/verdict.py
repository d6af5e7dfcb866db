"""Turns measurements into a verdict on a paper's claim, by the same rule for every paper."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TypedDict

import numpy as np

from edgora.allocator.reproduce.item import Spread, spread

Finding = bool | None
"""Whether a statement holds. None means that the run cannot tell."""

_TIE = 0.005
"""A lead that is surely below this share of the rival's value, and may be none, is a tie."""
_AS_FAR_AS_TESTED = "yes, as far as tested"
_WITH_OURS = {True: "holds with our constant", False: "fails with our constant", None: "is open with our constant"}


class Assessment(TypedDict):
    """The fields of a `Reproduction` that judge its claim."""

    verdict: str
    reading: str
    survives: str


def exceeds(values: Sequence[float], others: Sequence[float]) -> Finding:
    """Whether `values` exceed `others`, by the 95 % interval of their differences, paired by seed."""
    if len(values) < 2:
        return None
    gap = spread(np.subtract(values, others).tolist())
    level = abs(float(np.mean(others)))
    if gap.mean - gap.half > 1e-9 * level:  # equal sums differ by rounding
        return True
    return False if gap.mean + gap.half <= _TIE * level else None


def all_of(findings: Iterable[Finding]) -> Finding:
    """Whether all statements hold. One that fails decides, whatever is open."""
    found = set(findings)
    return False if False in found else None if None in found else True


def unless_short(finding: Finding, trained: int, paper: int, *, perfect: Finding = None) -> Finding:
    """Leave a learner's failure open if it has trained less than the paper's did, unless a perfect one fails too.

    `perfect` is the same finding with the optimal policy in the learner's place.
    """
    if finding or trained >= paper:
        return finding
    return False if perfect is False else None


def assess(
    readings: Mapping[str, Mapping[str, Finding]],
    *,
    untestable: str = "",
    cause: str = "",
    resting: Collection[str] = (),
    without_constant: Collection[str] = (),
) -> Assessment:
    """Judge a claim under the first reading, the paper's most likely one, and say whether the others agree.

    A reading maps each part of the claim, such as "DAUR is first", to its finding. A later reading need only have the
    parts that it affects. `untestable` is a part that counts for neither side, with the reason. `cause` names a
    constant of ours, and `resting` the parts that it decides. They count for neither side too, except under the readings
    `without_constant`. But if one of them fails, a "yes" would claim more than was seen, and becomes "undecided".
    """
    (reading, parts), *others = readings.items()

    def word_of(name: str, findings: Mapping[str, Finding]) -> str:
        left_out = () if name in without_constant else resting
        word = _word([holds for part, holds in findings.items() if part not in left_out])
        if word == "yes" and all_of(findings[part] for part in left_out) is False:
            return "undecided"
        return _AS_FAR_AS_TESTED if word == "yes" and (untestable or left_out) else word

    word = word_of(reading, parts)
    failed = [part for part, holds in parts.items() if holds is not None and not holds and part not in resting]
    unknown = [part for part, holds in parts.items() if holds is None and part not in resting]
    reasons = [f"we do not find that {', or that '.join(failed)}"] if failed else []
    reasons += [f"our budget cannot tell whether {', or whether '.join(unknown)}"] if unknown else []
    reasons += [f"it is not testable whether {part}, which {_WITH_OURS[parts[part]]}" for part in resting]
    reasons += [cause] if cause else []
    reasons += [f"it is not testable whether {untestable}"] if untestable else []
    differing: dict[str, list[str]] = {}
    for name, changes in others:
        if (other := word_of(name, {**parts, **changes})) != word:
            differing.setdefault(f'it is "{other}"', []).append(f"*{name}*")
        elif any(holds != parts[part] for part, holds in changes.items()):
            differing.setdefault("it stays, though a part changes,", []).append(f"*{name}*")
    survives = "; ".join(f"{other} under {listed(names)}" for other, names in differing.items())
    if others and not differing:
        survives = "it is the same under " + (f"*{others[0][0]}*" if len(others) == 1 else f"the {len(others)} others")
    return Assessment(verdict=f"{word}: {'; '.join(reasons)}" if reasons else word, reading=reading, survives=survives)


def _word(findings: Sequence[Finding]) -> str:
    if not findings:
        return "not testable"
    whole = all_of(findings)
    if whole is None:
        return "undecided"
    return "yes" if whole else "in part" if any(findings) else "no"


def lead(values: Sequence[float], others: Sequence[float], digits: str = ".1f") -> Spread:
    """Return by how much `values` exceed `others`, paired by seed, in percent of the mean of `others`."""
    percent = 100.0 * np.subtract(values, others) / abs(float(np.mean(others)))
    return spread(percent.tolist(), (f"+{digits}", digits))


def is_ahead(values: Sequence[float], others: Sequence[float]) -> bool:
    """Whether the 95 % interval of the differences, paired by seed, lies above 0. One seed has no interval."""
    difference = spread(np.subtract(values, others).tolist())
    return difference.mean - difference.half > 0.0


def grade(parts: Iterable[Iterable[bool]], reason: str = "") -> str:
    """Return "yes" if every part of a claim holds, "no" if none does, and otherwise "in part". Append the reason.

    Each part is given by its checks, and holds if all pass. For noisy measurements or several readings, use `assess`.
    """
    holds = [all(readings) for readings in parts]
    word = "yes" if all(holds) else "in part" if any(holds) else "no"
    return f"{word}: {reason}" if reason else word


def judge(parts: Mapping[str, bool]) -> str:
    """Like `grade`, with the parts that fail as the reason.

    Each key says what it means that its part fails, such as "DAUR is not first".
    """
    return grade(([holds] for holds in parts.values()), "; ".join(text for text, holds in parts.items() if not holds))


def large_matrix_growth(seconds: Mapping[int, float]) -> tuple[bool, str]:
    """Return whether the time of one relaxation, by the number of users, grows steeply, and a sentence that says so.

    Only 10 and 20 users have the same solver. Steeply means faster than the square of the users.
    """
    if 20 not in seconds:
        return False, "With one large matrix, no second size was timed."
    return seconds[20] > 4.0 * seconds[10], (
        f"With the same solver, one such relaxation takes {seconds[10]:.2f} s for 10 users and {seconds[20]:.1f} s for "
        "20, on one network of each size. The time for 30 users is that of another solver, and does not compare."
    )


def listed(words: Iterable[object]) -> str:
    """Join words as a sentence does: "a, b and c"."""
    *first, last = map(str, words)
    return f"{', '.join(first)} and {last}" if first else last
