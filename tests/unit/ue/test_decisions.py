"""A fleet tells every development node its decisions once, also one that was away."""

from functools import partial

import httpx2
import msgspec

from edgora.outbound.clients import async_http_client
from edgora.ue import decisions
from edgora.ue.plan import Mining
from edgora.wire import rest


async def test_a_node_that_was_away_hears_everything_later_and_a_real_one_is_asked_once(monkeypatch) -> None:
    heard, away = {"open": [], "away": [], "real": []}, {"away"}

    def answer(request):
        host = request.url.host
        if host in away:
            raise httpx2.ConnectError("nobody listens")
        assert len(request.content) < 64 * 1024
        heard[host] += [choice.task for choice in msgspec.json.decode(request.content, type=rest.FleetReport).tasks]
        return httpx2.Response(404 if host == "real" else 204)

    monkeypatch.setattr(
        decisions, "async_http_client", partial(async_http_client, transport=httpx2.MockTransport(answer))
    )
    reporter = decisions.DecisionReporter([f"http://{host}" for host in heard], [], Mining(policy="m:" + "x" * 180))
    tasks = [f"0x{number:064x}" for number in range(120)]
    for part in (tasks[:100], tasks[100:]):
        for task in part:
            reporter.note_puzzle(task)
        await reporter.flush()
        away.clear()
    assert heard == {"open": tasks, "away": tasks, "real": tasks[: rest.MAX_REPORTED]}
