"""Canonical MessagePack: structures are arrays, and each value has exactly one encoding (ledger.md 2).

`decode` re-encodes what it read and refuses the input if the bytes differ. Integers wider than 64 bits are
fixed-length, big-endian byte strings.
"""

from typing import Annotated, Any

import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.errors import WireError

# U<n> is an unsigned integer of n bits, and B<n> is a string of n bytes.
U8 = Annotated[int, msgspec.Meta(ge=0, le=2**8 - 1)]
U16 = Annotated[int, msgspec.Meta(ge=0, le=2**16 - 1)]
U32 = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]
U40 = Annotated[int, msgspec.Meta(ge=0, le=2**40 - 1)]
U48 = Annotated[int, msgspec.Meta(ge=0, le=2**48 - 1)]
U56 = Annotated[int, msgspec.Meta(ge=0, le=2**56 - 1)]
U64 = Annotated[int, msgspec.Meta(ge=0)]  # MessagePack itself limits integers to 2^64 - 1
B20 = Annotated[bytes, msgspec.Meta(min_length=20, max_length=20)]
B32 = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
B65 = Annotated[bytes, msgspec.Meta(min_length=65, max_length=65)]
# These two are integers, but MessagePack has none so wide: see `to_u96` and `to_u128`.
U96 = Annotated[bytes, msgspec.Meta(min_length=12, max_length=12)]
U128 = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]

_encoder = msgspec.msgpack.Encoder()
_decoders: dict[Any, msgspec.msgpack.Decoder[Any]] = {}


class WireStruct(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A structure that is encoded as the array of its fields, so their order is part of the format."""


class WireEvent(WireStruct, frozen=True, tag=True):
    """An event of the market. Its array starts with the class's name, so that name is part of the format too."""


def to_u96(value: int) -> bytes:
    """Encode an amount of wei in 12 bytes. Raises OverflowError outside 0..2^96-1."""
    return value.to_bytes(12, "big")


def from_u96(data: bytes) -> int:
    return int.from_bytes(data, "big")


def to_u128(value: int) -> bytes:
    return value.to_bytes(16, "big")


from_u128 = from_u96


def encode(value: object) -> bytes:
    """Canonical MessagePack of a wire structure."""
    return _encoder.encode(value)


class _Either(type):
    """The metaclass of what `either` returns."""

    short: type[msgspec.Struct]
    long: type[msgspec.Struct]

    def __instancecheck__(cls, value: object) -> bool:
        return isinstance(value, cls.short)


def either(short: type[msgspec.Struct], long: type[msgspec.Struct]) -> Any:
    """Return the type of a field that holds `short`, or its subclass `long`, which has more fields.

    Signed and hashed structures cannot gain fields, and msgspec has no union of untagged arrays. Only `decoder` and
    `decode` can read such a field; they choose by the length of the array.
    """
    return _Either(short.__name__, (), {"short": short, "long": long})


def _decode_either(kind: type, fields: object) -> object:
    if not isinstance(kind, _Either):
        raise NotImplementedError
    is_long = isinstance(fields, list) and len(fields) > len(kind.short.__struct_fields__)
    return msgspec.convert(
        fields, prepared(kind.long if is_long else kind.short), builtin_types=(bytes,), dec_hook=_decode_either
    )


def decoder(kind: Any) -> msgspec.msgpack.Decoder[Any]:
    """Return a decoder for `kind`. Unlike `decode`, it does not insist on the canonical form."""
    found = _decoders.get(kind)
    if found is None:
        found = _decoders[kind] = msgspec.msgpack.Decoder(prepared(kind), dec_hook=_decode_either)
    return found


def decode[T](data: bytes, kind: type[T]) -> T:
    """Decode `data` as `kind`. Raises WireError for a wrong shape, type, width or length, or a non-canonical form."""
    value: T = decode_with(decoder(kind), data, getattr(kind, "__name__", str(kind)))
    return value


def decode_own[T](data: bytes, kind: type[T]) -> T:
    """Like `decode`, for what this node has encoded itself, or has checked against a hash. It takes any form."""
    value: T = _decoded(decoder(kind), data, getattr(kind, "__name__", str(kind)))
    return value


def decode_with[T](decoder: msgspec.msgpack.Decoder[T], data: bytes, what: str) -> T:
    """Like `decode`, but with a given decoder, e.g. for a union of structures. `what` names the data in errors."""
    value = _decoded(decoder, data, what)
    if _encoder.encode(value) != data:
        raise WireError(f"{what}: not in canonical form")
    return value


def _decoded[T](decoder: msgspec.msgpack.Decoder[T], data: bytes, what: str) -> T:
    try:
        return decoder.decode(data)
    # A field of `either` is first read without a type, where a map as a key or an absurd date raise the last three.
    except (msgspec.DecodeError, RecursionError, TypeError, ValueError, OverflowError) as error:
        raise WireError(f"{what}: {error}") from None
