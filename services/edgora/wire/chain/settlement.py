"""Batches of payments: the signed structures, the packed payload, its limits and its gas cost.

The market uses this module to freeze batches, and the contract reads the same bytes (contracts.md 5 and 6).
`decode_payload` refuses exactly those payloads on which the contract reverts.

The ledger certifies a batch through two hashes. The `Batch` contains the hash of the payload, and the output of the
SETTLEMENT receipt contains the hash of the `Batch`.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from edgora.wire.encoding.codec import B20, B32, U16, U32, U40, U64
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.encoding.hashing import keccak, merkle_leaf, merkle_root
from edgora.wire.errors import WireError
from edgora.wire.ledger.blocks import Certificate, Header, Kind, ReceiptProof, quorum
from edgora.wire.units import Address, Digest, Fuel, GweiPerMfuel, Wei, cost_wei

# ---- limits ----------------------------------------------------------------------------------------------------------

MIN_VALIDATORS = 4
MAX_VALIDATORS = 64
MAX_SERVERS = 255
MAX_LINES = 255
"""The most lines in one section."""
MAX_PENALTIES = 255
MAX_PAYLOAD = 120 * 1024
"""The largest payload, in bytes. Nodes of the chain refuse transactions above 128 KiB."""
TX_GAS_CAP = 2**24
"""The most gas that one transaction may execute since Osaka (EIP-7825), however large blocks are."""
MAX_GAS = 14_000_000
"""The most gas for one batch by `payload_gas`. It leaves a margin to TX_GAS_CAP. A chain may have less room."""
BURN = 255
"""The beneficiary index that means nobody: such a penalty is burnt."""

BASIS_POINTS = 10_000

# ---- signed and hashed structures ------------------------------------------------------------------------------------


class Voucher(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A UE's permission for the contract to pay its tasks, until the total that it has ever paid reaches `cap`.

    `market.VoucherPart` carries a voucher on the ledger.
    """

    TYPE = "Voucher(uint96 cap,uint40 validUntil)"
    cap: int
    """In wei."""
    valid_until: U40
    """Unix seconds, in chain time."""


class Exit(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A UE's order to return its deposit. Anyone may submit it to the contract."""

    TYPE = "Exit(uint24 nonce,uint40 validUntil)"
    nonce: int
    """The account's exitNonce before the exit."""
    valid_until: U40


class Batch(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A batch of payments. A quorum certifies its struct hash."""

    TYPE = "Batch(uint256 chainId,address market,uint64 batchId,bytes32 taskRoot,bytes32 payloadHash)"
    chain_id: U64
    market: B20
    batch_id: U64
    task_root: B32
    payload_hash: B32


def settlement_output(batch_hash: bytes) -> bytes:
    """Output of the SETTLEMENT receipt."""
    return Kind.SETTLEMENT.to_bytes(2, "big") + batch_hash


def lock_key(ue: bytes, offer: bytes) -> Digest:
    """Return the key of a lock in the contract: the hash of the UE's address, padded to a word, and the offer id."""
    return keccak(bytes(12) + ue + offer)


def created_address(sender: bytes, nonce: int) -> Address:
    """Return the address of the contract that the sender's transaction with this nonce creates."""
    digits = nonce.to_bytes(8, "big").lstrip(b"\0")
    items = b"\x94" + sender + (digits if 0 < nonce < 0x80 else bytes([0x80 + len(digits)]) + digits)
    return Address(keccak(bytes([0xC0 + len(items)]) + items)[12:])  # the RLP encoding of [sender, nonce]


def market_address(deployer: bytes) -> Address:
    """Return the address of the contract that the deployer's first transaction creates (CREATE with nonce 0)."""
    return created_address(deployer, 0)


class TaskLeaf(NamedTuple):
    """A task as a leaf under a batch's task root. Anyone can check it with the contract's `verifyTask`."""

    offer: B32
    ue: B20
    receiver: U16
    """The id of the server that gets the source's share. The source is the server that the UE uploaded to."""
    executor: U16
    fuel: U64
    price: U32
    """Like `fuel`, in the units of `Offer.line`."""
    desired_ms: U32
    actual_ms: U64
    """The time from assignment to result. `desired_ms` is the time that the UE asked for."""
    result_digest: B32

    def encoded(self) -> bytes:
        """abi.encode of the fields in order."""
        numbers = (self.receiver, self.executor, self.fuel, self.price, self.desired_ms, self.actual_ms)
        words = b"".join(number.to_bytes(32, "big") for number in numbers)
        return self.offer + bytes(12) + self.ue + words + self.result_digest

    def leaf(self) -> Digest:
        """Return the leaf hash that `verifyTask` takes."""
        return merkle_leaf(self.encoded())


def task_root(leaves: Sequence[TaskLeaf]) -> Digest:
    return merkle_root([leaf.encoded() for leaf in leaves])


# ---- the payload -----------------------------------------------------------------------------------------------------


class ServerRow(NamedTuple):
    """A row of the batch's server table. Lines refer to a server by its index in this table.

    `desired_ms` and `actual_ms` are added to the server's reputation totals.
    """

    id: int
    desired_ms: int
    actual_ms: int


class Line(NamedTuple):
    """One task to pay. `price` is in gwei per Mfuel."""

    receiver: int
    """The server that gets the source's share. Like `executor`, it is an index into the server table."""
    executor: int
    fuel: int
    price: int


class Section(NamedTuple):
    """One UE's tasks under its voucher. Either all of them are paid or none. The signature identifies the UE."""

    signature: bytes
    cap: int
    valid_until: int
    lines: tuple[Line, ...]


class LockLine(NamedTuple):
    """A task that is paid from the money locked for it. `key` is its `lock_key`."""

    key: bytes
    line: Line


class Penalty(NamedTuple):
    """A fine that is taken from a server's stake."""

    server: int
    """Server id."""
    beneficiary: int
    """An index into the server table, or BURN."""
    wei: int


class Payload(NamedTuple):
    """All payments of a batch."""

    servers: tuple[ServerRow, ...] = ()
    sections: tuple[Section, ...] = ()
    locks: tuple[LockLine, ...] = ()
    penalties: tuple[Penalty, ...] = ()


class BadPayload(WireError):
    """A payload on which the contract reverts with SettlementBadPayload(offset) or ConsortiumUnknownServer."""

    def __init__(self, offset: int, why: str) -> None:
        super().__init__(f"payload byte {offset}: {why}")
        self.offset = offset


# Field widths in bytes.
_HEAD = (1, 2, 2, 1)  # counts of servers, sections, locks and penalties
_SERVER = (2, 4, 4)  # id, desired_ms, actual_ms
_LINE = (1, 1, 6, 4)  # receiver, executor, fuel, price
_PENALTY = (2, 1, 12)  # server, beneficiary, wei
_VOUCHER = (12, 5, 1)  # cap, valid_until, count of lines
_SIGNATURE_OCTETS = 65
_KEY_OCTETS = 32
_SECTION_OCTETS = _SIGNATURE_OCTETS + sum(_VOUCHER)  # a section without its lines


def _pack(numbers: Sequence[int], widths: Sequence[int]) -> bytes:
    return b"".join(number.to_bytes(width, "big") for number, width in zip(numbers, widths, strict=True))


def encode_payload(payload: Payload) -> bytes:
    """Pack a payload for the contract. Raises ValueError or OverflowError if a field does not fit."""
    servers, sections, locks, penalties = payload
    all_lines = [line for section in sections for line in section.lines] + [lock.line for lock in locks]
    indexes = [index for receiver, executor, _, _ in all_lines for index in (receiver, executor)]
    indexes += [penalty.beneficiary for penalty in penalties if penalty.beneficiary != BURN]
    if max(indexes, default=-1) >= len(servers):
        raise ValueError(f"place {max(indexes)} is beyond the table of {len(servers)} servers")
    parts = [_pack([len(part) for part in payload], _HEAD)]
    parts += [_pack(row, _SERVER) for row in servers]
    for signature, cap, valid_until, lines in sections:
        if len(signature) != _SIGNATURE_OCTETS:
            raise ValueError(f"a signature has {_SIGNATURE_OCTETS} bytes, this one {len(signature)}")
        parts += [signature, _pack((cap, valid_until, len(lines)), _VOUCHER)]
        parts += [_pack(line, _LINE) for line in lines]
    for key, line in locks:
        if len(key) != _KEY_OCTETS:
            raise ValueError(f"a lock key has {_KEY_OCTETS} bytes, this one {len(key)}")
        parts += [key, _pack(line, _LINE)]
    parts += [_pack(penalty, _PENALTY) for penalty in penalties]
    return b"".join(parts)


class _Reader:
    """A cursor over a packed payload. `rows` in its methods is the number of rows in the server table."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.offset = 0

    def require(self, octets: int) -> int:
        """Return the current offset. Raises BadPayload if fewer than `octets` bytes remain."""
        remaining = len(self.data) - self.offset
        if octets > remaining:
            raise BadPayload(self.offset, f"cut off: {octets} bytes are due, {remaining} are there")
        return self.offset

    def octets(self, count: int) -> bytes:
        self.offset += count
        return self.data[self.offset - count : self.offset]

    def numbers(self, widths: Sequence[int]) -> Iterator[int]:
        return (int.from_bytes(self.octets(width), "big") for width in widths)

    def line(self, rows: int) -> Line:
        start = self.offset
        line = Line(*self.numbers(_LINE))
        highest_index = max(line.receiver, line.executor)
        if highest_index >= rows:
            raise BadPayload(start, f"place {highest_index} of {rows} servers")
        return line

    def section(self, rows: int) -> Section:
        start = self.require(_SECTION_OCTETS)
        signature = self.octets(_SIGNATURE_OCTETS)
        cap, valid_until, count = self.numbers(_VOUCHER)
        if count * sum(_LINE) > len(self.data) - self.offset:
            raise BadPayload(start, f"cut off within the section's {count} lines")
        return Section(signature, cap, valid_until, tuple(self.line(rows) for _ in range(count)))

    def lock(self, rows: int) -> LockLine:
        self.require(_KEY_OCTETS + sum(_LINE))
        return LockLine(self.octets(_KEY_OCTETS), self.line(rows))

    def penalty(self, rows: int, server_count: int) -> Penalty:
        start = self.require(sum(_PENALTY))
        penalty = Penalty(*self.numbers(_PENALTY))
        if penalty.beneficiary >= rows and penalty.beneficiary != BURN:
            raise BadPayload(start, f"place {penalty.beneficiary} of {rows} servers")
        if penalty.server >= server_count:
            raise BadPayload(start, f"server {penalty.server} of {server_count} registered")
        return penalty


def decode_payload(data: bytes, server_count: int) -> Payload:
    """Unpack a payload, given the number of registered servers. Raises BadPayload where the contract reverts.

    The checks run in the contract's order: first the records from front to back, then trailing bytes, then the ids in
    the server table.
    """
    reader = _Reader(data)
    reader.require(sum(_HEAD))
    rows, section_count, lock_count, penalty_count = reader.numbers(_HEAD)
    table_start = reader.require(rows * sum(_SERVER))
    payload = Payload(
        tuple(ServerRow(*reader.numbers(_SERVER)) for _ in range(rows)),
        tuple(reader.section(rows) for _ in range(section_count)),
        tuple(reader.lock(rows) for _ in range(lock_count)),
        tuple(reader.penalty(rows, server_count) for _ in range(penalty_count)),
    )
    if reader.offset != len(data):
        raise BadPayload(reader.offset, f"{len(data) - reader.offset} trailing bytes")
    for index, server in enumerate(payload.servers):
        if server.id >= server_count:
            raise BadPayload(table_start + index * sum(_SERVER), f"server {server.id} of {server_count} registered")
    return payload


def payload_hash(data: bytes) -> Digest:
    return keccak(data)


def line_amount(line: Line) -> Wei:
    return cost_wei(Fuel(line.fuel), GweiPerMfuel(line.price))


def split(wei: int, lambda_bps: int) -> tuple[Wei, Wei]:
    """Split a payment into the source's share and the executor's. `lambda_bps` is the source's, in 1/10,000."""
    source_share = wei * lambda_bps // BASIS_POINTS
    return Wei(source_share), Wei(wei - source_share)


# ---- price in gas ----------------------------------------------------------------------------------------------------

GAS_BASE = 64_000
"""The fixed cost of a settlement with 4 validators and one header."""
GAS_SECTION = 10_600
GAS_LINE = 456
GAS_LOCK = 6_900
GAS_SERVER = 5_500
GAS_PENALTY = 9_000
GAS_VALIDATOR = 3_100
"""The cost of each validator beyond the first 4."""
GAS_LINK = 4_200
"""The cost of each header after the first."""


def payload_gas(payload: Payload, validators: int = MIN_VALIDATORS, links: int = 0) -> int:
    """Estimate the gas for settling `payload`. `links` counts the headers after the first.

    From Cancun to Osaka this is right within a few per cent. For other rules see `wire.market.gas.GasReport`.
    """
    lines = sum(len(section.lines) for section in payload.sections)
    return (
        GAS_BASE
        + GAS_VALIDATOR * max(0, validators - MIN_VALIDATORS)
        + GAS_LINK * links
        + GAS_SERVER * len(payload.servers)
        + GAS_SECTION * len(payload.sections)
        + GAS_LINE * lines
        + GAS_LOCK * len(payload.locks)
        + GAS_PENALTY * len(payload.penalties)
    )


def fits(payload: Payload, validators: int = MIN_VALIDATORS, links: int = 0) -> bool:
    """Return whether a transaction with this payload stays within MAX_PAYLOAD and MAX_GAS."""
    lines = len(payload.locks) + sum(len(section.lines) for section in payload.sections)
    octets = sum(_HEAD) + sum(_SERVER) * len(payload.servers) + sum(_PENALTY) * len(payload.penalties)
    octets += _SECTION_OCTETS * len(payload.sections) + _KEY_OCTETS * len(payload.locks) + sum(_LINE) * lines
    return octets <= MAX_PAYLOAD and payload_gas(payload, validators, links) <= MAX_GAS


def exact_quorum(certificate: Certificate, validators: int) -> Certificate:
    """Return the certificate without surplus signatures. The contract requires exactly a quorum."""
    surplus = len(certificate.signatures) - quorum(validators)
    if surplus <= 0:
        return certificate
    bitmap = certificate.bitmap
    for index in reversed(certificate.signers()[-surplus:]):
        bitmap ^= 1 << index
    return Certificate(certificate.vote, bitmap, certificate.signatures[:-surplus])


class CertificateArguments(NamedTuple):
    """The contract's struct Certificate."""

    view: int
    receipt_height: int
    receipt_index: int
    leaf_index: int
    bitmap: int
    tx_hash: bytes
    headers: bytes
    path: list[bytes]
    signatures: bytes


def certificate_arguments(proof: ReceiptProof) -> CertificateArguments:
    """Convert a receipt proof for `settle` and `verifyTask`. First trim its certificate with `exact_quorum`."""
    return CertificateArguments(
        view=proof.certificate.vote.view,
        receipt_height=proof.receipt.height,
        receipt_index=proof.receipt.index,
        leaf_index=proof.leaf,
        bitmap=proof.certificate.bitmap,
        tx_hash=proof.receipt.tx_hash,
        headers=b"".join(header.packed() for header in proof.headers),
        path=list(proof.path),
        signatures=b"".join(proof.certificate.signatures),
    )


def epoch_arguments(
    header: Header, certificate: Certificate, validators: Sequence[bytes], params_hash: bytes
) -> tuple[bytes, int, int, bytes, int, bytes, bytes]:
    """Arguments of `advanceEpoch` for the last header of an epoch and the next validator list."""
    return (
        header.packed(),
        certificate.vote.view,
        certificate.bitmap,
        b"".join(certificate.signatures),
        header.height + 1,  # the next epoch's first height
        b"".join(validators),
        params_hash,
    )
