"""What is wrong and what to do about it, as two values."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Trouble:
    """What is wrong, and what to do about it. Either text may contain any punctuation."""

    cause: str
    fix: str = ""
    """Empty if no cure is known, or if `cause` is the whole text of a release that does not tell the two apart."""

    def __str__(self) -> str:
        return f"{self.cause}; {self.fix}" if self.fix else self.cause

    def leading_to(self, outcome: str, fix: str) -> "Trouble":
        """Return the trouble of an outcome that this one explains. `fix` applies if this one has none of its own."""
        return Trouble(f"{outcome}: {self.cause}", self.fix or fix)


def text_of(trouble: Trouble | None) -> str:
    """Return cause and fix in one sentence, or "" if nothing is wrong."""
    return "" if trouble is None else str(trouble)
