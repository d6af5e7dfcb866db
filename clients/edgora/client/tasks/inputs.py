"""Upload modules and sealed inputs: to the source, and directly to the executor if the source does not forward them.

The source is the server that the UE uploads to. The executor is the server that computes the task. A `Flow` is a
generator that yields its I/O steps for the caller to perform.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import quote_plus

import msgspec

from edgora.client.account.orders import Order, module_name
from edgora.client.account.readers import is_unnamed_stranger, may_read
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, server_url
from edgora.client.files import LocalFile, upload_files
from edgora.client.keys.trust import hex0x, offer_body, unhex
from edgora.client.network.nodes import ask, decode_reply, is_reachable
from edgora.client.network.steps import Flow, Tell
from edgora.crypto.seal import ContentKey, Envelope, reseal_with_key
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import EdgoraError, NotFound
from edgora.wire.market.transactions import Offer, OfferFlag
from edgora.wire.rest.lean import RAW, RawBody
from edgora.wire.tasks.runtimes import kind_of

_RETRY_UPLOAD_TIMEOUT_MS = 60_000
"""The upload timeout after a first source has failed."""
_FIRST_UPLOAD_TIMEOUT_MS = 500
"""The shortest upload timeout for the first source; see `upload_options`."""
_STRANGER_TIMEOUT_MS = 5_000
_MODULE_CHECK_MS = 5_000
_MAX_CACHED_OCTETS = 64 * 1024 * 1024
"""The most bytes of sealed inputs kept in memory, and of modules. What is evicted can no longer be sent to an executor."""


def upload_input(
    session: Session,
    offer: Offer,
    envelope: Envelope,
    node: str,
    *,
    timeout_ms: int,
    once: bool,
    headers: Mapping[str, str] | None = None,
) -> Flow[rest.StoredInput]:
    """Upload a sealed input to the server at the URL `node`. With `once`, a network error is not retried."""
    result_key = session.wallet.sealing.public.spki
    if session.has_lean_transfers:
        head = encode((offer, msgspec.structs.replace(envelope, ciphertext=b""), result_key))
        body, kind = encode(RawBody(head, envelope.ciphertext)), RAW
    else:
        upload = rest.InputUpload(offer=offer_body(offer), envelope=envelope.to_jwe(), result_key=hex0x(result_key))
        body, kind = msgspec.json.encode(upload), "application/json"
    trust, _ = session.known()  # the consortium's identity, which gives the signing domains
    offer_id = offer.digest(trust.market)
    query = f"offer={hex0x(offer_id)}&{session.wallet.upload_query(trust.domain, offer_id)}"
    path = f"/v1/inputs/{hex0x(offer.input_digest)}?{query}"
    reply = yield from ask(
        session, "PUT", path, body, content_type=kind, headers=headers, node=node, timeout_ms=timeout_ms, once=once
    )
    return decode_reply(reply, rest.StoredInput)


def upload_options(session: Session, *, is_retry: bool) -> dict[str, Any]:
    """Return the timeout and retry arguments for a request to the source.

    The first source gets one try and a short timeout, because other sources are available. The timeout is the time
    without progress, whatever the size.
    """
    if is_retry:
        return {"timeout_ms": _RETRY_UPLOAD_TIMEOUT_MS, "once": False}
    return {"timeout_ms": _FIRST_UPLOAD_TIMEOUT_MS + 2 * session.latency_ms, "once": True}


def upload_module_to(session: Session, order: Order, node: str, *, is_retry: bool) -> Flow[None]:
    """Upload the order's module to the server at the URL `node`, unless that has it for this account."""
    name = module_name(order)
    if not kind_of(order.runtime).has_module or (node, name) in session.stored_modules:
        return
    path = f"/v1/modules/{name}"
    try:
        asked = f"{path}?account={hex0x(session.wallet.address)}"
        yield from ask(session, "HEAD", asked, node=node, **upload_options(session, is_retry=is_retry))
    except NotFound:
        trust, _ = session.known()
        options, query = upload_options(session, is_retry=is_retry), ""
        if order.runtime:  # the node checks it against that runtime's limits, which takes a while for a large one
            options["timeout_ms"] += _MODULE_CHECK_MS
            query = f"runtime={quote_plus(order.runtime)}&"
        yield from ask(
            session,
            "PUT",
            f"{path}?{query}{session.wallet.upload_query(trust.domain, unhex(name))}",
            order.module,
            content_type="application/wasm",
            node=node,
            **options,
        )
    session.stored_modules.add((node, name))


def cache_input(
    session: Session,
    offer: Offer,
    envelope: Envelope,
    key: ContentKey,
    files: Sequence[LocalFile] = (),
    order: Order | None = None,
) -> None:
    """Cache a task's sealed input for `upload_to_executor`, and evict the oldest inputs if the cache is full."""
    trust, _ = session.known()
    session.sealed_inputs[offer.digest(trust.market)] = (offer, envelope, key)
    while sum(cached.input_octets for cached, _, _ in session.sealed_inputs.values()) > _MAX_CACHED_OCTETS:
        oldest_task = next(iter(session.sealed_inputs))
        del session.sealed_inputs[oldest_task]
    if files:
        session.task_files[offer.digest(trust.market)] = files
    for task in session.task_files.keys() - session.sealed_inputs.keys():
        session.task_files.pop(task, None)
    if order is not None:
        _cache_module(session, offer.module_digest, order)


def _cache_module(session: Session, digest: bytes, order: Order) -> None:
    modules, octets = session.task_modules, 0
    modules[digest] = modules.pop(digest, None) or replace(order, plaintext=b"")
    needed = {offer.module_digest for offer, _, _ in list(session.sealed_inputs.values())}
    for cached_digest, cached in reversed(list(modules.items())):
        octets += len(cached.module)
        if cached_digest not in needed or octets > _MAX_CACHED_OCTETS:
            modules.pop(cached_digest, None)


def upload_to_executor(session: Session, state: rest.Task) -> Flow[None]:
    """Upload input, files and module directly to the executor, if it or an earlier one could not get them.

    Success and failure are both reported as progress, in the stage "brought". A failure is not raised.
    """
    cached = session.sealed_inputs.get(unhex(state.id))
    executor = state.executor
    input_missing = state.state == "ASSIGNED" and state.reason is not None and state.reason.code == "UNAVAILABLE"
    if cached is None or executor is None or not input_missing or (state.id, executor) in session.direct_uploads:
        return
    offer, envelope, key = cached
    for_members = bool(offer.flags & (OfferFlag.MEMBERS | OfferFlag.VERIFY))
    try:
        trust, _ = session.known()
        platform = yield from get_listing(session, CACHE_TTL_MS)
        server = next((server for server in platform.servers if server.id == executor), None)
        if server is None or (url := server_url(session, server)) is None:
            return
        if not may_read(session, server, for_members=for_members):
            return  # that it is the executor is one node's word
        timeout_ms = _RETRY_UPLOAD_TIMEOUT_MS
        if is_unnamed_stranger(session, platform, executor):  # the result may come from a member meanwhile
            if url in session.demoted or not (yield from is_reachable(session, url)):
                return
            timeout_ms = _STRANGER_TIMEOUT_MS
        sealed = reseal_with_key(envelope, key, trust.server_key(server))
        # An executor waits for files that are arriving, but not for its input. The source has that already.
        files = session.task_files.get(unhex(state.id), ())
        if not files or executor != offer.source:
            yield from upload_input(session, offer, sealed, url, timeout_ms=timeout_ms, once=True)
        session.files.confirmed.clear()
        yield from upload_files(session, files, url, for_members=for_members)
        if order := session.task_modules.get(offer.module_digest):
            session.stored_modules.discard((url, module_name(order)))
            yield from upload_module_to(session, order, url, is_retry=True)
        session.direct_uploads.add((state.id, executor))
        missing = "no input or not all files" if files else "no input"
        yield Tell("brought", f"server {offer.source} forwarded {missing}; sent it directly to server {executor}")
    except EdgoraError as error:
        yield Tell("brought", f"server {executor} did not take the input from here: {error.detail}")
