"""Extras: libraries that some parts need and a device does not. Every package may name the command that adds one."""

import importlib.util
import shlex
import sys

__all__ = ["install"]


def install(extra: str) -> str:
    """The command that adds an extra to the Python that runs this."""
    python, wanted = shlex.quote(sys.executable), shlex.quote(f"edgora[{extra}]")
    if importlib.util.find_spec("pip") is None:  # uv makes environments without it
        return f"uv pip install --python {python} {wanted}"
    return f"{python} -m pip install {wanted}"
