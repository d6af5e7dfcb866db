"""Says which algorithm chose a task's server, its share and its clock.

The ledger knows who won the task's round. That a plan stood behind a device's choice is the word of its fleet, and the
clocks are those that the planner has sent to the servers.
"""

from edgora.node.duties.decisions import DecisionLog
from edgora.node.view import resources
from edgora.node.view.archive import Archive, TaskRecord
from edgora.wire import rest
from edgora.wire.market.transactions import OfferFlag


def credits_of(task: TaskRecord, archive: Archive, log: DecisionLog) -> rest.Credits:
    followed = log.followed.get(resources.hex_of(task.offer_id))
    is_placed = task.executor is not None
    return rest.Credits(
        server=_server_credit(task, followed, archive, log) if is_placed else None,
        share=_share_credit(followed),
        clock=_clock_credit(task, log) if is_placed else None,
    )


def _nobodys(sentence: str) -> rest.Credit:
    return rest.Credit(algorithm=None, paper=None, sentence=sentence)


def _credit(author: rest.FollowedChoice | rest.Decision, what: str) -> rest.Credit:
    return rest.Credit(algorithm=author.algorithm, paper=author.paper, sentence=f"{author.algorithm} {what}")


def _server_credit(
    task: TaskRecord, followed: rest.FollowedChoice | None, archive: Archive, log: DecisionLog
) -> rest.Credit:
    chose = f"chose server {task.executor}"
    if task.offer.flags & OfferFlag.AT_SOURCE:  # the round could only confirm this
        if followed is not None and followed.server == task.executor:
            return _credit(followed, f"{chose} in a plan that binds the task")
        return _nobodys(f"its device {chose}, by no plan that is known here")
    record = None if task.round is None else archive.rounds.get(task.round)
    if record is None or record.closed is None:
        return _nobodys(f"round {task.round}, which is no longer known here, {chose}")
    policy = record.closed.policy
    if record.closed.winner is None:
        return rest.Credit(algorithm=policy, paper=None, sentence=f"the built-in greedy {chose} in round {task.round}")
    paper = next((decision.paper for decision in log.newest_first() if decision.algorithm == policy), None)
    return rest.Credit(algorithm=policy, paper=paper, sentence=f"{policy} {chose} in round {task.round}")


def _share_credit(followed: rest.FollowedChoice | None) -> rest.Credit:
    if followed is None:
        return _nobodys("its device chose what to send, by no plan that is known here")
    to = "" if followed.server is None else f" to server {followed.server}"
    return _credit(followed, f"had its device send {100 * followed.share:.0f} % of the work{to}")


def _clock_credit(task: TaskRecord, log: DecisionLog) -> rest.Credit:
    """A server follows the newest plan when it starts a task, whichever plan the device has followed."""
    began_ms, wanted = task.assigned_ms or 0, (resources.hex_of(task.offer.ue), task.executor)
    plans = (decision for decision in log.newest_first() if decision.kind == "plan" and decision.time_ms <= began_ms)
    plan = next(plans, None)
    if plan is not None and began_ms <= (plan.until_ms or 0):
        for placement in plan.placements:
            if (placement.ue, placement.server) == wanted and placement.speed:
                gave = f"gave its device {placement.speed:,} fuel/s on server {task.executor}"
                return (
                    _nobodys(f"equal shares, in place of a plan, {gave}") if plan.is_fallback else _credit(plan, gave)
                )
    return _nobodys(f"no plan that is known here set its device's clock on server {task.executor}")
