"""nftcheck: whether a token, its owner and its metadata are a leaf under a Merkle root."""

from collections.abc import Mapping

import msgspec

from edgora.kernels import Manifest, Value
from edgora.kernels.checking import Values, bytes_arg, int_arg
from edgora.kernels.formats import Input, as_utf8, parse_json, seeded_bytes
from edgora.wire.chain.coins import has_valid_case
from edgora.wire.encoding.hashing import keccak, merkle_leaf, merkle_path, merkle_root
from edgora.wire.encoding.large_json import check_count
from edgora.wire.errors import Refused

__all__ = ["check", "demo_input", "read_input"]


class _TokenProof(msgspec.Struct, forbid_unknown_fields=True):
    """The input file of nftcheck: a Merkle proof that a token is leaf `index` of the `count` leaves under `root`."""

    root: str
    token: str
    owner: str
    index: int
    count: int
    path: list[str]
    metadata: str


def read_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> Input:
    if options:
        raise Refused("nftcheck takes no options: the whole proof is in the file", field=min(options))
    check_count(as_utf8(file), "send the proof of one token", "the file", "FILE")
    token = parse_json(file, _TokenProof)
    path = [_parse_hex(f"path[{i}]", text, 32) for i, text in enumerate(token.path)]
    values: dict[str, Value] = {
        "root": _parse_hex("root", token.root, 32),
        "token": _parse_hex("token", token.token, 32),
        "owner": _parse_hex("owner", token.owner, 20),
        "index": token.index,
        "count": token.count,
        "levels": len(path),
    }
    if not has_valid_case(token.owner.removeprefix("0x")):
        raise Refused(f"{token.owner} has a wrong checksum (EIP-55)", field="owner", fix="copy the address again")
    return manifest.pack(values), b"".join(path) + token.metadata.encode()


def _parse_hex(name: str, text: str, octets: int) -> bytes:
    try:
        value = bytes.fromhex(text.removeprefix("0x"))
    except ValueError:
        value = b""
    if len(value) != octets:
        raise Refused(f"{name} must be {octets} bytes in hex", field=name)
    return value


def demo_input(manifest: Manifest, seed: int) -> Input:
    """Build the Merkle proof for one of 13 tokens. Every fourth seed gives forged metadata."""
    count = 13
    tokens = [seeded_bytes("token", count * seed + i, 32 + 20) for i in range(count)]  # an id, then its owner
    documents = [f'{{"name": "Token {i}", "seed": {seed}}}' for i in range(count)]
    leaves = [token + keccak(document.encode()) for token, document in zip(tokens, documents, strict=True)]
    index = seed % count
    claim = _TokenProof(
        root=merkle_root(leaves).hex(),
        token=tokens[index][:32].hex(),
        owner=tokens[index][32:].hex(),
        index=index,
        count=count,
        path=[sibling.hex() for sibling in merkle_path(leaves, index)],
        metadata='{"name": "forged"}' if seed % 4 == 3 else documents[index],
    )
    return read_input(manifest, msgspec.json.encode(claim), {})


def check(values: Values, data: bytes, output: bytes) -> bool:
    """Walk the Merkle path in `data` from the token's leaf to the root. The token's metadata follows the path."""
    levels, index, count = (int_arg(values, name) for name in ("levels", "index", "count"))
    path = [data[i : i + 32] for i in range(0, 32 * levels, 32)]
    metadata_hash = keccak(data[32 * levels :])
    leaf = merkle_leaf(bytes_arg(values, "token") + bytes_arg(values, "owner") + metadata_hash)
    node = bytes(leaf)
    well_formed = index < count
    while well_formed and count > 1:
        is_right_child = index % 2 == 1
        if is_right_child or index + 1 < count:  # the last node of a level may have no sibling
            if not path:
                well_formed = False
                break
            sibling = path.pop(0)
            children = sibling + node if is_right_child else node + sibling
            node = keccak(b"\x01" + children)  # the prefix marks an inner node
        index, count = index // 2, (count + 1) // 2
    valid = well_formed and not path and node == bytes_arg(values, "root")
    return output == bytes((valid,)) + metadata_hash + leaf + node
