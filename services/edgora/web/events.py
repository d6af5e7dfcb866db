"""Server-sent events (WHATWG HTML 9.2): their frames, and where a stream resumes."""

from edgora.wire.errors import Refused

SSE_MEDIA_TYPE = "text/event-stream"
MAX_EVENT_ID = 2**62
_MAX_ID_DIGITS = len(str(MAX_EVENT_ID))


def event_frame(data: bytes, name: str = "", id: int | None = None) -> bytes:
    """`data` is one line, such as compact JSON. Unlike FastAPI's function, this neither decodes nor searches it."""
    head = ("" if id is None else f"id: {id}\n") + (f"event: {name}\n" if name else "")
    return b"%bdata: %b\n\n" % (head.encode(), data)


def resume_from(last_event_id: str | None, after: int | None) -> int | None:
    """Return the event id after which to resume. The Last-Event-ID header, which browsers send, overrides `after`."""
    if last_event_id is None:
        return after
    if not (last_event_id.isascii() and last_event_id.isdigit() and len(last_event_id) <= _MAX_ID_DIGITS):
        raise Refused(
            f"Last-Event-ID {last_event_id[:40]!r} is not an event id",
            field="header.Last-Event-ID",
            fix="send the id of the last event that you saw, or leave the header out",
        )
    return min(int(last_event_id), MAX_EVENT_ID)
