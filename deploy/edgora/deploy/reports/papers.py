"""Summarises what each source paper (`mta`, `baas`, ...) contributed to a run, in one sentence with numbers."""

from collections.abc import Sequence

from edgora.allocator import papers
from edgora.deploy.reports.rounds import RoundLine
from edgora.deploy.reports.work_rounds import MinerLine
from edgora.ue.paper_activity import summarize_papers
from edgora.ue.records import FleetRun

_BUILT_IN_POLICIES = {"greedy", "greedy-global", "associated"}
"""The policies that are built into the platform and belong to no paper."""


def paper_summaries(
    run: FleetRun, mining_policy: str, rounds: Sequence[RoundLine], miners: Sequence[MinerLine]
) -> dict[str, str]:
    """Return a summary for each paper that took part in the run.

    `mining_policy` is the policy of the UEs that mine. `miners` are the servers in the work rounds of the paper `baas`.
    """
    sentences = {part.paper: [part.says] for part in summarize_papers(run.waves, run.records, run.mined, mining_policy)}
    rounds_won: dict[str, list[RoundLine]] = {}
    for line in rounds:
        if line.winner not in _BUILT_IN_POLICIES:  # the winner is the policy whose plan was chosen
            paper, _ = papers.split_policy_name(line.winner, default_paper="mta")
            rounds_won.setdefault(paper, []).append(line)
    for paper, lines in rounds_won.items():
        percent = 100 * sum(line.value for line in lines) / max(1, sum(line.optimum for line in lines))
        sentences.setdefault(paper, []).append(
            f"{len(lines)} of {len(rounds)} rounds allocated, {percent:.1f} % of their optimum"
        )
    if miners:
        low, high = min(m.reputation for m in miners), max(m.reputation for m in miners)
        sentences.setdefault("baas", []).append(
            f"hash power granted by reputations of {low:.2f} to {high:.2f}; {sum(m.wins for m in miners)} work rounds won, "
            f"{sum(m.reward_gwei for m in miners):,} gwei paid for them"
        )
    return {paper: "; ".join(parts) for paper, parts in sorted(sentences.items())}
