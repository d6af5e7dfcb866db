"""Founding a consortium without sharing secrets: each member generates its own keys, and all sign the genesis document.

    <home>/member.json                     the public member document from `edgora keys new` (`wire.consortium.member_document`)
    <genesis folder>/members/<i>.json      the member documents that the genesis document was made from
    <genesis folder>/agreed/<i>.txt        each member's signature of the genesis document, in hex

<home> is the folder of one node's keys and data. A founder's node starts only once all founders have signed the genesis
document.
"""

import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.compute.generations import founding_engine
from edgora.crypto.sign import SigningKey, recover
from edgora.deploy.scenario import Scenario, Server
from edgora.deploy.scenario.preference import check_policy_names
from edgora.deploy.setup.addresses import (
    LOOPBACK_LISTEN,
    ListenAddresses,
    check_link_address,
    check_publishable,
    check_reachable,
    check_stays_reachable,
    default_link_address,
    default_listen_addresses,
    moved_link_address,
)
from edgora.deploy.setup.run_folder import (
    Endpoint,
    NodeKeys,
    make_genesis,
    read_endpoint,
    read_genesis,
    read_node_keys,
    write_deployer_key,
    write_genesis,
    write_home,
)
from edgora.node.host.moves import MOVES_FILE, Moves, read_moves
from edgora.node.host.owners import make_common_folder, write_public
from edgora.reading.text import decode_text
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file, read_stream, read_text
from edgora.wire.consortium.genesis import Genesis, LinkEndpoint
from edgora.wire.consortium.member_document import GenesisAgreement, MemberDocument
from edgora.wire.errors import Refused, Unavailable

_HEX_FIELDS = ("signer", "link_key", "sealing_key", "signature")


class GenesisSignatures(NamedTuple):
    """A genesis document, and which of its members have signed it."""

    genesis: Genesis
    has_signed: tuple[bool, ...]
    """Whether each member has signed, indexed by member number."""


def generate_member(home: Path, endpoint: Endpoint, links: str = "") -> MemberDocument:
    """Generate a node's keys and its public member document in `home`. Raises Refused if `home` has keys already.

    `links` is the link address: the host:port at which the other nodes connect to this one. It defaults to port 7000 on
    the host of the endpoint's network URL.
    """
    default_links = default_link_address(endpoint.network_url)  # also validates the URL
    links = links or default_links
    check_link_address(links)
    if (home / "signer.key").exists():
        raise Refused(
            f"{home} holds keys already; they are never overwritten", field="home", fix="take an empty folder"
        )
    keys = NodeKeys.generate()
    member = MemberDocument(
        keys.signing.address, keys.link.spki, keys.sealing.public.spki, links, endpoint.network_url, endpoint.public_url
    )
    write_home(home, keys, endpoint)
    _write_member(home / "member.json", member, keys.signing.sign(member.signing_digest))
    return member


def _write_member(path: Path, member: MemberDocument, signature: bytes) -> None:
    fields = msgspec.structs.asdict(member) | {"signature": signature, "engine": founding_engine()}
    document = {name: "0x" + value.hex() if isinstance(value, bytes) else value for name, value in fields.items()}
    write_public(path, msgspec.json.format(msgspec.json.encode(document)))


def move_member(home: Path, url: str, public_url: str, links: str, time_ms: int) -> tuple[Endpoint, str]:
    """Give the node in `home` new addresses, which it announces from its next start. Return its URLs and link address.

    Without `links`, the link keeps its port, and follows the URL's host if it shared it. Without `public_url`, that
    follows `url` unless the two differed.
    """
    keys, old, moves = read_node_keys(home), read_endpoint(home), read_moves(home)
    member = read_member(home / "member.json") if (home / "member.json").exists() else None
    new = Endpoint(url, public_url or (url if old.public_url == old.network_url else old.public_url))
    check_publishable(new.network_url, new.public_url)
    default_link_address(new.public_url)  # validates the URL
    old_links = moves.links if member is None else member.links
    default_links = moved_link_address(old_links, old.network_url, url)
    if links := links or default_links:
        check_link_address(links)
        check_stays_reachable(old_links, links)
    earlier = tuple(dict.fromkeys([(old.network_url, old.public_url), *moves.earlier_urls]))
    # endpoint.json comes last, so that the command can be repeated after a crash.
    write_public(home / MOVES_FILE, msgspec.json.encode(Moves(links, max(time_ms, moves.time_ms + 1), earlier)))
    if member is not None:
        member = msgspec.structs.replace(member, links=links, network_url=url, public_url=new.public_url)
        _write_member(home / "member.json", member, keys.signing.sign(member.signing_digest))
    write_public(home / "endpoint.json", msgspec.json.encode(new))
    return new, links


def read_member(path: Path) -> MemberDocument:
    """Read a member document from a file, or stdin for "-". Raises Refused if it is malformed or wrongly signed."""
    return _parse_member(_read_bytes(path), path)


def _read_bytes(path: Path) -> bytes:
    if str(path) == "-":
        return read_stream(sys.stdin.buffer, "standard input", SMALL_FILE_BYTES, "members")
    return read_file(path, SMALL_FILE_BYTES, "members")


def _parse_member(octets: bytes, path: Path) -> MemberDocument:
    try:
        document = msgspec.json.decode(decode_text(octets, str(path), "members"), type=dict[str, str])
        fields: dict[str, Any] = {
            name: bytes.fromhex(value.removeprefix("0x")) if name in _HEX_FIELDS else value
            for name, value in document.items()
        }
        signature = fields.pop("signature")
        fields.pop("engine", None)
        member = MemberDocument(**fields)
        signer = recover(member.signing_digest, signature)
    except (KeyError, TypeError, ValueError, msgspec.DecodeError) as error:
        raise Refused(
            f"{path} is not a member document: {error}", field="members", fix="`edgora keys new` makes one"
        ) from None
    LinkEndpoint.parse(member.links, "links")  # raises Refused if the address is malformed
    if signer != member.signer:
        raise Refused(f"{path} is not signed by its member 0x{member.signer.hex()}", field="members")
    return member


def found_consortium(scenario: Scenario, documents: Sequence[Path], folder: Path, homes: Path, time_ms: int) -> Genesis:
    """Create the genesis document in `folder`, and the key that deploys the contract in `homes`/deployer.

    Members are numbered in the order of `documents`. Raises Refused if a genesis document or a deployer's key exists
    already, or if two members share a key or a link address.
    """
    if (folder / "genesis.bin").exists():
        raise Refused(f"{folder} has a genesis document already", field="folder", fix="take a new folder")
    if (homes / "deployer" / "deployer.key").exists():
        raise Refused(f"{homes} has the deployer's key of another consortium", field="homes", fix="take a new folder")
    contents = [_read_bytes(path) for path in documents]
    members = [_parse_member(octets, path) for octets, path in zip(contents, documents, strict=True)]
    for name in ("signer", "link_key", "sealing_key", "links"):
        if len({getattr(member, name) for member in members}) < len(members):
            raise Refused(f"two members have the same {name}", field="members", fix="take one document of each member")
    check_reachable(members)
    check_policy_names(scenario)
    scenario = _with_equal_asks(scenario)
    deployer = SigningKey(os.urandom(32))
    genesis = make_genesis(
        scenario,
        [member.genesis_validator for member in members],
        [member.genesis_server(i) for i, member in enumerate(members)],
        deployer.address,
        time_ms,
        engines=list(map(_engine_of, contents)),
    )
    make_common_folder(_signature_path(folder, 0).parent)  # the founders may be different users
    write_deployer_key(homes, deployer)  # only after all checks: an existing key would block a retry
    for i, octets in enumerate(contents):
        write_public(_document_path(folder, i), octets)
    write_genesis(folder, scenario, genesis)
    return genesis


def _engine_of(document: bytes) -> str:
    """The engine of the machine on which a member made its keys. Documents of earlier releases name none.

    It is not signed here, because every founder signs the genesis document that follows from it.
    """
    fields = msgspec.json.decode(decode_text(document, "a member document", "members"), type=dict[str, str])
    return fields.get("engine", founding_engine())


def _with_equal_asks(scenario: Scenario) -> Scenario:
    """Give founders the default ask, unless the scenario states their terms. The built-in city's asks are for demos."""
    if scenario.servers or scenario.paced:
        return scenario
    replace, founders = msgspec.structs.replace, map(scenario.server, range(scenario.consortium.nodes))
    return replace(scenario, servers=tuple(replace(server, ask=Server().ask) for server in founders))


def _document_path(folder: Path, index: int) -> Path:
    return folder / "members" / f"{index}.json"


def read_founders(folder: Path) -> list[MemberDocument]:
    """Return the founding members' documents in member order; [] if one machine generated all keys."""
    count = len(read_genesis(folder).validators)
    if not _document_path(folder, 0).exists():
        return []
    return [read_member(_document_path(folder, i)) for i in range(count)]


def read_link_addresses(folder: Path) -> list[str]:
    """Return the founding members' link addresses in member order."""
    return [member.links for member in read_founders(folder)]


def read_listen_addresses(home: Path) -> ListenAddresses:
    """Return the default listen addresses of the node in `home`."""
    path = home / "member.json"
    return (
        default_listen_addresses(read_endpoint(home).network_url, read_member(path).links)
        if path.exists()
        else LOOPBACK_LISTEN
    )


def read_signatures(folder: Path) -> GenesisSignatures:
    """Read the genesis document in `folder`, and check which members have signed it."""
    genesis = read_genesis(folder)
    digest = GenesisAgreement.signing_digest(genesis)
    agreed = []
    for i, address in enumerate(genesis.addresses):
        try:
            signature = bytes.fromhex(read_text(_signature_path(folder, i), "folder").strip())
        except Refused, ValueError:
            signature = b""
        agreed.append(recover(digest, signature) == address)
    return GenesisSignatures(genesis, tuple(agreed))


def _signature_path(folder: Path, index: int) -> Path:
    return folder / "agreed" / f"{index}.txt"


def sign_genesis(home: Path, folder: Path) -> int:
    """Sign the genesis document as the member of `home`, and return that member's number.

    Raises Refused if the genesis document lacks this member, or lists other keys or addresses than its member document.
    """
    genesis = read_genesis(folder)
    member = read_member(home / "member.json")
    keys = read_node_keys(home)
    if member.signer not in genesis.addresses:
        raise Refused(f"0x{member.signer.hex()} is not a member of the genesis document in {folder}", field="folder")
    index = genesis.addresses.index(member.signer)
    if genesis.validators[index] != member.genesis_validator or genesis.servers[index] != member.genesis_server(index):
        raise Refused(
            f"the genesis document in {folder} gives member {index} other keys or addresses than {home}/member.json",
            field="folder",
            fix="have it made again from the document of this home",
        )
    path, signature = _signature_path(folder, index), keys.signing.sign(GenesisAgreement.signing_digest(genesis))
    try:
        write_public(path, f"{signature.hex()}\n".encode())
    except PermissionError as error:
        fix = f"have its owner run `install -d -m 1777 {path.parent}`, or sign a copy and hand over agreed/{path.name}"
        raise Refused(f"{path} cannot be written: {error.strerror}", field="folder", fix=fix) from None
    return index


def check_all_signed(home: Path, folder: Path) -> None:
    """Raise Refused if the member of `home` is a founder and some founder has not signed the genesis document."""
    if not (home / "member.json").exists():
        return
    signer = read_member(home / "member.json").signer
    status = read_signatures(folder)
    missing = [str(i) for i, agreed in enumerate(status.has_signed) if not agreed]
    if signer in status.genesis.addresses and missing:
        raise Refused(
            f"the genesis document in {folder} is not signed by the members {', '.join(missing)}",
            field="folder",
            fix=f"each runs `edgora keys sign --home HOME --folder {folder}`; then copy its file from {folder}/agreed here",
        )


def copy_when_agreed(shared: Path, folder: Path) -> None:
    """Copy the public files of a genesis folder that others can write to `folder`, which must be new or empty.

    Raises Unavailable until all founders have signed and the contract is deployed.
    """
    if not (shared / "genesis.bin").exists():
        raise Unavailable(f"{shared} has no genesis document yet; one of the founders runs `edgora genesis`")
    founders = range(len(read_founders(shared)))
    has_signed = read_signatures(shared).has_signed
    if missing := [str(i) for i in founders if not has_signed[i]]:
        raise Unavailable(f"the members {', '.join(missing)} have yet to run `edgora keys sign` on {shared}")
    if not (shared / "deployment.json").exists():
        raise Unavailable(f"{shared} has no deployment.json yet; `edgora deploy` writes it")
    paths = [shared / name for name in ("genesis.bin", "genesis.json", "scenario.json", "deployment.json")]
    paths += [path_of(shared, i) for i in founders for path_of in (_document_path, _signature_path)]
    try:
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:  # so that a crash leaves no half of a copy
            copy = Path(scratch, "genesis")
            for path in paths:
                write_public(copy / path.relative_to(shared), read_file(path, SMALL_FILE_BYTES, "from"))
            copy.rename(folder)
    except OSError as error:
        detail = f"{shared} cannot be copied to {folder}: {error.strerror}"
        raise Refused(detail, field="folder", fix="name a new folder in one that you can write") from None
