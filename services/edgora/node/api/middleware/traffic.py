"""Limits on the request and response bytes in flight, for each client and for all clients together.

A large upload is buffered on disk until it is complete, and then queues to be loaded into memory. A large response
counts against the limits until the client has read it. Large means more than `MAX_INLINE_OCTETS` (64 KiB). A stranger
is whoever uploads without the signature of an account that the ledger knows.
"""

import asyncio
import errno
import re
import shutil
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from io import BytesIO
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, NamedTuple

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.foundation.timeouts import MIN_BYTES_PER_S, postpone
from edgora.node.api.middleware.uploaders import Uploader
from edgora.node.data.storage import LEDGER_RESERVE, disk_full
from edgora.node.limits.fair_share import FairShare
from edgora.node.limits.threads import MAX_INLINE_OCTETS
from edgora.web.problems import SlowBody, problem, problem_response
from edgora.wire.encoding.large_json import LARGE_BYTES, check_count
from edgora.wire.errors import Refused, TooLarge, TooMany

BASE_TIMEOUT_S = 30.0
"""How long the transfer of a request body or a large response may stand still."""
REQUEST_OCTETS = 16 * 1024
"""Bytes of memory that each pending request is charged, not counting its body."""
_PIECE_OCTETS, _LAST_PIECE_OCTETS = 2**19, 1024
_CONTENT_LENGTH = b"content-length"
_MSGPACK_ARRAYS = frozenset((*range(0x90, 0xA0), 0xDC, 0xDD))
"""The bytes with which they begin."""


class BodyRule(NamedTuple):
    """The maximum body size for the paths that match a pattern."""

    path: re.Pattern[str]
    octets: int
    max_in_memory: int = 0
    """How many large bodies may be in memory at a time; the others wait on disk. 0 disables buffering on disk.

    Strangers and known accounts each have a limit of this size.
    """
    may_be_json: bool = False
    """Whether the values of a large body are counted before its route parses it."""


class _UploadLimits:
    """The limits on large uploads for one group of clients: strangers or known accounts."""

    def __init__(self, octets: int, rules: Sequence[BodyRule]) -> None:
        self.in_flight = FairShare(octets, "bytes of uploads in flight")
        self.load_slots = {rule.path: asyncio.Semaphore(rule.max_in_memory) for rule in rules if rule.max_in_memory}
        """By path pattern: limits how many complete bodies are loaded into memory at a time."""


@dataclass(slots=True, eq=False)
class _Progress:
    declared: int
    received: int = 0
    moved_s: float = 0


class TrafficLimits:
    """Charges requests, their bodies and their responses to byte budgets that the clients share."""

    def __init__(
        self, rules: Sequence[BodyRule], max_body_octets: int, total_octets: int, folder: Path | None = None
    ) -> None:
        """Split the `total_octets` among small requests, large uploads and large responses.

        `max_body_octets` applies to the paths that match no rule. `folder` holds the buffered uploads.
        """
        self._rules, self._folder = rules, folder
        self._default_rule = BodyRule(re.compile(""), max_body_octets)  # its pattern is never used
        self._small_requests = FairShare(total_octets // 8, "bytes of uploads in flight")
        self._large_bodies = FairShare(total_octets * 7 // 64, "bytes of uploads in flight")
        """The part of that budget which large bodies, such as chunks, may take. The rest keeps health checks answered."""
        self._account_uploads = _UploadLimits(total_octets // 2, rules)
        self._stranger_uploads = _UploadLimits(total_octets // 8, rules)
        self._responses = FairShare(total_octets // 4, "bytes of answers")
        self._uploads: dict[str, set[_Progress]] = {}

    def received_bytes(self, path: str) -> int | None:
        """Return how much has arrived of the request to this path that has moved last, if any is under way."""
        latest = max(self._uploads.get(path, ()), key=lambda progress: progress.moved_s, default=None)
        return None if latest is None else latest.received

    @contextmanager
    def _progress_of(self, scope: Scope, declared: int) -> Iterator[_Progress]:
        path, progress = scope["path"], _Progress(declared)
        self._uploads.setdefault(path, set()).add(progress)
        try:
            yield progress
        finally:
            self._uploads[path].remove(progress)
            if not self._uploads[path]:
                del self._uploads[path]

    def charge_request(self, client: str) -> AbstractContextManager[None]:
        """Charge one pending request to `client` until the context exits. Raises TooMany."""
        return self._small_requests.hold(client, REQUEST_OCTETS)

    @contextmanager
    def _in_memory(self, address: str, octets: int) -> Iterator[None]:
        """Large bodies count like those of another client, so that they leave their sender's other requests their share."""
        is_large = octets > MAX_INLINE_OCTETS
        client = f"{address} bodies" if is_large else address
        with self._large_bodies.hold(client, octets * is_large), self._small_requests.hold(client, octets):
            yield

    @contextmanager
    def _buffer_on_disk(self, octets: int) -> Iterator[IO[bytes]]:
        """Raises NoSpace unless all uploads under way leave the ledger its reserve."""
        expected = sum(one.declared - one.received for uploads in self._uploads.values() for one in uploads)
        if self._folder is not None and shutil.disk_usage(self._folder).free - expected - octets < LEDGER_RESERVE:
            raise disk_full()
        try:
            with TemporaryFile(dir=self._folder) as file:
                yield file
        except OSError as error:
            if error.errno in {errno.ENOSPC, errno.EDQUOT}:
                raise disk_full() from None
            raise

    @asynccontextmanager
    async def read_body(self, scope: Scope, receive: Receive, uploader: Uploader) -> AsyncIterator[bytes]:
        """Yield the whole request body, and charge its size to the client until the context exits.

        Raises TooLarge, TooMany, NoSpace, SlowBody or Refused.
        """
        rule = next((rule for rule in self._rules if rule.path.fullmatch(scope["path"])), self._default_rule)
        # A body without a Content-Length is charged as the largest that the rule allows.
        declared = dict(scope["headers"]).get(_CONTENT_LENGTH, str(rule.octets).encode())
        if not declared.isdigit() or int(declared) > rule.octets:
            raise _too_large(rule)
        octets = int(declared)
        on_disk = rule.max_in_memory > 0 and octets > MAX_INLINE_OCTETS
        uploads = self._stranger_uploads if uploader.account is None else self._account_uploads
        # A large upload is charged to the account that signed it, if any; everything else to the network address.
        with (
            uploads.in_flight.hold(uploader.owner, octets) if on_disk else self._in_memory(uploader.address, octets),
            self._buffer_on_disk(octets) if on_disk else BytesIO() as file,
            self._progress_of(scope, octets) as progress,
        ):
            try:
                async with asyncio.timeout(BASE_TIMEOUT_S) as timeout:
                    async for chunk in _body_chunks(receive):
                        if file.tell() + len(chunk) > octets:
                            raise _too_large(rule)
                        progress.received += file.write(chunk)
                        progress.moved_s = asyncio.get_running_loop().time()
                        postpone(timeout, len(chunk), BASE_TIMEOUT_S)
            except TimeoutError:
                raise SlowBody(
                    f"the body has stalled after {progress.received} bytes",
                    field="body",
                    fix=f"send at least {MIN_BYTES_PER_S // 1024} KiB a second",
                ) from None
            file.seek(0)
            if on_disk:
                async with uploads.load_slots[rule.path]:
                    yield await asyncio.to_thread(_read_counted, file, rule)
            else:
                yield _read_counted(file, rule)

    async def send_response(self, app: ASGIApp, scope: Scope, receive: Receive, send: Send, client: str) -> None:
        """Run `app` and send its response. A large response becomes a 429 if too many response bytes are unread."""
        aborted = False
        with ExitStack() as stack:

            async def send_limited(message: Message) -> None:
                nonlocal aborted
                if message["type"] == "http.response.start":
                    octets = int(dict(message["headers"]).get(_CONTENT_LENGTH, 0))
                    try:
                        if octets > MAX_INLINE_OCTETS:
                            stack.enter_context(self._responses.hold(client, octets))
                    except TooMany as error:
                        aborted = True
                        await problem_response(problem(error))(scope, receive, send)
                if aborted:
                    return
                if len(message.get("body", b"")) <= MAX_INLINE_OCTETS:
                    await send(message)
                    return
                try:
                    async with asyncio.timeout(_timeout_s(len(message["body"]))):
                        for chunk in _split(message):
                            await send(chunk)
                except TimeoutError:
                    aborted = True  # the HTTP server closes the connection, because the response is incomplete

            await app(scope, receive, send_limited)


def _timeout_s(octets: int) -> float:
    return BASE_TIMEOUT_S + octets / MIN_BYTES_PER_S


def _split(message: Message) -> list[Message]:
    """Split a large message into pieces. The HTTP server accepts the next piece only as the client reads.

    The first is small, for a client that reads nothing. So is the last, which waits without counting against the limits.
    """
    body, more_body = message["body"], message.get("more_body", False)
    last = len(body) - _LAST_PIECE_OCTETS
    return [
        {**message, "body": body[start:end], "more_body": more_body or end < len(body)}
        for start, end in pairwise((0, *range(MAX_INLINE_OCTETS, last, _PIECE_OCTETS), last, len(body)))
    ]


async def _body_chunks(receive: Receive) -> AsyncIterator[bytes]:
    more_body = True
    while more_body:
        message = await receive()
        if message["type"] == "http.disconnect":
            raise Refused("the client left before its body was complete", field="body")
        yield message.get("body", b"")
        more_body = message.get("more_body", False)


def _read_counted(file: IO[bytes], rule: BodyRule) -> bytes:
    body = file.read()
    if rule.may_be_json and len(body) > LARGE_BYTES and body[0] not in _MSGPACK_ARRAYS:
        check_count(body, "send less at once")
    return body


def _too_large(rule: BodyRule) -> TooLarge:
    return TooLarge(
        f"the body has more than {rule.octets} bytes",
        field="body",
        fix=f"send at most {rule.octets} bytes to this path",
    )
