"""Export spans to OpenTelemetry, and derive spans from ledger events. Each process sets this up when it starts.

`open_tracing` returns NO_TRACING while tracing is off. OpenTelemetry (extra `trace`) is imported only if it is on.

    EDGORA_TRACE=off    default
    EDGORA_TRACE=otlp   OTLP over HTTP to EDGORA_TRACE_ENDPOINT (default http://127.0.0.1:4318), in batches. A thread
                        sends them, and drops them if the collector is unreachable, so no task waits
    EDGORA_TRACE=file   one JSON object per line, appended to EDGORA_TRACE_FILE without batching

A span is created when its stage ends. Its ids are derived from the task's id (`ports.tracing`), so there is no current
span and no context to propagate.
"""

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from edgora.foundation import extras
from edgora.ports.tracing import NO_TRACING, Span, Stage, Tracing, parent_id, span_id, trace_id
from edgora.wire.encoding.codec import from_u128
from edgora.wire.errors import Refused
from edgora.wire.market import events as market_events
from edgora.wire.market.transactions import TaskState
from edgora.wire.urls import shown_url

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor


_log = logging.getLogger("edgora.trace")
_TRACE_KINDS: Final = ("off", "otlp", "file")
DEFAULT_ENDPOINT: Final = "http://127.0.0.1:4318"
_MAX_TRACKED = 20_000
"""The most tasks, and the most allocation rounds, that are tracked at once. Beyond it, the oldest is dropped."""
_WEI_PER_GWEI = 10**9
_NS_PER_MS = 1_000_000
STALE_MS = 60_000
"""Stages that ended more than this many ms ago are not reported, because a starting node replays old blocks."""


@dataclass(frozen=True, slots=True)
class TraceSettings:
    """Where spans go."""

    kind: str = "off"
    endpoint: str = DEFAULT_ENDPOINT
    """Base URL of an OTLP/HTTP collector."""
    file: Path | None = None


def from_environment(environ: Mapping[str, str]) -> TraceSettings:
    """Read the settings from EDGORA_TRACE, EDGORA_TRACE_ENDPOINT and EDGORA_TRACE_FILE."""
    file = environ.get("EDGORA_TRACE_FILE")
    return TraceSettings(
        environ.get("EDGORA_TRACE", "off") or "off",
        environ.get("EDGORA_TRACE_ENDPOINT", DEFAULT_ENDPOINT),
        Path(file) if file else None,
    )


class ClosableTracing(Tracing, Protocol):
    """A span sink, as the process that opened it sees it."""

    def close(self) -> None:
        """Flush the buffered spans. Later spans are dropped."""
        ...


def open_tracing(service: str, instance: str, settings: TraceSettings) -> ClosableTracing:
    """Open the span sink of this process. Raises Refused for invalid settings, or if OpenTelemetry is missing."""
    if settings.kind == "off":
        return NO_TRACING
    if settings.kind not in _TRACE_KINDS:
        raise Refused(
            f"trace {settings.kind!r} is not one of {', '.join(_TRACE_KINDS)}",
            field="trace",
            fix="set EDGORA_TRACE=off",
        )
    try:
        return Exporter(service, instance, _processor(settings))
    except ImportError as error:
        raise Refused(
            f"trace {settings.kind} needs OpenTelemetry, {error.name} is missing",
            field="trace",
            fix=f"{extras.install_command('trace')}, or set EDGORA_TRACE=off",
        ) from None


def _processor(settings: TraceSettings) -> "SpanProcessor":
    from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter, SimpleSpanProcessor

    if settings.kind == "otlp":
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter

        from edgora.outbound.requests_session import requests_session

        if not settings.endpoint.startswith(("http://", "https://")):
            raise Refused(
                f"trace endpoint {shown_url(settings.endpoint)!r} is not a URL",
                field="trace_endpoint",
                fix=f"give it as {DEFAULT_ENDPOINT}",
            )
        endpoint = f"{settings.endpoint.rstrip('/')}/v1/traces"
        return BatchSpanProcessor(OTLPSpanExporter(endpoint=endpoint, timeout=2, session=requests_session()))
    if settings.file is None:
        raise Refused("trace file needs a path", field="trace_file", fix="set EDGORA_TRACE_FILE")
    try:
        out = settings.file.open("a", encoding="utf-8")
    except OSError as error:
        raise Refused(f"trace file {settings.file}: {error.strerror}", field="trace_file") from None

    class _FileExporter(ConsoleSpanExporter):
        def shutdown(self) -> None:
            out.close()

    return SimpleSpanProcessor(_FileExporter(out=out, formatter=lambda span: f"{span.to_json(indent=None)}\n"))


class Exporter:
    """Converts our spans to OpenTelemetry spans and passes them to a span processor."""

    on = True  # tells callers that spans are collected

    def __init__(self, service: str, instance: str, processor: "SpanProcessor") -> None:
        from opentelemetry.sdk.resources import Resource

        self._processor = processor
        self._resource = Resource(
            {"service.namespace": "edgora", "service.name": service, "service.instance.id": instance}
        )
        self._closed = False

    def span(self, span: Span) -> None:
        """Export a span. This never raises, because tracing must not make a task fail."""
        if self._closed:
            return
        try:
            self._processor.on_end(self._convert(span))
        except Exception:
            _log.exception("a span was lost", extra={"task": span.task, "stage": str(span.stage)})

    def _convert(self, span: Span) -> "ReadableSpan":
        from opentelemetry.sdk.trace import ReadableSpan
        from opentelemetry.trace import SpanContext, SpanKind, Status, StatusCode, TraceFlags

        def context(identifier: int) -> SpanContext:
            return SpanContext(
                trace_id(span.task), identifier, is_remote=False, trace_flags=TraceFlags(TraceFlags.SAMPLED)
            )

        parent = parent_id(span)
        return ReadableSpan(
            span.stage.value,
            context(span_id(span.task, span.stage, span.which)),
            None if parent is None else context(parent),
            self._resource,
            {"edgora.task": "0x" + span.task.hex(), **{f"edgora.{k}": v for k, v in span.attributes.items()}},
            kind=SpanKind.INTERNAL,
            status=Status(StatusCode.OK) if span.error is None else Status(StatusCode.ERROR, span.error),
            start_time=span.begin_ms * _NS_PER_MS,
            end_time=max(span.begin_ms, span.end_ms) * _NS_PER_MS,
        )

    def close(self) -> None:
        """Flush the buffered spans and stop the export thread. Later spans are dropped."""
        if not self._closed:
            self._closed = True
            self._processor.shutdown()


_CLIENT_STAGES: Final = {"submit": Stage.SUBMIT, "deliver": Stage.DELIVER}


def client_span(sink: Tracing, done: tuple[str, bytes, int, int, str | None]) -> None:
    """Report a client's finished operation as a span. `done` is a `client.Done`: (verb, task, begin, end, error)."""
    verb, task, began_ms, ended_ms, error = done
    sink.span(Span(task, _CLIENT_STAGES[verb], began_ms, ended_ms, error=error))


# ---- spans from ledger events ----------------------------------------------------------------------------------------


class _TaskTimes(msgspec.Struct):
    """When a task that was uploaded to this server began, and when its result became final, in ms."""

    begin_ms: int
    final_ms: int | None = None


class LedgerSpans:
    """A node's tracing: forwards spans to a sink, and adds spans that it derives from ledger events.

    Every node sees every event. Only a task's source (the server that its client uploaded to) reports the derived
    spans, so each is reported once.
    """

    def __init__(self, sink: Tracing, server: int, now_ms: Callable[[], int]) -> None:
        from cachetools import FIFOCache  # a bare client imports this module, and lacks the library

        self._sink, self._server, self._now_ms = sink, server, now_ms
        self._tasks = FIFOCache[bytes, _TaskTimes](_MAX_TRACKED)
        self._rounds = FIFOCache[int, tuple[int, list[bytes]]](_MAX_TRACKED)
        """The opening time of each open round and the ids of our tasks in it, by round number."""

    @property
    def on(self) -> bool:
        return self._sink.on

    def span(self, span: Span) -> None:
        """Forward a span. A successful STORE span, for storing the uploaded input, also marks the start of its task."""
        if not self.on:
            return
        if span.stage is Stage.STORE and span.error is None:
            self._track(span.task, span.begin_ms)
        self._sink.span(span)

    def observe_block(self, events: Iterable[tuple[int, msgspec.Struct]]) -> None:
        """Derive spans from the events of an applied block. `events` holds (header time in ms, event) pairs."""
        if self.on:
            for time_ms, event in events:
                self._on_event(time_ms, event)

    def _on_event(self, time_ms: int, event: msgspec.Struct) -> None:
        match event:
            case market_events.TaskOpened() if event.offer.source == self._server:
                self._track(event.offer_id, time_ms)
            case market_events.RoundOpened():
                own_tasks = [task.offer_id for task in event.instance.tasks if task.offer_id in self._tasks]
                self._rounds[event.instance.round] = time_ms, own_tasks
            case market_events.RoundClosed():
                self._report_round(time_ms, event)
            case market_events.TaskFinal() if event.offer_id in self._tasks:
                self._tasks[event.offer_id].final_ms = time_ms
            case market_events.TaskEnded() if event.offer_id in self._tasks:
                self._tasks[event.offer_id].final_ms = None  # it ended unpaid, so it gets no SETTLE span
            case market_events.TaskSettled() if event.offer_id in self._tasks:
                final_ms = self._tasks[event.offer_id].final_ms
                if final_ms is not None:
                    self._report(
                        Span(event.offer_id, Stage.SETTLE, final_ms, time_ms, attributes={"batch": event.batch_id})
                    )
                self._report_task(event.offer_id, time_ms, TaskState.SETTLED)
            case market_events.TaskRefunded() if event.offer_id in self._tasks:
                self._report_task(event.offer_id, time_ms, TaskState.REFUNDED)
            case _:
                pass

    def _track(self, task: bytes, begin_ms: int) -> None:
        if task not in self._tasks:
            self._tasks[task] = _TaskTimes(begin_ms)

    def _report_round(self, time_ms: int, event: market_events.RoundClosed) -> None:
        opened_ms, own_tasks = self._rounds.pop(event.round, (time_ms, []))
        executors = {choice.offer_id: choice.server for choice in event.choices}
        round_span = Span(
            b"",  # a template: each task's id is filled in below
            Stage.ROUND,
            opened_ms,
            time_ms,
            (event.round,),  # `which`: tells a task's ROUND spans apart
            {
                "round": event.round,
                "policy": event.policy,
                "proposals": len(event.accepted),
                "refused": len(event.refused),
                "value_gwei": from_u128(event.value) // _WEI_PER_GWEI,
                "greedy_gwei": from_u128(event.greedy) // _WEI_PER_GWEI,  # the value of the built-in greedy plan
            },
        )
        for task in own_tasks:
            server = executors.get(task)
            placement: dict[str, str | int | bool] = {"placed": server is not None}
            if server is not None:
                placement["executor"] = server
            self._report(replace(round_span, task=task, attributes={**round_span.attributes, **placement}))

    def _report_task(self, task: bytes, time_ms: int, state: TaskState) -> None:
        times = self._tasks.pop(task)
        self._report(
            Span(task, Stage.TASK, times.begin_ms, time_ms, attributes={"state": state.name, "source": self._server})
        )

    def _report(self, span: Span) -> None:
        if self._now_ms() - span.end_ms <= STALE_MS:
            self._sink.span(span)
