"""The one way to read a file that a user names: within a limit, and as text in whatever encoding it was saved."""

import codecs
import io
import os
from pathlib import Path
from typing import BinaryIO, Final, cast

from edgora.foundation.systems import IS_WINDOWS
from edgora.foundation.wording import format_bytes
from edgora.reading.text import decode_text, find_encoding, plain_utf8
from edgora.wire.errors import Refused, TooLarge

SMALL_FILE_BYTES: Final = 2**20
"""The limit for keys, settings and documents of members. The largest of them, a genesis of 64 servers, has a tenth."""
_PIECE_BYTES: Final = 2**20
_TEXT_PIECE_BYTES: Final = 2**16


def read_file(path: str | os.PathLike[str], limit: int, field: str) -> bytes:
    """Read a file of at most `limit` bytes. Raises Refused, for a larger regular file before it is read."""
    try:
        with Path(path).open("rb") as file:
            size = os.fstat(file.fileno()).st_size
            if size > limit:
                raise _too_large(str(path), format_bytes(size), limit, field)
            return file.read(size) + read_stream(file, str(path), limit, field, already=size)
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        fix = denial_fix(Path(path)) if isinstance(error, PermissionError) else None
        raise Refused(f"{path} cannot be read: {reason}", field=field, fix=fix or _near_miss(Path(path))) from None


def denial_fix(path: Path, access: int = os.R_OK) -> str | None:
    """Return a fix if this user is denied `path` because it, or a folder above it, belongs to another user."""
    if IS_WINDOWS:
        return None
    nearest = next((place for place in (path, *path.absolute().parents) if os.path.exists(place)), None)  # noqa: PTH110 - Path.exists raises if it is denied
    if nearest is None or os.access(nearest, access) or (uid := nearest.stat().st_uid) == os.geteuid():
        return None
    try:
        owner = nearest.owner()
    except KeyError:
        owner = f"'#{uid}'"
    return f"{nearest} belongs to {owner}: run this with `sudo -u {owner}`, or have its owner or mode changed"


def read_stream(stream: BinaryIO, what: str, limit: int, field: str, already: int = 0) -> bytes:
    """Read a pipe or a device, whose size is not known. Raises TooLarge once it has given more than `limit` bytes."""
    content = io.BytesIO()
    while piece := stream.read(_PIECE_BYTES):  # `read(limit)` would set that much memory aside
        if already + content.tell() + len(piece) > limit:
            raise _too_large(what, "more", limit, field)
        content.write(piece)
    return content.getvalue()


def read_text(path: str | os.PathLike[str], field: str, limit: int = SMALL_FILE_BYTES) -> str:
    """Read a text file, with line feeds for its line ends. Raises Refused."""
    return decode_text(read_file(path, limit, field), str(path), field)


def open_text(file: BinaryIO, what: str = "the file", field: str = "$") -> io.TextIOWrapper:
    """Decode a file that is too large to hold. Reading raises Refused if it is no text."""
    return io.TextIOWrapper(cast("BinaryIO", _Utf8Stream(file, what, field)), "utf-8")


class _Utf8Stream(io.BufferedIOBase):
    """A file as UTF-8. Its encoding is that of its first piece which is not ASCII, however late that comes."""

    def __init__(self, file: BinaryIO, what: str, field: str) -> None:
        self._file, self._what, self._field, self._encoding = file, what, field, "ascii"

    def readable(self) -> bool:
        return True

    def read1(self, _size: int = -1, /) -> bytes:
        piece = self._file.read(_TEXT_PIECE_BYTES)
        while not piece[-2:].isascii() and len(piece) < _PIECE_BYTES and (more := self._file.read(4)):
            piece += more  # until it ends between two characters, whatever the encoding
        if self._encoding == "ascii":
            # Published data has names in other code pages. Latin-1 garbles those, but keeps them apart.
            self._encoding = find_encoding(piece, self._what, self._field, ("latin_1",))
            self._decoder = codecs.getincrementaldecoder(self._encoding)("backslashreplace")
        return plain_utf8(self._decoder.decode(piece, final=not piece).encode(), self._what, self._field)


def _too_large(what: str, has: str, limit: int, field: str) -> TooLarge:
    detail = f"{what} is too large: it has {has}; at most {format_bytes(limit)} are read"
    return TooLarge(detail, field=field, fix="is it the right file?")


def _near_miss(path: Path) -> str | None:
    """Return a fix for a folder, and for a name that differs by its case or by an ending that Windows hides."""
    name = path.name.casefold()
    try:
        if path.is_dir():
            return "name a file in it"
        similar = (other for other in path.parent.iterdir() if name in {other.name.casefold(), other.stem.casefold()})
        return next((f"did you mean {other}?" for other in similar if other != path), None)
    except OSError, ValueError:
        return None
