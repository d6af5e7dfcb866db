"""Types that many REST resources share: hex strings, wei, envelopes, offers, problems and reasons."""

from dataclasses import dataclass
from typing import Annotated, Any, Literal

import msgspec

from edgora.wire.chain.coins import has_valid_case


class Shape:
    """A pydantic constraint that takes the same keywords as `msgspec.Meta`. It avoids importing pydantic here."""

    def __init__(self, **limits: object) -> None:
        self.limits = limits

    def __get_pydantic_core_schema__(self, source: object, handler: Any) -> dict[str, object]:
        """Return the schema of the annotated type, in strict mode and with these limits. Pydantic calls this hook."""
        schema: dict[str, object] = dict(handler(source))
        schema.update(self.limits, strict=True)
        return schema


class WrongChecksum(ValueError):
    """What pydantic reports for an address in mixed case that does not match its checksum."""


class _AddressShape(Shape):
    """The constraint of an address. It takes the mixed case that wallets print, and passes on lower case."""

    def __get_pydantic_core_schema__(self, source: object, handler: Any) -> dict[str, object]:
        text = super().__get_pydantic_core_schema__(source, handler)
        return {"type": "function-after", "function": {"type": "no-info", "function": _lower_case}, "schema": text}


def _lower_case(address: str) -> str:
    if not has_valid_case(address[2:]):
        raise WrongChecksum(f"{address} has a wrong checksum (EIP-55)")
    return address.lower()


def _hex_pattern(octets: int) -> str:
    return f"^0x[0-9a-f]{{{2 * octets}}}$"


# Limits are stated twice: `Shape` for the node, which validates with pydantic, and `Meta` for the SDK's msgspec.
_HEX_PATTERN = "^0x([0-9a-f]{2})*$"
_WEI_PATTERN = "^(0|[1-9][0-9]{0,38})$"
_QUICK_HEX_PATTERN = "^0x(?:[0-9a-f]{64})*+(?:[0-9a-f]{2})*+$"
"""The same for Python's `re`, which takes long for each repetition of a group. A delivery has 10 kB of proofs."""
Hex = Annotated[str, msgspec.Meta(pattern=_QUICK_HEX_PATTERN), Shape(pattern=_HEX_PATTERN)]
Hex20 = Annotated[str, msgspec.Meta(pattern=_hex_pattern(20)), _AddressShape(pattern="^0x[0-9a-fA-F]{40}$")]
Hex32 = Annotated[str, msgspec.Meta(pattern=_hex_pattern(32)), Shape(pattern=_hex_pattern(32))]
Hex65 = Annotated[str, msgspec.Meta(pattern=_hex_pattern(65)), Shape(pattern=_hex_pattern(65))]
Wei = Annotated[str, msgspec.Meta(pattern=_WEI_PATTERN), Shape(pattern=_WEI_PATTERN)]
Text = Annotated[str, Shape(max_length=4096)]
U8 = Annotated[int, msgspec.Meta(ge=0, le=2**8 - 1), Shape(ge=0, le=2**8 - 1)]
U16 = Annotated[int, msgspec.Meta(ge=0, le=2**16 - 1), Shape(ge=0, le=2**16 - 1)]
U32 = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1), Shape(ge=0, le=2**32 - 1)]
U40 = Annotated[int, msgspec.Meta(ge=0, le=2**40 - 1), Shape(ge=0, le=2**40 - 1)]
U48 = Annotated[int, msgspec.Meta(ge=0, le=2**48 - 1), Shape(ge=0, le=2**48 - 1)]
U64 = Annotated[int, msgspec.Meta(ge=0), Shape(ge=0, le=2**63 - 1)]
"""A counter. It has 64 bits on the ledger but only 63 in JSON, because some readers cannot parse larger integers."""
B64 = Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9_-]*$"), Shape(pattern="^[A-Za-z0-9_-]*$")]
"""base64url without padding, as JWE demands."""

TaskStateName = Literal[
    "OPEN",
    "ASSIGNED",
    "DONE",
    "FINAL",
    "CERTIFIED",
    "SETTLED",
    "EXPIRED",
    "CANCELLED",
    "LATE",
    "FAILED",
    "DISPUTED",
    "UNPAYABLE",
    "REFUNDED",
]
LedgerLevel = Literal["UNKNOWN", "ADMITTED", "COMMITTED", "CERTIFIED"]
WaitLevel = Literal["admitted", "committed", "certified"]

STRICT = {"extra": "forbid"}
"""The pydantic configuration of request bodies: unknown fields are refused."""

# ---- errors and shared values ----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """An error response (RFC 9457)."""

    type: str
    """urn:edgora:problem:<code>"""
    title: str
    """A short name of the error."""
    status: int
    """The HTTP status."""
    code: str
    """The `code` of a class in `wire.errors`.

    The codes are bad_request, bad_encoding, bad_signature, forbidden, too_large, not_found, conflict, too_many,
    rule_refused, unavailable, unknown, broken and internal.
    """
    detail: str
    """What was wrong, and with which value."""
    field: str | None = None
    """Path of the input at fault, e.g. offer.fuel_limit or query.limit."""
    fix: str | None = None
    """What to do about it."""
    rule: str | None = None
    """The name of the receipt's code, if the ledger or the market refused the transaction."""
    retry_after_s: int | None = None
    """Seconds to wait before sending the request again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReasonBody:
    """A reason: its code, subject and numbers, and the sentence that is shown to users."""

    code: str
    subject: str
    numbers: list[int]
    sentence: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JweRecipientHeader:
    __pydantic_config__ = STRICT
    alg: Literal["RSA-OAEP-256"]
    """RSA-OAEP with SHA-256, also in MGF1."""
    kid: Text
    """The keccak hash of the recipient's RSA key in DER, in 0x-hex."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JweRecipient:
    __pydantic_config__ = STRICT
    header: JweRecipientHeader
    """The algorithm, and the key that it uses."""
    encrypted_key: B64
    """The content key of 32 bytes, encrypted to the recipient, in base64url."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JweEnvelope:
    """JWE General JSON serialisation (RFC 7516 7.2.1), A256GCM under RSA-OAEP-256 (protocol.md 2)."""

    __pydantic_config__ = STRICT
    protected: B64
    """The header {"enc":"A256GCM"} in base64url."""
    aad: B64
    """Five words of 32 bytes in base64url: chain id, genesis id, and the offer's `ue`, `nonce` and `module_digest`."""
    iv: B64
    """The 12 bytes of AES-GCM's nonce, in base64url."""
    ciphertext: B64
    """The encrypted bytes without the tag, in base64url."""
    tag: B64
    """The 16 bytes of AES-GCM's tag, in base64url."""
    recipients: list[JweRecipient]
    """Who can open it. An input is sealed to its source."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferFile:
    """A file that a task reads."""

    __pydantic_config__ = STRICT
    id: Hex32
    """The id under which the file was uploaded."""
    size: U64
    """The size of its plaintext, in bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LongOfferPart:
    """The fields that a `LongOffer` adds."""

    __pydantic_config__ = STRICT
    fine_price: U32
    """Wei per fuel. The offer's `price` is this in gwei per Mfuel, rounded up."""
    run_ms: U32
    """The most processor time of a run, in milliseconds."""
    runs: U8
    """How many runs the reserve covers."""
    module_bytes: U32
    """The size of the module, in bytes."""
    runtime: Annotated[str, Shape(max_length=256)]
    """The name of one of `Info.runtimes`. The empty name is the classic runtime, which runs WASI commands."""
    files: list[OfferFile]
    """The uploaded files that the task reads."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferBody:
    """`wire.market.transactions.Offer` in JSON, with the same fields in the same order."""

    __pydantic_config__ = STRICT
    ue: Hex20
    """The address of the account that signs and pays."""
    nonce: U64
    """A random number that makes the offer unique. Keep it below 2^53, which JavaScript can read."""
    module_digest: Hex32
    """The keccak hash of the module."""
    input_digest: Hex32
    """The keccak hash of the sealed input's iv, ciphertext and tag."""
    input_octets: U32
    """The size of the input's plaintext, in bytes."""
    output_octets: U32
    """The most bytes that the task may write."""
    memory_pages: U16
    """The most memory that the task may use, in pages of 65,536 bytes."""
    fuel_limit: U48
    """The most fuel that a run may use. One unit is about one instruction of WebAssembly."""
    price: U32
    """The price of computing, in gwei per million fuel. Servers that ask more do not get the task."""
    desired_ms: U32
    """How many milliseconds the task should take. The executor's reputation is measured against it."""
    deadline_ms: U48
    """When the task must be done, in Unix milliseconds. Compute it from `Info.time_ms`."""
    result_key: Hex32
    """The keccak hash of the RSA key that the result is sealed to, in DER."""
    key_commit: Hex32
    """HMAC-SHA256 of "edgora key" under the input's content key."""
    source: U16
    flags: U8
    """A sum of bits. With 1 auditors may see the task, with 2 a lock pays for it, and with 4 it is always verified."""
    long: LongOfferPart | None = None
    """Null for the short offer, which every version of the rules takes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VoucherBody:
    __pydantic_config__ = STRICT
    cap: Wei
    """The total, in wei, that the contract may ever have taken from the deposit: spent, reserved, and this task."""
    valid_until_s: U40
    """When the voucher expires, in Unix seconds of the chain."""
    signature: Hex65
    """The account's signature over Voucher(cap, validUntil) in the market domain."""
