"""What a run has made of the rows of a file of tasks."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class RowCount(NamedTuple):
    """The rows of one file for one workload. Each is used, or left out for one reason."""

    field: str
    file: str
    read: int
    used: int
    left_out: Mapping[str, int]
    """By reason."""
    remark: str = ""

    def describe(self) -> str:
        reasons = "".join(f"; {rows:,} left out {reason}" for reason, rows in self.left_out.items() if rows)
        remark = f". {self.remark}" if self.remark else ""
        return f"{self.field}: {self.file} has {self.read:,} rows: {self.used:,} used{reasons}{remark}"


def row_figures(counts: Sequence[RowCount]) -> dict[str, float | None]:
    """Return the sums over all files. A run without files has none."""
    if not counts:
        return {}
    return {
        "rows_read": sum(count.read for count in counts),
        "rows_used": sum(count.used for count in counts),
        "rows_left_out": sum(sum(count.left_out.values()) for count in counts),
    }
