"""Metrics, traces and logs. They only observe: no decision depends on them.

Only the code that assembles a process imports this package. Other code reports through `ports.tracing`, `logging` or a
callback. Whatever needs Prometheus or OpenTelemetry belongs here.

logs      formats log records as JSON
task_log  logs the stages of each task, from ledger events
metrics   ledger events and node status as Prometheus metrics
tracing   exports spans, and derives spans from ledger events
"""
