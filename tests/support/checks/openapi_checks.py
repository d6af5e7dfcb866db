"""Checks of a service against its OpenAPI document: a generated client, and requests that schemathesis draws.

Both take seconds, so mark their tests `slow`. `make test-slow` installs the generator.
"""

import importlib
import json
import os
import subprocess
import sys
from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Any

import httpx
import httpx2
import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    response_schema_conformance,
    status_code_conformance,
)

GENERATOR = Path(sys.prefix, "generator")
EXAMPLES = settings().max_examples // 10
"""Of each operation: 3 in `make test-slow`, 10 in `make test-full`."""
CHECKS = [not_a_server_error, status_code_conformance, content_type_conformance, response_schema_conformance]


class Service:
    """A service under test, reached through a client that has its `base_url` and any headers that it demands.

    For a real URL, give `httpx2.Client(base_url=url)`. With an `AsyncClient`, also give what runs a coroutine on its
    loop, such as `Runner.run`.
    """

    def __init__(self, http: httpx2.Client | httpx2.AsyncClient, run: Callable[[Coroutine], Any] | None = None) -> None:
        self._http, self._run = http, run
        self.url = str(http.base_url).rstrip("/")
        self.document = self.send("GET", "/openapi.json").json()

    def send(self, method: str, url: str, **options: Any) -> httpx2.Response:
        sent = self._http.request(method, url, **options)
        return sent if self._run is None else self._run(sent)


class GeneratedClient:
    """The client that openapi-python-client makes of a service's document. `models` and `types` are its modules."""

    def __init__(self, service: Service, package: ModuleType) -> None:
        self._service, self._package = service, package
        self.models, self.types = (importlib.import_module(f"{package.__name__}.{n}") for n in ("models", "types"))
        transport = httpx.MockTransport(self._forward)
        self._client = package.Client(service.url, raise_on_unexpected_status=True, httpx_args={"transport": transport})

    def call(self, method: str, path: str, **arguments: Any) -> Any:
        """Call the function of an operation, such as ("GET", "/v1/tasks/{id}"). Its answer has `status_code` and `parsed`."""
        name = _letters(self._service.document["paths"][path][method.lower()]["operationId"])
        (file,) = (file for file in Path(self._package.__path__[0]).glob("api/*/*.py") if _letters(file.stem) == name)
        module = importlib.import_module(f"{self._package.__name__}.api.{file.parent.name}.{file.stem}")
        return module.sync_detailed(client=self._client, **arguments)

    def _forward(self, request: httpx.Request) -> httpx.Response:
        answer = self._service.send(
            request.method, str(request.url), headers=request.headers.raw, content=request.read()
        )
        answer.headers.pop("content-encoding", None)  # `content` is already decoded
        return httpx.Response(answer.status_code, headers=answer.headers.raw, content=answer.content)


def _letters(name: str) -> str:
    return "".join(filter(str.isalnum, name.lower()))


@contextmanager
def generated_client(service: Service, folder: Path) -> Iterator[GeneratedClient]:
    """Generate a client in `folder`, and import it. Any warning of the generator fails the test."""
    assert GENERATOR.is_dir(), "openapi-python-client is missing: run `make .venv/.generator`"
    name = "generated_api"
    (folder / "openapi.json").write_text(json.dumps(service.document))
    (folder / "config.json").write_text('{"post_hooks": []}')  # they only format the code
    options = f"--path openapi.json --config config.json --meta none --output-path {name} --fail-on-warning"
    command = [sys.executable, "-m", "openapi_python_client", "generate", *options.split()]
    environment = os.environ | {"PYTHONPATH": str(GENERATOR)}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    sys.path.insert(0, str(folder))
    try:
        yield GeneratedClient(service, importlib.import_module(name))
    finally:
        sys.path.remove(str(folder))
        for module in [module for module in sys.modules if module.partition(".")[0] == name]:
            del sys.modules[module]


@schemathesis.serializer("application/wasm", "application/msgpack")
def _as_bytes(_: object, value: object) -> bytes:
    return value if isinstance(value, bytes) else repr(value).encode()


def fuzz(service: Service, *, skip: Collection[str] = (), examples: int = EXAMPLES) -> int:
    """Send seeded requests to each operation, and fail at a 5xx, or a status or body that the document does not name.

    `skip` has paths, or operations such as "POST /v1/jobs". Returns how many operations were tried.
    """
    operations = [found.ok() for found in schemathesis.openapi.from_dict(service.document).get_all_operations()]
    tried = [operation for operation in operations if operation.path not in skip and operation.label not in skip]
    for operation in tried:

        @seed(7)
        @given(case=operation.as_strategy())
        @settings(
            max_examples=examples,
            database=None,
            deadline=None,
            phases=[Phase.explicit, Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        def check(case: schemathesis.Case) -> None:
            request = requests.Request(**case.as_transport_kwargs(base_url=service.url)).prepare()
            headers = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in request.headers.items()]
            answer = service.send(request.method, request.url, headers=headers, content=request.body)
            case.validate_response(answer, checks=CHECKS)

        check()
    return len(tried)
