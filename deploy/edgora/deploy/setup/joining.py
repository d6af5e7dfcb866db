"""Sets up the home of a seller, a server without a vote, from what one node says of its consortium.

<home>/genesis.bin     the genesis document. A later start refuses a node of another consortium
<home>/joining.json    the node's last answer, with which the seller starts while that node is away
<home>/endorsement     a wallet's signature on the seller's key, which its node files on the ledger
"""

import asyncio
import ipaddress
import socket
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import msgspec

from edgora.adapters.disk.durable import write_file
from edgora.adapters.net.dial import connect
from edgora.adapters.net.loopback import free_port
from edgora.crypto.links import anchor_pem
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.addresses import LOOPBACK_LISTEN, check_link_address
from edgora.deploy.setup.run_folder import read_genesis
from edgora.foundation.decoding import prepared
from edgora.node.host.settings import read_settings
from edgora.reading.text import parse_json
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis, LinkEndpoint
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.ledger.blocks import quorum
from edgora.wire.ledger.members import Member
from edgora.wire.market.transactions import MAX_SERVERS
from edgora.wire.market.votes import Endorsed
from edgora.wire.urls import is_loopback
from edgora.wire.versions import check_version

_REST_PORT = LinkEndpoint.parse(LOOPBACK_LISTEN.api, "listen").port


class Consortium(NamedTuple):
    """The checked parts of a node's answer."""

    genesis: Genesis
    founders_links: list[str]
    later_validators: list[Member]


def check_answer(answer: rest.Joining, home: Path, genesis_id: str | None) -> Consortium:
    """Raises Refused if the answer is malformed, or of another consortium than `genesis_id` or that of `home`."""
    try:
        genesis = Genesis.from_bytes(bytes.fromhex(answer.genesis[2:]))
        members = {listed.server: _member(listed) for listed in answer.members}
        founders = [members.pop(server).endpoint for server in range(len(genesis.validators))]
        read_settings(contract_block=answer.chain_block, engine_generation=answer.engine_generation)
    except (Refused, ValueError, KeyError, msgspec.ValidationError) as error:
        detail = f"the node's description of its consortium is unusable: {error}"
        raise Refused(detail, field="node", fix="name another node") from None
    check_version(genesis.version)
    found = f"the node belongs to the consortium 0x{genesis.id.hex()}"
    if genesis_id is not None and genesis_id.lower().removeprefix("0x") != genesis.id.hex():
        raise Refused(f"{found}, not to {genesis_id}", field="genesis_id", fix="check the node's URL")
    if (home / "genesis.bin").exists() and (joined := read_genesis(home)).id != genesis.id:
        raise Refused(f"{found}, and {home} to 0x{joined.id.hex()}", field="home", fix="take an empty folder")
    return Consortium(genesis, founders, list(members.values()))


def _member(listed: rest.Validator) -> Member:
    address, link_key = bytes.fromhex(listed.address[2:]), bytes.fromhex(listed.link_key[2:])
    check_link_address(listed.endpoint)
    anchor_pem(link_key)  # refuses anything but a link key
    return msgspec.convert((address, listed.server, link_key, listed.endpoint), prepared(Member))


async def check_entry(answer: rest.Joining) -> None:
    """Raise Refused if the market is full, and Unavailable if this machine reaches too few validators to follow them."""
    if answer.free_places <= 0:
        raise Refused(f"the consortium has {MAX_SERVERS} servers, which is the most", field="node", fix="join another")
    addresses = [listed.endpoint for listed in answer.members if listed.server in answer.validators][:MAX_SERVERS]
    is_open = await asyncio.gather(*map(_is_open, addresses))
    if sum(is_open) < quorum(len(addresses)):
        closed = ", ".join(address for address, reached in zip(addresses, is_open, strict=True) if not reached)
        fix = "have their operators open those ports to this machine. No stake was paid"
        raise Unavailable(f"this machine does not reach the validators at {closed}", field="node", fix=fix)


def private_url_warning(url: str, answer: rest.Joining) -> str:
    """Return a warning if `url` has only private addresses, in ranges where no validator is; otherwise ""."""
    own = _addresses_of(urlsplit(url).hostname or "")
    if not own or any(address.is_global for address in own):
        return ""
    endpoints = [listed.endpoint for listed in answer.members if listed.server in answer.validators][:MAX_SERVERS]
    theirs = [address for at in endpoints for address in _addresses_of(LinkEndpoint.parse(at, "node").host)]
    ranges = {(address.version, address.packed[0]) for address in own}  # the first byte tells the private ranges apart
    if not theirs or any(
        not address.is_global and (address.version, address.packed[0]) in ranges for address in theirs
    ):
        return ""
    return (
        f"warning: {url} is a private address, and the validators are in another network. Unless they can reach it, "
        "this seller gets no tasks. Behind NAT, forward a public port and name it with --url (docs/reference/servers.md)"
    )


def _addresses_of(host: str) -> list[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    with suppress(OSError, UnicodeError):
        return [ipaddress.ip_address(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    return []


async def _is_open(address: str) -> bool:
    at = LinkEndpoint.parse(address, "node")
    for attempt in 0, -1:  # the host's first and last address, since IPv6 may fail where IPv4 works
        with suppress(ConnectionError):
            (await connect(at.host, at.port, attempt)).close()
            return True
    return False


def save_answer(answer: rest.Joining, genesis: Genesis, home: Path) -> None:
    home.mkdir(parents=True, exist_ok=True, mode=0o700)
    write_file(home / "genesis.bin", encode(genesis))
    write_file(home / "joining.json", msgspec.json.format(msgspec.json.encode(answer)))


def saved_answer(home: Path) -> rest.Joining | None:
    """Return the answer of the last start; None if there is none, or it is damaged."""
    path = home / "joining.json"
    try:
        return parse_json(read_file(path, SMALL_FILE_BYTES, "home"), rest.Joining, str(path), "home")
    except Refused:
        return None


def save_endorsement(home: Path, genesis: Genesis, seller: bytes, wallet: SigningKey) -> None:
    write_file(home / "endorsement", wallet.sign(Endorsed(seller).digest(genesis.ledger_domain())))


def saved_endorsement(home: Path) -> bytes:
    """Return the wallet's signature; empty if there is none, or it is cut short."""
    path = home / "endorsement"
    signature = read_file(path, SMALL_FILE_BYTES, "home") if path.exists() else b""
    return signature if len(signature) == 65 else b""


def default_url(node_url: str) -> str:
    """Return a URL with the address from which this machine reaches a node. Beside that node, any free port serves."""
    host = urlsplit(node_url).hostname or ""
    if is_loopback(host):
        return f"http://127.0.0.1:{free_port()}"
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, _REST_PORT, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(address)  # this only chooses a route, and sends nothing
            own = probe.getsockname()[0]
    except OSError as error:
        detail = f"this machine's address towards {host} is not known: {error.strerror}"
        raise Refused(detail, field="url", fix=f"give it, as in --url http://NAME:{_REST_PORT}") from None
    return f"http://[{own}]:{_REST_PORT}" if ":" in own else f"http://{own}:{_REST_PORT}"
