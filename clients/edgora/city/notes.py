"""Warnings that a process gives once, however many runs, episodes or copies of an environment meet their cause."""

import logging
from collections.abc import Hashable

_given: set[Hashable] = set()


def warn_once(log: logging.Logger, text: str, cause: Hashable = None) -> None:
    """Log the text, unless that was done. Name the `cause` of a text whose numbers change from run to run."""
    if (key := text if cause is None else cause) not in _given:
        _given.add(key)
        log.warning("%s", text)


def forget_warnings() -> None:
    """Let every warning be given again."""
    _given.clear()
