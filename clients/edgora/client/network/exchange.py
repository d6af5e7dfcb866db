"""What both clients do around a request: log in at a proxy in front of a node, and limit the reply."""

from collections.abc import Callable, Sequence
from typing import Any

import httpx2

from edgora.client.network.link import Transfer
from edgora.client.network.steps import Reply, Unreachable
from edgora.outbound.clients import MAX_REPLY_BYTES, ReplyTooLarge, describe
from edgora.wire.errors import Refused
from edgora.wire.urls import without_userinfo

FAILURES = (httpx2.HTTPError, httpx2.StreamError, httpx2.InvalidURL, UnicodeError)
"""What a request may raise. The last two come from URLs, which servers choose for themselves."""


class Logins:
    """The users and passwords in the URLs of a client's nodes.

    Flows see only URLs without them, so none can get into a message or a journal. A login also serves the requests to
    the same address that follow a server's published URL, such as uploads.
    """

    def __init__(self, urls: Sequence[str]) -> None:
        self._by_base: dict[str, tuple[str, str]] = {}
        for url in urls:
            if (base := without_userinfo(url)) != url:
                try:
                    parsed = httpx2.URL(url)
                except httpx2.InvalidURL as error:
                    raise Refused(f"node {base}: {describe(error)}", field="node") from None
                self._by_base[f"{base}/"] = parsed.username, parsed.password

    def arguments(self, url: str) -> dict[str, Any]:
        """Return the keyword arguments with which httpx2 logs in for `url`; usually none."""
        for base, login in self._by_base.items():
            if url.startswith(base):
                return {"auth": login}
        return {}


class ReplyBody:
    """Collects a reply, and reports its progress. A node is not trusted, so one that goes on and on is cut off."""

    def __init__(self, response: httpx2.Response, transfer: Transfer, now_ms: Callable[[], int]) -> None:
        self._response, self._transfer, self._now_ms = response, transfer, now_ms
        self._parts: list[bytes] = []
        self._length = 0
        stated = response.headers.get("content-length", "")
        transfer.begin_reply(now_ms(), int(stated) if stated.isdecimal() else 0)

    def add(self, part: bytes) -> None:
        """Raises ReplyTooLarge."""
        self._length += len(part)
        if self._length > MAX_REPLY_BYTES:
            raise ReplyTooLarge(MAX_REPLY_BYTES)
        self._parts.append(part)
        on_wire = self._response.num_bytes_downloaded or self._length  # less than the length, if it is compressed
        self._transfer.receive(self._now_ms(), on_wire - self._transfer.received)

    def reply(self) -> Reply:
        kind = self._response.headers.get("content-type", "")
        return Reply(self._response.status_code, b"".join(self._parts), {"content-type": kind})


def unreachable(error: Exception) -> Unreachable:
    return Unreachable(describe(error))
