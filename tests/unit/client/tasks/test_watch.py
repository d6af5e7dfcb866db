"""Following a task to its end, though one node of four is stuck or lies: driven by hand."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from edgora.client.account.session import Session
from edgora.client.keys.wallet import Wallet
from edgora.client.network.steps import Http
from edgora.client.tasks.flow import deliver, finish
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import MarketParams
from unit.client.scripted import SILENT, Played, play

ID = "0x" + 64 * "0"
OFFER: dict[str, Any] = dict.fromkeys(rest.OfferBody.__slots__, 0)
OFFER |= dict.fromkeys(("module_digest", "input_digest", "result_key", "key_commit"), ID)
OFFER |= {"ue": ID[:42], "long": None}
RESULT = rest.Result(code="OK", result_digest=ID, cipher_digest=ID, fuel_used=1, holders=[])
OPEN = rest.Task(
    id=ID,
    offer=rest.OfferBody(**OFFER),
    state="OPEN",
    executor=None,
    round=None,
    opened_ms=0,
    assigned_ms=None,
    done_ms=None,
    reopened=0,
    maximum="0",
    amount="0",
    result=None,
    batch=None,
    reason=None,
    why="it waits",
    tx_hash=None,
    trace_id="",
    height=1,
)
SETTLED = replace(OPEN, state="SETTLED", result=RESULT)
REFUNDED = replace(OPEN, state="REFUNDED")


def played(flow: Callable[[Session], Any], says: Sequence[Any]) -> Played:
    """What each node says; the first one is asked first."""
    trust: Any = SimpleNamespace(genesis=SimpleNamespace(market=MarketParams()), validators=range(4))
    session = Session([f"http://{i}" for i in range(len(says))], WALLET, trust=trust, info=trust)

    def nodes(step: Http) -> Any:
        found = says[int(step.url[7])]
        return found.pop(0) if isinstance(found, list) else found

    return play(flow(session), nodes)


def finished(*says: Any) -> Played:
    return played(lambda session: finish(session, bytes(32)), says)


def delivered(*says: Any) -> Played:
    ticket: Any = SimpleNamespace(body=b"", task=bytes(32), fields={})
    return played(lambda session: deliver(session, ticket), says)


WALLET = Wallet(SigningKey.derived("watcher"), SealingKey.generate())


def test_a_node_that_stands_still_costs_a_second_at_most() -> None:
    for stuck in (OPEN, SILENT):
        seen = finished(stuck, SETTLED, SETTLED, SETTLED)
        assert seen.value().state == "SETTLED"
        assert seen.clock_ms <= 1_000


def test_one_node_alone_cannot_end_a_task_without_a_result() -> None:
    honest = [[OPEN, OPEN, OPEN, SETTLED] for _ in range(3)]
    assert finished(REFUNDED, *honest).value().state == "SETTLED"


def test_what_all_say_or_more_than_may_lie_is_believed_at_once() -> None:
    for says in ([REFUNDED], [REFUNDED] * 4, [REFUNDED, SILENT, SILENT, SILENT], [OPEN, REFUNDED, REFUNDED, OPEN]):
        seen = finished(*says)
        assert seen.value().state == "REFUNDED"
        assert seen.clock_ms < 4_000


def whole(state: rest.Task) -> rest.TaskDelivery:
    return rest.TaskDelivery(task=state, proofs=rest.TaskProofs(task=ID, validators=[], items=[]), result=None)


def test_a_delivery_does_not_wait_for_a_silent_node() -> None:
    seen = delivered(SILENT, *[whole(REFUNDED)] * 3)
    with pytest.raises(Refused, match="ended without a result: it waits"):
        seen.value()
    assert seen.clock_ms <= 1_000


def test_one_node_alone_cannot_end_a_delivery() -> None:
    honest = [[whole(OPEN), whole(OPEN), whole(replace(REFUNDED, why="it was late"))] for _ in range(3)]
    with pytest.raises(Refused, match="it was late"):
        delivered(whole(REFUNDED), *honest).value()
