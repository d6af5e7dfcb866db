"""The warm process: it imports the packages, and then forks and reaps children as the service asks.

It never reads a task, so no child finds anything of another in its memory. Its arguments are the folder of the
packages, the modules to import, and the descriptor of its channel to the service.
"""

import ctypes
import fcntl
import gc
import hashlib
import json
import math
import os
import pkgutil
import resource
import sys
import sysconfig
import warnings
from contextlib import suppress
from importlib import import_module

from ...children.channel import Channel  # noqa: TID252 - see this package
from ...children.system import be_killed_first, forbid_core_dumps  # noqa: TID252
from . import confinement, pools, surroundings, task
from .places import ABSOLUTE_PATHS, COMMAND, CONFINED, CONTROL, PACKAGES, PACKAGES_FD, ROOT, THREAD_BYTES, most_threads

_STANDARD = "asyncio bz2 csv dataclasses decimal fractions gzip lzma pathlib pickle pyexpat sqlite3 ssl statistics tempfile uuid"
_SYSTEM_LIBRARIES = "libstdc++.so.6 libgcc_s.so.1 libdl.so.2 librt.so.1 libpthread.so.0 libutil.so.1 libz.so.1"
"""What modules and wheels may need of the system. It is loaded now, because a task cannot read the system's folders."""
_ABOUT_ITSELF = ("/proc/self/maps", "/proc/cpuinfo", "/sys/devices/system/cpu", "/dev/urandom")
_MAX_OPEN_FILES = 256
_BUFFER_BYTES = 2**26
"""The address space that the BLAS of numpy and that of scipy take for each further core."""


def main(arguments: list[str]) -> None:
    packages, *imports, descriptor = arguments
    os.dup2(int(descriptor), 0)  # where each child replaces it
    os.close(int(descriptor))
    os.dup2(os.open(packages, os.O_PATH), PACKAGES_FD)
    forbid_core_dumps()
    readable = [*sys.path, sysconfig.get_path("stdlib"), PACKAGES, os.path.realpath(packages), *_ABOUT_ITSELF]
    readable += pools.limit_files()
    sys.path.append(PACKAGES)
    surroundings.prepare()
    pools.prepare()
    _import(imports)
    service = Channel(0)
    service.send(json.dumps(_self_test()).encode())
    gc.collect()
    gc.freeze()  # a collection in a child would copy every page
    with suppress(ConnectionError):  # the service is gone
        while True:
            verb, *numbers = json.loads(service.receive())
            if verb == "fork":
                answer = [_fork(service.receive_files(PACKAGES_FD), readable, *numbers)]
            else:
                _, status, usage = os.wait4(numbers[0], 0)
                answer = [os.waitstatus_to_exitcode(status), round(10**6 * (usage.ru_utime + usage.ru_stime))]
            service.send(json.dumps(answer).encode())
    os._exit(0)


def _import(named: list[str]) -> None:
    for library in _SYSTEM_LIBRARIES.split():
        with suppress(OSError):
            ctypes.CDLL(library)
    tops = (each.name for each in pkgutil.iter_modules([PACKAGES]) if each.ispkg and each.name[0] != "_")
    found = tops if not named or "*" in named else ()
    for name in (*_STANDARD.split(), *found):
        with suppress(Exception):  # a task that needs it gets the error
            import_module(name)
    for name in filter("*".__ne__, named):
        import_module(name)


def _self_test() -> str:
    """Return a digest of results that differ among processors and libraries. It also has BLAS allocate its buffers."""
    results = [function(step / 251) for function in (math.sin, math.exp, math.log, math.erf) for step in range(1, 999)]
    if numpy := sys.modules.get("numpy"):
        square = numpy.sin(numpy.arange(40_000.0) ** 2).reshape(200, 200)
        arrays = [square @ square, numpy.linalg.svd(square)[1], numpy.exp(square), square.round(1).argsort()]
        if linalg := sys.modules.get("scipy.linalg"):
            arrays.append(linalg.lu_factor(square)[0])
        results += [array.tobytes() for array in arrays]
    return hashlib.sha256(repr(results).encode()).hexdigest()


def _fork(files: list[int], readable: list[str], memory_bytes: int, file_bytes: int, cores: int) -> int:
    """Return the child's id, or 0 if the system has no room for one. `files` become its descriptors from 0 on."""
    try:
        with warnings.catch_warnings(action="ignore"):  # of a library's idle thread, which the child does not have
            child = os.fork()
    except OSError:
        child = -1
    if child:
        for file in files:
            os.close(file)
        return max(0, child)
    try:
        for number, file in enumerate([fcntl.fcntl(each, fcntl.F_DUPFD, PACKAGES_FD + 1) for each in files]):
            os.dup2(file, number)
        os.closerange(PACKAGES_FD + 1, 2**16)
        os.chdir(ROOT)
        be_killed_first()
        has_absolute_paths = ABSOLUTE_PATHS in os.pread(COMMAND, 2**16, 0)
        with open("/proc/self/statm") as sizes:
            address_bytes = int(sizes.read().split()[0]) * resource.getpagesize() + memory_bytes
        address_bytes += (cores - 1) * _BUFFER_BYTES
        resource.setrlimit(resource.RLIMIT_FSIZE, (file_bytes, file_bytes))
        resource.setrlimit(resource.RLIMIT_NOFILE, (_MAX_OPEN_FILES, _MAX_OPEN_FILES))
        resource.setrlimit(resource.RLIMIT_SIGPENDING, (64, 64))
        resource.setrlimit(resource.RLIMIT_AS, (address_bytes, address_bytes + most_threads(cores) * THREAD_BYTES))
        confinement.confine(readable, ROOT, has_absolute_paths=has_absolute_paths)
        os.write(CONTROL, CONFINED)
        os.read(CONTROL, 1)  # the service first measures what the process has inherited
        os._exit(task.run(readable, cores))
    except BaseException as error:
        os.write(2, f"{error!r}\n".encode())
    finally:
        os._exit(1)
