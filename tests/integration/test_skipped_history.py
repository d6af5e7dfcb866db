"""A node that returns by a snapshot fetches the blocks that it has skipped, and believes no single peer."""

import msgspec
import pytest

from edgora.node.data import peer_answers
from edgora.ports.store import PastBlock
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable
from support.platforms import web
from support.platforms.embedded import Embedded, spin
from support.platforms.waiting import until

AWAY, LIAR, SLOW = 3, 0, 1
COUNTED = [
    "tasks",
    "sealed_bytes",
    "allocated",
    "rounds",
    "results",
    "audits",
    "settled",
    "batches",
    "paid",
    "latency_ms",
    "missing_blocks",
]


@pytest.mark.timeout(400)
def test_its_records_become_those_of_a_node_that_stayed(monkeypatch):
    with Embedded("consensus.checkpoint_every=8", "market.audit_bps=10000", "market.margin_ms=240000") as platform:
        cluster, honest, refusals = platform.cluster, peer_answers.history_for_peer, [True]

        def answer(follower, request):
            history = honest(follower, request)
            if follower is cluster.nodes[SLOW].api.follower and refusals:
                raise Unavailable("not now")
            if follower is cluster.nodes[LIAR].api.follower:
                blocks = (decode(data, PastBlock)._replace(events=()) for data in history.blocks)
                return msgspec.structs.replace(history, blocks=tuple(map(encode, blocks)))
            return history

        def get(node, path):
            return web.get(f"{platform.urls[node]}/v1/{path}").json()

        def records(node):
            totals, tasks = get(node, "totals"), get(node, "tasks")["items"]
            return (
                {name: totals[name] for name in COUNTED},
                [task | {"height": 0} for task in tasks],
                get(node, "audits")["items"],
                [server["earned"] for server in get(node, "servers")["items"]],
                [get(node, f"accounts/{task['offer']['ue']}/transfers")["items"] for task in tasks],
            )

        def pay_a_task():
            with platform.client(nodes=platform.urls[:AWAY]) as ue:
                assert ue.finish(ue.submit(spin(source=0, patience_ms=300_000)).task).state == "SETTLED"

        monkeypatch.setattr(peer_answers, "history_for_peer", answer)
        pay_a_task()
        platform.run(cluster.nodes[AWAY].api.drain())  # or a task could wait for it
        platform.stop_node(AWAY)
        left_at = get(0, "totals")["height"]
        while get(0, "totals")["height"] < left_at + 40:
            pay_a_task()
        platform.start_node(AWAY)
        until(lambda: "cannot be fetched" in get(AWAY, "status")["duties"]["history"])
        pay_a_task()
        totals = get(AWAY, "totals")
        assert totals["is_fetching"]
        assert totals["missing_blocks"] > 0
        assert totals["tasks"] < get(2, "totals")["tasks"]

        platform.stop_node(AWAY)
        refusals.clear()
        platform.start_node(AWAY)
        until(lambda: not get(AWAY, "totals")["is_fetching"])
        until(lambda: records(AWAY) == records(2), 0.5)
        for task in get(AWAY, "tasks")["items"]:
            assert {"TASK", "RESULT_HASH", "SETTLEMENT"} <= {
                p["name"] for p in get(AWAY, f"tasks/{task['id']}/proof")["items"]
            }
        headers = f"headers?from=1&to={min(256, totals['height'])}"
        assert get(AWAY, headers) == get(2, headers)
