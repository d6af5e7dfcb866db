"""Validates and stores uploads of sealed inputs.

A node accepts a task's input if the node is the source, the server that the offer names for the upload. It also accepts
the input of a task that it must run, in case the source does not forward it. The node stores only ciphertext
(roles.md). It opens an upload once, so that a client learns of a sealing mistake before it signs a task, and keeps
only the public snippets that the client lists.
"""

from collections import deque
from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from edgora.crypto.keys import SealingPublicKey, parse_public_key
from edgora.crypto.seal import ContentKey, Envelope, SealError, Tampered, open_with_key
from edgora.crypto.snippets import open_snippets
from edgora.market.duties import may_fetch_input
from edgora.node.data.bulk import Bulk, has_stated_size
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.quota import Owner
from edgora.node.data.records import InputRecord, context_of
from edgora.node.limits.load_shedding import LoadShedder
from edgora.node.limits.threads import to_thread_if_large
from edgora.node.view import resources
from edgora.node.view.member import Member
from edgora.node.view.queries import account_of
from edgora.ports.blobs import StorageArea
from edgora.ports.tracing import Stage
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, decode_own, encode
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, TooLarge, Unavailable, WireError
from edgora.wire.market.transactions import MAX_DEADLINE_MS, MAX_INPUT, Offer, Stored
from edgora.wire.rest.lean import RawBody
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import CLASSIC
from edgora.wire.versions import check_working

_REMEMBERED_UPLOADS = 1_024


def parse_result_key(spki: bytes, offer: Offer) -> SealingPublicKey:
    """Parse the public key that a task's result is sealed to. Raises Refused unless the offer names this key."""
    try:
        key = parse_public_key(spki)
    except EdgoraError as error:
        raise Refused(error.detail, field="result_key", fix="send the SPKI DER of an RSA-3072 key") from None
    if key.digest != offer.result_key:
        raise Refused(
            f"result_key hashes to 0x{key.digest.hex()}, the offer names 0x{offer.result_key.hex()}",
            field="result_key",
            fix="send the key whose keccak equals offer.result_key",
        )
    return key


def read_json(upload: rest.InputUpload) -> InputRecord:
    """Return the parts of an upload, unchecked. Raises Refused."""
    offer = resources.offer_of(upload.offer)
    try:
        envelope = Envelope.from_jwe(upload.envelope)
    except EdgoraError as error:
        error.field = f"envelope.{error.field}" if error.field else "envelope"
        raise
    return InputRecord(offer, envelope, resources.unhex(upload.result_key, "result_key"))


def read_raw(body: bytes) -> InputRecord:
    """Like `read_json`, for a raw body."""
    try:
        raw = decode_own(body, RawBody)
        record = decode(raw.head, InputRecord)
        record.offer.struct_hash()
    except (WireError, ValueError) as error:
        fix = "send [[offer, envelope, result key], ciphertext], or JSON as application/json"
        raise Refused(f"the body is no raw upload: {error}", field="body", fix=fix) from None
    return replace(record, envelope=replace(record.envelope, ciphertext=raw.ciphertext))


def _check_offer(member: Member, digest: str, offer: Offer) -> None:
    now = member.clock.now_ms()
    if resources.unhex(digest, "digest") != offer.input_digest:
        raise Refused(
            "the path names another digest than the offer",
            field="offer.input_digest",
            fix="put to /v1/inputs/{offer.input_digest}",
        )
    if offer.source != member.index and not _must_run(member, offer):
        raise Refused(
            f"the offer's source is server {offer.source}, this is server {member.index}",
            field="offer.source",
            fix=f"upload to server {offer.source}, or sign an offer with source {member.index}",
        )
    if not 1 <= offer.input_octets <= MAX_INPUT:
        raise TooLarge(
            f"input_octets {offer.input_octets} is not within 1..{MAX_INPUT}",
            field="offer.input_octets",
            fix="send a smaller input",
        )
    if not now < offer.deadline_ms <= now + MAX_DEADLINE_MS:
        raise Refused(
            f"deadline {offer.deadline_ms} is not within the hour after now, {now}",
            field="offer.deadline_ms",
            fix="compute deadlines from time_ms of GET /v1/info",
        )


def _must_run(member: Member, offer: Offer) -> bool:
    return may_fetch_input(member.market, offer.digest(member.genesis.market_domain()), member.index)


def _check_envelope(member: Member, offer: Offer, envelope: Envelope) -> None:
    if len(envelope.ciphertext) != offer.input_octets:
        raise Refused(
            f"the ciphertext has {len(envelope.ciphertext)} bytes, the offer says {offer.input_octets}",
            field="offer.input_octets",
            fix="set input_octets to the ciphertext's length",
        )
    if not envelope.is_input(offer.input_digest, member.market.rules):
        raise Refused(
            f"iv, ciphertext and tag hash to 0x{envelope.cipher_digest.hex()}, not to the offer's input digest",
            field="envelope.ciphertext",
            fix="set input_digest to keccak(iv || ciphertext || tag) of what you send",
        )
    if envelope.aad != context_of(member.genesis, offer).aad():
        raise Refused(
            "the envelope is sealed for another chain, consortium, device, nonce or module",
            field="envelope.aad",
            fix="seal with aad = abi.encode(chainId, genesisId, ue, nonce, moduleDigest) of this offer",
        )


def _check_module_size(offer: Offer, size: int) -> None:
    """The ledger allows time for compiling by the stated size, and cannot check it. A small module needs no such time."""
    if not has_stated_size(offer, size):
        detail = f"the module has {size} bytes, the offer says {offer.module_bytes}"
        raise Refused(detail, field="offer.long.module_bytes", fix="give the size of the module that you uploaded")


def _check_stated_id(stated: str, offer_id: bytes) -> None:
    """A client that hashes its offer wrongly would otherwise submit a task, and then not find it."""
    if stated and resources.unhex(stated, "query.offer") != offer_id:
        raise Refused(
            f"offer= is {stated:.66}, but the id of the offer in the body is 0x{offer_id.hex()}",
            field="query.offer",
            fix="take the EIP-712 digest of the offer in the market's domain, EdgoraMarket, not in the ledger's",
        )


def _check_content(member: Member, record: InputRecord, key: ContentKey, *, is_owners: bool) -> None:
    """Open the input. Only its owner is told of its form: others could put its envelope into offers of their own."""
    offer = record.offer
    try:
        plaintext = open_with_key(record.envelope, key, context_of(member.genesis, offer)).plaintext
    except Tampered:
        raise Refused(
            "the tag does not match the ciphertext and its additional data",
            field="envelope.tag",
            fix='give AES-256-GCM the ASCII of protected + "." + aad as additional data, both in base64url as you send them',
        ) from None
    if is_owners and offer.runtime == CLASSIC and not (offer.is_channel or offer.is_shared):
        try:
            TaskInput.unpack(plaintext)
        except WireError:
            raise Refused(
                "the plaintext is not [arguments, standard input]",
                field="envelope.ciphertext",
                fix="seal a MessagePack array of two byte strings (bin, not str), each with its shortest header",
            ) from None


class Uploads:
    """Accepts input uploads from clients."""

    def __init__(self, member: Member, bulk: Bulk, keys: ContentKeys, shedder: LoadShedder) -> None:
        self._member, self._bulk, self._keys, self._shedder = member, bulk, keys, shedder
        self.is_stopping = False
        """Whether the node is about to exit. A task whose source has gone waits, so it then becomes the source of none."""
        self._latest = deque[tuple[int, bytes]](maxlen=_REMEMBERED_UPLOADS)
        """When this server became the source of an offer, and the offer's id."""

    def accepted_since(self, since_ms: int) -> list[bytes]:
        """Return the ids of the offers whose source this server has lately become. They may not be on the ledger yet."""
        return [offer_id for at_ms, offer_id in self._latest if at_ms >= since_ms]

    async def put(
        self,
        digest: str,
        upload: InputRecord,
        owner_of: Callable[[bytes], Owner],
        snippets: str = "",
        stated_id: str = "",
    ) -> tuple[rest.StoredInput, bool]:
        """Store an input. Return this server's signed confirmation, and whether the input is new. Raises Refused.

        `owner_of` maps the offer id to the uploader whose quota is charged. `snippets` is the header that lists them.
        `stated_id` is the offer id that the client has computed, if it sent one.
        """
        self._shedder.check_capacity()
        with self._shedder.track_request():
            return await self._put(digest, upload, owner_of, snippets, stated_id)

    async def _put(
        self, digest: str, record: InputRecord, owner_of: Callable[[bytes], Owner], snippets: str, stated_id: str
    ) -> tuple[rest.StoredInput, bool]:
        member, genesis = self._member, self._member.genesis
        start_ms = member.clock.now_ms()
        offer, module = record.offer, record.offer.module_digest
        _check_offer(member, digest, offer)
        if snippets:
            record = replace(record, envelope=await self._completed(record, snippets))
        await to_thread_if_large(len(record.envelope.ciphertext), _check_envelope, member, offer, record.envelope)
        parse_result_key(record.result_key, offer)
        offer_id = offer.digest(genesis.market_domain())
        _check_stated_id(stated_id, offer_id)
        if offer.source == member.index:
            check_working(member.follower.rules_version)
            if self.is_stopping:
                fix = "upload the input to another one"
                raise Unavailable("this server is stopping", field="offer.source", fix=fix)
            self._latest.append((member.clock.now_ms(), offer_id))
        if not offer.runtime_kind.has_module:
            if module != module_digest(b""):
                detail = f"the runtime {offer.runtime} takes no module"
                raise Refused(detail, field="offer.module_digest", fix="give the keccak-256 of no bytes")
        elif offer.source == member.index and not self._bulk.has_module(offer):
            raise RuleRefused(
                f"this source does not have module 0x{module.hex()} from account 0x{offer.ue.hex()}",
                rule="MODULE_UNKNOWN",
                field="offer.module_digest",
                fix=f"PUT /v1/modules/0x{module.hex()} here first, with that account's signature",
            )
        if offer.source == member.index:
            size = self._bulk.size_of(StorageArea.MODULES, module) if offer.runtime_kind.has_module else 0
            _check_module_size(offer, size or 0)
        if offer.source == member.index and offer.files:
            await self._bulk.files.require(offer)
        key, owner = await self._check_key(record), owner_of(offer_id)
        await to_thread_if_large(
            offer.input_octets, partial(_check_content, member, record, key, is_owners=owner == offer.ue)
        )
        is_new = await self._bulk.store_upload(StorageArea.INPUTS, offer_id, encode(record), owner)
        self._bulk.module_access.inherit(offer, owner)  # version 11 may begin before the task is ordered
        member.record_span(
            offer_id, Stage.STORE, start_ms, source=member.index, input_octets=offer.input_octets, fresh=is_new
        )
        stored = resources.build(
            rest.StoredInput,
            task=offer_id,
            server=member.index,
            stored=member.signer.sign(Stored(offer_id).digest(genesis.ledger_domain())),
            keep_until_ms=offer.deadline_ms + genesis.market.keep_ms,
            account=account_of(member, offer.ue),
            keeps_snippets=bool(snippets),
            distant_servers=self._bulk.distant_servers(),
        )
        return stored, is_new

    async def _completed(self, upload: InputRecord, snippets: str) -> Envelope:
        """Return the whole envelope of an upload that may have left snippets out."""
        key, short = await self._check_key(upload), upload.envelope
        return self._bulk.snippets.complete(short, key, open_snippets(snippets, key, short.iv))

    async def _check_key(self, record: InputRecord) -> ContentKey:
        """Check that the content key, which encrypts the input, is sealed to this server and matches the offer."""
        try:
            return await self._keys.unwrap(record)
        except SealError as error:
            # One fix for every failure: errors that tell RSA's paddings apart let an attacker decrypt a wrapped key.
            fix = (
                f"seal the content key to {self._keys.current.public.kid} by RSA-OAEP with SHA-256, also in MGF1, where "
                'Java has SHA-1 by default; and commit to it in key_commit, as HMAC-SHA256(content key, "edgora key")'
            )
            raise Refused(error.detail, field="envelope.recipients", fix=fix) from None
