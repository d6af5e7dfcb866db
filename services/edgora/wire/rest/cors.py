"""The requests that a web page may send to a node: every read, and the writes that a device needs.

A device uploads inputs, modules and files, submits, cancels, disputes and refutes tasks, withdraws or moves its deposit, and uses the
faucet of a development chain. The ledger and the contract require the device's signature.
"""

import re

_READ_PATH = re.compile("(/[A-Za-z0-9_-]+)+")
_WRITE_PATH = re.compile(
    "/(inputs/[^/]+|modules/[^/]+|files/[^/]+(/chunks/[^/]+)?"
    "|tasks|tasks/[^/]+/(cancel|dispute|refute)|accounts/[^/]+/(exit|move|withdraw)|dev/faucet|dev/coins)"
)


def is_ue_write_path(path: str) -> bool:
    """Return whether devices write to `path`, which is relative to /v1."""
    return _WRITE_PATH.fullmatch(path) is not None


def is_open_to_browsers(method: str, path: str) -> bool:
    """Return whether a web page may send this request. `path` is relative to /v1."""
    return _READ_PATH.fullmatch(path) is not None and (method in {"GET", "HEAD"} or is_ue_write_path(path))
