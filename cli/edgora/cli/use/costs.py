"""How commands tell what tasks cost with their gas."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from edgora.cli.output import print_wrapped, progress
from edgora.cli.use.timeline import end_progress
from edgora.client import Client
from edgora.client.tools import format_cost, format_money
from edgora.wire import rest
from edgora.wire.market.gas import max_settlement_fee

_MAY_PAY = frozenset(("OPEN", "ASSIGNED", "DONE", "FINAL", "CERTIFIED"))


def money_of(client: Client, tasks: Sequence[rest.Task]) -> dict[str, str]:
    """Return what tasks have cost on the ledger, the gas that they have paid, and the most that this can become."""
    paid = sum(int(task.settling) for task in tasks)
    genesis = client.trust.genesis
    unpaid = (task.offer.flags for task in tasks if task.state in _MAY_PAY)
    most = paid + sum(max_settlement_fee(genesis.market, len(genesis.validators), flags) for flags in unpaid)
    return {
        "amount_wei": str(sum(int(task.amount) for task in tasks)),
        "settling_wei": str(paid),
        "max_settling_wei": str(most),
    }


def cost_of(document: Mapping[str, Any]) -> str:
    """Word the cost in a command's document. The ledger's amount counts where the document has it."""
    cost = document["amount_wei"] if "amount_wei" in document else document["cost_wei"]
    return format_cost(int(cost), int(document.get("settling_wei", 0)), int(document.get("max_settling_wei", 0)))


@contextmanager
def telling_gas(client: Client) -> Iterator[None]:
    """A `with` block that ends by saying how much gas may come on top of the tasks that were signed in it."""
    if not client.trust.genesis.market.gas_price:
        yield
        return
    earlier = set(client.journal.entries())
    yield
    signed = (task for task, one in client.journal.entries().items() if task not in earlier and "submission" in one)
    if most := client.max_settling(signed):
        end_progress()
        sentence = f"gas comes on top of the cost: up to {format_money(most)}; `edgora tasks list` shows what is paid"
        print_wrapped(progress, sentence, style="dim")
