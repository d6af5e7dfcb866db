"""Sends a job's files to a caller: only if they are intact, and noting which of them were sent to their end."""

import re
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from os import SEEK_END
from pathlib import Path
from typing import BinaryIO

from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Message, Receive, Scope, Send

from edgora.adapters.net.http_conditions import failed_condition
from edgora.gateway.jobs import GatewayJob, Jobs
from edgora.gateway.problems import BeyondEnd, Gone, problem_of, problem_response

_CHUNK_BYTES = 2**18
_RANGE = re.compile(r"bytes=(?:([0-9]{1,18})-([0-9]{0,18})|-([0-9]{1,18}))", re.IGNORECASE)
_ASKS_FOR_JSON = re.compile(r"(^|,)\s*application/json\s*(?![^,]*;\s*q=0(\.0*)?\s*(,|$))(;|,|$)", re.IGNORECASE)


class Download(Response):
    """A response that marks some of a job's outcomes as fetched, unless its caller hangs up before the end."""

    def __init__(self, response: Response, jobs: Jobs, job: GatewayJob, sent: Callable[[], Iterable[str]]) -> None:
        """`sent` names them. It is asked at the end, because a job that streams has none before."""
        super().__init__(status_code=response.status_code)
        self.raw_headers = response.raw_headers
        self._response, self._table, self._job, self._sent = response, jobs.table, job, sent

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        unsent = int(self.headers.get("content-length", -1))

        async def send_and_mark(message: Message) -> None:
            nonlocal unsent
            unsent -= len(message.get("body", b""))
            is_last = message["type"] == "http.response.body" and (unsent == 0 or not message.get("more_body"))
            # `send` succeeds on a closed connection too.
            is_fetched = is_last and not await Request(scope, receive).is_disconnected()
            await send(message)
            if is_fetched:
                self._table.mark_fetched(self._job, self._sent())

        with self._job.being_read():
            await self._response(scope, receive, send_and_mark if self._job.record.is_detached else send)


async def result_response(jobs: Jobs, job: GatewayJob, path: Path, request: Request) -> Response:
    """Like `file_response`, for a job's result. What a program wrote is called JSON if it is, and the caller asks for it."""
    output = job.output
    as_json = output.is_json and _ASKS_FOR_JSON.search(",".join(request.headers.getlist("accept")))
    response = await file_response(jobs, job, path, "application/json" if as_json else output.media_type, request)
    response.headers.update(output.headers | ({"Vary": "Accept"} if output.is_json else {}))
    return response


async def file_response(jobs: Jobs, job: GatewayJob, path: Path, media_type: str, request: Request) -> Response:
    """Return a response with a file of an ended job, or with what a GET or HEAD asks of it.

    Raises Gone if those bytes are damaged. Starlette's `FileResponse` would open the file too late: see `_open`.
    """
    with _open(job, path) as file:
        size = file.seek(0, SEEK_END)
    headers, asked = {"Content-Length": str(size)}, None
    if request.method in {"GET", "HEAD"}:
        digest = job.output.folder.digests.get(path.name)
        tag = {"etag": f'"{digest}"'} if digest else {}
        if status := failed_condition(request.scope, tag):  # here, so that the file is neither read nor fetched
            return Response(status_code=status, headers=tag)
        headers |= {"Accept-Ranges": "bytes"} | tag
        if request.method == "HEAD":
            return Response(headers=headers, media_type=media_type)
        asked = _asked_range(request, tag.get("etag"), size)
    part, status = (range(size), 200) if asked is None else (asked, 206)
    if asked:
        headers |= {"Content-Length": str(len(part)), "Content-Range": f"bytes {part[0]}-{part[-1]}/{size}"}
    elif asked is not None:
        refusal = problem_response(problem_of(BeyondEnd(f"the file has {size} bytes", field="Range")), "/v1/jobs")
        refusal.headers["Content-Range"] = f"bytes */{size}"
        return refusal
    file = await _open_intact(job, path, asked)
    response: Response
    if len(part) > _CHUNK_BYTES:
        response = StreamingResponse(_chunks(file, part), status, headers, media_type)
    else:
        response = Response(b"".join(_chunks(file, part)), status, headers, media_type)
    # A resumed download asks for "N-". Who reads a footer, or pieces side by side, names an end and may lack the rest.
    is_rest = len(part) == size or request.headers["range"].endswith("-")
    return Download(response, jobs, job, lambda: [path.name]) if is_rest else response


def _asked_range(request: Request, tag: str | None, size: int) -> range | None:
    """Return None for the whole file, which is also the answer to several ranges or a malformed one (RFC 9110, 14.2)."""
    found = _RANGE.fullmatch(request.headers.get("range", ""))
    if found is None or not size or request.headers.get("if-range", tag) != tag:
        return None
    first, last, suffix = found.groups()
    if suffix:
        return range(max(0, size - int(suffix)), size)
    return range(int(first), min(int(last) + 1, size) if last else size)


async def stream_response(jobs: Jobs, job: GatewayJob, path: Path) -> Response:
    """Like `file_response`, for server-sent events that the job may still be writing."""
    file = _open(job, path) if job.is_active else await _open_intact(job, path)
    headers = {"X-Accel-Buffering": "no"}  # or nginx holds the pieces back
    response = StreamingResponse(_pieces(job, file), headers=headers, media_type="text/event-stream")
    return Download(response, jobs, job, lambda: [path.name])


async def _open_intact(job: GatewayJob, path: Path, part: range | None = None) -> BinaryIO:
    with job.being_read():
        if not await job.output.folder.check(path, part):
            raise _damaged(job)
    return _open(job, path)


def _open(job: GatewayJob, path: Path) -> BinaryIO:
    """Open a file before its response begins, so that it is sent whole even if its job is deleted meanwhile."""
    try:
        return path.open("rb")
    except FileNotFoundError:
        raise _damaged(job) from None


def _damaged(job: GatewayJob) -> Gone:
    return Gone(f"this output of job {job.id} is missing or damaged on the gateway's disk")


async def _pieces(job: GatewayJob, file: BinaryIO) -> AsyncIterator[bytes]:
    with file:
        while (piece := file.read(_CHUNK_BYTES)) or job.is_active:
            if piece:
                yield piece
            else:
                await job.changed()


def _chunks(file: BinaryIO, part: range) -> Iterator[bytes]:
    with file:
        file.seek(part.start)
        for start in part[::_CHUNK_BYTES]:
            yield file.read(min(_CHUNK_BYTES, part.stop - start))
