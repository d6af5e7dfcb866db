"""A task as operators see it: one trace that came through a collector, and log lines that name the task."""

import contextlib
import gzip
import json
import logging
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span
from typer.testing import CliRunner

from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.kernels.images import photo
from edgora.ports.tracing import Stage
from edgora.telemetry.logs import JsonFormatter
from support.platforms.embedded import Embedded

COLLECTOR = "rotel==0.0.1a15"


class Backend:
    """Where the collector sends to: it keeps each span and the service that told it."""

    def __init__(self) -> None:
        self.spans: list[tuple[str, Span]] = []
        self.changed = threading.Condition()
        backend = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                if self.headers.get("Content-Encoding") == "gzip":
                    body = gzip.decompress(body)
                backend.take(ExportTraceServiceRequest.FromString(body))
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_: object) -> None:
                """Say nothing."""

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"

    def take(self, request: ExportTraceServiceRequest) -> None:
        with self.changed:
            for told in request.resource_spans:
                about = {item.key: item.value.string_value for item in told.resource.attributes}
                service = f"{about['service.name']} {about['service.instance.id']}"
                self.spans += [(service, span) for scope in told.scope_spans for span in scope.spans]
            self.changed.notify_all()

    def of(self, trace: bytes) -> list[tuple[str, Span]]:
        return [(service, span) for service, span in self.spans if span.trace_id == trace]


@pytest.fixture
def backend() -> Iterator[Backend]:
    made = Backend()
    thread = threading.Thread(target=made.server.serve_forever, args=(0.02,))
    thread.start()
    yield made
    made.server.shutdown()
    thread.join()
    made.server.server_close()


@pytest.fixture
def collector(backend: Backend, tmp_path: Path) -> Iterator[str]:
    """A real OpenTelemetry collector, from its package; its URL."""
    if not sys.platform.startswith("linux"):
        pytest.skip(f"{COLLECTOR} is tested on Linux only")
    where = "import rotel; print(rotel.__path__[0])"
    # It has no wheel for Python 3.14, and its program needs the library of the Python that it was built for.
    uv = (
        sys.executable,
        "-m",
        "uv",
        "tool",
        "run",
        "--quiet",
        "--python=3.11",
        "--from",
        COLLECTOR,
        "python",
        "-c",
        where,
    )
    folder = subprocess.run(uv, check=True, capture_output=True, text=True).stdout.strip()
    port = free_port()
    command = [f"{folder}/rotel-agent", "start", f"--otlp-http-endpoint=127.0.0.1:{port}"]
    command += [f"--otlp-grpc-endpoint=127.0.0.1:{free_port()}", "--exporter=otlp", "--otlp-exporter-protocol=http"]
    command += [f"--otlp-exporter-endpoint={backend.url}", f"--pid-file={tmp_path / 'pid'}"]
    with (tmp_path / "collector.log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        while process.poll() is None:
            with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)):
                break
            time.sleep(0.05)
        assert process.returncode is None, (tmp_path / "collector.log").read_text()
        yield f"http://127.0.0.1:{port}"
        process.terminate()


@pytest.fixture
def lines() -> Iterator[list[dict[str, object]]]:
    """What the processes of a platform write to their logs."""
    kept: list[dict[str, object]] = []
    handler, root = logging.Handler(), logging.getLogger()
    handler.setFormatter(JsonFormatter())
    handler.emit = lambda record: kept.append(json.loads(handler.format(record)))
    before = root.level
    root.addHandler(handler)
    root.setLevel(logging.INFO)
    yield kept
    root.setLevel(before)
    root.removeHandler(handler)


def test_a_task_is_one_trace_and_named_in_the_logs(
    collector: str, backend: Backend, lines: list[dict[str, object]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EDGORA_TRACE", "otlp")
    monkeypatch.setenv("EDGORA_TRACE_ENDPOINT", collector)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    (tmp_path / "photo.png").write_bytes(photo())
    with Embedded() as platform:
        platform.funded().save(tmp_path / "ue.key")
        words = ["submit", str(tmp_path / "photo.png"), "--kernel", "sobel", "--out", str(tmp_path / "edges.png")]
        words += ["--settled", "--json", "--deadline", "900", "--node", platform.urls[0]]
        done = CliRunner().invoke(app, words, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        task = json.loads(done.stdout)["task"]
    # Each process has handed over its spans before it ended.
    trace = bytes.fromhex(task[2:])[:16]
    ends = {Stage.TASK, Stage.DELIVER, Stage.SETTLE, Stage.CHAIN, Stage.FILE}
    with backend.changed:
        backend.changed.wait_for(lambda: {span.name for _, span in backend.of(trace)} >= ends)
    mine = backend.of(trace)
    [top] = [span for _, span in mine if not span.parent_span_id]
    assert top.name == "task"
    assert {span.parent_span_id for _, span in mine} - {b""} <= {span.span_id for _, span in mine}
    services = {service.split()[0] for service, _ in mine}
    assert services >= {"client", "node"}

    told = {str(line["event"]): line for line in lines if line.get("task") == task}
    assert told.keys() >= {"task opened", "task assigned", "task computed", "result filed", "task settled"}
    assert told["task assigned"]["executor"] == told["task computed"]["executor"]
