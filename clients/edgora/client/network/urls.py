"""Reads the URLs of nodes as users give them."""

import re
from collections.abc import Sequence

from edgora.foundation.wording import plain
from edgora.wire.errors import Refused
from edgora.wire.urls import ESCAPE_FIX, HIDDEN, LOCAL_NODES, base_url, shown_url, without_userinfo


def node_urls(nodes: str | Sequence[str]) -> list[str]:
    """Return the base URLs of nodes, also from what a browser shows of one. Raises Refused for other than http(s)."""
    listed = [nodes] if isinstance(nodes, str) else nodes
    urls = [base_url(plain(url)) for text in listed for url in re.split(r"(?i)[,;]\s*(?=https?://)", text)]
    for url in urls or [""]:  # an empty list is refused like an empty URL
        if not url.startswith(("http://", "https://")):
            is_host = re.fullmatch(r"[a-zA-Z0-9.-]+\.[a-zA-Z0-9-]+(:\d+)?|[\w-]+:\d+", url)
            fix = f"give it as https://{url} or http://{url}" if is_host else f"give it as {LOCAL_NODES[0]}"
            raise Refused(f"node {shown_url(url)!r} is not a URL", field="node", fix=fix)
        if "@" in url and without_userinfo(url).endswith(f"//{HIDDEN}"):
            raise Refused("a node's URL is malformed", field="node", fix=ESCAPE_FIX)
    return urls
