"""Structured logs: one JSON object per line on stderr.

A record's `extra` fields become JSON fields. Never log plaintexts, content keys, ciphertexts, signatures or request
bodies. Values are truncated to 200 characters, which limits an accidental leak. URLs lose their passwords and
keys, also in the records of libraries.
"""

import json
import logging
import sys
import time

from edgora.wire.errors import Refused
from edgora.wire.urls import redact

_STANDARD_FIELDS = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
_MAX_VALUE_CHARS = 200


def _truncate(value: object) -> object:
    """Return the value as a JSON scalar. Bytes become hex, other objects their `str`, and long strings are cut."""
    if isinstance(value, (bytes, bytearray)):
        value = "0x" + bytes(value).hex()
    if isinstance(value, str):
        text = redact(value)  # first, because a URL that is cut before its `@` shows its password as the host
        return text if len(text) <= _MAX_VALUE_CHARS else text[:_MAX_VALUE_CHARS] + "..."
    return value if isinstance(value, (int, float, bool, type(None))) else _truncate(str(value))


class JsonFormatter(logging.Formatter):
    """Formats a record as JSON: time (UTC, ms), level, logger, event (the message), extra fields, error and trace."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of JSON."""
        timestamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        fields: dict[str, object] = {
            "time": f"{timestamp}.{int(record.msecs):03d}Z",
            "level": record.levelname,
            "logger": record.name,
            "event": _truncate(record.getMessage()),
        }
        fields.update({name: _truncate(value) for name, value in vars(record).items() if name not in _STANDARD_FIELDS})
        if record.exc_info:
            _, error, _ = record.exc_info
            if error is not None:
                fields["error"] = _truncate(f"{type(error).__name__}: {error}")
                fields["trace"] = redact(self.formatException(record.exc_info))
        return json.dumps(fields, ensure_ascii=True)


class _LineFormatter(logging.Formatter):
    """Formats a record for people: the event, and then its extra fields."""

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - logging's name
        fields = [f"{name}: {_truncate(value)}" for name, value in vars(record).items() if name not in _STANDARD_FIELDS]
        return f"{record.message} ({', '.join(fields)})" if fields else record.message


def explain_warnings() -> None:
    """Show the extra fields in a process without `configure`, too. Python would print only the event's name."""
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(_LineFormatter())


def configure(level: str = "INFO") -> None:
    """Send all logs of this process to stderr as JSON. Call it at startup. Raises Refused for an unknown level."""
    root = logging.getLogger()
    try:
        root.setLevel(level.upper())
    except ValueError:
        fix = "use DEBUG, INFO, WARNING, ERROR or CRITICAL"
        raise Refused(f"log level {level!r} is unknown", field="log_level", fix=fix) from None
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter())
    root.handlers[:] = [handler]
    logging.getLogger("httpx2").setLevel(logging.WARNING)  # at INFO it logs every request to the chain
