"""Addresses of members that run on separate hosts: checks of member documents, and default listen addresses.

Each member of the consortium runs a node, and publishes its keys and addresses in a member document.

A node has two addresses: the URL of its REST API, and its link address (`links`), at which other validators connect.
"""

from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

from edgora.adapters.links.address_book import MAX_ADDRESS
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.consortium.member_document import MemberDocument
from edgora.wire.errors import Refused
from edgora.wire.urls import is_loopback, shown_url

LINKS_PORT = 7000


class ListenAddresses(NamedTuple):
    """The listen addresses of a node, each as host:port. An empty host means all addresses of the machine."""

    api: str
    links: str


LOOPBACK_LISTEN = ListenAddresses("127.0.0.1:8100", f"127.0.0.1:{LINKS_PORT}")
"""The listen addresses of a node that is reachable from this machine only."""


def default_link_address(url: str) -> str:
    """Return the default link address: the host of `url` with port 7000. Raises Refused if `url` is not HTTP(S)."""
    host, _ = _host_and_port(url)
    return f"[{host}]:{LINKS_PORT}" if ":" in host else f"{host}:{LINKS_PORT}"


def moved_link_address(links: str, old_url: str, url: str) -> str:
    """Return the link address of a node whose URL changes. It takes the new host if it was on the old one."""
    new_host, _, _ = default_link_address(url).rpartition(":")
    if links and (old := LinkEndpoint.parse(links, "links")).host.lower() == _host_and_port(old_url)[0]:
        return f"{new_host}:{old.port}"
    return links


def check_stays_reachable(old_links: str, links: str) -> None:
    """Raise Refused if a link that other hosts could dial would move to loopback."""
    was_local, is_local = (is_loopback(LinkEndpoint.parse(at, "links").host) for at in (old_links or links, links))
    if is_local and not was_local:
        raise Refused(f"other hosts cannot reach {links}", field="links", fix="give the name of this host")


def check_publishable(*urls: str) -> None:
    """Raise Refused if a node's URL has a user, password or query: the ledger publishes it to everybody."""
    for url in urls:
        if "@" in url or "?" in url:
            fix = "leave it out; users who need a password give it in their own --node"
            raise Refused(f"{shown_url(url)} has a password or query, and a node's URL is public", field="url", fix=fix)


def check_link_address(links: str) -> None:
    """Raise Refused unless `links` is a valid host:port. An IPv6 address must be in brackets."""
    if len(links) > MAX_ADDRESS:
        raise Refused(f"{links[:40]}… has {len(links)} characters", field="links", fix=f"use at most {MAX_ADDRESS}")
    is_ipv6 = ":" in LinkEndpoint.parse(links, "links").host
    if is_ipv6 and not links.startswith("["):
        raise Refused(
            f"{links!r} is ambiguous", field="links", fix="put the IPv6 address into brackets: [ADDRESS]:7000"
        )


def _host_and_port(url: str) -> tuple[str, int]:
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        host, port = None, None
    if not host or parts.scheme not in {"http", "https"}:
        raise Refused(f"{shown_url(url)!r} is not a URL of a host", field="url", fix="give it as http://NAME:8100")
    return host, port or (443 if parts.scheme == "https" else 80)


def check_reachable(members: Sequence[MemberDocument]) -> None:
    """Raise Refused if some members, but not all, have a loopback link address: the others could not reach them."""
    hosts = [LinkEndpoint.parse(member.links, "links").host for member in members]
    on_loopback = [i for i, host in enumerate(hosts) if is_loopback(host)]
    if on_loopback and len(on_loopback) < len(hosts):
        raise Refused(
            f"other hosts cannot reach {members[on_loopback[0]].links}, the link address of member {on_loopback[0]}",
            field="links",
            fix="have it draw its keys anew, with the name of its host: edgora keys new --url http://NAME:8100",
        )


def default_listen_addresses(url: str, links: str) -> ListenAddresses:
    """Return the default listen addresses of a node, from the REST URL and the link address in its member document.

    If the link address is on loopback, the node listens on exactly these two addresses. Otherwise it listens on their
    ports on all interfaces. An https URL implies a reverse proxy on the same machine, so REST then stays on loopback.
    """
    host, port = _host_and_port(url)
    link_endpoint = LinkEndpoint.parse(links, "links")
    if is_loopback(link_endpoint.host):
        return ListenAddresses(f"{host}:{port}", links)
    api = LOOPBACK_LISTEN.api if url.startswith("https") else f":{port}"
    return ListenAddresses(api, f":{link_endpoint.port}")
