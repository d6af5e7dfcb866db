"""The functions of WASI preview 1. Every answer follows from the task alone, so it is the same on all servers.

Time is virtual: it advances with the fuel used, and a sleep returns at once with the clocks set forward. Random bytes
come from a seed. There are no sockets, signals or threads.

Two variables of the input are meant for the host, and the program does not see them. EDGORA_TIME_MS is the Unix time at
which the clock starts. EDGORA_SALT only varies the seed, which is a digest of the whole input. Without
`Limits.has_caller_time`, both are variables like any other.

A function is the method of its name, with the parameters that `wire.tasks.wasi` lists. It raises CallFailed for an
errno. The structures are those of wasi_snapshot_preview1.witx.
"""

import hashlib
import re
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NoReturn

from edgora.compute.limits import Limits, Readable
from edgora.compute.runtimes.classic.wasi import MAX_LOG_OCTETS
from edgora.compute.runtimes.wasi import costs
from edgora.compute.runtimes.wasi.buffers import BUFFER_BYTES, BUFFERED_FDS, Buffers
from edgora.compute.runtimes.wasi.file_system import (
    Account,
    CallFailed,
    Errno,
    File,
    FileSystem,
    Folder,
    Link,
    Node,
    Place,
)
from edgora.wire.tasks.inputs import MAX_PATH_BYTES, ProgramInput, TaskInput

KEEPS_BUFFERS: Final = frozenset(("fd_read", "fd_write", "clock_time_get", "random_get", "sched_yield"))
"""The functions that may be called while buffers are open. Before any other, call `Host.close_buffers`."""

_BOOT_NS: Final = 946_684_800 * 10**9
"""The real-time clock's default start, 1 January 2000. Some formats, such as ZIP, have no dates as early as 1970."""
_TIME_PREFIX, _SALT_PREFIX = "EDGORA_TIME_MS=", "EDGORA_SALT="
_REALTIME, _MONOTONIC, _CLOCKS = 0, 1, 4
_U64: Final = 2**64 - 1
_MAX_FDS: Final = 1024
_MAX_VECTORS: Final = 1024
_RANDOM_PIECE: Final = 2**16

_READ, _SEEK, _TELL, _WRITE = 1 << 1, 1 << 2, 1 << 5, 1 << 6
_ALL_RIGHTS: Final = (1 << 28) - 1  # but those of sockets
_FILE_RIGHTS: Final = 0x1FF | 0b111 << 21 | 1 << 27
_FOLDER_RIGHTS: Final = _ALL_RIGHTS & ~(_READ | _SEEK | _TELL | _WRITE | 1 << 8 | 1 << 22)
_CREATE, _DIRECTORY, _EXCLUSIVE, _TRUNCATE = 1, 2, 4, 8
_APPEND: Final = 1
_FOLLOW: Final = 1
_ABSOLUTE_TIME: Final = 1

_WORD, _LONG, _PAIR = struct.Struct("<I"), struct.Struct("<Q"), struct.Struct("<II")
_FDSTAT: Final = struct.Struct("<BxH4xQQ")
_FILESTAT: Final = struct.Struct("<8Q")
_DIRENT: Final = struct.Struct("<QQII")
_SUBSCRIPTION: Final = struct.Struct("<QB7xI4xQ8xH6x")
_EVENT: Final = struct.Struct("<QHB5xQ8x")


class Exited(Exception):
    """The program called `proc_exit`."""

    def __init__(self, status: int) -> None:
        super().__init__()
        self.status = status


class OutputTooLong(Exception):
    def __init__(self, size: int) -> None:
        super().__init__()
        self.size = size


class _Stream(Node):
    """Standard output or error. Its type is "unknown", not a terminal, so that programs buffer what they write."""

    __slots__ = ("content",)
    filetype = 0

    def __init__(self) -> None:
        super().__init__()
        self.content = bytearray()


@dataclass(slots=True)
class _Descriptor:
    node: Node
    rights: int
    """Only those to read and to write are enforced."""
    flags: int = 0
    position: int = 0
    is_preopen: bool = False
    listing: bytes = b""
    """A folder's entries when `fd_readdir` began. A cookie is an offset in it."""
    in_a_row: bool = False
    """Whether it was read or written since the last call of another kind. A buffer pays off only then."""


def _start_ns(env: Sequence[str]) -> int:
    """Return when the real-time clock starts. The last EDGORA_TIME_MS decides, and a malformed one gives the default."""
    given = next((each.removeprefix(_TIME_PREFIX) for each in reversed(env) if each.startswith(_TIME_PREFIX)), "")
    return min(int(given) * 10**6, _U64) if re.fullmatch("[0-9]{1,15}", given) else _BOOT_NS


class Host:
    """The state of one program outside its memory."""

    def __init__(
        self, task: TaskInput | ProgramInput, sources: Sequence[Readable], seed: bytes, limits: Limits, account: Account
    ) -> None:
        if isinstance(task, TaskInput):
            self._arguments = b"task\0" + (task.args + b"\0" if task.args else b"")
            task = ProgramInput(stdin=task.data)
        else:
            self._arguments = "".join(f"{argument}\0" for argument in task.argv).encode()
        env, start_ns = task.env, _BOOT_NS
        if limits.has_caller_time:
            env = tuple(each for each in task.env if not each.startswith((_TIME_PREFIX, _SALT_PREFIX)))
            start_ns = _start_ns(task.env)
        self._variables = "".join(f"{variable}\0" for variable in env).encode()
        self._seed, self._account = seed, account
        self._output_limit: int = limits.output_octets
        self._random_pieces = 0
        # The monotonic clock starts as if the program had slept since the default start. A snapshot of imports did sleep
        # until its day, and what it read from that clock must not lie in the future.
        self._boot_ns = min(start_ns, _BOOT_NS)
        self._slept_ns = start_ns - self._boot_ns
        self.memory = memoryview(bytearray())
        """The program's memory. It may grow between calls, so the caller sets it before each."""
        self.buffers = Buffers(self.memory)
        self.files = FileSystem(task.files, sources, account, start_ns)
        self.stdin = File(task.stdin)
        self._stdout, self._stderr = _Stream(), _Stream()
        self.stdout = self._stdout.content
        self.stderr_tail = self._stderr.content
        self._fds: dict[int, _Descriptor] = {}
        self._in_a_row: list[_Descriptor] = []
        self._add(_Descriptor(self.stdin, _FILE_RIGHTS & ~_WRITE))
        for stream in (self._stdout, self._stderr):
            self._add(_Descriptor(stream, _FILE_RIGHTS & ~(_READ | _SEEK | _TELL)))
        self._add(_Descriptor(self.files.root, _FOLDER_RIGHTS, is_preopen=True))

    @property
    def has_open_files(self) -> bool:
        """Whether the program has other descriptors than those that it began with."""
        return sorted(self._fds) != [0, 1, 2, 3]

    # ---- the program's memory

    def _at(self, address: int, size: int) -> memoryview:
        if address + size > len(self.memory):
            raise CallFailed(Errno.FAULT)
        return self.memory[address : address + size]

    def _put(self, layout: struct.Struct, address: int, *values: int) -> None:
        layout.pack_into(self._at(address, layout.size), 0, *values)

    def _vectors(self, address: int, count: int) -> list[memoryview]:
        if count > _MAX_VECTORS:
            raise CallFailed(Errno.INVAL)
        self._account.charge(costs.STEP * count)
        vectors = [self._at(start, size) for start, size in _PAIR.iter_unpack(self._at(address, 8 * count))]
        if sum(map(len, vectors)) >= 2**32:
            raise CallFailed(Errno.INVAL)
        return vectors

    def _path(self, address: int, size: int) -> bytes:
        if size > MAX_PATH_BYTES:
            raise CallFailed(Errno.NAMETOOLONG)
        return bytes(self._at(address, size))

    # ---- the process

    def args_sizes_get(self, count: int, size: int) -> None:
        self._put_sizes(self._arguments, count, size)

    def args_get(self, pointers: int, buffer: int) -> None:
        self._put_strings(self._arguments, pointers, buffer)

    def environ_sizes_get(self, count: int, size: int) -> None:
        self._put_sizes(self._variables, count, size)

    def environ_get(self, pointers: int, buffer: int) -> None:
        self._put_strings(self._variables, pointers, buffer)

    def _put_sizes(self, strings: bytes, count: int, size: int) -> None:
        self._account.charge(costs.STORED_BYTE * len(strings))
        self._put(_WORD, count, strings.count(0))
        self._put(_WORD, size, len(strings))

    def _put_strings(self, strings: bytes, pointers: int, buffer: int) -> None:
        self._account.charge(costs.COPIED_BYTE * len(strings))
        self._at(buffer, len(strings))[:] = strings
        start = 0
        while start < len(strings):
            self._account.charge(costs.STEP)
            self._put(_WORD, pointers, buffer + start)
            pointers, start = pointers + 4, strings.index(0, start) + 1

    def proc_exit(self, status: int) -> NoReturn:
        raise Exited(status)

    def proc_raise(self, _signal: int) -> NoReturn:
        raise CallFailed(Errno.NOTSUP)

    def sched_yield(self) -> None:
        pass

    def random_get(self, address: int, size: int) -> None:
        buffer = self._at(address, size)
        for start in range(0, size, _RANDOM_PIECE):
            piece = buffer[start : start + _RANDOM_PIECE]
            self._account.charge(costs.RANDOM_BYTE * len(piece))
            self._random_pieces += 1
            piece[:] = hashlib.shake_256(self._seed + _LONG.pack(self._random_pieces)).digest(len(piece))

    def _refuse_socket(self, fd: int, *_: int) -> NoReturn:
        self._descriptor(fd)
        raise CallFailed(Errno.NOTSOCK)

    sock_accept = sock_recv = sock_send = sock_shutdown = _refuse_socket

    # ---- time

    def _now(self, clock: int = _REALTIME) -> int:
        if clock >= _CLOCKS:
            raise CallFailed(Errno.INVAL)
        now = self._account.fuel_used() // costs.FUEL_PER_NS
        if clock in {_REALTIME, _MONOTONIC}:  # the others count processor time
            now += self._slept_ns
        return min(now + self._boot_ns if clock == _REALTIME else now, _U64)

    def clock_res_get(self, clock: int, result: int) -> None:
        self._now(clock)
        self._put(_LONG, result, 1)

    def clock_time_get(self, clock: int, _precision: int, result: int) -> None:
        self._put(_LONG, result, self._now(clock))

    def poll_oneoff(self, subscriptions: int, events: int, count: int, result: int) -> None:
        """Report the descriptors, which are always ready; without any, sleep until the first clock is due."""
        if not 0 < count <= _MAX_VECTORS:
            raise CallFailed(Errno.INVAL)
        self._account.charge(costs.STEP * count)
        waits: list[tuple[int, tuple[int, int, int, int]]] = []  # (ns to wait, event)
        for user, kind, target, timeout, flags in _SUBSCRIPTION.iter_unpack(self._at(subscriptions, 48 * count)):
            if kind == 0:
                now = self._now(target)
                waits.append((max(timeout - now, 0) if flags & _ABSOLUTE_TIME else timeout, (user, 0, kind, 0)))
            elif (descriptor := self._fds.get(target)) is None:
                waits.append((0, (user, Errno.BADF, kind, 0)))
            else:
                waits.append((0, (user, 0, kind, max(descriptor.node.size - descriptor.position, 1))))
        shortest = min(wait for wait, _ in waits)
        self._slept_ns += shortest
        due = [event for wait, event in waits if wait == shortest]
        for index, event in enumerate(due):
            self._put(_EVENT, events + index * _EVENT.size, *event)
        self._put(_WORD, result, len(due))

    # ---- descriptors

    def _add(self, descriptor: _Descriptor) -> int:
        fd = min(set(range(len(self._fds) + 1)) - self._fds.keys())
        self._fds[fd] = descriptor
        descriptor.node.opens += 1
        return fd

    def _descriptor(self, fd: int, rights: int = 0) -> _Descriptor:
        descriptor = self._fds.get(fd)
        if descriptor is None or descriptor.rights & rights != rights:
            raise CallFailed(Errno.BADF)
        return descriptor

    def _file(self, fd: int, rights: int = 0) -> tuple[_Descriptor, File]:
        descriptor = self._descriptor(fd, rights)
        if not isinstance(descriptor.node, File):
            raise CallFailed(Errno.SPIPE if isinstance(descriptor.node, _Stream) else Errno.BADF)
        return descriptor, descriptor.node

    def _content_to_change(self, file: File, keep: int = _U64) -> bytearray:
        file.modified = self._now()
        return self.files.writable(file, keep)

    def fd_close(self, fd: int) -> None:
        descriptor = self._descriptor(fd)
        del self._fds[fd]
        self._account.reserve(-len(descriptor.listing))
        descriptor.node.opens -= 1
        self.files.release(descriptor.node)

    def fd_renumber(self, fd: int, to: int) -> None:
        self._descriptor(fd)
        if to != fd:
            self.fd_close(to)
            self._fds[to] = self._fds.pop(fd)

    def fd_fdstat_get(self, fd: int, result: int) -> None:
        descriptor = self._descriptor(fd)
        inherited = _ALL_RIGHTS if isinstance(descriptor.node, Folder) else 0
        self._put(_FDSTAT, result, descriptor.node.filetype, descriptor.flags, descriptor.rights, inherited)

    def fd_fdstat_set_flags(self, fd: int, flags: int) -> None:
        self._descriptor(fd).flags = flags & 0xFFFF

    def fd_fdstat_set_rights(self, fd: int, _rights: int, _inherited: int) -> NoReturn:
        self._descriptor(fd)
        raise CallFailed(Errno.NOTSUP)

    def fd_prestat_get(self, fd: int, result: int) -> None:
        if not self._descriptor(fd).is_preopen:
            raise CallFailed(Errno.BADF)
        self._put(_PAIR, result, 0, len(b"/"))

    def fd_prestat_dir_name(self, fd: int, address: int, size: int) -> None:
        if not self._descriptor(fd).is_preopen:
            raise CallFailed(Errno.BADF)
        if not size:
            raise CallFailed(Errno.NAMETOOLONG)
        self._at(address, 1)[:] = b"/"

    def fd_sync(self, fd: int) -> None:
        self._descriptor(fd)

    fd_datasync = fd_sync

    def fd_advise(self, fd: int, _offset: int, _size: int, _advice: int) -> None:
        self._file(fd)

    def fd_seek(self, fd: int, offset: int, whence: int, result: int) -> None:
        descriptor, file = self._file(fd)
        if whence > 2:
            raise CallFailed(Errno.INVAL)
        position = ((0, descriptor.position, file.size)[whence] + offset) & _U64  # the offset is signed
        if position >= 2**63:
            raise CallFailed(Errno.INVAL)
        self._put(_LONG, result, position)
        descriptor.position = position

    def fd_tell(self, fd: int, result: int) -> None:
        self.fd_seek(fd, 0, 1, result)

    # ---- reading and writing

    def fd_read(self, fd: int, vectors: int, count: int, result: int) -> None:
        descriptor, file = self._file(fd, _READ)
        if fd in self.buffers.open:
            self._close_buffer(fd)
        size = self._read(file, descriptor.position, self._vectors(vectors, count))
        self._put(_WORD, result, size)
        descriptor.position += size
        if self._deserves_buffer(fd, descriptor, size):
            self.buffers.open_for_reading(fd, self.files.read(file, descriptor.position, self.buffers.space(fd)))

    def fd_pread(self, fd: int, vectors: int, count: int, position: int, result: int) -> None:
        _, file = self._file(fd, _READ)
        self._put(_WORD, result, self._read(file, position, self._vectors(vectors, count)))

    def _read(self, file: File, position: int, vectors: list[memoryview]) -> int:
        size = 0
        for vector in vectors:
            size += self.files.read(file, position + size, vector)
        return size

    def fd_write(self, fd: int, vectors: int, count: int, result: int) -> None:
        descriptor = self._descriptor(fd, _WRITE)
        if fd in self.buffers.open:
            self._close_buffer(fd)
        size = 0
        for vector in self._vectors(vectors, count):
            self._write(descriptor, vector)
            size += len(vector)
        self._put(_WORD, result, size)
        if self._deserves_buffer(fd, descriptor, size):
            self.buffers.open_for_writing(fd)

    def fd_pwrite(self, fd: int, vectors: int, count: int, position: int, result: int) -> None:
        _, file = self._file(fd, _WRITE)
        size = 0
        for vector in self._vectors(vectors, count):
            self.files.write(self._content_to_change(file), position + size, vector)
            size += len(vector)
        self._put(_WORD, result, size)

    def _write(self, descriptor: _Descriptor, data: memoryview) -> None:
        node = descriptor.node
        if isinstance(node, File):
            position = node.size if descriptor.flags & _APPEND else descriptor.position
            self.files.write(self._content_to_change(node), position, data)
            descriptor.position = position + len(data)
        elif node is self._stderr:
            self.stderr_tail += data[-MAX_LOG_OCTETS:]
            del self.stderr_tail[:-MAX_LOG_OCTETS]
        elif len(self.stdout) + len(data) > self._output_limit:
            raise OutputTooLong(len(self.stdout) + len(data))
        else:
            self._account.charge(costs.STORED_BYTE * len(data))
            self.stdout += data

    def _deserves_buffer(self, fd: int, descriptor: _Descriptor, size: int) -> bool:
        """Whether to buffer a descriptor after a call that moved `size` bytes. No other may see the file differ."""
        if not descriptor.in_a_row:
            descriptor.in_a_row = True
            self._in_a_row.append(descriptor)
            return False
        return fd < BUFFERED_FDS and 0 < size < BUFFER_BYTES // 2 and descriptor.node.opens == 1

    def _close_buffer(self, fd: int) -> None:
        descriptor = self._fds[fd]
        read, written = self.buffers.close(fd)
        descriptor.position += read
        if written:
            self._write(descriptor, written)

    def close_buffers(self) -> None:
        """Bring positions and contents up to date with what the program did in the buffers."""
        for fd in sorted(self.buffers.open):
            self._close_buffer(fd)
        while self._in_a_row:
            self._in_a_row.pop().in_a_row = False

    # ---- sizes and times

    def fd_allocate(self, fd: int, offset: int, size: int) -> None:
        _, file = self._file(fd, _WRITE)
        self.files.resize(self._content_to_change(file), max(file.size, offset + size))

    def fd_filestat_set_size(self, fd: int, size: int) -> None:
        _, file = self._file(fd, _WRITE)
        self.files.resize(self._content_to_change(file, keep=size), size)

    def fd_filestat_get(self, fd: int, result: int) -> None:
        self._put_stat(self._descriptor(fd).node, result)

    def path_filestat_get(self, fd: int, lookup: int, path: int, size: int, result: int) -> None:
        self._put_stat(self._find(fd, path, size, lookup).existing(), result)

    def _put_stat(self, node: Node, result: int) -> None:
        times = node.accessed, node.modified, node.modified
        self._put(_FILESTAT, result, 1, node.number, node.filetype, node.names, node.size, *times)

    def fd_filestat_set_times(self, fd: int, accessed: int, modified: int, flags: int) -> None:
        self._set_times(self._descriptor(fd).node, accessed, modified, flags)

    def path_filestat_set_times(
        self, fd: int, lookup: int, path: int, size: int, accessed: int, modified: int, flags: int
    ) -> None:
        self._set_times(self._find(fd, path, size, lookup).existing(), accessed, modified, flags)

    def _set_times(self, node: Node, accessed: int, modified: int, flags: int) -> None:
        """`flags` has two bits for each time: 0 keeps it, 1 takes the given one and 2 the present."""
        for_accessed, for_modified = flags & 3, flags >> 2 & 3
        if 3 in {for_accessed, for_modified}:
            raise CallFailed(Errno.INVAL)
        node.accessed = (node.accessed, accessed, self._now())[for_accessed]
        node.modified = (node.modified, modified, self._now())[for_modified]

    # ---- folders

    def _folder(self, fd: int) -> Folder:
        node = self._descriptor(fd).node
        if not isinstance(node, Folder):
            raise CallFailed(Errno.NOTDIR)
        return node

    def _find(self, fd: int, path: int, size: int, lookup: int = 0) -> Place:
        return self.files.find(self._folder(fd), self._path(path, size), follow=bool(lookup & _FOLLOW))

    def path_open(
        self,
        fd: int,
        lookup: int,
        path: int,
        size: int,
        how: int,
        rights: int,
        _inherited: int,
        flags: int,
        result: int,
    ) -> None:
        place = self._find(fd, path, size, lookup)
        self._at(result, _WORD.size)
        if len(self._fds) >= _MAX_FDS:
            raise CallFailed(Errno.MFILE)
        self._account.charge(costs.CALL + 200 * len(self._fds))  # the search for the lowest free descriptor
        if how & _CREATE and (place.node is None or how & _EXCLUSIVE):
            if how & _DIRECTORY:
                raise CallFailed(Errno.INVAL)
            node: Node = File(bytearray())
            self.files.create(place, node, self._now())
        else:
            node = place.existing()
        rights = self._prepare_open(node, how, rights)
        self._put(_WORD, result, self._add(_Descriptor(node, rights, flags & 0xFFFF)))

    def _prepare_open(self, node: Node, how: int, rights: int) -> int:
        """Check that the node can be opened so, truncate it if asked, and return the descriptor's rights."""
        if isinstance(node, Folder):
            if rights & _WRITE or how & _TRUNCATE:
                raise CallFailed(Errno.ISDIR)
            return _FOLDER_RIGHTS
        if not isinstance(node, File):
            raise CallFailed(Errno.LOOP)
        if how & _DIRECTORY:
            raise CallFailed(Errno.NOTDIR)
        if how & _TRUNCATE:
            self.files.resize(self._content_to_change(node, keep=0), 0)
        return _FILE_RIGHTS & (rights | ~(_READ | _WRITE))

    def fd_readdir(self, fd: int, address: int, size: int, cookie: int, result: int) -> None:
        folder, descriptor = self._folder(fd), self._fds[fd]
        if not cookie or not descriptor.listing:
            self._account.charge(costs.STEP * len(folder.entries))
            listing = bytearray()
            for name, node in ((b".", folder), (b"..", folder.parent), *sorted(folder.entries.items())):
                following = len(listing) + _DIRENT.size + len(name)
                listing += _DIRENT.pack(following, node.number, len(name), node.filetype) + name
            self._account.reserve(len(listing) - len(descriptor.listing))
            descriptor.listing = bytes(listing)
        piece = descriptor.listing[cookie : cookie + size]
        self._account.charge(costs.COPIED_BYTE * len(piece))
        self._at(address, len(piece))[:] = piece
        self._put(_WORD, result, len(piece))

    def path_create_directory(self, fd: int, path: int, size: int) -> None:
        self.files.create(self._find(fd, path, size), Folder(), self._now())

    def path_remove_directory(self, fd: int, path: int, size: int) -> None:
        place = self._find(fd, path, size)
        if not isinstance(place.existing(), Folder):
            raise CallFailed(Errno.NOTDIR)
        self.files.remove(place)

    def path_unlink_file(self, fd: int, path: int, size: int) -> None:
        place = self._find(fd, path, size)
        if isinstance(place.existing(), Folder):
            raise CallFailed(Errno.ISDIR)
        self.files.remove(place)

    def path_rename(self, fd: int, path: int, size: int, new_fd: int, new_path: int, new_size: int) -> None:
        self.files.rename(self._find(fd, path, size), self._find(new_fd, new_path, new_size))

    def path_link(self, fd: int, lookup: int, path: int, size: int, new_fd: int, new_path: int, new_size: int) -> None:
        node = self._find(fd, path, size, lookup).existing()
        self.files.link(self._find(new_fd, new_path, new_size), node)

    def path_symlink(self, target: int, target_size: int, fd: int, path: int, size: int) -> None:
        link = Link(self._path(target, target_size))
        if link.target.startswith(b"/"):
            raise CallFailed(Errno.PERM)
        self.files.create(self._find(fd, path, size), link, self._now())

    def path_readlink(self, fd: int, path: int, size: int, address: int, room: int, result: int) -> None:
        node = self._find(fd, path, size).existing()
        if not isinstance(node, Link):
            raise CallFailed(Errno.INVAL)
        target = node.target[:room]
        self._at(address, len(target))[:] = target
        self._put(_WORD, result, len(target))
