"""Summarises what each paper's policy has done so far in a fleet of simulated UEs.

The papers tcr and dpe plan where tasks run. The mining policy decides whether a UE sends a puzzle or solves it itself.

The final summary goes into the run's report. During the run, `ue.positions` sends the summary to development nodes for
the web page. A wave is one allocation plan of the run.
"""

from collections.abc import Sequence

from edgora.allocator import papers
from edgora.ue.miner import MinedSlot
from edgora.ue.records import TaskRecord
from edgora.ue.replanning import Wave
from edgora.wire import rest


def summarize_papers(
    waves: Sequence[Wave], records: Sequence[TaskRecord], mined: Sequence[MinedSlot], mining_policy: str
) -> list[rest.PaperPart]:
    """Return one summary for each paper whose policy was used. `mining_policy` is the name of the mining policy."""
    summaries = []
    for paper in dict.fromkeys(_paper_of(wave) for wave in waves):
        # A fallback plan is not the work of the paper's policy.
        wave_numbers = {wave.number for wave in waves if _paper_of(wave) == paper and not wave.plan.fallback}
        planned = [r for r in records if r.followed is not None and r.followed.wave in wave_numbers]
        # `followed` is the plan that a task followed, and `phi_met` the share of the task that went to the server.
        split_count = sum(r.followed is not None and r.followed.phi_met < 1 for r in planned)
        text = f"{len(planned)} tasks planned, {split_count} split"
        if plans := [wave.plan for wave in waves if wave.number in wave_numbers]:
            text += f", by {plans[-1].policy:.80}"
            text += "" if plans[-1].objective is None else f"; its last objective is {plans[-1].objective:.4g}"
        summaries.append(rest.PaperPart(paper=paper, says=text, task=_newest_task([r.task for r in planned])))
    puzzles = [slot for slot in mined if slot.puzzle_kb > 0]  # the time slots that had a puzzle
    if puzzles:
        paper, _ = papers.split_policy_name(mining_policy, "privacy")  # the paper of a policy without a `PAPER:` prefix
        text = f"{sum(slot.sent for slot in puzzles)} of {len(puzzles)} puzzles sent"
        summaries.append(rest.PaperPart(paper=paper, says=text, task=_newest_task([slot.task for slot in puzzles])))
    return summaries


def _paper_of(wave: Wave) -> str:
    return wave.plan.policy.partition(":")[0]


def _newest_task(tasks: Sequence[str | None]) -> str | None:
    return next((task for task in reversed(tasks) if task is not None), None)
