"""URLs as they may be printed, logged, stored or served: without passwords and keys.

Providers put a key before the host, in the path (`/v3/KEY`) or in the query. Every `EdgoraError` and every log line
passes through `redact`, which has to guess at paths. Code that knows that a URL may hold a key shows `shown_url`.
"""

import re
from ipaddress import ip_address
from typing import Final
from urllib.parse import unquote

LOCAL_NODES: Final = tuple(f"http://127.0.0.1:{port}" for port in (8100, 8110, 8120, 8130))
"""The node URLs of `edgora up`, `edgora demo --serve` and Docker Compose."""
NOT_A_NODE_FIX: Final = (
    f"give the URL of a node, such as {LOCAL_NODES[0]}; not that of the page, a gateway or the chain"
)
HIDDEN: Final = "***"
ESCAPE_FIX: Final = "in a password, write / as %2F, ? as %3F and # as %23"
_PARTS: Final = r"(?s)([A-Za-z][A-Za-z0-9+.-]*://)?([^/?#]*)(.*)"
_URL_IN_TEXT: Final = r"""(?<=[A-Za-z0-9]://)(?:[^\s/"]*@)?[^\s"'<>`]*[^\s"'<>`.,:;)]"""
"""What follows the scheme, without the punctuation of the sentence around it."""
_PLAIN_SEGMENT: Final = r"[a-z_-]{0,15}|v?\d{1,10}|0x[0-9a-fA-F]+|[\w.+%-]+\.[a-z]{2,4}|[A-Z]{1,5}|\*\*\*"
"""A word, a number, one of our ids, a file's name or a placeholder. Any other part of a path may be a key."""
_MIN_SECRET_CHARS: Final = 6
"""Shorter parts of a known URL, such as `v3` or `eth`, are not searched for: they also occur in ordinary words."""


def is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def with_scheme(text: str) -> str:
    """Return a URL as it was typed, with `http://` for this machine. Elsewhere a guess could drop the encryption."""
    url = re.sub("(?i)^https?://", lambda scheme: scheme[0].lower(), text.strip())
    return f"http://{url}" if re.match(r"(localhost|127\.0\.0\.1|\[::1\]):\d", url) else url


def base_url(text: str) -> str:
    """Return the URL of a server, also from what a browser shows of one of its pages."""
    return re.sub(
        r"(/#/[^@]*|/docs/?(#[^@]*)?|/openapi\.json|/v1/(info|status))?[/,]*$", "", with_scheme(text), count=1
    )


def split_urls(text: str) -> list[str]:
    """Return the URLs in a setting that has commas between them. A comma that no scheme follows is part of its URL."""
    return re.split(r"\s*,\s*(?=[A-Za-z][A-Za-z0-9+.-]*://)", text)


def shown_url(url: str) -> str:
    """Return the scheme, host and port of any URL, however malformed. `/***` stands for a path or query."""
    scheme, _, host, rest = _split(url)
    return f"{scheme}{host}/{HIDDEN}" if rest.strip("/") else scheme + host


def without_userinfo(url: str) -> str:
    """Return the URL without its user and password. It still names the same resource."""
    scheme, _, host, rest = _split(url)
    return scheme + host + rest


def redact(text: str, *urls: str) -> str:
    """Return `text` without the user, password, query and key-like parts of the path of each URL in it.

    The secrets of `urls` are hidden wherever they stand, for libraries and providers quote them without the host.
    """
    for url in urls:
        _, userinfo, _, rest = _split(url)
        text = text.replace(url, shown_url(url))
        parts = {*userinfo.split(":", 1), *re.split("[/?#&=]", rest)}
        for part in sorted(parts | {unquote(part) for part in parts}, key=len, reverse=True):
            if len(part) >= _MIN_SECRET_CHARS:
                text = text.replace(part, HIDDEN)
    return re.sub(_URL_IN_TEXT, _redact_match, text) if "://" in text else text


def _redact_match(match: re.Match[str]) -> str:
    first, *others = re.split(r",(?=[a-z]+://)", match[0])  # a list of nodes
    _, _, host, rest = _split("x://" + first)
    path, *query = re.split("[?#]", rest, maxsplit=1)
    segments = path.split("/")
    shown = [
        segment if re.fullmatch(_PLAIN_SEGMENT, segment) and not (segment and before in {"v2", "v3"}) else HIDDEN
        for before, segment in zip(["", *segments], segments, strict=False)
    ]
    return ",".join([host + "/".join(shown) + (f"?{HIDDEN}" if query else ""), *map(redact, others)])


def _split(url: str) -> tuple[str, str, str, str]:
    """Return the scheme with its `://`, the user and password, the host and port, and the rest."""
    match = re.fullmatch(_PARTS, url.strip())
    assert match is not None  # every part may be empty
    scheme, authority, rest = match.groups("")
    if "@" in rest and ":" in authority:  # a password may hold a `/`, `?` or `#` that should have been escaped
        return scheme, authority, HIDDEN, ""
    userinfo, _, host = authority.rpartition("@")
    return scheme, userinfo, host, rest
