"""Probes, which tell a failed server from a failed link. There is no clock and no I/O here.

A probe is the request `GET /v1/link`.
"""

from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from urllib.parse import quote

import msgspec

from edgora.client.network.link import Link, Transfer
from edgora.client.network.steps import Http, Reply, Unreachable
from edgora.foundation.decoding import prepared
from edgora.wire.problems import proxy_refusal
from edgora.wire.rest.files import LinkProbe

SILENCE_MS = 4_000
"""After so long without an answer to any probe, and without any other byte, the client is offline."""
_LONGEST_CHECK_MS = 40_000
_OTHERS_AFTER_MS = 100
_MAX_GRACE_MS = 5_000


def probe_of(server: str, timeout_ms: int, upload_path: str = "") -> Http:
    query = f"?upload={quote(upload_path, safe='')}" if upload_path else ""
    return Http("GET", f"{server}/v1/link{query}", timeout_ms=timeout_ms)


def is_from_node(request: Http, answer: Reply | Unreachable | None) -> bool:
    """Whether a node has answered, and not a proxy or a login page in its place."""
    if not isinstance(answer, Reply) or is_login_page(answer):
        return False
    if request.method == "HEAD" and answer.status >= 300:
        return "json" in answer.headers.get("content-type", "json")
    return answer.status < 300 or b"urn:edgora:problem" in answer.body


def is_login_page(reply: Reply) -> bool:
    """Whether a reply is a redirect, a web page or a network's demand for a login. A node's API sends none of them."""
    if reply.status < 300:
        return "html" in reply.headers.get("content-type", "")
    return reply.status < 400 or reply.status == HTTPStatus.NETWORK_AUTHENTICATION_REQUIRED


def cause_of(answer: Reply | Unreachable) -> str:
    """Say what came in place of a node's answer."""
    if isinstance(answer, Unreachable):
        return answer.reason
    if is_login_page(answer):
        return f"HTTP {answer.status}: a login page answers in its place"
    return ": ".join((f"HTTP {answer.status}", *(proxy_refusal(answer.status) or ())))


class LinkCheck:
    """Finds out why one transfer has stalled or failed. It probes that server, and then the `witnesses`."""

    def __init__(self, link: Link, subject: Transfer, witnesses: Sequence[str], now_ms: int) -> None:
        self._link, self.subject, self._began_ms = link, subject, now_ms
        self._unasked = list(dict.fromkeys((subject.server, *witnesses)))
        # The others must have time to answer before `finds_offline` ends the wait, however slow this server has been.
        round_trip_ms = min(link.round_trip_ms(subject.server), link.round_trip_ms())
        self._others_at_ms = now_ms + _OTHERS_AFTER_MS + 3 * round_trip_ms
        self._unanswered = 0
        self._cause = "no answer"
        self.blames_at_ms: int | None = None
        """Set once a node has answered: from then on, a transfer that still stands is its server's fault."""
        self.server_answers = False
        self.was_silent = False

    def probes_due(self, now_ms: int) -> list[Http]:
        subject, due = self.subject, []
        if subject.server in self._unasked:
            path = subject.request.url.removeprefix(subject.server).partition("?")[0]
            due = [probe_of(self._unasked.pop(0), _LONGEST_CHECK_MS, path if subject.is_uploading else "")]
        elif self.blames_at_ms is None and (not self._unanswered or now_ms >= self._others_at_ms):
            due, self._unasked = [probe_of(server, _LONGEST_CHECK_MS) for server in self._unasked], []
        self._unanswered += len(due)
        return due

    def record(self, probe: Transfer, answer: Reply | Unreachable, now_ms: int) -> None:
        self._unanswered -= 1
        if isinstance(answer, Unreachable) or not is_from_node(probe.request, answer):
            self._cause = cause_of(answer)
            return
        if self.blames_at_ms is None:  # what has delayed the probe may delay the transfer too
            self.blames_at_ms = now_ms + min(4 * (now_ms - probe.began_ms), _MAX_GRACE_MS)
        if probe.server == self.subject.server:
            self.server_answers = True
            if self.subject.is_uploading:
                self.subject.confirm_sent(now_ms, _received_bytes(answer))

    def has_failed(self, now_ms: int) -> bool:
        """Whether no probe will be answered."""
        has_hope = (self._unasked or self._unanswered) and now_ms - self._began_ms < _LONGEST_CHECK_MS
        return self.blames_at_ms is None and not has_hope

    def finds_offline(self, now_ms: int) -> bool:
        """Return whether no node answers, and if so note that in the link's record."""
        quiet_ms = now_ms - max(self._began_ms, self._link.moved_ms)
        is_silent = (
            self.blames_at_ms is None and not self._unasked and quiet_ms >= SILENCE_MS + 3 * self._link.round_trip_ms()
        )
        if is_silent or self.has_failed(now_ms):
            self.was_silent = True
            self._link.go_offline(self.subject.moved_ms, self._cause)
            return True
        return False


def _received_bytes(reply: Reply) -> int | None:
    with suppress(msgspec.DecodeError, UnicodeDecodeError):
        return msgspec.json.decode(reply.body, type=prepared(LinkProbe)).received
    return None
