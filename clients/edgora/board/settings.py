"""The startup settings of the board, the live web page of a platform."""

import os
import re
from dataclasses import dataclass
from pathlib import Path

from edgora.web.own_hosts import NAMES_VARIABLE
from edgora.wire.errors import Refused
from edgora.wire.urls import shown_url

CLIENT_HEADER = "X-Real-IP"
"""The header that passes a phone's address to the nodes, for per-client limits (node.settings, client_header)."""

_ORIGIN = re.compile(r"(https?://(?:[A-Za-z0-9](?:[A-Za-z0-9.-]{0,252})|\[[0-9A-Fa-f:.]{2,45}\])(?::[0-9]{1,5})?)/?")
"""Scheme, host name or [IPv6 address], optional port, optional slash. Group 1 is all of it but the slash."""


def origin_of(url: str) -> str:
    """Return the origin (scheme://host:port) of a base URL.

    Raises Refused if the URL contains anything else, because the result goes into a security header.
    """
    match = _ORIGIN.fullmatch(url)
    if match is None:
        raise Refused(
            f"{shown_url(url)!r} is not a base URL of a node",
            field="node",
            fix="give it as http://127.0.0.1:8100, without a password or path",
        )
    return match[1]


def board_origins(host: str, port: int) -> tuple[str, ...]:
    """Return the origins of a board served at this address. Nodes must allow them (node.settings, cors_origins)."""
    hosts = ("127.0.0.1", "localhost") if host in {"127.0.0.1", "localhost", "0.0.0.0", "::"} else (host,)
    return tuple(f"http://[{name}]:{port}" if ":" in name else f"http://{name}:{port}" for name in hosts)


def proxy_names() -> list[str]:
    """Return the host names under which a proxy, such as a cloud workspace's, may serve the board."""
    return os.environ.get(NAMES_VARIABLE, "").lower().replace(",", " ").split()


def proxy_origins() -> list[str]:
    """Return the page's origins behind such a proxy, which ends TLS and may rewrite the header Host."""
    return [f"https://{name}" for name in proxy_names()]


@dataclass(frozen=True, slots=True)
class Rival:
    """A policy's share of missed deadlines in virtual time, as a mean over seeds."""

    policy: str
    seeds: int
    missed: float
    difference: float
    """From the scenario's own policy, paired by seed."""
    margin: float
    """Half the width of the difference's 95 % interval."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BoardSettings:
    """The address that the board listens on, the nodes that it queries, and its optional features."""

    nodes: tuple[str, ...] = ()
    """The base URLs of nodes, in the order of their server ids. The board discovers the other nodes from these."""
    inside: bool = False
    """Whether `nodes` holds URLs internal to the deployment. If so, the board calls all nodes by such URLs."""
    host: str = "127.0.0.1"
    port: int = 8080
    scenario: str = ""
    """Name shown on the page."""
    faults: str = ""
    """The base URL of the sidecar that injects faults. If empty, the page has no fault panel."""
    phones_url: str = ""
    """The URL at which phones open the page, shown as a QR code. If empty, no code is shown."""
    certificate: Path | None = None
    """A PEM file with key and certificate. If set, the board uses TLS, as phones need it."""
    models: tuple[str, ...] = ()
    """What Try it offers first: classify, detect or embed for their default models, or folders of ready models."""
    rivals: tuple[Rival, ...] = ()
    """The scenario's own policy, and then others, for the market's view."""
    chain_rpc: str = ""
    """The chain's URL for visitors' wallets. All visitors see it. If empty, the page cannot add the chain to a wallet."""
    allocator: str = ""
    """The base URL of the allocator on which visitors try solvers. If empty, they cannot."""

    def __post_init__(self) -> None:
        if not self.nodes:
            raise Refused("the board needs a node to ask", field="node", fix="give --node http://127.0.0.1:8100")
        for url in self.nodes:
            origin_of(url)  # raises Refused for a malformed URL
        if self.allocator and not _ORIGIN.fullmatch(self.allocator):
            detail = f"{shown_url(self.allocator)!r} is not a base URL of an allocator"
            raise Refused(detail, field="allocator", fix="give it as http://127.0.0.1:8190")
        if self.chain_rpc and not re.fullmatch(r"https?://[^\s@/][^\s@]*", self.chain_rpc):
            detail = f"{shown_url(self.chain_rpc)!r} is not a URL that every visitor may see"
            raise Refused(detail, field="chain_rpc", fix="give it as http://127.0.0.1:8545, without a password")
        if not 0 <= self.port <= 65_535:
            raise Refused(f"{self.port} is not a port", field="listen", fix="give --listen 127.0.0.1:8080")
