"""Tells the files of caches from those that a user would miss."""

import re

_CACHE_FOLDER = re.compile(r"(?i)((?<![a-z])(py)?cache(s|_?dir|__)?|(^|/)joblib)/")
"""`functions.guest.watch` has it too."""


def is_cache(path: str) -> bool:
    """Whether a file lies in a folder whose loss only costs time."""
    return bool(_CACHE_FOLDER.search(path))
