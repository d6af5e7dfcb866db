"""The descriptors of a task's process beyond the standard three, and what it says on the first of them."""

CONTROL, ROOT_FD, COMMAND, PACKAGES_FD = 3, 4, 5, 6
ROOT, PACKAGES = f"/proc/self/fd/{ROOT_FD}", f"/proc/self/fd/{PACKAGES_FD}"
"""These paths are the same on every server, and so are the warnings and tracebacks that show them."""

QUESTIONS, CONFINED, PIECE, ANSWERED = b"q", b"c", b"p", b"a"
"""Only the first two are said before the task's code runs, so only these can be believed."""
OUT_OF_MEMORY = 12
"""The exit status after a MemoryError."""
SHOW_STACK = 62
"""The signal at which a task writes where it stands to standard error. It is a real-time one that no library uses."""
LOG_BYTES = 2**21
"""So much of its standard error is kept for a task that asks for a long log. `EDGORA_LOG_BYTES` tells it so."""
THREAD_BYTES = 9 * 2**20
"""The address space that a thread adds to a task's: its stack. Only the part that it uses counts as memory."""
ABSOLUTE_PATHS = b'"EDGORA_ABSOLUTE_PATHS=1"'
"""A task with this among its variables has the service look at each of its PATH_CALLS."""
# fmt: off
PATH_CALLS = {
    "openat": "dpom", "newfstatat": "dpsn", "statx": "dpnnx", "open": "pom", "stat": "ps", "lstat": "ps", "access": "pn",
    "faccessat": "dpn", "faccessat2": "dpnn", "mkdir": "pm", "mkdirat": "dpm", "rmdir": "p", "unlink": "p",
    "unlinkat": "dpn", "rename": "pp", "renameat": "dpdp", "readlink": "pb1", "readlinkat": "dpb1",
}
"""Their arguments: a descriptor, path, flags of open, mode, number, stat, statx, buffer, and that buffer's length."""
# fmt: on


def most_threads(cores: int) -> int:
    """Each library has a pool of its own, of a thread for each core."""
    return 56 + 8 * cores
