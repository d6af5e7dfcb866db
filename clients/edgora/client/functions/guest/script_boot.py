"""The text of `python -c` for a user's script. Every run carries and compiles it, so it only loads `script`."""

# ruff: noqa: E402, PTH123, S102, S302 - our own code; pathlib takes long to import

import sys

del sys.path[: -1 if sys.platform == "wasi" else 1]  # the task's files must not hide a module

import marshal
from importlib.util import MAGIC_NUMBER

with open("tmp/.edgora", "rb") as file:
    parts = marshal.load(file)
source, magic, code = parts["script"]
space = {}  # type: ignore[var-annotated]
exec(marshal.loads(code) if magic == MAGIC_NUMBER else compile(source, "<edgora script>", "exec"), space)
space["run"](parts, sys._getframe(1).f_globals["_run_main"])  # noqa: SLF001 - both runtimes have it
