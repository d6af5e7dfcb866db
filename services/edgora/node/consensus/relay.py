"""Carries calls between two followers through a validator, since followers have no links to each other (ledger.md 17).

Both ends sign. So the validator can drop or repeat a call, but can neither make one nor answer one in another's name.
"""

import asyncio
import secrets
from collections import Counter
from collections.abc import Sequence

import msgspec

from edgora.adapters.links.handshake import Identity
from edgora.crypto.sign import recover
from edgora.node.consensus.driver import Driver
from edgora.ports.consensus import PeerHandler
from edgora.ports.transport import Transport
from edgora.wire.encoding.codec import B32, B65, U16, decode, encode
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import max_faulty

_MARK = b"\xc1"
"""Begins a relayed request. No MessagePack value begins with this byte, so no other request does."""
_MAX_CALLS = 4
"""Of one follower at a time, so that it cannot fill the link between the validator and another follower."""
_FORWARD_MS = 5_000


class _Statement(Typed, frozen=True):
    TYPE = "Relayed(uint16 caller,uint16 callee,uint16 sender,bytes32 nonce,bytes32 bodyHash)"
    caller: U16
    callee: U16
    sender: U16
    nonce: B32
    body_hash: B32


class _Envelope(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A request or its answer. The two have the same first three fields."""

    caller: U16
    callee: U16
    nonce: B32
    body: bytes
    signature: B65 = bytes(65)


class Relay:
    """One node's part in relayed calls: as the caller, as the validator in between, or as the callee."""

    def __init__(self, identity: Identity, transport: Transport, driver: Driver) -> None:
        self._identity, self._transport, self._driver = identity, transport, driver
        self._domain = identity.genesis.ledger_domain()
        self._own_calls = asyncio.Semaphore(_MAX_CALLS)
        self._forwarding = Counter[int]()
        self._preferred = identity.index
        """Selects the validator to try first: the last one that worked. At first, followers spread by their ids."""

    async def call(self, callee: int, request: bytes, timeout_ms: int, validators: Sequence[int]) -> bytes:
        """Call a follower through one connected validator after another, until one of them must have been honest."""
        connected = [link.peer for link in self._transport.links() if link.connected and link.peer in validators]
        if self._driver.registration(callee) is None or not connected:
            raise Unavailable(f"no validator leads to server {callee}")
        asked = _Envelope(self._identity.index, callee, secrets.token_bytes(32), request)
        signed, failure = _MARK + self._signed(asked), ""
        async with self._own_calls:
            for turn in range(self._preferred, self._preferred + max_faulty(len(validators)) + 1):
                try:
                    reply = await self._transport.call(connected[turn % len(connected)], signed, timeout_ms)
                    answer = decode(reply, _Envelope)
                    self._check(msgspec.structs.replace(asked, body=answer.body, signature=answer.signature), callee)
                except EdgoraError as error:
                    failure, self._preferred = error.detail, turn + 1
                else:
                    return answer.body
        raise Unavailable(f"server {callee} is not reached through the validators: {failure}")

    async def answer(self, handler: PeerHandler, peer: int, request: bytes) -> bytes:
        """Pass a request on if it is for another node. Otherwise let `handler` answer its true caller."""
        if not request.startswith(_MARK):
            return await handler(peer, request)
        asked = decode(request[len(_MARK) :], _Envelope)
        if asked.callee == self._identity.index:
            self._check(asked, asked.caller)
            return self._signed(msgspec.structs.replace(asked, body=await handler(asked.caller, asked.body)))
        if asked.callee < len(self._identity.genesis.validators) or asked.callee in self._driver.later_members:
            raise Unavailable("calls are passed on only to followers")  # or they could fill the validators' own links
        if asked.caller != peer or self._forwarding[peer] >= _MAX_CALLS:
            raise Unavailable(f"only a server's own calls are passed on, and {_MAX_CALLS} at a time")
        self._forwarding[peer] += 1
        try:
            return await self._transport.call(asked.callee, request, _FORWARD_MS)
        finally:
            self._forwarding[peer] -= 1

    def _digest(self, envelope: _Envelope, sender: int) -> bytes:
        statement = _Statement(envelope.caller, envelope.callee, sender, envelope.nonce, keccak(envelope.body))
        return statement.digest(self._domain)

    def _signed(self, envelope: _Envelope) -> bytes:
        signature = self._identity.signing_key.sign(self._digest(envelope, self._identity.index))
        return encode(msgspec.structs.replace(envelope, signature=signature))

    def _check(self, envelope: _Envelope, sender: int) -> None:
        registration = self._driver.registration(sender)
        if registration is None or recover(self._digest(envelope, sender), envelope.signature) != registration.signer:
            raise Unavailable(f"a relayed message is not signed by server {sender}")
