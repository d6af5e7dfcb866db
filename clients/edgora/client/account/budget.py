"""Whether a budget covers a task."""

from edgora.client.amounts import format_money
from edgora.wire.errors import OverBudget

__all__ = ["require_budget"]


def require_budget(budget: int | None, most: int, what: str = "it", *, committed: int = 0) -> None:
    """Raise OverBudget unless `budget` covers `most` wei beside those that other tasks can cost. None covers anything."""
    if budget is None or committed + most <= budget:
        return
    has, fix = f"{format_money(max(0, budget))} are allowed", "allow more"
    if committed:
        has = f"{format_money(max(0, budget - committed))} are left of the {format_money(budget)} that are allowed"
        fix = "run it again with a larger --max-cost (max_cost=); what is done is not paid twice"
    raise OverBudget(f"{has}, and {what} can cost {format_money(most)}", field="max_cost", fix=fix)
