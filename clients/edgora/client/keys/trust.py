"""Verify what nodes say against the consortium's certificates.

The root of trust is the genesis id. The user gives it, or the client takes it from the first node that answers. The
genesis document hashes to this id and names the first validators. The validators of each epoch certify those of the
next, in a handover. The client accepts a statement about the ledger if a quorum of its epoch's validators signed it.
This includes each server's terms, such as its ask (its price) and the hash of its key document (its URLs and public
keys). A dishonest node can therefore withhold such a statement, but cannot forge one.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, Protocol

from edgora.crypto import seal
from edgora.crypto.keys import SealingPublicKey, parse_public_key
from edgora.crypto.proof import (
    check_handover,
    check_receipt_proof,
    check_state_proof,
    check_state_proofs,
    check_tx_proof,
)
from edgora.crypto.results import filed_prints
from edgora.crypto.sign import recover
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis, GenesisServer
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import decode
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import BadSignature, NoSource, Refused, WireError
from edgora.wire.ledger.blocks import Certificate, Kind, ReceiptProof, TxProof
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.state_proof import StateProof, StateProofs
from edgora.wire.market.state_records import ServerTerms, read_record, server_key, terms_key
from edgora.wire.market.terms import Terms
from edgora.wire.market.transactions import FILING_COUNTS, Computed, Offer, ResultCode, ResultHash, Stored, audit_digest
from edgora.wire.rest import offer_body, offer_of
from edgora.wire.units import ZERO_ADDRESS, OfferId, whole_price

__all__ = [
    "CertifiedResult",
    "LaterEpoch",
    "StatedProof",
    "Trust",
    "Untrusted",
    "hex0x",
    "newest_epoch",
    "offer_body",
    "offer_of",
    "salted_digest",
    "unhex",
]


class StatedProof(Protocol):
    """A proof in 0x-hex, as it appears in a REST reply or a saved proof document."""

    @property
    def name(self) -> str: ...
    @property
    def kind(self) -> str: ...
    @property
    def tx_hash(self) -> str: ...
    @property
    def proof(self) -> str: ...


class Untrusted(BadSignature):
    """A node's answer failed verification."""

    code = "untrusted"


class _UntrustedSource(Untrusted, NoSource):
    pass


class LaterEpoch(Untrusted):
    """A certificate is from an epoch whose validators are not known yet. The handovers up to `epoch` name them."""

    def __init__(self, epoch: int) -> None:
        super().__init__(f"no node proved the validators of epoch {epoch}", field="proof")
        self.epoch = epoch


@dataclass(frozen=True, slots=True)
class CertifiedResult:
    """A result that a quorum of the consortium certified."""

    task: OfferId
    code: ResultCode
    result_digest: bytes
    """The digest of the code and the output; see `salted_digest`."""
    cipher_digest: bytes
    """The digest of the encrypted output."""
    fuel_used: int
    executor: int
    """The number of the server that computed the result."""
    height: int
    """The height of the block that holds the result's transaction."""
    spent: int = 0
    """What the executor says that the run's processor time was worth, in fuel."""
    run_address: bytes = b""
    """The address of the key that proves the run. Only a server that ran the task has that key."""
    executor_counts: bool = True
    """Whether the executor is shown to be a validator or an admitted server, of which at most f are faulty."""


class _Filing(NamedTuple):
    """A RESULT_HASH that the ledger accepted."""

    filed: ResultHash
    sender: bytes
    height: int
    counts: bool
    """Whether its sender counts towards f + 1."""


class Trust:
    """Verifies the ledger's proofs, starting from a genesis document. It remembers the validators of each epoch."""

    __slots__ = ("_last_filing", "domain", "genesis", "handovers", "id", "long_terms", "market", "terms", "validators")

    def __init__(self, genesis: Genesis) -> None:
        self.genesis = genesis
        self.id = genesis.id
        self.domain = genesis.ledger_domain()
        """The EIP-712 domain of the ledger's signatures."""
        self.market = genesis.market_domain()
        """The EIP-712 domain of the signatures that the contract checks."""
        self.validators: tuple[bytes, ...] = genesis.addresses
        """The validators' addresses in the newest known epoch."""
        self.handovers: list[Handover] = []
        """The handover that ended each earlier epoch, from epoch 0 on."""
        self.terms: dict[int, tuple[int, ServerTerms]] = {}
        """The newest proven terms of each server, with the block height of the proof."""
        self.long_terms: dict[int, tuple[int, Terms]] = {}
        """The same for the terms that a long advert adds."""
        self._last_filing: tuple[object, _Filing | None] = None, None

    @classmethod
    def from_document(cls, document: bytes, pinned: bytes | None) -> "Trust":
        """Build a Trust from a genesis document. Raises Untrusted unless `pinned` is its hash or None."""
        trust = cls(Genesis.from_bytes(document))
        if pinned is not None and trust.id != pinned:
            raise Untrusted(
                f"the node's genesis id is {hex0x(trust.id)}, pinned is {hex0x(pinned)}",
                field="genesis_id",
                fix="use a node of the pinned consortium, or forget the pin if the deployment was made anew",
            )
        return trust

    @property
    def epoch(self) -> int:
        """The newest epoch whose validators are known."""
        return len(self.handovers)

    def add_handover(self, proof: str) -> None:
        """Verify a handover in 0x-hex and advance to the next epoch. Raises Untrusted if the handover is invalid."""
        handover = decode(unhex(proof), Handover)
        failure = check_handover(handover, self.validators, self.domain, self.epoch)
        if failure is not None:
            raise Untrusted(f"handover to epoch {self.epoch + 1}: {failure}", field="handover")
        self.handovers.append(handover)
        self.validators = handover.addresses

    def validators_of(self, certificate: Certificate) -> tuple[bytes, ...]:
        """Return the validators of a certificate's epoch."""
        return self._epoch_context(certificate)[0]

    def _epoch_context(self, certificate: Certificate) -> tuple[tuple[bytes, ...], Domain, int]:
        """Return the validators, domain and epoch to verify a certificate against.

        Raises Untrusted if its epoch is not known yet, or ended before its height.
        """
        epoch, height = certificate.vote.epoch, certificate.vote.height
        if epoch > self.epoch:
            raise LaterEpoch(epoch)
        if epoch < self.epoch and height > self.handovers[epoch].header.height:
            raise Untrusted(f"epoch {epoch} ended before height {height}", field="proof")
        validators = self.handovers[epoch - 1].addresses if epoch else self.genesis.addresses
        return validators, self.domain, epoch

    def server_key(self, server: rest.Server) -> SealingPublicKey:
        """Return a server's RSA key. Raises Untrusted unless the hash of its key document is certified."""
        if server.keys is None:
            raise NoSource(f"server {server.id} has published no key document yet", field="source")
        document = _verify_key_document(server.id, server.keys, self._server_terms(server.id).meta_hash)
        return parse_public_key(document.rsa_spki)

    def signer(self, server: int) -> bytes:
        """Return the address that a server signs with."""
        return self._server_terms(server).signer

    def _server_terms(self, server: int) -> ServerTerms | GenesisServer:
        """Return a server's newest proven terms, or else its entry in the genesis document."""
        if server in self.terms:
            _height, terms = self.terms[server]
            return terms
        for entry in self.genesis.servers:
            if entry.id == server:
                return entry
        raise Refused(f"no server {server} in the genesis document", field="server")

    def verify_state(self, proof: str) -> StateProof:
        """Decode and verify a proof of one value in the ledger's state, given in 0x-hex. Raises Untrusted."""
        decoded = decode(unhex(proof), StateProof)
        _raise_on_failure("state", check_state_proof(decoded, *self._epoch_context(decoded.certificate)))
        return decoded

    def verify_states(self, proof: str) -> Iterable[StateProof]:
        """Like `verify_state`, for a proof of several values."""
        decoded = decode(unhex(proof), StateProofs)
        _raise_on_failure("state", check_state_proofs(decoded, *self._epoch_context(decoded.certificate)))
        return decoded.single_proofs()

    def verify_servers(
        self, listed: Sequence[rest.Server], proofs: Iterable[StateProof], now_ms: int
    ) -> list[rest.Server]:
        """Return the listed servers with their terms, keys, URLs and liveness replaced by the certified values.

        Load and reputation stay as the node reported them. Raises Untrusted if `proofs` lacks a server.
        """
        proven = {proof.key: proof for proof in proofs}
        for number in {*(s.id for s in listed), *(s.id for s in self.genesis.servers)}:
            proof = proven.get(server_key(number))
            if proof is None or proof.value is None:
                raise Untrusted(f"the node does not prove what server {number} asks", field="servers")
            known_height, _ = self.terms.get(number, (0, None))
            if proof.height >= known_height:  # an older proof must not replace a newer one
                self.terms[number] = proof.height, read_record(proof.value, ServerTerms)
        newest_terms = {number: terms for number, (_height, terms) in self.terms.items()}
        return [_as_certified(server, newest_terms[server.id], now_ms) for server in listed]

    def add_terms(self, listed: Sequence[rest.Server], proofs: Iterable[StateProof]) -> None:
        """Remember what verified `proofs` say about the terms of these servers' long adverts."""
        numbers = {terms_key(server.id): server.id for server in listed}
        for proof in proofs:
            number = numbers.get(proof.key)
            if number is None or proof.height < self.long_terms.get(number, (0, None))[0]:
                continue
            if proof.value is None:
                self.long_terms.pop(number, None)
            else:
                self.long_terms[number] = proof.height, read_record(proof.value, Terms)

    def with_terms(self, server: rest.Server) -> rest.Server:
        """Add its newest proven terms to a server from `verify_servers`, unless they belong to another advert."""
        _, terms = self.long_terms.get(server.id, (0, None))
        if terms is None or server.advert is None or whole_price(terms.fine_ask) != server.advert.ask:
            return server
        return replace(server, advert=replace(server.advert, terms=rest.terms_body(terms)))

    def check_stored(self, offer: Offer, stored: bytes) -> None:
        """Raise Untrusted unless `stored` is the signature of the source, the server that keeps the offer's input."""
        digest = Stored(offer.digest(self.market)).digest(self.domain)
        if recover(digest, stored) != self.signer(offer.source):
            raise Untrusted(f"Stored is not signed by server {offer.source}", field="stored")

    def verify_receipt(self, proof: ReceiptProof) -> None:
        """Raise Untrusted unless a quorum certified the receipt."""
        _raise_on_failure("receipt", check_receipt_proof(proof, *self._epoch_context(proof.certificate)))

    def verify_transaction(self, proof: TxProof) -> None:
        """Raise Untrusted unless a quorum certified the block that holds the transaction."""
        _raise_on_failure("transaction", check_tx_proof(proof, *self._epoch_context(proof.certificate)))

    def certified_result(
        self, task: bytes, cipher_digest: bytes, proofs: Sequence[StatedProof]
    ) -> CertifiedResult | None:
        """Return the task's certified result whose ciphertext has `cipher_digest`, or None if `proofs` has none.

        Two proofs are needed. The transaction proof shows what the executor filed, and the receipt proof shows that the
        ledger accepted it. Results that auditors filed have a different cipher digest, so they do not match.
        """
        for filed, sender, height, counts in self._accepted_filings(task, proofs):
            executor = self._server_of(sender)
            if executor is None and filed.held and filed.held[-1].server not in self._known_servers().values():
                executor = filed.held[-1].server  # one that joined later is not known offline; its own part comes last
            if filed.cipher_digest == cipher_digest and executor is not None:
                return CertifiedResult(
                    task=OfferId(task),
                    code=ResultCode(filed.code),
                    result_digest=filed.result_digest,
                    cipher_digest=cipher_digest,
                    fuel_used=filed.fuel_used,
                    executor=executor,
                    height=height,
                    spent=next((part.seen_ms for part in filed.held if part.server == executor), 0),
                    run_address=self._run_address(filed, executor),
                    executor_counts=counts,
                )
        return None

    def confirming_servers(self, result: CertifiedResult, proofs: Sequence[StatedProof]) -> tuple[int, ...]:
        """Return the other servers whose certified filings in `proofs` say that they computed the same result."""
        return tuple(sorted(self._confirmations(result, proofs)))

    def filed_times(self, task: bytes, proofs: Sequence[StatedProof]) -> list[int]:
        """Return what each auditor in `proofs` says that its run's time was worth, in fuel."""
        return [filed.held[0].seen_ms for filed, *_ in self._accepted_filings(task, proofs) if _is_repeat(filed)]

    def confirmed_prints(self, result: CertifiedResult, proofs: Sequence[StatedProof]) -> list[tuple[bytes, ...]]:
        """Return the digests of what each confirming server has printed, if it counts towards f + 1."""
        return [filed_prints(each.filed.held) for each in self._confirmations(result, proofs).values() if each.counts]

    def doubt_of(self, result: CertifiedResult, proofs: Sequence[StatedProof], needed: int) -> str | None:
        """Say why the executor and the servers that confirm it in `proofs` do not verify a result. None if they do."""
        servers = {result.executor: result.executor_counts}
        servers |= {server: each.counts for server, each in self._confirmations(result, proofs).items()}
        counted, strangers = sum(servers.values()), [str(server) for server, counts in servers.items() if not counts]
        if counted >= needed:
            return None
        doubt = f"{counted} of {needed} servers are shown to have computed it"
        if not strangers:
            return doubt
        return (
            f"{doubt}: server {' and '.join(strangers)} filed the same, but was neither a validator nor admitted, and "
            "anybody can register such servers"
        )

    def _confirmations(self, result: CertifiedResult, proofs: Sequence[StatedProof]) -> dict[int, _Filing]:
        """Return the filing of each confirming server."""
        expected = result.code, audit_digest(result.result_digest, result.cipher_digest), result.fuel_used
        servers: dict[bytes, tuple[int, _Filing]] = {}
        for filing in self._accepted_filings(result.task, proofs):
            filed, sender, *_ = filing
            if (filed.code, filed.result_digest, filed.fuel_used) != expected or not _is_repeat(filed):
                continue
            # A server that joined later is not known offline. The ledger has checked that the number is the sender's.
            server = filed.held[0].server
            is_other = server != result.executor and self._server_of(sender) in {server, None}
            if is_other and result.run_address and self._run_address(filed, server) == result.run_address:
                servers[sender] = server, filing
        return dict(servers.values())

    def _accepted_filings(self, task: bytes, proofs: Sequence[StatedProof]) -> Iterator[_Filing]:
        """Verify and yield the task's filings that the ledger accepted."""
        transactions = {p.tx_hash: p for p in proofs if p.kind == "tx" and p.name == "RESULT_HASH"}
        for item in proofs:
            if item.kind == "receipt" and item.name == "RESULT_HASH" and item.tx_hash in transactions:
                filing = self._filing(item, transactions[item.tx_hash])
                if filing is not None and filing.filed.offer_id == task:
                    yield filing

    def _filing(self, of_receipt: StatedProof, of_tx: StatedProof) -> _Filing | None:
        """Verify a pair of proofs, unless it was the last. Return None if it shows no filing that was accepted."""
        name, (last_name, filing) = (of_receipt.proof, of_tx.proof, self.epoch), self._last_filing
        if name == last_name:
            return filing
        receipt_proof, tx_proof = _decode_proof(of_receipt, ReceiptProof), _decode_proof(of_tx, TxProof)
        self.verify_receipt(receipt_proof)
        self.verify_transaction(tx_proof)
        tx, receipt, filing = tx_proof.tx.tx, receipt_proof.receipt, None
        succeeded = tx.digest(self.domain) == receipt.tx_hash and not receipt.code  # code 0 means success
        if succeeded and tx.kind == Kind.RESULT_HASH:
            # The output begins with the kind. Rules before version 4 add nothing to that, and admit nobody.
            stated, (validators, _, _) = receipt.output[2:], self._epoch_context(tx_proof.certificate)
            counts = stated == FILING_COUNTS if stated else tx.sender in validators
            filing = _Filing(decode(tx.payload, ResultHash), tx.sender, tx_proof.headers[0].height, counts)
        self._last_filing = name, filing
        return filing

    def _run_address(self, filed: ResultHash, server: int) -> bytes:
        """Return the signer of a server's proof of its run, or b"" if the filing has no valid one."""
        part = next((part for part in filed.held if part.server == server), None)
        signer = (
            ZERO_ADDRESS
            if part is None
            else recover(Computed(filed.offer_id, server).digest(self.domain), part.signature)
        )
        return b"" if signer == ZERO_ADDRESS else signer

    def _server_of(self, signer: bytes) -> int | None:
        """Return the number of the server that signs with this address, or None."""
        return self._known_servers().get(signer)

    def _known_servers(self) -> dict[bytes, int]:
        servers = {terms.signer: number for number, (_, terms) in self.terms.items()}
        servers |= {member.address: member.server for handover in self.handovers for member in handover.members}
        servers |= {server.signer: server.id for server in self.genesis.servers}
        return servers


def newest_epoch(proofs: Iterable[StatedProof]) -> int:
    """Return the newest epoch among the certificates of `proofs`."""
    decoded: list[ReceiptProof | TxProof] = [
        _decode_proof(item, ReceiptProof) if item.kind == "receipt" else _decode_proof(item, TxProof) for item in proofs
    ]
    return max((proof.certificate.vote.epoch for proof in decoded), default=0)


def salted_digest(salt: bytes, code: ResultCode, output: bytes) -> bytes:
    """Return the digest of a result, as its executor files it on the ledger.

    The salt keeps readers of the ledger from finding a short output by guessing.
    """
    return seal.salted_digest(salt, int(code), output)


def _raise_on_failure(proof_kind: str, failure: str | None) -> None:
    if failure is not None:
        raise Untrusted(f"{proof_kind} proof: {failure}", field="proof")


def _verify_key_document(server: int, keys: rest.KeyDocument, certified_hash: bytes) -> ServerMetadata:
    document = decode(unhex(keys.document), ServerMetadata)
    if document.hash != certified_hash:
        raise _UntrustedSource(f"the key document of server {server} is not the certified one", field="source")
    return document


def _as_certified(server: rest.Server, terms: ServerTerms, now_ms: int) -> rest.Server:
    """Replace what a node reported about a server with the values from its certified terms."""
    keys = server.keys
    if keys is not None:
        document = _verify_key_document(server.id, keys, terms.meta_hash)
        keys = replace(keys, public_url=document.public_url, network_url=document.endpoint)
    live, signer = terms.is_live(now_ms) and server.may_sell, hex0x(terms.signer)
    return replace(server, signer=signer, live=live, credit=terms.credit, advert=_advert_of(terms), keys=keys)


def _advert_of(terms: ServerTerms) -> rest.Advert | None:
    advert = terms.advert
    if advert is None:
        return None
    return rest.Advert(
        speed=advert.speed,
        capacity=advert.capacity,
        slots=advert.slots,
        ask=advert.ask,
        uplink=advert.uplink,
        forward=str(advert.forward),
        until_ms=advert.until_ms,
    )


def _is_repeat(filed: ResultHash) -> bool:
    """Whether an auditor or a checker has filed it, with the proof of its run."""
    return filed.cipher_digest is None and bool(filed.held)


def _decode_proof[P: (TxProof, ReceiptProof)](item: StatedProof, kind: type[P]) -> P:
    try:
        return decode(unhex(item.proof), kind)
    except WireError as error:
        raise Untrusted(f"proof of {item.name}: {error.detail}", field="proof") from None


def hex0x(data: bytes) -> str:
    return "0x" + data.hex()


def unhex(text: str) -> bytes:
    """Decode a 0x-hex string. Raises WireError."""
    try:
        return bytes.fromhex(text.removeprefix("0x"))
    except ValueError:
        raise WireError(f"{text[:20]!r} is not 0x-hex") from None
