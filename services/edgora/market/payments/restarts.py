"""Keeps the market closed after a restart of the ledger, until the contract can pay nothing else (ledger.md 12).

Until the contract has the restart's second handover, anybody can have it pay a batch of the dropped blocks. The ledger
could never close such a batch, and so would pay for no later task.
"""

from msgspec.structs import replace

from edgora.market.model.execution import Execution
from edgora.market.model.records import Restart
from edgora.wire.market.transactions import BatchSettled, EpochAdvanced, Fact


def begin(execution: Execution, epoch: int, first_height: int) -> None:
    earlier = execution.state.restart
    execution.state.restart = Restart(epoch, first_height, execution.now_ms, paid=earlier.paid if earlier else ())


def note_attested(execution: Execution, server: int, fact: Fact) -> None:
    """Note a payment that a validator attests, even one that does not fit the state."""
    restart = execution.state.restart
    if restart is not None and isinstance(fact, BatchSettled):
        paid = dict(restart.paid)
        paid[server] = max(paid.get(server, 0), fact.batch_id)
        execution.state.restart = replace(restart, paid=tuple(sorted(paid.items())))


def note_handover(execution: Execution, fact: EpochAdvanced) -> None:
    restart = execution.state.restart
    if restart is not None and (fact.epoch, fact.first_height) == (restart.epoch, restart.first_height):
        execution.state.restart = replace(restart, has_handover=True)


def unknown_batch(execution: Execution, restart: Restart) -> int | None:
    """Return a batch that the contract has paid, by the word of f + 1 validators, and that the ledger has not closed."""
    state = execution.state
    ids = sorted((batch_id for _, batch_id in restart.paid), reverse=True)
    last_closed = state.meta.last_batch - (state.batch is not None)
    return ids[execution.f] if len(ids) > execution.f and ids[execution.f] > last_closed else None


def open_if_safe(execution: Execution) -> None:
    """Validators attest in the chain's order, so f + 1 of the handover's quorum have named each payment before it."""
    restart = execution.state.restart
    if restart is not None and restart.has_handover and unknown_batch(execution, restart) is None:
        execution.state.restart = None
