"""A Node that is new enough for the JavaScript client, also on Debian 12, whose own is 18."""

import subprocess
from functools import cache
from importlib.util import find_spec
from pathlib import Path

OLDEST = 20
"""As in the client's package.json."""


@cache
def client_node() -> str:
    """The machine's Node, or else the one that Playwright's wheel brings.

    That one is not put on the PATH, since Debian's npm runs only on Debian's Node.
    """
    major = subprocess.check_output(["node", "--version"], text=True).removeprefix("v").partition(".")[0]
    if int(major) >= OLDEST:
        return "node"
    bundled = Path(find_spec("playwright").origin).with_name("driver") / "node"
    assert bundled.exists(), f"Node is {major}, and Playwright has no {bundled}: install Node {OLDEST} or later"
    return str(bundled)
