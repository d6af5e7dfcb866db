"""Hash typed structures for signing, as EIP-712 specifies (ledger.md 2).

Each structure has a type string, which lists its fields in the order of their declaration.

    digest(s, domain) = H(0x1901 || domain separator || hashStruct(s))
    hashStruct(s)     = H(typeHash || one 32-byte word per field); the word of a `bytes` or `string` field is its hash
"""

from collections.abc import Callable
from functools import cache
from typing import Any, ClassVar

import msgspec

from edgora.wire.hashing import keccak
from edgora.wire.units import Digest

__all__ = ["Domain", "Typed"]

_Word = Callable[[Any], bytes]


def _fixed(length: int, left: bool) -> _Word:
    pad = bytes(32 - length)

    def word(value: bytes) -> bytes:
        if len(value) != length:
            raise ValueError(f"{len(value)} octets where {length} are fixed")
        return pad + value if left else value + pad

    return word


def _word_of(solidity: str) -> _Word:
    if solidity == "address":
        return _fixed(20, left=True)
    if solidity == "bytes":
        return keccak
    if solidity == "string":
        return lambda text: keccak(text.encode())
    if solidity.startswith("bytes"):
        return _fixed(int(solidity[5:]), left=False)
    raise TypeError(f"no EIP-712 word for {solidity}")


@cache
def _packer(kind: type["Typed"]) -> Callable[["Typed"], bytes]:
    """Return a function that concatenates a structure's type hash and field words.

    The function is a single expression, generated from the type string. A loop over the fields takes twice as long, and
    nodes hash each transaction and receipt many times.
    """
    names: dict[str, object] = {"join": b"".join, "type_hash": kind.TYPE_HASH}
    words = ["type_hash"]
    fields = kind.TYPE[kind.TYPE.index("(") + 1 : -1].split(",")
    for name, solidity in zip(kind.__struct_fields__, (field.split()[0] for field in fields), strict=True):
        if solidity.startswith("uint"):
            octets = int(solidity[4:]) // 8
            names[f"zeros{octets}"] = bytes(32 - octets)
            words.append(f"zeros{octets} + s.{name}.to_bytes({octets}, 'big')")
        else:
            names[solidity] = _word_of(solidity)
            words.append(f"{solidity}(s.{name})")
    packer: Callable[[Typed], bytes] = eval(f"lambda s: join(({', '.join(words)}))", names)  # noqa: S307 - our own text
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
            return keccak(_packer(type(self))(self))
        except OverflowError as error:
            raise ValueError(f"a number does not fit into {self.TYPE}: {error}") from None

    def digest(self, domain: "Domain") -> Digest:
        """Return the digest to sign for this structure in `domain`."""
        return keccak(b"\x19\x01" + domain.separator + self.struct_hash())


class Domain:
    """An EIP-712 domain, which binds a signature to one deployment. The ledger and the market each have their own."""

    __slots__ = ("separator",)

    def __init__(self, name: str, chain_id: int, salt: bytes, verifying_contract: bytes | None = None) -> None:
        head = "EIP712Domain(string name,string version,uint256 chainId,"
        words = [keccak(name.encode()), keccak(b"1"), chain_id.to_bytes(32, "big")]
        if verifying_contract is not None:
            head += "address verifyingContract,"
            words.append(bytes(12) + verifying_contract)
        self.separator = keccak(keccak((head + "bytes32 salt)").encode()) + b"".join(words) + salt)

    @classmethod
    def ledger(cls, consortium_id: int, genesis_id: bytes) -> "Domain":
        return cls("EdgeLedger", consortium_id, genesis_id)

    @classmethod
    def market(cls, chain_id: int, contract: bytes, genesis_id: bytes) -> "Domain":
        return cls("EdgoraMarket", chain_id, genesis_id, contract)
