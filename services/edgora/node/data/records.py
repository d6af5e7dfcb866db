"""A node's keys, and the records in which it stores sealed inputs and results (as canonical MessagePack)."""

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from edgora.crypto.keys import BadKey, SealingKey, parse_public_key
from edgora.crypto.seal import Context, Envelope
from edgora.crypto.sign import SigningKey
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import B32, U8, decode, encode
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import AnyOffer, Offer
from edgora.wire.versions import RuleSet


class InputRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A stored sealed input. Either the UE uploaded it to this node, or the node fetched it to run or audit it."""

    offer: AnyOffer
    envelope: Envelope
    """The sealed input. This server is one of its recipients."""
    result_key: bytes
    """The public key to seal the result to, as SPKI DER."""


class ResultRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A sealed result that this node computed, or a copy that it holds for the server that did."""

    offer_id: B32
    code: U8
    """A `ResultCode`: how the run ended."""
    result_digest: B32
    envelope: Envelope


@dataclass(frozen=True, slots=True)
class NodeKeys:
    """A node's keys.

    `signer` signs votes, confirmations of stored data and the node's own transactions, and owns the chain account.
    Inputs are sealed to `sealing`. `retired` are earlier sealing keys, which the inputs of earlier tasks still need.
    """

    signer: SigningKey
    sealing: SealingKey
    link_spki: bytes
    """The public TLS key of the links to other nodes, as SubjectPublicKeyInfo in DER."""
    faucet: SigningKey | None = None
    """The key from which the faucet pays deposits, on development chains only."""
    retired: tuple[SealingKey, ...] = ()
    earlier_urls: tuple[tuple[str, str], ...] = ()
    """The network and public URLs that the node had before it moved, newest first."""

    def check(self, genesis: Genesis, index: int) -> None:
        """Raise Refused if the genesis document names a different signer for server `index`."""
        if index >= len(genesis.servers):  # it joined later
            return
        expected = {"server": genesis.servers[index].signer, "validator": genesis.validators[index].address}
        for role, address in expected.items():
            if address != self.signer.address:
                raise Refused(
                    f"the signer key is 0x{self.signer.address.hex()}, genesis names 0x{address.hex()} as {role} {index}",
                    field="signer_key_file",
                    fix="use the key that the genesis document was made from",
                )

    def documents(self, network_url: str, public_url: str) -> Sequence[ServerMetadata]:
        """Return a key document (URLs and public keys) for the current sealing key, then one for each retired key.

        Those with earlier URLs follow. The ledger certifies the hash of one of them.
        """
        keys = (self.sealing, *self.retired)
        places = dict.fromkeys([(network_url, public_url), *self.earlier_urls])
        return [ServerMetadata(*urls, key.public.spki, self.link_spki) for urls in places for key in keys]


def context_of(genesis: Genesis, offer: Offer) -> Context:
    """Return the context that a task's envelopes are bound to as associated data."""
    return Context(genesis.chain_id, genesis.id, offer.ue, offer.nonce, offer.module_digest)


def bare_log(log: Envelope) -> bytes:
    """Return what a holder needs of a sealed log. Users open its copy only with the derived key, never a wrapped one."""
    return encode((log.iv, log.ciphertext, log.tag))


def held_log(bare: bytes, result: Envelope) -> Envelope:
    """Return the envelope of a `bare_log`, with zeros for its wrapped key. Raises WireError."""
    owner = result.recipients[0]
    without_key = msgspec.structs.replace(owner, wrapped=bytes(len(owner.wrapped)))
    return Envelope(result.aad, *decode(bare, tuple[bytes, bytes, bytes]), (without_key,))


def misfit(genesis: Genesis, rules: RuleSet, record: InputRecord) -> str:
    """Name the part of an input that is not what its offer says, or return "". The content key is not checked here."""
    offer, envelope = record.offer, record.envelope
    if len(envelope.ciphertext) != offer.input_octets or not envelope.is_input(offer.input_digest, rules):
        return "ciphertext"
    if envelope.aad != context_of(genesis, offer).aad():  # no digest covers it, and with another one nothing opens
        return "context"
    try:
        return "" if parse_public_key(record.result_key).digest == offer.result_key else "result key"
    except BadKey:
        return "result key"
