"""Bodies and results wait on the disk, so that the gateway's memory does not grow with their number or size.

The gateway makes up every path here. Of a caller's text, only the checked name of a program becomes part of one.
"""

import asyncio
import errno
import os
import shutil
import tempfile
import weakref
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import file_digest, sha256
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlencode

from starlette.datastructures import UploadFile
from starlette.formparsers import MultiPartException, MultiPartParser
from starlette.requests import ClientDisconnect, Request

from edgora.client.tools import DiskFull, format_bytes
from edgora.wire.errors import EdgoraError, NoSpace, Refused, TooLarge, Unavailable
from edgora.wire.market.transactions import MAX_FILES

if TYPE_CHECKING:
    from _hashlib import HASH


FULL_DISK = frozenset((errno.ENOSPC, errno.EDQUOT))
MAX_READ_WHOLE = 2**28
"""The largest body that has to be in memory at once. A program's files are sent on chunk by chunk."""
MAX_JSON_BYTES = 2**25
"""Parsed, JSON and texts take many times their size."""
_CAPACITY = 8 * 2**30
"""A few of the largest requests."""
_RESERVE = 32 * 2**20
"""For results, proofs and the databases."""
_PREFIX = "edgora_"
_SILENCE_S = 60
_PART_IN_MEMORY = 2**16
_CHECKED_INLINE_BYTES = 2**18
"""Hashing this much is quicker than handing it to a thread."""
_BLOCK_BYTES = 2**16
"""A longer result has a second file with the SHA-256 of each block, so that a range is checked without the rest."""
_MOST_TEXTS, _MAX_TEXT_BYTES = 1_000, 2**22
"""Of a form's fields that are no files, which are all in memory."""
_FORM_FIX = "send the file itself, as curl does with --data-binary @FILE or -F file=@FILE"


class Part(NamedTuple):
    """A file of a request. A plain body is one part, whose field and name are empty."""

    field: str
    name: str
    path: Path


class _FormParser(MultiPartParser):
    """Starlette's parser, with a limit on all text fields together. It keeps their bytes, since decoding can change them."""

    spool_max_size = _PART_IN_MEMORY

    def __init__(self, request: Request, chunks: AsyncGenerator[bytes], most_texts: int) -> None:
        super().__init__(
            request.headers, chunks, max_files=MAX_FILES, max_fields=most_texts, max_part_size=_MAX_TEXT_BYTES
        )
        self.texts: list[tuple[str, bytes]] = []

    def on_part_end(self) -> None:
        if (part := self._current_part).file is None:
            self.texts.append((part.field_name, bytes(part.data)))
            if sum(len(text) for _, text in self.texts) > _MAX_TEXT_BYTES:
                raise MultiPartException(f"its text fields have more than {format_bytes(_MAX_TEXT_BYTES)}")
        super().on_part_end()


class Spool:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.sizes: dict[Path, int] = {}
        """The bytes in each folder, except the kept ones."""
        self.kept_bytes = 0
        """The bytes in those: see `Folder.keep`."""
        self.is_closed = False
        self._adopted: dict[str, Folder] = {}

    def folder(self) -> "Folder":
        with _disk_errors():
            self.root.mkdir(mode=0o700, exist_ok=True)  # systems clean their temporary folder
            return Folder(self, Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self.root)))

    def require_room(self, body_bytes: int) -> None:
        """Raise DiskFull unless a job's result is likely to fit. Once it is paid for, that would come too late."""
        with _disk_errors():
            if shutil.disk_usage(self.root).free < _RESERVE + body_bytes:
                raise OSError(errno.ENOSPC, f"it has less than {format_bytes(_RESERVE + body_bytes)} free")

    def adopt(self, name: str, digests: dict[str, str]) -> "Folder":
        """Return a folder that is on the disk already."""
        if name not in self._adopted:
            folder = self._adopted[name] = Folder(self, self.root / name)
            folder.digests = digests
            folder.size = self.sizes[folder.path] = sum(file.stat().st_size for file in folder.path.glob("*"))
        return self._adopted[name]

    def release(self, folder: "Folder") -> None:
        self.sizes.pop(folder.path, None)
        self._adopted.pop(folder.path.name, None)

    def remove_kept(self, name: str) -> None:
        _remove(self.root / name, self)

    def remove_unknown(self, kept: Iterable[str] = ()) -> None:
        """Remove what an earlier gateway has left and nothing refers to, such as half a body."""
        for path in set(self.root.glob(f"{_PREFIX}*")) - self.sizes.keys() - {self.root / name for name in kept}:
            shutil.rmtree(path, ignore_errors=True)
        self._adopted.clear()

    def close(self) -> None:
        """Leave all folders to the next gateway."""
        self.is_closed = True

    @contextmanager
    def incoming(self) -> Iterator["Folder"]:
        """Yield a folder for a request's body. It is removed at once if the request is refused."""
        folder = self.folder()
        try:
            yield folder
        except Exception:
            folder.remove()
            raise


class Folder:
    """The files of one request, result or program. They go with `remove`, or when nothing refers to the folder."""

    def __init__(self, spool: Spool, path: Path) -> None:
        self.path = path
        self.size = spool.sizes[path] = 0
        self.digests: dict[str, str] = {}
        """The SHA-256 of each file, by its name. Files are not flushed, so a power cut may leave anything in them."""
        self.unwritten: dict[Path, Callable[[Path], object]] = {}
        """The files that did not fit on the disk, each with the function that writes it."""
        self._appended = defaultdict[str, "HASH"](sha256)
        self._spool, self._numbers = spool, count()
        self.remove = weakref.finalize(self, _remove, path, spool)
        self.remove.atexit = False

    def keep(self) -> None:
        """Let the files outlast this object, until `Spool.remove_kept`."""
        self.remove.detach()
        self._spool.release(self)

    def write(self, content: bytes) -> Path:
        """Store a result. It is paid for, so it is taken even beyond the capacity. See also `write_with`."""

        def write_blocks(path: Path) -> None:
            path.write_bytes(content)
            if len(content) > _BLOCK_BYTES:
                whole = memoryview(content)
                blocks = (whole[start : start + _BLOCK_BYTES] for start in range(0, len(whole), _BLOCK_BYTES))
                path.with_suffix(".blocks").write_bytes(b"".join(sha256(block).digest() for block in blocks))
            self.digests[path.name] = sha256(content).hexdigest()
            self._count(len(content))

        return self.write_with(write_blocks)

    def write_with(self, write: Callable[[Path], object]) -> Path:
        """Return the path of a new file that `write` makes. If the disk is full, the file exists only after `flush`."""
        self.unwritten[path := self.new_path()] = write
        with suppress(DiskFull):
            self.flush()
        return path

    def flush(self) -> None:
        """Write the files that did not fit. Raises DiskFull, or EdgoraError if the disk has another fault."""
        for path, write in list(self.unwritten.items()):
            try:
                self.path.mkdir(mode=0o700, parents=True, exist_ok=True)  # systems clean their temporary folder
                write(path)
            except OSError as error:
                with suppress(OSError):
                    path.unlink()  # the databases need the space that its beginning has taken
                if error.errno in FULL_DISK:
                    raise disk_full(error) from None
                raise EdgoraError(disk_full(error).detail) from None
            self.unwritten.pop(path, None)

    def append(self, name: str, content: bytes) -> Path:
        """Store a piece of a result. Raises DiskFull."""
        with _disk_errors(), (self.path / name).open("ab") as file:
            file.write(content)
        self._appended[name].update(content)
        self.digests[name] = self._appended[name].hexdigest()
        self._count(len(content))
        return self.path / name

    def copy(self, path: Path) -> None:
        """Have another folder's file here too, under its name. A link would count as changed when the other one goes."""
        with _disk_errors():
            shutil.copyfile(path, self.path / path.name)
        self.record_digest(self.path / path.name)
        self._count(path.stat().st_size)

    def rename(self, path: Path, name: str) -> Path:
        self.digests[name] = self.digests.pop(path.name)
        return path.rename(self.path / name)

    def record_digest(self, path: Path) -> None:
        """Remember the content of a file that other code has just written here."""
        with _disk_errors():
            self.digests[path.name] = _digest_of(path)

    def is_intact(self, path: Path | None = None) -> bool:
        """Whether one file, or else each, is as it was written. Those of version 0.5 have no digest, and pass."""
        names = self.digests.keys() if path is None else self.digests.keys() & {path.name}
        try:
            return all(_digest_of(self.path / name) == self.digests[name] for name in names)
        except OSError as error:
            if error.errno in {errno.ENOENT, errno.EIO}:
                return False
            raise Unavailable(f"the gateway cannot read its disk: {error.strerror}", fix="try again") from None

    async def check(self, path: Path | None = None, part: range | None = None) -> bool:
        """Like `is_intact`, without holding up the event loop. With `part`, the file's other bytes need not be read."""

        def is_intact() -> bool:
            return (path is not None and part is not None and _has_intact_blocks(path, part)) or self.is_intact(path)

        return is_intact() if self.size <= _CHECKED_INLINE_BYTES else await asyncio.to_thread(is_intact)

    def new_path(self) -> Path:
        return self.path / str(next(self._numbers))

    async def receive(self, request: Request, limit: int, name: str = "") -> Path:
        """Store a body as it is. Its Content-Type is ignored, because curl calls everything a form."""
        path = self.path / name if name else self.new_path()
        digest = sha256()
        with _disk_errors(), path.open("wb") as file:
            async for chunk in self._chunks(request, limit):
                file.write(chunk)
                digest.update(chunk)
        self.digests[path.name] = digest.hexdigest()
        return path

    async def receive_parts(self, request: Request, limit: int) -> Sequence[Part]:
        """Store a body, or each file of a multipart form."""
        parts, texts = await self._receive_form(request, limit, _MOST_TEXTS)
        for field, _ in texts:
            raise Refused(
                f"the form's {field[:80]!r} is not a file; options go into the URL", field="body", fix=_FORM_FIX
            )
        return parts

    async def receive_input(self, request: Request, limit: int) -> Sequence[Part]:
        """Like `receive_parts`, for a program. Text fields become its standard input, encoded as a plain form is."""
        parts, texts = await self._receive_form(request, limit, _MOST_TEXTS)
        fields = [(field, text) for field, text in texts if field != "stdin"]
        parts += [Part(field, field, self.write(text)) for field, text in texts if field == "stdin"]
        if fields and any(part.field == "stdin" for part in parts):
            detail = (
                f"the form has the part 'stdin', and its text field {fields[0][0][:80]!r} would be standard input too"
            )
            raise Refused(detail, field="body", fix="give that part another name, or put the text into arg= or env=")
        if fields:
            parts.append(Part("stdin", "stdin", self.write(urlencode(fields).encode())))
        self.flush()
        return parts

    async def receive_form(
        self, request: Request, limit: int, most_texts: int
    ) -> tuple[list[Part], list[tuple[str, str]]]:
        """Like `receive_parts`. Return also the form's fields that are no files."""
        parts, texts = await self._receive_form(request, limit, most_texts)
        return parts, [(field, _decoded(text)) for field, text in texts]

    async def _receive_form(
        self, request: Request, limit: int, most_texts: int
    ) -> tuple[list[Part], list[tuple[str, bytes]]]:
        if not request.headers.get("content-type", "").lower().startswith("multipart/form-data"):
            return [Part("", "", await self.receive(request, limit))], []
        parser = _FormParser(request, self._chunks(request, limit), most_texts)
        with _disk_errors():
            try:
                form = await parser.parse()
            except MultiPartException as error:
                raise Refused(f"the form cannot be read: {error.message}", field="body", fix=_FORM_FIX) from None
            try:
                files = [(field, value) for field, value in form.multi_items() if not isinstance(value, str)]
                return [await asyncio.to_thread(self._keep, *file) for file in files], parser.texts
            finally:
                await form.close()

    def _keep(self, field: str, value: UploadFile) -> Part:
        path = self.new_path()
        with path.open("wb") as file:
            shutil.copyfileobj(value.file, file)
        self.record_digest(path)
        return Part(field, value.filename or field, path)

    async def _chunks(self, request: Request, limit: int) -> AsyncGenerator[bytes]:
        too_large = TooLarge(f"the body has more than {format_bytes(limit)}", field="body", fix="send less at once")
        if int(request.headers.get("content-length", 0)) > limit:
            raise too_large
        if (encoding := request.headers.get("content-encoding", "identity")) != "identity":
            raise Refused(f"the body is packed with {encoding[:20]}", field="Content-Encoding", fix="send it as it is")
        stream = request.stream()
        while True:
            try:
                chunk = await asyncio.wait_for(anext(stream, b""), _SILENCE_S)
            except TimeoutError, ClientDisconnect:
                raise Refused("the body ends early", field="body", fix="send it again") from None
            if not chunk:
                return
            self._count(len(chunk))
            if self.size > limit:
                raise too_large
            if (
                sum(self._spool.sizes.copy().values()) + self._spool.kept_bytes > _CAPACITY
            ):  # threads add folders meanwhile
                raise NoSpace(
                    f"the gateway holds {format_bytes(_CAPACITY)} of bodies, programs and results",
                    field="body",
                    fix="wait for other requests, or delete jobs or programs",
                )
            yield chunk

    def _count(self, size: int) -> None:
        self.size += size
        self._spool.sizes[self.path] = self.size


def _decoded(text: bytes) -> str:
    try:
        return text.decode()
    except UnicodeDecodeError:
        return text.decode("latin-1")


def _has_intact_blocks(path: Path, part: range) -> bool:
    """False also if the file has no digests of its blocks, as those of earlier releases, or if these are damaged."""
    first, digest_bytes = part.start // _BLOCK_BYTES, sha256().digest_size
    with suppress(OSError), path.open("rb") as file, path.with_suffix(".blocks").open("rb") as digests:
        if digests.seek(0, os.SEEK_END) != -(-file.seek(0, os.SEEK_END) // _BLOCK_BYTES) * digest_bytes:
            return False
        file.seek(first * _BLOCK_BYTES)
        digests.seek(first * digest_bytes)
        blocks = (file.read(_BLOCK_BYTES) for _ in range(first * _BLOCK_BYTES, part.stop, _BLOCK_BYTES))
        return all(sha256(block).digest() == digests.read(digest_bytes) for block in blocks)
    return False


def _digest_of(path: Path) -> str:
    with path.open("rb") as file:
        return file_digest(file, sha256).hexdigest()


def _remove(path: Path, spool: Spool) -> None:
    if not spool.is_closed:
        shutil.rmtree(path, ignore_errors=True)
        spool.sizes.pop(path, None)


def disk_full(error: OSError) -> DiskFull:
    fix = "free some disk space, or start the gateway with --folder and TMPDIR on a larger disk"
    return DiskFull(f"the gateway cannot write to its disk: {error.strerror}", fix=fix)


@contextmanager
def _disk_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise disk_full(error) from None
