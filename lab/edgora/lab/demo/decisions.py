"""Says in one line for each paper what its algorithm decided in a run. A fallback is not counted as its work."""

from collections import Counter
from collections.abc import Iterator

from edgora.allocator import papers
from edgora.deploy.reports.run import Report

_BUILT_IN = {"greedy", "greedy-global", "associated", "deadline", "adaptive"}


def decisions(report: Report) -> list[tuple[str, str]]:
    """Return (paper, sentence) for each algorithm that took part. Each sentence begins with the algorithm's name."""
    return [*_rounds(report), *_plans(report), *_grants(report), *_puzzles(report)]


def _line(policy: str, default_paper: str, what: str) -> tuple[str, str]:
    paper, name = papers.split_policy_name(policy, default_paper)
    return paper, f"{name} {what}"


def _rounds(report: Report) -> Iterator[tuple[str, str]]:
    for policy, won in report.policies.items():
        is_users = ":" in policy and papers.split_policy_name(policy, "mta")[1] == policy  # module:object
        if policy not in _BUILT_IN and not is_users:
            yield _line(policy, "mta", f"gave tasks to servers in {won:,} of {len(report.rounds):,} rounds")


def _plans(report: Report) -> Iterator[tuple[str, str]]:
    for policy in dict.fromkeys(wave.policy for wave in report.waves):
        own = [wave for wave in report.waves if wave.policy == policy]
        made = [wave for wave in own if wave.status != "fallback"]
        what = f"chose server, bandwidth and speed for {sum(wave.tasks for wave in made):,} tasks"
        if split := sum(wave.split for wave in made):
            what += f", and split {split:,} between device and server"
        if len(made) < len(own):
            what += f"; {len(own) - len(made):,} of its {len(own):,} plans failed"
        yield _line(policy, "", what)


def _grants(report: Report) -> Iterator[tuple[str, str]]:
    races = Counter(report.grants)
    for policy, count in races.items():
        if policy:
            what = f"granted hash power in {count:,} of the servers' {races.total():,} races to publish payments"
            yield _line(policy, "baas", what)


def _puzzles(report: Report) -> Iterator[tuple[str, str]]:
    if report.privacy:  # the run's own policy comes first
        sent = [slot.sent for slot in report.mined if slot.puzzle_kb > 0]
        what = f"sent {sum(sent):,} of a device's {len(sent):,} mining puzzles to a server"
        yield _line(report.privacy[0].policy, "privacy", what)
