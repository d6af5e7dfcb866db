"""What the SDK does that virtual time cannot show: money on the real contract, and real connections."""

import pytest

from edgora.client import Wallet
from edgora.client.kernels import from_kernel_output, order_for_kernel
from edgora.kernels.images import Raster, photo
from edgora.wire.chain.settlement import lock_key
from edgora.wire.errors import Unknown
from edgora.wire.market.transactions import ResultCode
from support.platforms.embedded import Embedded, spin, wallet
from support.platforms.waiting import until
from virtual.test_client_life import delivered


def test_a_photo_travels_the_whole_way(platform: Embedded) -> None:
    order = order_for_kernel("sobel", photo(), {})
    with platform.client() as ue:
        ticket = ue.submit(order)
        answer = ue.deliver(ticket)
        delivered(answer, order)
        png, suffix = from_kernel_output("sobel", answer.output)
        source, edges = Raster.from_file(photo()), Raster.from_file(png)
        assert (suffix, edges.width, edges.height) == (".png", source.width, source.height)
        ended = ue.finish(ticket.task)
        assert (ended.state, int(ended.amount)) == ("SETTLED", answer.cost)
        account = ue.account()
        assert (int(account.spent), int(account.reserved)) == (answer.cost, 0)
        held = platform.run(platform.chain.account(ue.session.wallet.address))
        assert (held.balance, held.spent) == (int(account.balance), answer.cost)


def test_the_lock_lane_needs_no_deposit_and_gets_its_rest_back(platform: Embedded) -> None:
    keys = wallet()
    platform.give_ether(keys.address)
    with platform.client(keys, open_lock=platform.lock_opener(keys)) as ue:
        ticket = ue.submit(spin(lock=True, verify=False))
        answer = ue.deliver(ticket)
        assert answer.code is ResultCode.OK
        ended = ue.finish(ticket.task)
        assert (ended.state, int(ended.amount)) == ("SETTLED", answer.cost)
        assert int(ue.account().balance) == 0, "no deposit was ever made"

    until(lambda: not platform.run(platform.chain.lock_of(lock_key(keys.address, ticket.task))).amount)


def test_a_client_that_stops_looking_leaves_no_stream_open(
    platform: Embedded, rich: Wallet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "edgora.node.serving.stream.KEEP_ALIVE_S", 0.1
    )  # a node writes then, and finds that nobody reads
    monkeypatch.setattr("edgora.client.tasks.delivery._HELD_ALONE_MS", 600)  # it holds its answer back for so long

    def streams() -> float:
        lines = platform.get("/metrics").text.splitlines()
        return float(next(line for line in lines if line.startswith("edgora_event_streams ")).split()[1])

    with platform.client(rich, nodes=platform.urls[:1]) as ue:
        ticket = ue.submit(spin(price=0.012, source=0, fuel_limit=1_000_000))
        with pytest.raises(Unknown, match="is OPEN after"):
            ue.deliver(ticket, patience_ms=600)
        until(lambda: not streams())  # the node hears of it when the connection ends
        assert ue.cancel(ticket.task).state == "REFUNDED"
