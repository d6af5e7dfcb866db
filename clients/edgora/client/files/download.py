"""Downloads a result that is too large for its envelope, and so travels as a sealed file (protocol.md 3)."""

from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from io import BytesIO

from edgora.client.files.transfer import CHUNK_TIMEOUT_MS, Meter, Window, in_thread
from edgora.client.network.nodes import Nodes, ask_several
from edgora.client.network.steps import Flow, Http, Now, Pause, Race, Reply, Together
from edgora.crypto.files import FileCipher
from edgora.crypto.results import referenced_file
from edgora.crypto.seal import Envelope, SealError
from edgora.wire.errors import EdgoraError, Refused, Unavailable, WireError
from edgora.wire.tasks.files import Manifest, chunk_path, manifest_path

_PASSES = 4
_PAUSE_MS = 500
_HEDGE_MS = 5_000
"""After so long without a reply that flows, the next holder is asked as well."""


def download_result(
    session: Nodes,
    envelope: Envelope,
    key: bytes,
    limit: int,
    urls: Sequence[str],
    is_right: Callable[[bytes], bool] | None = None,
) -> Flow[bytes | None]:
    """Return the output that a certified reference names. A chunk that one node lacks or falsifies comes from the next.

    `is_right` compares an output with its certified digest, and None is returned if the certified file fails that. Only
    then are the chunks hashed too, which shows whether the executor or another holder of the key is to blame.

    Raises SealError if the certified file is not a result for `key` of at most `limit` bytes, which only the executor
    can have caused. Raises Unavailable if no node has some part of it.
    """
    file_id, size = referenced_file(envelope)
    if size > limit:
        raise SealError(f"the result has {size:,} bytes, and the offer allows {limit:,}")

    def check(reply: Reply) -> Manifest:
        try:
            return Manifest.unpack(reply.body, file_id)
        except WireError as error:
            raise Unavailable(error.detail) from None

    order = list(dict.fromkeys(urls))
    try:
        ((holder, manifest),) = yield from ask_several(session, Http("GET", manifest_path(file_id)), check, among=order)
    except Refused as error:
        raise Unavailable(f"no node gives the result: {error.detail}", field="result") from None
    if manifest.size != size or not manifest.sealed:
        raise SealError("the result's file is not the one that its envelope describes")
    order.sort(key=lambda url: url != holder)
    cipher, window, output = FileCipher(key), Window(), BytesIO()

    def open_run(run: range, body: bytes) -> list[bytes] | SealError:
        """Return the plaintexts up to the first chunk that the node has left out or falsified."""
        opened = []
        for index, chunk in manifest.cut(run.start, body).items():
            if index not in run or len(chunk) != manifest.span(index)[1]:
                break
            if not (is_right or manifest.matches(index, chunk)):
                break
            try:
                opened.append(cipher.open(index, chunk))
            except SealError as error:  # what a thread raises would bypass the flow, and so the dispute
                return error if manifest.matches(index, chunk) else opened
        return opened

    def fetch_some(run: range) -> Flow[list[bytes]]:
        for attempt in range(_PASSES):
            if attempt:
                yield Pause(_PAUSE_MS * attempt)
            unasked = list(order)
            while unasked:
                path = chunk_path(file_id, run.start, len(run))
                request = Http("GET", path, headers=session.headers, timeout_ms=CHUNK_TIMEOUT_MS)
                replies = yield Race([request._replace(url=url + path) for url in unasked], 1, _HEDGE_MS)
                for index, reply in replies.items():
                    is_good = isinstance(reply, Reply) and reply.status == HTTPStatus.OK
                    if is_good and (opened := (yield from in_thread(partial(open_run, run, reply.body)))):
                        if isinstance(opened, SealError):
                            raise opened
                        order.insert(0, order.pop(order.index(unasked[index])))
                        return opened
                unasked = [url for index, url in enumerate(unasked) if replies.get(index) is None]
                run = run[:1]  # the link may have become slow
        raise Unavailable(f"no node gives chunk {run.start} of the result", field="result", fix="ask again later")

    def fetch(run: range) -> Flow[list[bytes] | EdgoraError]:
        opened: list[bytes] = []
        try:
            while len(opened) < len(run):
                opened += yield from fetch_some(run[len(opened) :])
        except EdgoraError as error:
            return error
        return opened

    meter = Meter("downloading", "the result", size, (yield Now()))
    remaining, arrived = range(manifest.chunks), list[bytes]()
    while remaining:
        began_ms = yield Now()
        runs, remaining = window.runs(remaining), remaining[window.chunks :]
        # New memory is slow, so the last window is copied into it while the node sends this one.
        *fetched, _ = yield Together([*map(fetch, runs), in_thread(partial(output.writelines, arrived))])
        arrived = []
        for opened in fetched:
            if isinstance(opened, EdgoraError):
                raise opened
            arrived += opened
        window.adapt((yield Now()) - began_ms, failed=False)
        yield from meter.tell(output.tell() + sum(map(len, arrived)))
    output.writelines(arrived)
    whole = output.getvalue()  # hands its buffer over without a copy
    if is_right is None or (yield from in_thread(partial(is_right, whole))):
        return whole
    certified = yield from download_result(session, envelope, key, limit, urls)
    return certified if certified is not None and is_right(certified) else None
