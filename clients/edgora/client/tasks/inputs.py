"""Upload sealed (encrypted) inputs: to the source, and directly to the executor if the source does not forward them.

The source is the server that the UE uploads to. The executor is the server that computes the task. A `Flow` is a
generator that yields its I/O steps for the caller to perform.
"""

from collections.abc import Sequence

from edgora.client.account.orders import server_url
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.files import LocalFile, upload_files
from edgora.client.keys.trust import hex0x, offer_body, unhex
from edgora.client.network.nodes import ask, decode_reply
from edgora.client.network.steps import Flow, Tell
from edgora.crypto.seal import ContentKey, Envelope, reseal_with_key
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import Offer

__all__ = ["cache_input", "upload_input", "upload_to_executor"]

_MAX_CACHED_OCTETS = 64 * 1024 * 1024
"""The most bytes of sealed inputs kept in memory. An evicted input can no longer be sent to an executor."""


def upload_input(
    session: Session, offer: Offer, envelope: Envelope, node: str, *, timeout_ms: int, once: bool
) -> Flow[rest.StoredInput]:
    """Upload a sealed input to the server at the URL `node`. With `once`, a network error is not retried."""
    body = rest.InputUpload(
        offer=offer_body(offer), envelope=envelope.to_jwe(), result_key=hex0x(session.wallet.sealing.public.spki)
    )
    trust, _ = session.known()  # the consortium's identity, which gives the signing domains
    offer_id = offer.digest(trust.market)
    query = f"offer={hex0x(offer_id)}&{session.wallet.upload_query(trust.domain, offer_id)}"
    path = f"/v1/inputs/{hex0x(offer.input_digest)}?{query}"
    reply = yield from ask(session, "PUT", path, rest.request_json(body), node=node, timeout_ms=timeout_ms, once=once)
    return decode_reply(reply, rest.StoredInput)


def cache_input(
    session: Session, offer: Offer, envelope: Envelope, key: ContentKey, files: Sequence[LocalFile] = ()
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


def upload_to_executor(session: Session, state: rest.Task) -> Flow[None]:
    """Upload the input and the files directly to the executor, if an earlier executor could not get them.

    Success and failure are both reported as progress, in the stage "brought". A failure is not raised.
    """
    cached = session.sealed_inputs.get(unhex(state.id))
    executor = state.executor
    input_missing = state.state == "ASSIGNED" and state.reason is not None and state.reason.code == "UNAVAILABLE"
    if cached is None or executor is None or not input_missing or (state.id, executor) in session.direct_uploads:
        return
    offer, envelope, key = cached
    try:
        trust, _ = session.known()
        platform = yield from get_listing(session, CACHE_TTL_MS)
        for server in platform.servers:
            url = server_url(session, server)
            if server.id == executor and url is not None:
                sealed = reseal_with_key(envelope, key, trust.server_key(server))
                # An executor waits for files that are arriving, but not for its input. The source has that already.
                files = session.task_files.get(unhex(state.id), ())
                if not files or executor != offer.source:
                    yield from upload_input(session, offer, sealed, url, timeout_ms=60_000, once=True)
                session.files.confirmed.clear()
                yield from upload_files(session, files, url)
                session.direct_uploads.add((state.id, executor))
                yield Tell(
                    "brought",
                    f"server {offer.source} forwarded {'no input or not all files' if files else 'no input'}; sent it directly to server {server.id}",
                )
    except EdgoraError as error:
        yield Tell("brought", f"server {executor} did not take the input from here: {error.detail}")
