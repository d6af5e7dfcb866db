"""What the owner of a gateway decides. Importing this loads no server."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from edgora.wire.errors import Refused
from edgora.wire.urls import is_loopback

DEFAULT_PORT = 8070
DEFAULT_LIMIT = 10**16
PLAY_LIMIT = 10**19
"""Play money is worth nothing, so this only ends a loop that was forgotten."""
TOKEN_VARIABLE = "EDGORA_GATEWAY_TOKEN"  # noqa: S105 - its name
_SHORTEST_TOKEN = 16
"""Nothing slows down guessing, so the token itself must."""


def curl_line(url: str) -> str:
    return f"curl --data-binary @photo.jpg {url}/v1/run/sobel -o edges.png"


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewaySettings:
    """Raises Refused for settings that would let strangers spend the owner's money."""

    host: str = "127.0.0.1"
    port: int = DEFAULT_PORT
    limit: int = DEFAULT_LIMIT
    """The most wei to spend, together with the earlier gateways in `folder`."""
    token: str = field(default="", repr=False)
    names: tuple[str, ...] = ()
    """Host names by which callers reach it, besides localhost."""
    origins: tuple[str, ...] = ()
    """Web pages that may use it."""
    offered: Mapping[str, Path] = field(default_factory=dict)
    """The owner's programs and models, by the name that callers use."""
    is_play: bool = False
    """Whether the key is a new one, which only a development faucet pays for."""
    is_published_on_loopback: bool = False
    """Whether `host` is a container's, whose port only the machine's loopback leads to."""

    channels: bool = False
    """Whether requests go through channels unless they need a task of their own."""
    folder: Path | None = None
    """Where jobs and uploads outlive the gateway. Without one, they end with it."""

    def __post_init__(self) -> None:
        make_one = f"export {TOKEN_VARIABLE}=$(openssl rand -hex 24)"
        if self.token and not (
            len(self.token) >= _SHORTEST_TOKEN and self.token.isascii() and self.token.isprintable()
        ):
            raise Refused(f"a token needs {_SHORTEST_TOKEN} or more ASCII characters", field="token", fix=make_one)
        if self.is_published_on_loopback and not self.is_play:
            detail = "other containers reach the gateway too, so it goes without a token only with play money"
            raise Refused(detail, field="published-on-loopback", fix=f"add --play, or leave it out and {make_one}")
        if not self.token and not (is_loopback(self.host) or self.is_published_on_loopback):
            detail = f"others can reach {self.host} and would spend your money, so it needs a token"
            raise Refused(detail, field="listen", fix=make_one)
        if self.names and not self.token:
            raise Refused(f"callers of {self.names[0]} need a token", field="name", fix=make_one)
        for origin in self.origins:
            if not re.fullmatch(r"(?!file:)[a-z][a-z0-9+.-]*://[^/*]+", origin):
                fix = "write it as http://localhost:3000 or chrome-extension://ID, without a path"
                raise Refused(f"{origin!r} is not the origin of a web page or app", field="origin", fix=fix)
