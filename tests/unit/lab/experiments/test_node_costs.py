"""The costs of a run, from what servers answer at /metrics."""

from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
from starlette.responses import Response

from edgora.adapters.net.loopback import free_port
from edgora.adapters.net.web_server import WebServer
from edgora.lab.experiments.node_costs import Costs, read_costs, spent
from support.checks.http_peers import closed_port

Read = Callable[..., Awaitable[list[Costs | None]]]


@pytest.fixture
async def read(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Read]:
    """read(*texts) samples one node for each text. None is a node that answers with an error."""
    monkeypatch.setattr("edgora.lab.experiments.node_costs._TIMEOUT_S", 600)  # a busy machine is no silent node
    answers: list[str | None] = []

    async def app(scope, receive, send):
        text = answers[int(scope["path"].split("/")[1])]
        await Response(text, 503 if text is None else 200)(scope, receive, send)

    async def sample(*texts: str | None) -> list[Costs | None]:
        answers[:] = texts
        return await read_costs([f"http://127.0.0.1:{port}/{node}" for node in range(len(texts))])

    server = await WebServer.start(port := free_port(), app)
    yield sample
    await server.stop()


def metrics(api_s: float, consensus_s: float, memory: int, commits: int) -> str:
    return f"""process_cpu_seconds_total{{process="api"}} {api_s}
process_cpu_seconds_total{{process="consensus"}} {consensus_s}
process_resident_memory_bytes{{process="api"}} {memory}
process_resident_memory_bytes{{process="consensus"}} 100
edgora_messages_sent_total{{type="commit"}} {commits}
edgora_messages_sent_total{{type="=HYPERLINK()"}} 0
"""


async def test_each_counter_may_restart_on_its_own_and_a_silent_node_has_no_figures(read: Read) -> None:
    samples = [
        await read(metrics(10, 5, 300, 30), None),
        await read(metrics(12, 6, 900, 39), None),
        await read(None, None),
        await read(metrics(20, 0.5, 200, 3), metrics(7, 7, 50, 7)),
    ]
    found = spent(samples)
    assert {column: rows for column, rows in found.items() if rows != [None, None]} == {
        "node": [0, 1],
        "cpu_s": [11.5, None],
        "memory_bytes": [1_000, 150],
        "messages": [12, None],
        "messages_commit": [12, None],
    }
    assert spent([]) == {column: [] for column in found}


async def test_a_wrong_answer_is_no_answer(read: Read) -> None:
    wrong = [f"process_cpu_seconds_total {value}\n" for value in ("NaN", "+Inf", "-1", "9" * 400, "x", "")]
    wrong += ["", "edgora_height 3\n", "<html>", '{"a": 1}', "a{b} 1", "# TYPE", metrics(1, 1, 1, 1) * 1_000]
    assert await read(*wrong) == [None] * len(wrong)
    with closed_port() as port:
        assert await read_costs([f"http://127.0.0.1:{port}", "no address"]) == [None, None]
