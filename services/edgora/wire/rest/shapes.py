"""Types that many REST resources share: hex strings, wei, envelopes, offers, problems and reasons."""

from dataclasses import dataclass
from typing import Annotated, Any, Literal

import msgspec

from edgora.wire.chain.coins import has_valid_case

__all__ = [
    "B64",
    "STRICT",
    "U8",
    "U16",
    "U32",
    "U40",
    "U48",
    "U64",
    "Hex",
    "Hex20",
    "Hex32",
    "Hex65",
    "JweEnvelope",
    "JweRecipient",
    "JweRecipientHeader",
    "LedgerLevel",
    "LongOfferPart",
    "OfferBody",
    "OfferFile",
    "Problem",
    "ReasonBody",
    "Shape",
    "TaskStateName",
    "Text",
    "VoucherBody",
    "WaitLevel",
    "Wei",
    "WrongChecksum",
]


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
Hex = Annotated[str, msgspec.Meta(pattern=_HEX_PATTERN), Shape(pattern=_HEX_PATTERN)]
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
    """An error response (RFC 9457). `detail` says what was wrong, and with which value. `fix` says what to do."""

    type: str
    """urn:edgora:problem:<code>"""
    title: str
    status: int
    code: str
    """The `code` of a class in `wire.errors`.

    The codes are bad_request, bad_encoding, bad_signature, forbidden, too_large, not_found, conflict, too_many,
    rule_refused, unavailable, unknown, broken and internal.
    """
    detail: str
    field: str | None = None
    """Path of the input at fault, e.g. offer.fuel_limit or query.limit."""
    fix: str | None = None
    rule: str | None = None
    """The name of the receipt's code, if the ledger or the market refused the transaction."""
    retry_after_s: int | None = None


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
    kid: Text


@dataclass(frozen=True, slots=True, kw_only=True)
class JweRecipient:
    __pydantic_config__ = STRICT
    header: JweRecipientHeader
    encrypted_key: B64


@dataclass(frozen=True, slots=True, kw_only=True)
class JweEnvelope:
    """JWE General JSON serialisation (RFC 7516 7.2.1), A256GCM under RSA-OAEP-256 (protocol.md 2)."""

    __pydantic_config__ = STRICT
    protected: B64
    aad: B64
    iv: B64
    ciphertext: B64
    tag: B64
    recipients: list[JweRecipient]


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferFile:
    """A file that a task reads. `size` is that of its plaintext, in bytes."""

    __pydantic_config__ = STRICT
    id: Hex32
    size: U64


@dataclass(frozen=True, slots=True, kw_only=True)
class LongOfferPart:
    """The fields that a `LongOffer` adds."""

    __pydantic_config__ = STRICT
    fine_price: U32
    """Wei per fuel. The offer's `price` is this in gwei per Mfuel, rounded up."""
    run_ms: U32
    """The most processor time of a run."""
    runs: U8
    """How many runs the reserve covers."""
    module_bytes: U32
    runtime: Annotated[str, Shape(max_length=256)]
    files: list[OfferFile]


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferBody:
    """`wire.market.transactions.Offer` in JSON, with the same fields in the same order."""

    __pydantic_config__ = STRICT
    ue: Hex20
    nonce: U64
    module_digest: Hex32
    input_digest: Hex32
    input_octets: U32
    output_octets: U32
    memory_pages: U16
    fuel_limit: U48
    price: U32
    desired_ms: U32
    deadline_ms: U48
    result_key: Hex32
    key_commit: Hex32
    source: U16
    flags: U8
    long: LongOfferPart | None = None
    """Null for the short offer, which every version of the rules takes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VoucherBody:
    __pydantic_config__ = STRICT
    cap: Wei
    valid_until_s: U40
    signature: Hex65
