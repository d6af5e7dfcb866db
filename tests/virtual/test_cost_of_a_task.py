"""What a trivial call takes of the platform, in counts. A feature that raises one must change this file and docs/benchmarks.md.

Virtual time has an instant ledger, so real replicas order the same number of transactions in a test of their own.
"""

import asyncio
import io
import re
from collections import Counter

import msgspec
import pytest
import wallycore
from PIL import Image

from edgora.adapters.disk import blob_files
from edgora.client.network import request_sockets
from edgora.client.tools import KernelInput, KernelWork
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.deploy.scenario import Scenario
from edgora.lab.platform_sim import network
from edgora.lab.platform_sim.instant_ledger import FakeConsensus, InstantLedger
from edgora.node.data.peers import decode_request
from edgora.wire.ledger.pbft import encode_message
from edgora.wire.tasks import peer
from support.platforms.embedded import spin
from support.runtimes.python_runtime import INSTALL_S, python_offered
from unit.ledger.harness import Cluster
from unit.ledger.machine import KEYS
from virtual import Virtual

CALLS = 64
AROUND_THE_LEDGER = {
    "alone": {
        "requests": 3.5,
        "transactions": 3,
        "messages": 5.5,
        "signatures": 13.5,
        "flushes": 3.3,
        "bytes": 7_000,
        "RSA": 0.2,
    },
    "at once": {
        "requests": 0.6,
        "transactions": 0.6,
        "messages": 0.7,
        "signatures": 1.8,
        "flushes": 0.4,
        "bytes": 3_200,
        "RSA": 0.1,
    },
}
IN_THE_LEDGER = {
    1: {"blocks": 2, "messages": 56, "signatures": 16, "checked signatures": 14, "flushes": 16, "bytes": 12_600},
    32: {
        "blocks": 0.07,
        "messages": 2.5,
        "signatures": 0.55,
        "checked signatures": 2.4,
        "flushes": 0.55,
        "bytes": 5_200,
    },
}


@pytest.fixture
def count(monkeypatch):
    """`count(owner, method, what)` adds what `what` makes of each call's arguments to `count.sums`."""

    def count(owner, method, what):
        def counted(*args, **options):
            count.sums.update(what(*args, **options))
            return real(*args, **options)

        real = getattr(owner, method)
        monkeypatch.setattr(owner, method, counted)

    count.sums = Counter()
    return count


def message_of_a_task(_consensus, _server, sent, *_more, **_named):
    """Nodes also probe each other by the clock, whether there are tasks or not."""
    is_probe = isinstance(decode_request(sent), peer.Describe | peer.CallBack)
    return {} if is_probe else {"messages": 1, "bytes": len(sent)}


def check(sums, calls, most):
    each = {name: round(total / calls, 2) for name, total in sums.items() if total}
    assert {name: value for name, value in each.items() if value > most.get(name, 0)} == {}, each
    assert each.keys() >= most.keys() - {"RSA"}, "something is no longer counted"


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
@pytest.mark.parametrize("load", AROUND_THE_LEDGER)
def test_around_the_ledger(count, load):
    count(network._Transport, "handle_async_request", lambda _, sent: {"requests": 1, "bytes": len(sent.content)})
    count(request_sockets, "reply_of", lambda _, sent: {"requests": 1, "bytes": sent.size})
    count(FakeConsensus, "call", message_of_a_task)
    count(FakeConsensus, "submit", lambda *_: {"transactions": 1})
    count(SigningKey, "sign", lambda *_: {"signatures": 1})
    count(InstantLedger, "make", lambda ledger, *_: {"signatures": -ledger.quorum})
    count(SealingKey, "unwrap", lambda *_: {"RSA": 1})
    count(blob_files._Connection, "transaction", lambda _, durable: {"flushes": durable})
    count(blob_files, "write_file", lambda *_: {"flushes": 1})

    async def use():
        async with platform.async_client(verify=False) as edge:
            for number in range(8):
                await edge.call(abs, number)
            count.sums.clear()
            calls = [edge.call(abs, -number) for number in range(CALLS)]
            return [await call for call in calls] if load == "alone" else await asyncio.gather(*calls)

    params = msgspec.structs.replace(Scenario().market_params(), audit_bps=0)
    with python_offered(), Virtual(params=params) as platform:
        assert platform.run(use()) == list(range(CALLS))
        check(count.sums, CALLS, AROUND_THE_LEDGER[load])


@pytest.mark.slow
def test_a_rest_request_costs_what_a_call_does_and_keeps_its_events(count):
    count(network._Transport, "handle_async_request", lambda *_: {"requests": 1})
    count(request_sockets, "reply_of", lambda *_: {"requests": 1})
    count(SealingKey, "unwrap", lambda *_: {"RSA": 1})
    with Virtual() as platform, platform.gateway(is_play=True) as http:
        for number in range(-8, 20):
            if number == 0:
                count.sums.clear()
            answer = http.post("/v1/run/matmul", json={"a": [[number]], "b": [[2]]})
            assert answer.json()["c"] == [[2 * number]]
        check(count.sums, 20, {"requests": 4, "RSA": 0.5})
        events = http.get(f"/v1/jobs/{answer.headers['Edgora-Job']}/events").text
    assert re.search(r"queued.*running.*ordered.*assigned.*verified.*succeeded", events, re.DOTALL)


def test_a_quote_for_many_tiles_fetches_the_servers_once(count):
    async def ask():
        async with platform.async_client() as edge:
            await edge.most_fuel()
            count.sums.clear()
            await edge.quote_kernel(KernelWork("sobel"), given)

    Image.new("L", (3200, 2400)).save(photo := io.BytesIO(), "PNG")
    given = KernelInput("sobel", photo.getvalue(), {})
    count(network._Transport, "handle_async_request", lambda _, sent: [sent.url.path])
    with Virtual() as platform:
        platform.run(ask())
    assert len(given) > 2
    assert count.sums["/v1/servers"] == 2, "one list, from f + 1 nodes"


@pytest.mark.slow
@pytest.mark.parametrize("users", IN_THE_LEDGER)
def test_in_the_ledger(count, users):
    """Each user's next transaction comes 10 ms after the last one is executed, and two of them are a task."""

    class Counted(Cluster):
        def step(self, index, event):
            effects = super().step(index, event)
            count.sums.update(flushes=effects.sync, blocks=len(effects.executed) * (index == 0))
            executed.update(receipt.tx_hash for block in effects.executed for receipt in block.receipts)
            return effects

    executed = set()
    cluster, due_ms, awaited = Counted(), {user: 3 * user for user in range(users)}, {}
    count(SigningKey, "sign", lambda key, _: {"signatures": key in KEYS})
    count(wallycore, "ec_sig_to_public_key", lambda *_: {"checked signatures": 1})
    for now_ms in range(1_500):
        for user in [user for user, name in awaited.items() if name in executed]:
            due_ms[user] = now_ms + 10
            del awaited[user]
        for user in (user for user in due_ms if due_ms[user] == now_ms):
            awaited[user] = cluster.submit(1 + user % 2, cluster.tx(user % 2, b"r=" + bytes(300)))
        cluster.run(1)
    count.sums.update(messages=len(cluster.sent), bytes=sum(len(encode_message(sent)) for *_, sent in cluster.sent))
    check(count.sums, len(executed) / 2, IN_THE_LEDGER[users])


@pytest.mark.parametrize(("latency_ms", "poll_ms"), [(10, 600), (400, 1_200), (60_000, 1_800)])
def test_a_client_whose_nodes_are_slow_polls_longer_but_no_node_can_hold_it_for_long(count, latency_ms, poll_ms):
    async def use():
        async with platform.async_client() as edge:
            ticket = await edge.submit(spin())
            edge.session.latency_ms = latency_ms
            count.sums.clear()
            await edge.deliver(ticket)

    count(network._Transport, "handle_async_request", lambda _, sent: [sent.url.params.get("timeout_ms")])
    with Virtual() as platform:
        platform.run(use())
    assert next(iter(count.sums)) == str(poll_ms)
