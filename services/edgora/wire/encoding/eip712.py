"""Hash typed structures for signing, as EIP-712 specifies (ledger.md 2).

Each structure has a type string, which lists its fields in the order of their declaration.

    digest(s, domain) = H(0x1901 || domain separator || hashStruct(s))
    hashStruct(s)     = H(typeHash || one 32-byte word per field); the word of a `bytes` or `string` field is its hash
"""

from collections.abc import Callable
from functools import cache
from typing import Any, ClassVar

import msgspec

from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import Digest

_WordEncoder = Callable[[Any], bytes]


def _fixed_encoder(length: int, pad_left: bool) -> _WordEncoder:
    pad = bytes(32 - length)

    def encode(value: bytes) -> bytes:
        if len(value) != length:
            raise ValueError(f"{len(value)} bytes where {length} are fixed")
        return pad + value if pad_left else value + pad

    return encode


def _word_encoder(solidity_type: str) -> _WordEncoder:
    if solidity_type == "address":
        return _fixed_encoder(20, pad_left=True)
    if solidity_type == "bytes":
        return keccak
    if solidity_type.endswith("[]"):  # of structures
        return lambda items: keccak(b"".join(item.struct_hash() for item in items))
    if solidity_type == "string":
        return lambda text: keccak(text.encode())
    if solidity_type.startswith("bytes"):
        return _fixed_encoder(int(solidity_type.removeprefix("bytes")), pad_left=False)
    raise TypeError(f"no EIP-712 word for {solidity_type}")


@cache
def _compile_packer(kind: type["Typed"]) -> Callable[["Typed"], bytes]:
    """Return a function that concatenates a structure's type hash and field words.

    The function is a single expression, generated from the type string. A loop over the fields takes twice as long, and
    nodes hash each transaction and receipt many times.
    """
    namespace: dict[str, object] = {"join": b"".join, "type_hash": kind.TYPE_HASH}
    expressions = ["type_hash"]
    fields = kind.TYPE[kind.TYPE.index("(") + 1 : kind.TYPE.index(")")].split(",")  # nested types follow
    solidity_types = [field.split()[0] for field in fields]
    for name, solidity_type in zip(kind.__struct_fields__, solidity_types, strict=True):
        if solidity_type.startswith("uint"):
            octets = int(solidity_type.removeprefix("uint")) // 8
            namespace[f"zeros{octets}"] = bytes(32 - octets)
            expressions.append(f"zeros{octets} + s.{name}.to_bytes({octets}, 'big')")
        else:
            namespace[f"word_of_{name}"] = _word_encoder(solidity_type)
            expressions.append(f"word_of_{name}(s.{name})")
    source = f"lambda s: join(({', '.join(expressions)}))"
    packer: Callable[[Typed], bytes] = eval(source, namespace)  # noqa: S307 - our own text
    return packer


class Typed(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A structure with an EIP-712 type. A subclass sets TYPE and declares its fields in the same order."""

    TYPE: ClassVar[str]
    TYPE_HASH: ClassVar[bytes]

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        cls.TYPE_HASH = keccak(cls.TYPE.encode())

    def struct_hash(self) -> Digest:
        """Return the EIP-712 hashStruct. Raises ValueError if a field does not fit its type."""
        try:
            return keccak(_compile_packer(type(self))(self))
        except OverflowError as error:
            raise ValueError(f"a number does not fit into {self.TYPE}: {error}") from None

    def struct_data(self) -> bytes:
        """Return what `struct_hash` hashes: the type hash, and a word for each field."""
        return _compile_packer(type(self))(self)

    def digest(self, domain: "Domain") -> Digest:
        """Return the digest to sign for this structure in `domain`."""
        return keccak(b"\x19\x01" + domain.separator + self.struct_hash())


class Domain:
    """An EIP-712 domain, which binds a signature to one deployment. The ledger and the market each have their own."""

    __slots__ = ("separator",)

    def __init__(self, name: str, chain_id: int, salt: bytes, verifying_contract: bytes | None = None) -> None:
        type_prefix = "EIP712Domain(string name,string version,uint256 chainId,"
        version = b"1"
        words = [keccak(name.encode()), keccak(version), chain_id.to_bytes(32, "big")]
        if verifying_contract is not None:
            type_prefix += "address verifyingContract,"
            words.append(bytes(12) + verifying_contract)  # an address is padded to a word
        type_hash = keccak((type_prefix + "bytes32 salt)").encode())
        self.separator = keccak(type_hash + b"".join(words) + salt)

    @classmethod
    def ledger(cls, consortium_id: int, genesis_id: bytes) -> "Domain":
        return cls("EdgeLedger", consortium_id, genesis_id)

    @classmethod
    def market(cls, chain_id: int, contract: bytes, genesis_id: bytes) -> "Domain":
        return cls("EdgoraMarket", chain_id, genesis_id, contract)
