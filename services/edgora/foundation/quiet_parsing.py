"""Parses a user's source without repeating the warnings that Python gave when it loaded that source."""

import ast
from contextlib import AbstractContextManager

from edgora.foundation.warning_filters import ignoring

QUIET_FILE = "<source read by edgora>"


def quietly() -> AbstractContextManager[None]:
    """Ignore the warnings about what is compiled under the name `QUIET_FILE`."""
    return ignoring(module=QUIET_FILE)


def parse_quietly(source: str | bytes) -> ast.Module:
    with quietly():
        return ast.parse(source, QUIET_FILE)
