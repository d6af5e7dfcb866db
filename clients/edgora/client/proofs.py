"""Proof documents: a saved proof of a result, which anyone who knows the genesis id can verify offline.

A document holds the genesis document, the offer and the ledger's proofs, but no input, output or key. The ledger
certifies a salted digest of the output. If the UE includes the salt, an output file can be compared with that digest.
"""

from bisect import insort
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, Literal

import msgspec

from edgora.client.keys.trust import (
    CertifiedResult,
    Trust,
    Untrusted,
    hex0x,
    newest_epoch,
    offer_body,
    offer_of,
    salted_digest,
    unhex,
)
from edgora.client.programs.environments import ONE_SERVERS_WORD
from edgora.client.programs.findings import RECORD
from edgora.client.programs.results import program_output
from edgora.client.tasks.evidence import verify_payment
from edgora.client.tasks.flow import Delivery, Ticket
from edgora.crypto.sign import recover
from edgora.reading.text import parse_json
from edgora.wire import rest
from edgora.wire.chain.payment_proof import PaymentProof
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.exact_json import MAX_EXACT
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.ledger.blocks import Kind, Receipt, ReceiptProof, Tx, TxProof
from edgora.wire.market.transactions import (
    PAID_CODES,
    STOPPED_CODES,
    ResultCode,
    SettlementPayload,
    TaskPayload,
    needs_confirming,
)
from edgora.wire.tasks.inputs import OutputFile, ProgramOutput
from edgora.wire.tasks.shares import ShareOutput


class ProofItem(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True):
    """One proof from the ledger. Every field is verified."""

    name: Literal["TASK", "RESULT_HASH", "SETTLEMENT"]
    kind: Literal["receipt", "tx"]
    tx_hash: str
    proof: str


class Strip(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True):
    """The rows that one task contributed to a large picture.

    The task's output can be rebuilt from those rows of the picture, together with `above` and `below`. Strips prove
    that the rows are the certified ones, but not that the picture has no other rows.
    """

    rows: Annotated[int, msgspec.Meta(ge=1)]
    above: bytes
    """The samples of the extra rows that the task computed above its own. The picture uses a neighbour's instead."""
    below: bytes
    """The same for the extra rows below."""


class Written(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """What it takes to rebuild a program's output from its stdout and files. Only that comparison verifies it."""

    exit_status: Annotated[int, msgspec.Meta(ge=0, lt=2**32)] | None
    files: list[str]
    record: bytes = b""
    """That of a script's lookups. It is one more of the output's files, which the user does not get."""


class ShareProof(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True):
    """One call of a shared task. The index has only salted digests of the others. Only a comparison with the output verifies it."""

    index: bytes
    code: Annotated[int, msgspec.Meta(ge=0, le=255)]
    fuel: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
    salt: Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]


class ProofDocument(msgspec.Struct, kw_only=True, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The saved proof of one task. Binary values are in 0x-hex, except those of `strip` and `share`, which are in base64."""

    version: Literal[1]
    genesis: str
    task: str
    offer: rest.OfferBody
    cipher_digest: str
    """The digest of the encrypted output. It distinguishes the result that the UE received from an auditor's."""
    salt: str | None
    """The salt of the result's digest. None if the UE withheld it."""
    proofs: list[ProofItem]
    strip: Strip | None = None
    """Present only if the task is one tile of a large picture."""
    handovers: list[str] = []
    """The proof of each change of validators, from epoch 0 to the epoch of the newest item in `proofs`."""
    confirmations: list[ProofItem] = []
    """For a verified task, the filings of the other servers that computed the same result."""
    written: Written | None = None
    """Present if the task is a program with an output, and the salt is not withheld."""
    share: ShareProof | None = None
    """Present if the task was shared with other calls, and the salt is not withheld."""
    payment: str | None = None
    """A `PaymentProof`, if it was added after the task was paid."""

    def program_output(self, stdout: bytes, files: Mapping[str, bytes]) -> bytes:
        """Return the output of a program that wrote this, for `check_document`."""
        assert self.written is not None
        contents = [OutputFile(path, files[path]) for path in self.written.files]
        if self.written.record:
            insort(contents, OutputFile(RECORD, self.written.record), key=lambda file: file.path)
        return ProgramOutput(stdout, self.written.exit_status, tuple(contents)).pack()


_Documents = ProofDocument | Annotated[list[ProofDocument], msgspec.Meta(min_length=1)]
"""The content of a proof file. An empty list is refused, because it would pass without proving anything."""


@dataclass(frozen=True, slots=True)
class Check:
    """One claim of a proof document, and whether it holds."""

    name: str
    ok: bool
    sentence: str


def document_of(
    trust: Trust, ticket: Ticket, delivery: Delivery, *, with_salt: bool, strip: Strip | None = None
) -> ProofDocument:
    """Build the proof document of a delivered task.

    `with_salt` lets the reader check an output against the document. It also lets the reader find a short output by
    guessing.
    """
    items = _items(delivery.proofs.items)
    confirmations = _items(delivery.proofs.confirmations) if delivery.confirmed_by else []
    written = None
    if with_salt and (output := program_output(ticket, delivery)) is not None:
        files = {file.path: file.content for file in output.files}
        written = Written(exit_status=output.exit_status, record=files.pop(RECORD, b""), files=list(files))
    share = None
    if with_salt and delivery.share is not None:
        index, salt = delivery.share
        share = ShareProof(index=index, code=delivery.code, fuel=delivery.fuel_used, salt=salt)
    return ProofDocument(
        version=1,
        genesis=hex0x(encode(trust.genesis)),
        task=hex0x(ticket.task),
        offer=ticket.submission.offer if delivery.share else offer_body(ticket.offer),
        cipher_digest=hex0x(delivery.certified.cipher_digest),
        salt=hex0x(ticket.salt) if with_salt else None,
        proofs=items,
        strip=strip,
        handovers=[hex0x(encode(handover)) for handover in trust.handovers[: newest_epoch(items + confirmations)]],
        confirmations=confirmations,
        written=written,
        share=share,
    )


def with_payment(trust: Trust, document: ProofDocument, evidence: rest.TaskEvidence) -> ProofDocument:
    """Return a document that also proves its task's payment. `trust` is that of the client that got the evidence."""
    handovers = [hex0x(encode(handover)) for handover in trust.handovers]
    return msgspec.structs.replace(
        document, payment=evidence.proof, handovers=max(handovers, document.handovers, key=len)
    )


def _items(proofs: Sequence[rest.Proof]) -> list[ProofItem]:
    # TX and RECEIPT name the proofs of an arbitrary transaction, which a document does not hold.
    return [
        ProofItem(name=p.name, kind=p.kind, tx_hash=p.tx_hash, proof=p.proof)
        for p in proofs
        if p.name != "TX" and p.name != "RECEIPT"  # noqa: PLR1714 - mypy narrows the literal by comparisons only
    ]


def read_document(data: bytes) -> ProofDocument:
    """Parse a file that holds exactly one proof document. Raises Refused, naming the first invalid field."""
    documents = read_documents(data)
    if len(documents) != 1:
        raise Refused(f"{len(documents)} proofs are in the file, one is expected", field="proof")
    return documents[0]


def read_documents(data: bytes) -> Sequence[ProofDocument]:
    """Parse a file that holds one document, or a list with one per tile of a picture. Raises Refused if invalid."""
    kind: Any = _Documents  # a union is no `type` to a type checker
    content: _Documents = parse_json(data, kind, "the file", "proof", "a proof document")
    return content if isinstance(content, list) else [content]


def check_document(document: ProofDocument, pinned: bytes | None, output: bytes | None = None) -> Sequence[Check]:
    """Verify a proof document. The proof holds if every returned check is ok.

    `pinned` is the expected genesis id; None accepts any. If `output` is given, it is compared with the certified
    digest. A bad document gives a failed check, not an exception.
    """
    try:
        trust = Trust.from_document(unhex(document.genesis), pinned)
    except EdgoraError as error:
        return [Check("genesis", ok=False, sentence=error.detail)]
    document = _with_exact_nonce(document)
    pin_note = "as pinned" if pinned is not None else "not pinned: compare it with one that you know"
    consortium = f"consortium {hex0x(trust.id)} of {len(trust.validators)} validators ({pin_note})"
    checks = [Check("genesis", ok=True, sentence=consortium), _check_offer(trust, document)]
    try:
        for handover in document.handovers:
            trust.add_handover(handover)
        certified = _verify_proofs(trust, document)
        checks += [_check_task(trust, document, certified), *_check_payment(trust, document, certified)]
        result = trust.certified_result(unhex(document.task), unhex(document.cipher_digest), document.proofs)
    except (EdgoraError, IndexError) as error:
        checks.append(Check("result", ok=False, sentence=str(error)))
        return checks
    if result is None:
        checks.append(
            Check("result", ok=False, sentence="no certified RESULT_HASH of this sealed result is among the proofs")
        )
        return checks
    sentence = f"{result.code.name}, {result.fuel_used} fuel, run by server {result.executor}, certified at height {result.height}"
    if offer_of(document.offer).is_shared:
        sentence += "; that is for all calls that shared the task, and only an output shows how one of them ended"
    checks.append(Check("result", ok=True, sentence=sentence))
    if document.payment is not None and all(check.ok for check in checks):
        checks += _check_paid_result(document.payment, result)
    if needs_confirming(document.offer.flags, result.code):
        checks.append(_check_confirmations(trust, document, result))
    elif not offer_of(document.offer).runtime_kind.is_repeatable:
        checks.append(Check("trust", ok=True, sentence=ONE_SERVERS_WORD))
    if output is not None:
        checks.append(_check_output(document, output, result.code, result.result_digest))
    return checks


def _with_exact_nonce(document: ProofDocument) -> ProofDocument:
    """Restore a nonce that JavaScript has rounded. Clients up to version 0.4 drew 63 bits, and a double keeps 53.

    The TASK transaction has the exact nonce. Nothing is trusted here: both it and the offer are checked afterwards.
    """
    stated = document.offer.nonce
    item = next((item for item in document.proofs if (item.name, item.kind) == ("TASK", "tx")), None)
    if item is None or not MAX_EXACT < stated < 2**64:
        return document
    try:
        nonce = decode(decode(unhex(item.proof), TxProof).tx.tx.payload, TaskPayload).offer.nonce
    except EdgoraError:
        return document
    is_rounded = float(nonce) == float(stated)
    return msgspec.structs.replace(document, offer=replace(document.offer, nonce=nonce)) if is_rounded else document


def _check_offer(trust: Trust, document: ProofDocument) -> Check:
    same = hex0x(offer_of(document.offer).digest(trust.market)) == document.task
    sentence = f"the offer's digest is {document.task}" if same else "the offer's digest is not the task's id"
    return Check("offer", ok=same, sentence=sentence)


def _verify_proofs(trust: Trust, document: ProofDocument) -> dict[str, tuple[Receipt, Tx]]:
    """Verify the proofs, and return each receipt and transaction by name. Raises Untrusted for an invalid proof."""
    receipts: dict[tuple[str, str], Receipt] = {}
    txs: dict[tuple[str, str], Tx] = {}
    for item in document.proofs:
        key = (item.name, item.tx_hash)
        if item.kind == "receipt":
            receipt_proof = decode(unhex(item.proof), ReceiptProof)
            trust.verify_receipt(receipt_proof)  # raises unless it is certified, as does `verify_transaction`
            receipts[key] = receipt_proof.receipt
            proven_hash = receipt_proof.receipt.tx_hash
        else:
            tx_proof = decode(unhex(item.proof), TxProof)
            trust.verify_transaction(tx_proof)
            tx = tx_proof.tx.tx
            if recover(tx.digest(trust.domain), tx_proof.tx.signature) != tx.sender:
                raise Untrusted(f"the {item.name} transaction is not signed by its sender", field="proof")
            txs[key] = tx
            proven_hash = tx.digest(trust.domain)
            if tx.kind != Kind[item.name]:
                raise Untrusted(f"a transaction of kind {tx.kind} is presented as {item.name}", field="proof")
        if hex0x(proven_hash) != item.tx_hash:
            raise Untrusted(f"the proof of {item.name} is about transaction {hex0x(proven_hash)}", field="proof")
    if receipts.keys() != txs.keys():
        raise Untrusted("receipts and transactions do not come in pairs", field="proof")
    certified = {}
    for (name, tx_hash), receipt in receipts.items():
        if receipt.code:  # 0 means success
            raise Untrusted(f"the {name} receipt has code {receipt.code}", field="proof")
        if name in certified:
            raise Untrusted(f"there are two proofs of {name}", field="proof")
        certified[name] = (receipt, txs[name, tx_hash])
    return certified


def _check_task(trust: Trust, document: ProofDocument, certified: Mapping[str, tuple[Receipt, Tx]]) -> Check:
    """Check that the UE's own transaction carried this offer and was executed successfully."""
    if "TASK" not in certified:
        return Check("task", ok=False, sentence="no certified TASK receipt is among the proofs")
    receipt, tx = certified["TASK"]
    offer = decode(tx.payload, TaskPayload).offer
    if hex0x(offer.digest(trust.market)) != document.task or offer.ue != tx.sender:
        return Check("task", ok=False, sentence="the TASK transaction carries another offer")
    return Check("task", ok=True, sentence=f"admitted at height {receipt.height}, signed by {hex0x(tx.sender)}")


def _check_payment(
    trust: Trust, document: ProofDocument, certified: Mapping[str, tuple[Receipt, Tx]]
) -> Sequence[Check]:
    """Return a check for the payment if the document holds a certified settlement, and no check otherwise."""
    if document.payment is not None:
        try:
            proof = decode(unhex(document.payment), PaymentProof)
            verify_payment(trust, offer_of(document.offer), proof)
        except EdgoraError as error:
            return (Check("payment", ok=False, sentence=error.detail),)
        if proof.leaf.offer != unhex(document.task):
            return (Check("payment", ok=False, sentence="the payment is that of another task"),)
        sentence = (
            f"this task was paid in batch {proof.batch_id}: a quorum certified that, and validators saw it on the chain"
        )
        return (Check("payment", ok=True, sentence=sentence),)
    if "SETTLEMENT" not in certified:
        return ()
    receipt, tx = certified["SETTLEMENT"]
    batch = decode(tx.payload, SettlementPayload).batch_id
    sentence = f"batch {batch} was certified for payment at height {receipt.height}"
    caveat = "the document does not prove that this task is in it; `edgora tasks evidence --proof FILE` adds that"
    return (Check("payment", ok=True, sentence=f"{sentence}; {caveat}"),)


def _check_paid_result(payment: str, result: CertifiedResult) -> Sequence[Check]:
    """A task that ran again has several certified results, of which only one was paid."""
    paid = decode(unhex(payment), PaymentProof).leaf.result_digest
    is_blank = paid == bytes(32) and result.code in STOPPED_CODES  # a verified task's, which nobody had to confirm
    if paid == result.result_digest or is_blank:
        return ()
    return (Check("paid result", ok=False, sentence="the task was paid for another result than this one"),)


def _check_confirmations(trust: Trust, document: ProofDocument, result: CertifiedResult) -> Check:
    try:
        servers = (result.executor, *trust.confirming_servers(result, document.confirmations))
        needed = offer_of(document.offer).runs  # the ledger admits a verified offer only with f + 1
        doubt = trust.doubt_of(result, document.confirmations, needed)
    except (EdgoraError, IndexError) as error:
        return Check("verified", ok=False, sentence=str(error))
    if doubt is not None:
        return Check("verified", ok=False, sentence=doubt)
    agreed = f"servers {' and '.join(map(str, servers))} computed the same result"
    return Check("verified", ok=True, sentence=f"{agreed}; {needed} of them were validators or admitted servers")


def _check_output(document: ProofDocument, output: bytes, code: ResultCode, digest: bytes) -> Check:
    if document.salt is None:
        return Check("output", ok=False, sentence="the document carries no salt, so the output cannot be compared")
    if offer_of(document.offer).is_shared:
        share = document.share
        if (
            share is not None
            and share.code in PAID_CODES
            and ShareOutput(share.code, share.fuel, output, share.salt).is_in(share.index)
            and salted_digest(unhex(document.salt), code, share.index) == digest
        ):
            ending = f"{ResultCode(share.code).name}, {share.fuel} fuel"
            return Check(
                "output", ok=True, sentence=f"the output is the certified one of a call in this task: {ending}"
            )
        return Check("output", ok=False, sentence="the output is NOT the certified one")
    same = document.share is None and salted_digest(unhex(document.salt), code, output) == digest
    return Check(
        "output", ok=same, sentence="the output is the certified one" if same else "the output is NOT the certified one"
    )
