"""Downloads a result that is too large for its envelope, and so travels as a sealed file (protocol.md 3)."""

from collections.abc import Callable, Sequence
from functools import partial
from http import HTTPStatus
from io import BytesIO

from edgora.client.files.transfer import CHUNK_TIMEOUT_MS, Meter, Window, in_thread
from edgora.client.network.nodes import Nodes, ask_several
from edgora.client.network.steps import Flow, Http, Now, Pause, Reply, Together
from edgora.crypto.files import FileCipher
from edgora.crypto.results import referenced_file
from edgora.crypto.seal import Envelope, SealError
from edgora.wire.errors import Refused, Unavailable, WireError
from edgora.wire.tasks.files import Manifest, chunk_path, manifest_path

__all__ = ["download_result"]

_PASSES = 4
_PAUSE_MS = 500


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

    def open_chunk(index: int, chunk: bytes) -> bytes | SealError | None:
        if len(chunk) != manifest.span(index)[1]:
            return None
        try:
            return cipher.open(index, chunk) if is_right or manifest.matches(index, chunk) else None
        except SealError as error:
            return error if manifest.matches(index, chunk) else None

    def fetch(index: int) -> Flow[tuple[str, bytes | SealError | None]]:
        for attempt in range(_PASSES):
            yield Pause(_PAUSE_MS * attempt)
            for url in order:
                reply = yield Http(
                    "GET", url + chunk_path(file_id, index), headers=session.headers, timeout_ms=CHUNK_TIMEOUT_MS
                )
                if isinstance(reply, Reply) and reply.status == HTTPStatus.OK:
                    opened = yield from in_thread(partial(open_chunk, index, reply.body))
                    if opened is not None:
                        return url, opened
        return "", None

    meter = Meter("downloading", "the result", size, (yield Now()))
    remaining = range(manifest.chunks)
    while remaining:
        began_ms = yield Now()
        batch, remaining = remaining[: window.chunks], remaining[window.chunks :]
        fetched = yield Together([fetch(index) for index in batch])
        for index, (url, opened) in zip(batch, fetched, strict=True):
            if opened is None:
                raise Unavailable(f"no node gives chunk {index} of the result", field="result", fix="ask again later")
            if isinstance(opened, SealError):
                raise opened
            output.write(opened)
            order.insert(0, order.pop(order.index(url)))
        window.adapt((yield Now()) - began_ms, failed=False)
        yield from meter.tell(output.tell())
    whole = output.getvalue()  # hands its buffer over without a copy
    if is_right is None or (yield from in_thread(partial(is_right, whole))):
        return whole
    certified = yield from download_result(session, envelope, key, limit, urls)
    return certified if certified is not None and is_right(certified) else None
