"""The plaintexts of a task: its input, its output and its run log.

The form of the output follows the form of the input:

  TaskInput      any runtime    the output is the bytes that the module gave, and only a run that ends OK has one
  ProgramInput   `wasi` only    the output is a ProgramOutput, and a program that fails by itself has one too

A WASI command gets a TaskInput's `args`, split at NUL bytes, as its command line, and `data` on standard input. A bare
module, one without WASI, gets both in one buffer and must know where its arguments end.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Final

import msgspec

from edgora.wire.encoding.codec import U32, U64, WireStruct, decode, encode
from edgora.wire.errors import Refused, TooLarge, WireError

MAX_PATHS: Final = 65_536
"""The most files and folders in an input. Every run builds their tree before it starts, and pays no fuel for that."""
MAX_PATH_BYTES: Final = 4096
MAX_NAME_BYTES: Final = 255
"""The longest name of a file or folder. Both lengths are Linux's, so that an output can be written to a disk."""
TEMP_FOLDER: Final = "tmp"
"""The folder whose files are not part of the output."""
_MAX_STRINGS: Final = 65_536
"""The most arguments and variables together."""
_ARRAY_OF_FIVE: Final = b"\x95"
"""How MessagePack begins a ProgramInput."""
_trees: Final = deque[bytes](maxlen=32)
"""Digests of the trees that have passed lately. A package has thousands of paths, and goes with every task."""


class TaskInput(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    args: bytes
    data: bytes

    def pack(self) -> bytes:
        return encode(self)

    @classmethod
    def unpack(cls, plaintext: bytes) -> "TaskInput":
        """Decode a task input. Raises WireError, whose message does not reveal the content."""
        return decode(plaintext, cls)

    def __repr__(self) -> str:
        return f"TaskInput({len(self.args)} + {len(self.data)} bytes, hidden)"


class Extent(WireStruct, frozen=True):
    """A range of one of the offer's files. A packed folder is one such file, with a range for each of its members."""

    file: U32
    """The index among the offer's files."""
    offset: U64
    size: U64


class InputFile(WireStruct, frozen=True):
    """A file as the program sees it. The folders on its path are made for it."""

    path: str
    """Relative to the working folder, with "/" between names."""
    extent: Extent | None
    """None for an empty folder."""


class ProgramInput(WireStruct, frozen=True):
    """What a program of the `wasi` runtime starts with. Its working folder is "/"."""

    argv: tuple[str, ...] = ("task",)
    """The command line, beginning with the program's name."""
    env: tuple[str, ...] = ()
    """Each variable as NAME=value."""
    stdin: bytes | Extent = b""
    files: tuple[InputFile, ...] = ()
    keys: tuple[bytes, ...] = ()
    """The key of each of the offer's files; empty for a public one."""

    def pack(self) -> bytes:
        return encode(self)

    @classmethod
    def unpack(cls, plaintext: bytes) -> "ProgramInput":
        """Decode a program's input. Raises WireError, whose message does not reveal the content."""
        return decode(plaintext, cls)

    def check(self, file_sizes: Sequence[int]) -> None:
        """Raise Refused unless a program can start with this input and files of these sizes.

        The message quotes the input, so it is for the task's owner alone.
        """
        if (strings := len(self.argv) + len(self.env)) > _MAX_STRINGS:
            raise TooLarge(f"{strings:,} arguments and variables; at most {_MAX_STRINGS:,} are allowed", field="args")
        for argument in self.argv:
            if "\0" in argument or not _is_utf8(argument):
                raise Refused(f"the argument {argument!r} is not UTF-8 text without NUL", field="args")
        for variable in self.env:
            if "\0" in variable or variable.find("=") < 1 or not _is_utf8(variable):
                raise Refused(f"the variable {variable!r} is not NAME=value in UTF-8 without NUL", field="env")
        if (
            tree := sha256(repr(paths := [(f.path, f.extent is None) for f in self.files]).encode()).digest()
        ) not in _trees:
            _check_tree(paths)
            _trees.append(tree)
        for path, extent in [("", self.stdin), *[(file.path, file.extent) for file in self.files]]:
            if type(extent) is Extent and (
                extent.file >= len(file_sizes) or extent.offset + extent.size > file_sizes[extent.file]
            ):
                raise Refused(
                    f"{repr(path) if path else 'standard input'} lies outside the task's files", field="files"
                )

    def __repr__(self) -> str:
        return f"ProgramInput({len(self.files)} files, hidden)"


def unpack_input(plaintext: bytes) -> TaskInput | ProgramInput:
    """Decode an input of either form. Raises WireError."""
    return ProgramInput.unpack(plaintext) if plaintext.startswith(_ARRAY_OF_FIVE) else TaskInput.unpack(plaintext)


def _is_utf8(text: str) -> bool:
    """Whether the text has no lone surrogates, which is how Python keeps the bytes of a name that is not UTF-8."""
    return text.encode(errors="replace").decode() == text


def _is_plain_path(path: str) -> bool:
    """Whether the path stays below the folder that it is joined to. Windows reads a backslash as a separator."""
    if not _is_utf8(path) or "\0" in path or "\\" in path or len(encoded := path.encode()) > MAX_PATH_BYTES:
        return False
    return all(name not in {b"", b".", b".."} and len(name) <= MAX_NAME_BYTES for name in encoded.split(b"/"))


def _check_tree(paths: Iterable[tuple[str, bool]]) -> None:
    """Raise Refused unless the (path, is a folder) pairs form a tree of at most MAX_PATHS entries."""
    # Entries are keyed by their folder's number and their name, because deep paths would make prefixes quadratic.
    entries: dict[tuple[int, str], tuple[int, bool]] = {(0, TEMP_FOLDER): (1, True)}
    for path, is_folder in paths:
        if not _is_plain_path(path):
            raise Refused(
                f"{path!r} is not a plain relative path",
                field="files",
                fix='write it as UTF-8 names with "/" between them, without ".", ".." or a backslash',
            )
        names = path.split("/")
        parent = 0
        for depth, name in enumerate(names, 1):
            folder = is_folder or depth < len(names)
            if (known := entries.get((parent, name))) and not (known[1] and folder):
                raise Refused(f"{'/'.join(names[:depth])!r} exists twice", field="files", fix="rename one of them")
            parent, _ = entries.setdefault((parent, name), (len(entries) + 1, folder))
        if len(entries) > MAX_PATHS + 1:
            raise TooLarge(f"more than {MAX_PATHS:,} files and folders", field="files", fix="send them in an archive")


class OutputFile(WireStruct, frozen=True):
    path: str
    content: bytes


class ProgramOutput(WireStruct, frozen=True):
    """What a program of the `wasi` runtime leaves. The offer's output limit applies to its packed size."""

    stdout: bytes = b""
    exit_status: U32 | None = 0
    """None if the program trapped."""
    files: tuple[OutputFile, ...] = ()
    """The regular files that it made or changed outside /tmp, in the order of their paths."""

    def pack(self) -> bytes:
        return encode(self)

    def frame(self, size: int) -> tuple[bytes, bytes]:
        """Return what `pack` would put before and after a stdout of this size, which must be 64 KiB or more."""
        return b"\x93\xc6" + size.to_bytes(4), encode(self.exit_status) + encode(self.files)

    @classmethod
    def unpack(cls, output: bytes) -> "ProgramOutput":
        """Decode an output. Raises WireError, also for a path that would lead out of the folder it is written to."""
        size = len(output) - 8
        if size >= 2**16 and (output[:6], output[-2:]) == cls().frame(size):
            return cls(output[6:-2])  # only a large stdout, which `decode` would copy once more to check its form
        value = decode(output, cls)
        for file in value.files:
            if not _is_plain_path(file.path):
                raise WireError(f"ProgramOutput: {file.path[:100]!r} is not a plain relative path")
        return value

    def __repr__(self) -> str:
        return f"ProgramOutput({len(self.stdout)} bytes and {len(self.files)} files, hidden)"


NOT_COMPILED = "the module does not compile"
"""In the `reason` of a run whose module is too much for the server's compiler."""


class RunLog(msgspec.Struct, frozen=True, array_like=True):
    """Diagnostics of a run, for the task's owner. They come from the executor alone, and no quorum certifies them.

    Sizes are in bytes. The fields after the third are set only for a ProgramInput, because a client that sends a
    TaskInput may know a log only as an array of three.
    """

    reason: str = ""
    """Why the run ended, including any limit that it hit."""
    exit_status: int | None = None
    """The exit status, if the module is a WASI command that called exit."""
    stderr: bytes = b""
    """The tail of standard error."""
    peak_memory: int = 0
    """The most that the program's memory and the files that it wrote took together."""
    memory_wanted: int = 0
    """If it was refused memory: the limit that would have granted that request."""
    output_wanted: int = 0
    """If its output was too long: the size that it had reached."""
    cpu_ms: int = 0

    def pack(self) -> bytes:
        figures = (self.peak_memory, self.memory_wanted, self.output_wanted, self.cpu_ms)
        return encode(self if any(figures) else (self.reason, self.exit_status, self.stderr))

    @classmethod
    def unpack(cls, plaintext: bytes) -> "RunLog":
        """Decode a run log. Raises WireError."""
        if plaintext.startswith(b"\x93"):  # an array of three
            return cls(*decode(plaintext, tuple[str, int | None, bytes]))
        return decode(plaintext, cls)

    def __repr__(self) -> str:
        return f"RunLog({len(self.stderr)} bytes, hidden)"
