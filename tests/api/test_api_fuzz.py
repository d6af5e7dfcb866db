"""Schemathesis over the served OpenAPI document: no 5xx, no status or body that the document does not name.

Requests are derandomised and bounded, and go to the application within this process.
"""

import asyncio
from collections.abc import Callable, Iterator

import httpx2
import pytest
import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    response_schema_conformance,
    status_code_conformance,
)

from api.world import Platform
from edgora.deploy.simulated.idle_time import IdleTimeLoop

pytestmark = pytest.mark.slow

STREAMS = "/v1/events"
"""Never ends by itself; tests/api/test_api_stream.py has it."""
EXAMPLES = settings().max_examples // 10
"""Of each operation: 3 in `make test-slow`, 10 in `make test-full`."""
CHECKS = [not_a_server_error, status_code_conformance, content_type_conformance, response_schema_conformance]
Send = Callable[[requests.PreparedRequest], httpx2.Response]


@schemathesis.serializer("application/wasm", "application/msgpack")
def _octets(_: object, value: object) -> dict[str, bytes]:
    """Whatever was drawn, as octets."""
    return {"data": value if isinstance(value, bytes) else repr(value).encode()}


@pytest.fixture(scope="module")
def send() -> Iterator[Send]:
    """Has node 0 of a platform with a settled task answer a request."""
    with asyncio.Runner(loop_factory=IdleTimeLoop) as runner:
        platform = runner.run(_with_a_task())

        def answer(request: requests.PreparedRequest) -> httpx2.Response:
            headers = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in request.headers.items()]
            sent = platform.clients[0].request(request.method, request.url, headers=headers, content=request.body)
            return runner.run(sent)

        yield answer
        runner.run(platform.__aexit__(None, None, None))


async def _with_a_task() -> Platform:
    platform = await Platform().__aenter__()
    task = await (await platform.funded_ue()).submit()
    await platform.until(lambda: platform.state(task) == "SETTLED")
    return platform


def test_nothing_undocumented_happens(send: Send) -> None:
    url = "http://node0.test"
    document = send(requests.Request("GET", f"{url}/openapi.json").prepare()).json()
    tried = 0
    for found in schemathesis.openapi.from_dict(document).get_all_operations():
        operation = found.ok()
        if operation.path == STREAMS:
            continue

        @seed(7)
        @given(case=operation.as_strategy())
        @settings(
            max_examples=EXAMPLES,
            database=None,
            phases=[Phase.explicit, Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        def check(case: schemathesis.Case) -> None:
            request = requests.Request(**case.as_transport_kwargs(base_url=url)).prepare()
            case.validate_response(send(request), checks=CHECKS)

        check()
        tried += 1
    assert tried >= 30
