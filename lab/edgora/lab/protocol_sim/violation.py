"""The exception that a simulation raises when a check fails."""


class Violation(Exception):
    """A failed check.

    `rule` is the id of a property in ledger.md 19, "J" for a market invariant, or "HALT" if a correct replica halted.
    """

    def __init__(self, rule: str, detail: str) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule
        self.detail = detail
