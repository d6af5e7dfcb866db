"""Who paid whom in a batch: its payload, read as the contract reads it (contracts.md 6)."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Literal

from edgora.market.mining.rewards import is_reward
from edgora.market.model import gas
from edgora.market.model.execution import Execution
from edgora.node.view.archive_records import BatchRecord
from edgora.node.view.resources import hex_of
from edgora.wire import rest
from edgora.wire.chain.settlement import BURN, Line, Payload, Voucher, decode_payload, line_amount, lock_key, split

_ANY_SERVER = 2**16
_Purpose = Literal["fee", "gas", "reward"]


def payments_of(execution: Execution, batch: BatchRecord, call: rest.ContractCall | None) -> list[rest.Payment]:
    """Return one sum for each purpose, payer and payee, without what the contract has skipped. The batch must have its payload."""
    payload = decode_payload(batch.payload, _ANY_SERVER)
    sums = Counter[tuple[_Purpose, bytes, int]]()
    for purpose, payer, line in _charged_lines(execution, batch, payload):
        source_share, executor_share = split(line_amount(line), execution.params.lambda_bps)
        sums[purpose, payer, payload.servers[line.executor].id] += executor_share
        sums[purpose, payer, payload.servers[line.receiver].id] += source_share
    payments = [
        rest.Payment(kind=purpose, account=hex_of(payer), to=server, wei=str(wei))
        for (purpose, payer, server), wei in sums.items()
        if wei
    ]
    for fine, wei in zip(payload.penalties, _fines_taken(payload, call), strict=True):
        to = None if fine.beneficiary == BURN else payload.servers[fine.beneficiary].id
        payments.append(rest.Payment(kind="fine", server=fine.server, to=to, wei=str(wei)))
    return payments


def _charged_lines(
    execution: Execution, batch: BatchRecord, payload: Payload
) -> Iterator[tuple[_Purpose, bytes, Line]]:
    fact = batch.fact
    for section in payload.sections:
        payer = execution.recover(
            Voucher(section.cap, section.valid_until).digest(execution.market_domain), section.signature
        )
        if fact is None or payer not in fact.skipped_ues:
            for purpose, line in zip(_purposes(execution, payer, section.lines), section.lines, strict=True):
                yield purpose, payer, line
    owners: dict[bytes, bytes] = {lock_key(leaf.ue, leaf.offer): leaf.ue for leaf in batch.leaves if payload.locks}
    for key, line in payload.locks:
        if fact is None or key not in fact.skipped_locks:
            yield "fee", owners[key], line


def _purposes(execution: Execution, payer: bytes, lines: Sequence[Line]) -> list[_Purpose]:
    """A section begins with the reward, if it has one. Where gas costs money, the line after its tasks pays for gas."""
    has_reward = payer == execution.deployer and is_reward(execution, lines[0])
    purposes: list[_Purpose] = ["reward" if has_reward and i == 0 else "fee" for i in range(len(lines))]
    if gas.is_priced(execution) and purposes[-1] == "fee":
        purposes[-1] = "gas"
    return purposes


def _fines_taken(payload: Payload, call: rest.ContractCall | None) -> Sequence[int]:
    """The contract limits fines, and its events say what it took. Without all of those, the ledger's figures stand."""
    events = () if call is None else call.events
    taken = [int(event.arguments["amount"]) for event in events if event.name == "ServerPenalised"]
    return taken if len(taken) == len(payload.penalties) else [fine.wei for fine in payload.penalties]
