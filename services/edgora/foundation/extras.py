"""Build the command that installs an extra: optional libraries that some packages need and a device does not."""

import importlib.util
import sys

from edgora.foundation.container_advice import step_for_extra
from edgora.foundation.systems import shell_line


def install_command(extra: str) -> str:
    """Return the shell command that installs `extra` into the running Python environment, or into its container."""
    if step := step_for_extra(extra):
        return step
    python = shell_line(sys.executable)
    requirement = shell_line(f"edgora[{extra}]")
    if importlib.util.find_spec("pip") is None:  # uv creates environments without pip
        return f"uv pip install --python {python} {requirement}"
    return f"{python} -m pip install {requirement}"
