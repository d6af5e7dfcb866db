"""Names the checkers of a verified task: f servers that run it at the same time as its executor (market.md 5).

Chance plays no part, because any f + 1 trusted servers include an honest one. So a source can tell beforehand whom
the ledger will name. If too few have room, none is named, and auditors check the result after the run.
"""

from msgspec.structs import replace

from edgora.market.model.execution import Execution
from edgora.market.model.records import Checker, Checkers, Server, Task
from edgora.market.model.rules import pair_weight, room_of
from edgora.market.tasks.absence import is_unreached
from edgora.market.tasks.bans import CAUSES
from edgora.market.tasks.checks import can_audit_in_time
from edgora.market.tasks.late_checkers import late_for
from edgora.market.tasks.standing import is_last
from edgora.wire.market.transactions import Offer, OfferFlag


def wanted_for(execution: Execution, offer: Offer) -> int:
    """How many checkers a task should have. A pack's calls are known only afterwards."""
    is_verified = execution.rules.checkers and offer.flags & OfferFlag.VERIFY.value
    return execution.f if is_verified and not offer.is_channel else 0


def late_ranks(execution: Execution, offer: Offer) -> dict[int, tuple[int, int]]:
    """Return how much and when each server has kept this offer's user waiting. The least goes first."""
    if not execution.rules.user_bans:
        return {server: (1, at_ms) for server, at_ms in late_for(execution, offer.source).items()}
    noted = execution.state.setbacks(offer.ue, offer.source).values()
    return {each.server: (CAUSES[each.cause], each.at_ms) for each in noted}


def choose(execution: Execution, task: Task, executor: int) -> list[Checker]:
    """Return the checkers that a task on this executor would get now."""
    offer = task.offer
    if not (wanted := wanted_for(execution, offer)):
        return []
    engine, seen = execution.engines().get(offer.runtime), execution.as_open(task)
    others = [server for server in execution.live() if server.id != executor and execution.counts(server.id)]
    late = late_ranks(execution, offer)
    start = int.from_bytes(task.offer_id[:4], "big") % max(1, len(others))

    def is_able(server: Server) -> bool:
        is_sound = not (
            server.id in task.excluded or is_last(execution, server.id) or is_unreached(execution, server.id)
        )
        return is_sound and execution.can_run(server, offer, engine) and can_audit_in_time(execution, server, offer)

    def rank(server: Server) -> tuple[int, ...]:
        terms, is_validator = execution.terms_of(server), execution.validator_index(server.id) is not None
        # A paced server cannot time a run. The source has the input already, but it is also where the UE asks for the
        # result, which a native checker does not hold.
        saves_a_trip = (server.id == offer.source) == execution.kind_of(offer).is_repeatable
        is_dear = terms.fine_ask > offer.fine_price
        return not terms.cores, *late.get(server.id, (0, 0)), not saves_a_trip, not is_validator, is_dear

    sellers = map(execution.as_seller, sorted(filter(is_able, others[start:] + others[:start]), key=rank))
    chosen = [Checker(each.id, weight) for each in sellers if (weight := pair_weight(seen, each)) <= room_of(each)]
    return chosen[:wanted] if len(chosen) >= wanted else []


def name(execution: Execution, task: Task) -> None:
    """Give a newly assigned task its checkers, and reserve their room."""
    assert task.executor is not None
    if not (chosen := choose(execution, task, task.executor)):
        return
    state = execution.state
    for checker in chosen:
        server = state.servers[checker.server]
        state.put_server(replace(server, used=server.used + checker.weight))
    named = {checker.server for checker in chosen}
    earlier = (checker for checker in state.checkers_of(task.offer_id) if checker.server not in named)
    state.checkers.put(task.offer_id, Checkers((*earlier, *chosen)))
