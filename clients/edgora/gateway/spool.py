"""Bodies and results wait on the disk, so that the gateway's memory does not grow with their number or size.

The gateway makes up every path here. Of a caller's text, only the checked name of a program becomes part of one.
"""

import asyncio
import errno
import shutil
import tempfile
import weakref
from collections import defaultdict
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import contextmanager
from hashlib import file_digest, sha256
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from starlette.datastructures import UploadFile
from starlette.formparsers import MultiPartException, MultiPartParser
from starlette.requests import ClientDisconnect, Request

from edgora.client.tools import format_bytes
from edgora.timeouts import within
from edgora.wire.errors import NoSpace, Refused, TooLarge, Unavailable
from edgora.wire.market.transactions import MAX_FILES

if TYPE_CHECKING:
    from _hashlib import HASH

__all__ = ["MAX_JSON_BYTES", "MAX_READ_WHOLE", "Folder", "Part", "Spool"]

MAX_READ_WHOLE = 2**28
"""The largest body that has to be in memory at once. A program's files are sent on chunk by chunk."""
MAX_JSON_BYTES = 2**25
"""Parsed, JSON and texts take many times their size."""
_CAPACITY = 8 * 2**30
"""A few of the largest requests."""
_PREFIX = "edgora_"
_SILENCE_S = 60
_PART_IN_MEMORY = 2**16
_CHECKED_INLINE_BYTES = 2**18
"""Hashing this much is quicker than handing it to a thread."""
_FORM_FIX = "send the file itself, as curl does with --data-binary @FILE or -F file=@FILE"


class Part(NamedTuple):
    """A file of a request. A plain body is one part, whose field and name are empty."""

    field: str
    name: str
    path: Path


class Spool:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.sizes: dict[Path, int] = {}
        """The bytes in each folder."""
        self.is_closed = False
        self._adopted: dict[str, Folder] = {}

    def folder(self) -> "Folder":
        with _disk_errors():
            self.root.mkdir(mode=0o700, exist_ok=True)  # systems clean their temporary folder
            return Folder(self, Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self.root)))

    def adopt(self, name: str, digests: dict[str, str]) -> "Folder":
        """Return a folder that an earlier gateway has left."""
        if name not in self._adopted:
            folder = self._adopted[name] = Folder(self, self.root / name)
            folder.digests = digests
            folder.size = self.sizes[folder.path] = sum(file.stat().st_size for file in folder.path.glob("*"))
        return self._adopted[name]

    def remove_unknown(self) -> None:
        """Remove what an earlier gateway has left and nothing refers to, such as half a body."""
        for path in set(self.root.glob(f"{_PREFIX}*")) - self.sizes.keys():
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
        self._appended = defaultdict[str, "HASH"](sha256)
        self._sizes, self._numbers = spool.sizes, count()
        self.remove = weakref.finalize(self, _remove, path, spool)
        self.remove.atexit = False

    def write(self, content: bytes) -> Path:
        """Store a result. It is paid for, so it is taken even beyond the capacity."""
        path = self.new_path()
        with _disk_errors():
            path.write_bytes(content)
        self.digests[path.name] = sha256(content).hexdigest()
        self._count(len(content))
        return path

    def append(self, name: str, content: bytes) -> Path:
        """Like `write`, for a result that comes in pieces."""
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

    async def check(self, path: Path | None = None) -> bool:
        """Like `is_intact`, without holding up the event loop."""
        if self.size <= _CHECKED_INLINE_BYTES:
            return self.is_intact(path)
        return await asyncio.to_thread(self.is_intact, path)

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
        parts, texts = await self.receive_form(request, limit, 1)
        for field, _ in texts:
            raise Refused(
                f"the form's {field[:80]!r} is not a file; options go into the URL", field="body", fix=_FORM_FIX
            )
        return parts

    async def receive_form(
        self, request: Request, limit: int, most_texts: int
    ) -> tuple[list[Part], list[tuple[str, str]]]:
        """Like `receive_parts`. Return also the form's fields that are no files."""
        if not request.headers.get("content-type", "").lower().startswith("multipart/form-data"):
            return [Part("", "", await self.receive(request, limit))], []
        parser = MultiPartParser(
            request.headers, self._chunks(request, limit), max_files=MAX_FILES, max_fields=most_texts
        )
        parser.spool_max_size = _PART_IN_MEMORY
        with _disk_errors():
            try:
                form = await parser.parse()
            except MultiPartException as error:
                raise Refused(f"the form cannot be read: {error.message}", field="body", fix=_FORM_FIX) from None
            try:
                texts = [(field, value) for field, value in form.multi_items() if isinstance(value, str)]
                files = [(field, value) for field, value in form.multi_items() if not isinstance(value, str)]
                return [await asyncio.to_thread(self._keep, *file) for file in files], texts
            finally:
                await form.close()

    def _keep(self, field: str, value: UploadFile) -> Part:
        path = self.new_path()
        with path.open("wb") as file:
            shutil.copyfileobj(value.file, file)
        self.record_digest(path)
        return Part(field, value.filename or field, path)

    async def _chunks(self, request: Request, limit: int) -> AsyncGenerator[bytes, None]:
        too_large = TooLarge(f"the body has more than {format_bytes(limit)}", field="body", fix="send less at once")
        if int(request.headers.get("content-length", 0)) > limit:
            raise too_large
        if (encoding := request.headers.get("content-encoding", "identity")) != "identity":
            raise Refused(f"the body is packed with {encoding[:20]}", field="Content-Encoding", fix="send it as it is")
        stream = request.stream()
        while True:
            try:
                chunk = await within(anext(stream, b""), _SILENCE_S)
            except (TimeoutError, ClientDisconnect):
                raise Refused("the body ends early", field="body", fix="send it again") from None
            if not chunk:
                return
            self._count(len(chunk))
            if self.size > limit:
                raise too_large
            if sum(self._sizes.copy().values()) > _CAPACITY:  # threads add folders meanwhile
                raise NoSpace(
                    f"the gateway holds {format_bytes(_CAPACITY)} of bodies, programs and results",
                    field="body",
                    fix="wait for other requests, or delete programs",
                )
            yield chunk

    def _count(self, size: int) -> None:
        self.size += size
        self._sizes[self.path] = self.size


def _digest_of(path: Path) -> str:
    with path.open("rb") as file:
        return file_digest(file, sha256).hexdigest()


def _remove(path: Path, spool: Spool) -> None:
    if not spool.is_closed:
        shutil.rmtree(path, ignore_errors=True)
        spool.sizes.pop(path, None)


@contextmanager
def _disk_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        fix = "free some disk space, or start the gateway with --folder and TMPDIR on a larger disk"
        raise NoSpace(f"the gateway cannot write to its disk: {error.strerror}", fix=fix) from None
