"""Confines a worker with seccomp, which needs no privilege and works in containers (models.md, Confinement).

The model is the operator's, but its inputs are a stranger's, and they reach native code. So once the model is loaded,
the process can compute, manage its memory and use the descriptors that it has, and nothing else.
"""

import platform
from typing import Final

from edgora.compute.runtimes.children import seccomp
from edgora.wire.errors import Unavailable

_COMPUTING: Final = """
    read write recvfrom sendto mmap munmap mremap brk madvise futex sched_yield clock_gettime getpid gettid
    rt_sigprocmask rt_sigreturn exit exit_group
"""
_NETWORK: Final = "socket io_uring_setup"
_FIX: Final = "use Linux on x86-64 or ARM64, with seccomp; the model still runs in the sandbox"


def require_support() -> None:
    """Raise Unavailable on a system for which there is no filter."""
    if not seccomp.is_supported():
        raise Unavailable(f"a native run cannot be confined on {platform.system()} {platform.machine()}", fix=_FIX)


def forbid_network() -> None:
    """Keep this process and its children from ever making a socket. Raises Unavailable."""
    _add_filter(_NETWORK, listed=seccomp.REFUSE, others=seccomp.ALLOW)


def forbid_all_but_computing() -> None:
    """After this, nothing can be imported either. Raises Unavailable."""
    _add_filter(_COMPUTING, listed=seccomp.ALLOW, others=seccomp.REFUSE)


def _add_filter(calls: str, *, listed: seccomp.Rule, others: seccomp.Rule) -> None:
    require_support()
    try:
        seccomp.install(seccomp.on_calls(calls, listed), others)
    except OSError as error:
        raise Unavailable(f"this system refuses a seccomp filter: {error.strerror}", fix=_FIX) from None
