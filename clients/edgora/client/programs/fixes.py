"""For a run that has met a limit: whose limit that was, and how to raise it."""

from dataclasses import replace

from edgora.client.amounts import format_bytes, format_money, format_ms
from edgora.client.programs.ladder import AttemptLimits, Limit
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result, limit_met
from edgora.wire.errors import OverBudget
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.runtimes import PAGE

_MORE_SECONDS = "allow more with --seconds (seconds=)"
_LATER_DEADLINE = "the deadline leaves no time for more: set a later one with --deadline (deadline=)"


def at_limit(result: Result, met: Limit, program: Program, agreed: Plan) -> Result:
    """Return the result with its `fix`, given that the plan has no higher limit."""
    if met == "output" and agreed.ladder.time_left and result.ticket.offer.output_octets < agreed.output_bytes:
        return replace(result, fix=_LATER_DEADLINE)
    if met != "fuel":
        return replace(result, fix=_size_fix(met, program, agreed))
    is_own_time = program.run_ms is not None and program.run_ms <= 1000 * agreed.seconds + 1
    if is_own_time and (result.code is ResultCode.SLOW or agreed.environment):
        return replace(result, fix=_MORE_SECONDS)
    if program.max_cost is not None and agreed.affordable_fuel(program.max_cost) <= agreed.ladder.top.fuel:
        fix = f"that is what {format_money(program.max_cost)} cover: allow more with --max-cost (max_cost=)"
        return replace(result, fix=fix, over_budget=True)
    return replace(result, fix=_fuel_fix(program, agreed))


def out_of_money(result: Result, refusal: Exception, total: int, program: Program) -> Result:
    """Return the result with its `fix`, given that the run's total or the deposit does not cover a higher limit."""
    if not isinstance(refusal, OverBudget):
        fix = "your deposit does not cover a larger attempt: add to it with `edgora wallet deposit`"
        return replace(result, fix=fix, over_budget=False)
    fix = (
        f"the total of {format_money(total)} does not cover a larger attempt: "
        "run it again, which starts higher, with a larger --max-cost (max_cost=) if you gave one"
    )
    return replace(result, fix=fix, over_budget=total == program.max_cost)


def raised_limit(last: Result, rung: AttemptLimits, agreed: Plan) -> str:
    """Name the limit that an attempt has more of than the last one."""
    if limit_met(last.delivery) == "memory":
        return f"{format_bytes(PAGE * rung.memory_pages)} of memory"
    if last.code is ResultCode.OUTPUT:
        return f"{format_bytes(rung.output_bytes)} of output"
    run_ms = min(1000 * rung.fuel // agreed.ladder.speed, round(1000 * agreed.seconds))
    return f"fuel for about {format_ms(run_ms)}"


def _size_fix(met: Limit, program: Program, agreed: Plan) -> str:
    if met == "memory" and program.memory_pages is not None:
        return "allow more with --memory (memory=)"
    if met == "output" and program.output_bytes is not None:
        return "allow more with --max-output (output_bytes=)"
    most = agreed.memory if met == "memory" else agreed.output_bytes
    return f"the servers allow {format_bytes(most)} of {met}: give the program less to do at once"


def _fuel_fix(program: Program, agreed: Plan) -> str:
    if program.fuel_limit is not None:
        return "allow more with --fuel-limit (fuel_limit=), or leave it out"
    if agreed.ladder.ends_at_deadline:
        return _LATER_DEADLINE
    if program.run_ms is not None:
        return _MORE_SECONDS
    return "the servers allow no more: split the work into several tasks"
