"""The tree of files that a program sees. It is in memory, except for input files that it has not changed.

What the program adds counts against its memory limit, so nothing of a run reaches a disk.
"""

from collections import OrderedDict
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import ClassVar, Final, Protocol

from edgora.compute.limits import Readable
from edgora.compute.runtimes.wasi import costs
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.inputs import MAX_NAME_BYTES, MAX_PATH_BYTES, TEMP_FOLDER, Extent, InputFile

BLOCK_BYTES: Final = 2**20
"""Input files are read in aligned blocks of the size of the chunks in which they are encrypted."""
_CACHED_BLOCKS: Final = 16
_ENTRY_BYTES: Final = 768
"""The memory that a name and its node take at most."""
_MAX_LINKS_FOLLOWED: Final = 40
_ZEROS: Final = memoryview(bytes(2**16))


class Errno(IntEnum):
    BADF = 8
    EXIST = 20
    FAULT = 21
    ILSEQ = 25
    INVAL = 28
    ISDIR = 31
    LOOP = 32
    MFILE = 33
    NAMETOOLONG = 37
    NOENT = 44
    NOTDIR = 54
    NOTEMPTY = 55
    NOTSOCK = 57
    NOTSUP = 58
    PERM = 63
    SPIPE = 70


class CallFailed(Exception):
    """A host call returns this errno."""

    def __init__(self, errno: Errno) -> None:
        super().__init__()
        self.errno = errno


class Account(Protocol):
    """The run's fuel and memory, as the host sees them."""

    def charge(self, fuel: int) -> None:
        """Deduct fuel. Raises an exception that ends the run if there is too little, or if the run is to stop."""
        ...

    def reserve(self, size: int) -> None:
        """Count `size` more bytes as the run's memory, or end the run. A negative size gives memory back.

        An errno would not do: many programs ignore a failed write, and would end OK with half a file.
        """
        ...

    def fuel_used(self) -> int: ...


class Node:
    """An inode. It lives while a folder names it or a descriptor has it open."""

    __slots__ = ("accessed", "modified", "names", "number", "opens")
    filetype: ClassVar[int]

    def __init__(self) -> None:
        self.number = self.names = self.opens = self.accessed = self.modified = 0

    @property
    def size(self) -> int:
        return 0


class File(Node):
    __slots__ = ("content",)
    filetype = 4

    def __init__(self, content: bytearray | bytes | Extent) -> None:
        super().__init__()
        self.content = content
        """A bytearray if the program made or changed the file."""

    @property
    def size(self) -> int:
        return self.content.size if isinstance(self.content, Extent) else len(self.content)


class Folder(Node):
    __slots__ = ("entries", "parent")
    filetype = 3

    def __init__(self) -> None:
        super().__init__()
        self.entries: dict[bytes, Node] = {}
        self.parent = self


class Link(Node):
    __slots__ = ("target",)
    filetype = 7

    def __init__(self, target: bytes) -> None:
        super().__init__()
        self.target = target

    @property
    def size(self) -> int:
        return len(self.target)


class Place:
    """Where a path leads: a name in a folder, and what has that name, if anything."""

    __slots__ = ("folder", "must_be_folder", "name", "node")

    def __init__(self, folder: Folder, name: bytes, node: Node | None, must_be_folder: bool) -> None:
        self.folder, self.name, self.node = folder, name, node
        self.must_be_folder = must_be_folder
        """Whether the path ends in a slash."""

    def existing(self) -> Node:
        if self.node is None:
            raise CallFailed(Errno.NOENT)
        return self.node


class FileSystem:
    """Its methods raise CallFailed where POSIX sets errno."""

    def __init__(self, inputs: Sequence[InputFile], sources: Sequence[Readable], account: Account, now: int) -> None:
        """`inputs` have passed `ProgramInput.check`. `now` becomes their time."""
        self._sources, self._account = sources, account
        self._blocks: OrderedDict[tuple[int, int], memoryview] = OrderedDict()
        self._last_number = 0
        self.written: dict[int, bytearray] = {}
        """The content of each living file that the program made or changed, by its number."""
        self.root = Folder()
        self._number(self.root, now)
        self.root.names = 1
        for file in (InputFile(TEMP_FOLDER, None), *inputs):
            folder = self.root
            names = file.path.encode().split(b"/")
            for depth, name in enumerate(names, 1):
                node = folder.entries.get(name)
                if node is None:
                    node = File(file.extent) if file.extent is not None and depth == len(names) else Folder()
                    self._number(node, now)
                    _attach(folder, name, node)
                if isinstance(node, Folder):
                    folder = node

    def _number(self, node: Node, now: int) -> None:
        self._last_number += 1
        node.number, node.accessed, node.modified = self._last_number, now, now

    # ---- names

    def find(self, base: Folder, path: bytes, *, follow: bool) -> Place:
        """Resolve a path that stays below `base`. `follow` says whether a link at its end is followed."""
        pending = self._split(path)
        must_be_folder = path.endswith(b"/")
        folder, links = base, 0
        while True:
            name = pending.pop()
            if name == b".." and folder is base:
                raise CallFailed(Errno.PERM)
            node = folder if name == b"." else folder.parent if name == b".." else folder.entries.get(name)
            if isinstance(node, Link) and (pending or follow):
                if (links := links + 1) > _MAX_LINKS_FOLLOWED:
                    raise CallFailed(Errno.LOOP)
                pending += self._split(node.target)
            elif not pending:
                if must_be_folder and node is not None and not isinstance(node, Folder):
                    raise CallFailed(Errno.NOTDIR)
                return Place(folder, name, node, must_be_folder)
            elif isinstance(node, Folder):
                folder = node
            else:
                raise CallFailed(Errno.NOENT if node is None else Errno.NOTDIR)

    def _split(self, path: bytes) -> list[bytes]:
        """Return the names of a relative path, the last one first."""
        if not path:
            raise CallFailed(Errno.NOENT)
        if path.startswith(b"/"):
            raise CallFailed(Errno.PERM)
        if b"\0" in path:
            raise CallFailed(Errno.INVAL)
        names = path.split(b"/")
        self._account.charge(costs.STEP * len(names))
        return [name for name in reversed(names) if name]

    def create(self, place: Place, node: Node, now: int) -> None:
        """Give a new node its first name."""
        self._check_free(place, node)
        self._account.reserve(_ENTRY_BYTES + node.size)
        self._number(node, now)
        _attach(place.folder, place.name, node)
        if isinstance(node, File) and isinstance(node.content, bytearray):
            self.written[node.number] = node.content

    def link(self, place: Place, node: Node) -> None:
        """Give a node another name."""
        if isinstance(node, Folder):
            raise CallFailed(Errno.PERM)
        self._check_free(place, node)
        self._account.reserve(_ENTRY_BYTES)
        _attach(place.folder, place.name, node)

    def _check_free(self, place: Place, node: Node) -> None:
        if place.node is not None:
            raise CallFailed(Errno.EXIST)
        if not place.folder.names or (place.must_be_folder and not isinstance(node, Folder)):
            raise CallFailed(Errno.NOENT)
        if len(place.name) > MAX_NAME_BYTES:
            raise CallFailed(Errno.NAMETOOLONG)
        if b"\\" in place.name or place.name.decode(errors="replace").encode() != place.name:
            raise CallFailed(Errno.ILSEQ)  # the name could not be part of an output

    def remove(self, place: Place) -> None:
        node = place.existing()
        if place.name in {b".", b".."}:
            raise CallFailed(Errno.INVAL)
        if isinstance(node, Folder):
            if node.entries:
                raise CallFailed(Errno.NOTEMPTY)
            node.parent = node  # or an open folder would keep a chain of removed ones in memory
        del place.folder.entries[place.name]
        node.names -= 1
        self._account.reserve(-_ENTRY_BYTES)
        self.release(node)

    def rename(self, old: Place, new: Place) -> None:
        node = old.existing()
        if {old.name, new.name} & {b".", b".."}:
            raise CallFailed(Errno.INVAL)
        if node is new.node:
            return
        if isinstance(node, Folder):
            if new.node is not None and not isinstance(new.node, Folder):
                raise CallFailed(Errno.NOTDIR)
            self._check_outside(new.folder, node)
        elif isinstance(new.node, Folder):
            raise CallFailed(Errno.ISDIR)
        elif new.must_be_folder:
            raise CallFailed(Errno.NOTDIR)
        if new.node is None:
            self._check_free(new, node)
        else:
            self.remove(new)
        del old.folder.entries[old.name]
        node.names -= 1
        _attach(new.folder, new.name, node)

    def _check_outside(self, folder: Folder, moved: Folder) -> None:
        while folder is not moved:
            if folder.parent is folder:
                return
            self._account.charge(costs.STEP)
            folder = folder.parent
        raise CallFailed(Errno.INVAL)

    def release(self, node: Node) -> None:
        """Free a node's memory if it is neither named nor open."""
        if not node.names and not node.opens:
            if isinstance(node, Link):
                self._account.reserve(-node.size)
            elif (content := self.written.pop(node.number, None)) is not None:
                self._account.reserve(-len(content))

    # ---- content

    def read(self, file: File, position: int, into: memoryview) -> int:
        """Fill `into` from `position`, or as far as the file goes. Return the number of bytes."""
        count = min(len(into), file.size - position)
        if count <= 0:
            return 0
        self._account.charge(costs.COPIED_BYTE * count)
        if not isinstance(extent := file.content, Extent):
            into[:count] = memoryview(extent)[position : position + count]
            return count
        done = 0
        while done < count:
            index, start = divmod(extent.offset + position + done, BLOCK_BYTES)
            piece = self._block(extent.file, index)[start : start + count - done]
            into[done : done + len(piece)] = piece
            done += len(piece)
        return count

    def _block(self, file: int, index: int) -> memoryview:
        if (block := self._blocks.get((file, index))) is not None:
            self._blocks.move_to_end((file, index))
            return block
        source = self._sources[file]
        size = min(BLOCK_BYTES, source.size - index * BLOCK_BYTES)
        self._account.charge(costs.BLOCK + costs.BLOCK_BYTE * size)
        block = self._blocks[file, index] = memoryview(source.read(index * BLOCK_BYTES, size))
        if len(block) != size:
            raise Unavailable(f"file {file} of the task is shorter than its stated {source.size:,} bytes")
        if len(self._blocks) > _CACHED_BLOCKS:
            self._blocks.popitem(last=False)
        return block

    def writable(self, file: File, keep: int) -> bytearray:
        """Return a file's content in order to change it. Of an input file, up to `keep` bytes are copied first."""
        if not isinstance(file.content, bytearray):
            content = bytearray()
            self.resize(content, min(keep, file.size))
            self.read(file, 0, memoryview(content))
            file.content = self.written[file.number] = content
        return file.content

    def write(self, content: bytearray, position: int, data: memoryview) -> None:
        if not data:
            return
        if position > len(content):
            self.resize(content, position)
        inside = min(len(data), len(content) - position)
        self._account.reserve(len(data) - inside)
        self._account.charge(costs.COPIED_BYTE * inside + costs.STORED_BYTE * (len(data) - inside))
        # Assigning to a slice of the bytearray itself would copy the data twice.
        memoryview(content)[position : position + inside] = data[:inside]
        content += data[inside:]

    def resize(self, content: bytearray, size: int) -> None:
        self._account.reserve(size - len(content))
        self._account.charge(costs.STORED_BYTE * max(size - len(content), 0))
        del content[size:]
        while len(content) < size:
            content += _ZEROS[: size - len(content)]

    # ---- after the run

    def outputs(self) -> Iterator[tuple[bytes, bytearray]]:
        """Yield the path and content of each file in `written` outside /tmp, unless the path is too long."""
        stack = [(b"", iter(sorted(self.root.entries.items())))]
        while stack:
            prefix, entries = stack[-1]
            name, node = next(entries, (b"", None))
            path = prefix + name
            if node is None:
                stack.pop()
            elif len(path) > MAX_PATH_BYTES:
                continue
            elif isinstance(node, Folder) and path != TEMP_FOLDER.encode():
                stack.append((path + b"/", iter(sorted(node.entries.items()))))
            elif node.number in self.written:
                yield path, self.written[node.number]

    def close(self) -> None:
        """Free the memory now. Folders refer to each other, so the garbage collector would do so only later."""
        self._blocks.clear()
        for content in self.written.values():
            content.clear()


def _attach(folder: Folder, name: bytes, node: Node) -> None:
    folder.entries[name] = node
    node.names += 1
    if isinstance(node, Folder):
        node.parent = folder
