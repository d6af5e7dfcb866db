"""Uploads files to a node, each chunk at most once (protocol.md 3).

A new file is read twice: first to find its manifest, then to send the chunks that the node says it lacks. So the node
can refuse a file before any of it is sent, an interrupted upload goes on, and no copy of the ciphertext is kept.
"""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from typing import NamedTuple

from edgora.client.account.session import Session
from edgora.client.files.local import LocalFile, changed_error
from edgora.client.files.transfer import CHUNK_TIMEOUT_MS, Meter, Window, in_thread, shown_bytes
from edgora.client.keys.file_memory import KnownFile
from edgora.client.network.nodes import ask, connect, decode_reply
from edgora.client.network.steps import Entropy, Flow, Http, Now, Pause, Tell, TimeOnline, Together, Unreachable
from edgora.crypto.files import KEY_BYTES, FileCipher
from edgora.wire.errors import EdgoraError, NoSpace, NotFound, TooLarge, TooMany, Unavailable
from edgora.wire.problems import error_from_response
from edgora.wire.rest.files import StoredFile
from edgora.wire.tasks.files import CHUNK_BYTES, MEDIA_TYPE, Manifest, chunk_count, chunk_path, file_path
from edgora.wire.urls import redact

_CONFIRMED_MS = 60_000
"""How long a node's word that it has a file is relied on; half of the time for which it promises to keep it."""
_MAX_CONFIRMED = 4_096
_STALL_MS = 15_000
"""An upload gives up after this long without progress. A node's restart takes less."""
_RETRY_MS, _TURN_MS = 500, 20
_MAX_STARTS = 3
"""How often an upload starts again because the node has dropped the file."""
_PROBE_TIMEOUT_MS = 2_000
_PROBE_MS_PER_CHUNK = 20
_PROBED_FILES = 4
_HASH_THREADS, _CHUNKS_PER_THREAD = 2, 16


class Uploaded(NamedTuple):
    """A file that a node has. The offer takes `id` and `size`, and the sealed input takes `key`."""

    id: bytes
    size: int
    key: bytes
    sent: int
    """The bytes of the file that had to be sent."""

    def __repr__(self) -> str:
        return f"Uploaded(0x{self.id.hex()}, {self.size} bytes, {self.sent} sent)"


def upload_files(
    session: Session, files: Sequence[LocalFile], url: str, *, for_members: bool = False
) -> Flow[list[Uploaded]]:
    """See to it that the node at `url` has these files. Nothing is paid, and a repeated call goes on where one stopped.

    With `for_members`, a file gets a key of its own, because strangers may know the one that other tasks use.

    Raises Refused if a file cannot be read or changes, NoSpace if the node has no room, and Unavailable if it fails.
    """
    uploaded = []
    confirmed, uploading = session.files.confirmed, session.files.uploading
    for file in files:
        owner = _key_owner(session, file, for_members=for_members)
        while (url, file.fingerprint) in uploading:  # another call sends the same
            yield Pause(_TURN_MS)
        try:
            if not session.files.is_at(url, owner, file.fingerprint):
                uploading.add((url, file.fingerprint))
            known, cipher = yield from _identify(session, file, owner)
            manifest, sent = known.manifest, 0
            if not (yield from _is_confirmed(session, url, manifest)):
                sent = yield from _upload(session, file, owner, manifest, cipher, url)
                if len(confirmed) >= _MAX_CONFIRMED:
                    confirmed.clear()
                confirmed[url, manifest.id] = yield Now()
        finally:
            uploading.discard((url, file.fingerprint))
        uploaded.append(Uploaded(manifest.id, manifest.size, known.key, sent))
    return uploaded


def find_source(
    session: Session, files: Sequence[LocalFile], urls: Sequence[str], *, for_members: bool = False
) -> Flow[str | None]:
    """Return the first of `urls` that has most of these files, whole or in part. None if none is known to have any."""
    url, _ = yield from find_holder(session, files, urls, for_members=for_members)
    return url


def find_holder(
    session: Session, files: Sequence[LocalFile], urls: Sequence[str], *, for_members: bool
) -> Flow[tuple[str | None, int]]:
    """Like `find_source`, with the bytes that it has."""
    large = sorted((file for file in files if file.size > CHUNK_BYTES), key=lambda file: -file.size)
    manifests = []
    for file in large[:_PROBED_FILES]:
        owner = _key_owner(session, file, for_members=for_members)
        # Somebody else may have uploaded a public file. A private one that we do not know is nowhere.
        known = (
            (yield from _identify(session, file, owner))[0]
            if file.public
            else (yield from _recall(session, file, owner))
        )
        if known is not None:
            manifests.append(known.manifest)
    if not manifests:
        return None, 0
    for url in urls:
        for manifest in manifests:
            if not (yield from _is_confirmed(session, url, manifest)):
                break
        else:
            return url, sum(manifest.size for manifest in manifests)
    held = Counter[str]()
    for manifest in manifests:
        holdings = yield from _holdings(session, urls, manifest)
        held.update({url: min(manifest.size, chunks * CHUNK_BYTES) for url, chunks in holdings.items()})
    return next(((url, size) for url, size in held.most_common(1) if size), (None, 0))


def _is_confirmed(session: Session, url: str, manifest: Manifest) -> Flow[bool]:
    confirmed_ms = session.files.confirmed.get((url, manifest.id))
    return confirmed_ms is not None and (yield Now()) - confirmed_ms < _CONFIRMED_MS


def _holdings(session: Session, urls: Sequence[str], manifest: Manifest) -> Flow[dict[str, int]]:
    """Return the number of chunks at each node that answers.

    If the quick ones lack the file, the others are worth waiting for: one may be hashing it after a restart.
    """
    held: dict[str, int] = {}
    for timeout_ms in (_PROBE_TIMEOUT_MS, min(_PROBE_TIMEOUT_MS + manifest.chunks * _PROBE_MS_PER_CHUNK, _STALL_MS)):
        if (silent := [url for url in urls if url not in held]) and manifest.chunks not in held.values():
            answers = yield Together([_chunks_at(session, url, manifest, timeout_ms) for url in silent])
            held |= {url: chunks for url, chunks in zip(silent, answers, strict=True) if chunks is not None}
    return {url: held[url] for url in urls if url in held}


def _chunks_at(session: Session, url: str, manifest: Manifest, timeout_ms: int) -> Flow[int | None]:
    reply = yield Http("GET", url + file_path(manifest.id), headers=session.headers, timeout_ms=timeout_ms)
    if isinstance(reply, Unreachable):
        return None
    if reply.status < 300:
        with suppress(Unavailable):
            return max(0, manifest.chunks - len(decode_reply(reply, StoredFile).missing))
    return 0


# ---- key and manifest


def _key_owner(session: Session, file: LocalFile, *, for_members: bool) -> bytes:
    """Return the name under which `FileMemory` keeps a file's key."""
    return session.wallet.address + (b"members" if for_members and not file.public else b"")


def _recall(session: Session, file: LocalFile, owner: bytes) -> Flow[KnownFile | None]:
    return (yield from in_thread(partial(session.files.recall, owner, file.fingerprint)))


def _identify(session: Session, file: LocalFile, owner: bytes) -> Flow[tuple[KnownFile, FileCipher]]:
    """Return a file's key and manifest, from memory or else by reading it, and its cipher."""
    known = yield from _recall(session, file, owner)
    if known is not None:
        return known, FileCipher(known.key)
    key = b"" if file.public else (yield Entropy(KEY_BYTES))
    cipher = FileCipher(key)

    def hash_chunks(indices: range) -> list[tuple[bytes, bytes]]:
        return [cipher.hashes(index, file.read_chunk(index), file.known_digest(index)) for index in indices]

    yield from in_thread(file.wait_until_settled)
    meter = Meter("uploading", f"reading {file.label}", file.size, (yield Now()))
    chunks = range(chunk_count(file.size))
    runs = [chunks[start : start + _CHUNKS_PER_THREAD] for start in chunks[::_CHUNKS_PER_THREAD]]
    hashes: list[tuple[bytes, bytes]] = []
    for start in range(0, len(runs), _HASH_THREADS):
        work = [in_thread(partial(hash_chunks, run)) for run in runs[start : start + _HASH_THREADS]]
        hashes += [pair for pairs in (yield Together(work)) for pair in pairs]
        yield from meter.tell(min(file.size, len(hashes) * CHUNK_BYTES))
    content = sha256(bytes([file.public]) + b"".join(plain for plain, _ in hashes)).digest()
    known = KnownFile(Manifest.of(file.size, b"".join(stored for _, stored in hashes), sealed=not file.public), key)
    remember = partial(session.files.remember, owner, file.fingerprint, content, known)
    known = yield from in_thread(remember)  # with an earlier key, if the content is known
    return known, cipher if known.key == key else FileCipher(known.key)


# ---- chunks


def _upload(
    session: Session, file: LocalFile, owner: bytes, manifest: Manifest, cipher: FileCipher, url: str
) -> Flow[int]:
    """Return the number of bytes sent."""
    sent: list[int] = []
    for _ in range(_MAX_STARTS):
        stored = yield from _put_manifest(session, manifest, url)
        try:
            yield from _put_chunks(session, file, owner, manifest, cipher, url, stored, sent)
        except NotFound:
            continue
        sent_bytes = sum(map(manifest.plain_length, sent))
        if sent:
            yield Tell("uploaded", f"{redact(url)} keeps {file.label}; {shown_bytes(sent_bytes)} sent")
        return sent_bytes
    raise Unavailable(f"{url} keeps losing {file.label}", field="node", fix="use another node")


def _put_manifest(session: Session, manifest: Manifest, url: str) -> Flow[StoredFile]:
    if session.trust is None:
        yield from connect(session)
    trust, _ = session.known()
    path = f"{file_path(manifest.id)}?{session.wallet.upload_query(trust.domain, manifest.id)}"
    reply = yield from ask(session, "PUT", path, manifest.packed, content_type=MEDIA_TYPE, node=url)
    return decode_reply(reply, StoredFile)


def _put_chunks(
    session: Session,
    file: LocalFile,
    owner: bytes,
    manifest: Manifest,
    cipher: FileCipher,
    url: str,
    stored: StoredFile,
    sent: list[int],
) -> Flow[None]:
    """Send the missing chunks, and add them to `sent`. Raises NotFound if the node no longer knows the file."""
    window, missing = Window(stored.run_chunks), sorted(set(stored.missing).intersection(range(manifest.chunks)))

    def put(run: range) -> Flow[EdgoraError | None]:
        body = yield from in_thread(lambda: b"".join([cipher.seal(index, file.read_chunk(index)) for index in run]))
        target = url + chunk_path(manifest.id, run.start)
        reply = yield Http("PUT", target, body, MEDIA_TYPE, session.headers, CHUNK_TIMEOUT_MS)
        if isinstance(reply, Unreachable):
            return Unavailable(f"the upload of {file.label} to {url} broke off: {reply.reason}", field="node")
        if reply.status < 300:
            return None
        # The file's times do not show every change.
        if not all(manifest.matches(index, chunk) for index, chunk in manifest.cut(run.start, body).items()):
            yield from in_thread(partial(session.files.forget, owner, file.fingerprint))
            raise changed_error(file.label)
        return error_from_response(reply.status, reply.body, f"PUT {target}")

    done = manifest.size - sum(map(manifest.plain_length, missing))
    stalled_since_ms: int | None = None
    meter = Meter("uploading", file.label, manifest.size, (yield Now()), done)
    while missing:
        began_ms = yield TimeOnline()
        batch, missing = missing[: window.chunks], missing[window.chunks :]
        runs = window.runs(batch)
        outcomes: list[EdgoraError | None] = yield Together([put(run) for run in runs])
        now_ms = yield TimeOnline()
        failed = {index: error for run, error in zip(runs, outcomes, strict=True) if error is not None for index in run}
        for index in set(batch) - failed.keys():
            sent.append(index)
            done += manifest.plain_length(index)
        if len(failed) < len(batch):
            stalled_since_ms = None
        elif stalled_since_ms is None:  # from the first failure, since one chunk may take minutes
            stalled_since_ms = now_ms
        window.adapt(now_ms - began_ms, failed=bool(failed))
        yield from meter.tell(done)
        for error in failed.values():
            if isinstance(error, NoSpace | NotFound):
                raise error
            if isinstance(error, TooLarge) and len(runs) < len(batch):  # a proxy in front of it may take less
                window.run_chunks = 1
                continue
            is_alone = len(batch) == 1  # several at once may be too much for the link
            is_stalled = stalled_since_ms is not None and now_ms - stalled_since_ms > _STALL_MS
            if not isinstance(error, Unavailable | TooMany) or (is_alone and is_stalled):
                fix = "nothing was paid; submit again, and the upload goes on where it stopped"
                raise Unavailable(error.detail, field="node", fix=fix)
        if failed:
            missing = [*failed, *missing]
            yield Pause(_RETRY_MS)
