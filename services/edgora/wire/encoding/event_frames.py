"""The frames of server-sent events."""

__all__ = ["event_frame"]


def event_frame(data: bytes, name: str = "", id: int | None = None) -> bytes:
    """`data` is one line, such as compact JSON. Unlike FastAPI's function, this neither decodes nor searches it."""
    head = ("" if id is None else f"id: {id}\n") + (f"event: {name}\n" if name else "")
    return b"%bdata: %b\n\n" % (head.encode(), data)
