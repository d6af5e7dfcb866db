"""The descriptors of a task's process beyond the standard three, and what it says on the first of them."""

CONTROL, ROOT_FD, COMMAND, PACKAGES_FD = 3, 4, 5, 6
ROOT, PACKAGES = f"/proc/self/fd/{ROOT_FD}", f"/proc/self/fd/{PACKAGES_FD}"
"""These paths are the same on every server, and so are the warnings and tracebacks that show them."""

CONFINED, PIECE, ANSWERED = b"c", b"p", b"a"
"""Only the first is said before the task's code runs, so only that one can be believed."""
OUT_OF_MEMORY = 12
"""The exit status after a MemoryError."""
