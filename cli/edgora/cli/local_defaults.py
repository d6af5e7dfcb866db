"""The note that a command talks to a default port of this machine, although EDGORA_NODE is set.

Who sets that variable expects all commands to follow it. But it names no chain, allocator, page or bus, and not every
`--node` reads it. The rule covers each option whose default is a URL of this machine, and that was not given.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

import typer

from edgora.cli.output import progress
from edgora.wire.urls import base_url

_notes: ContextVar[dict[str, str]] = ContextVar("notes")
"""What the running command has yet to say, by URL."""


class IfNeeded(str):
    """A default URL that the command does not always talk to. Where it does, it calls `announced`."""

    __slots__ = ()


def announced(url: str) -> str:
    """Return a URL that the command is about to use, and print its note if it has one."""
    if note := _notes.get({}).pop(url, None):
        progress.print(note, highlight=False, soft_wrap=True)
    return url


@contextmanager
def noting_defaults(context: typer.Context) -> Iterator[None]:
    """Print the notes of the command that runs inside: at once, or for an `IfNeeded` when it is `announced`."""
    named = {base_url(url).replace("//localhost:", "//127.0.0.1:") for url in os.environ.get("EDGORA_NODE", "").split()}
    notes: dict[str, str] = {}
    token = _notes.set(notes)
    for option in context.command.params:
        url, source = option.default, context.get_parameter_source(option.name or "")
        is_local = isinstance(url, str) and "://127.0.0.1:" in url
        if named and is_local and url not in named and source is not None and source.name == "DEFAULT":
            ways = f"{option.opts[0]} or {option.envvar}" if option.envvar else option.opts[0]
            notes[str(url)] = f"using the default {url}, which EDGORA_NODE does not change; name another with {ways}"
            if not isinstance(url, IfNeeded):
                announced(str(url))
    try:
        yield
    finally:
        _notes.reset(token)
