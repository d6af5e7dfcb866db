"""Limits for what is on its way between clients and a node: for each client, and for all of them together.

A large upload waits on disk until it is complete, and then for its turn in memory. A large answer counts until its
client has read it.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryFile
from typing import NamedTuple

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from edgora.node.api.problems import problem, problem_response
from edgora.node.api.uploaders import Uploader
from edgora.node.shares import Shares
from edgora.node.threads import SMALL
from edgora.wire.errors import Refused, TooLarge, TooMany

__all__ = ["BodyRule", "Traffic"]

PATIENCE_S, SLOWEST = 30.0, 64 * 1024
"""A body may take PATIENCE_S, and one second more for each SLOWEST octets. So may a large answer."""
REQUEST = 16 * 1024
"""Memory that a request takes while it waits for its answer, without its body."""
_LENGTH = b"content-length"


class SlowBody(Refused):
    code = "slow_body"
    status = 408


class BodyRule(NamedTuple):
    """How large the bodies of matching paths may be."""

    path: re.Pattern[str]
    octets: int
    at_once: int = 0
    """If above 0, large bodies wait on disk, and so many are in memory at a time: of strangers, and as many of
    accounts."""


class _Uploads:
    """Large bodies of strangers, or of accounts."""

    def __init__(self, octets: int, rules: Sequence[BodyRule]) -> None:
        self.coming = Shares(octets, "octets on their way in")
        self.turns = {rule.path: asyncio.Semaphore(rule.at_once) for rule in rules if rule.at_once}


class Traffic:
    def __init__(self, rules: Sequence[BodyRule], default: int, octets: int, folder: Path | None = None) -> None:
        """default: most octets of a body that no rule fits. octets: of everything together. folder: where uploads wait."""
        self._rules, self._default, self._folder = rules, BodyRule(re.compile(""), default), folder
        self._small = Shares(octets // 8, "octets on their way in")
        self._accounts, self._strangers = _Uploads(octets // 2, rules), _Uploads(octets // 8, rules)
        self._answers = Shares(octets // 4, "octets of answers")

    def request(self, who: str) -> AbstractContextManager[None]:
        """Count a request while this is open. Raises TooMany."""
        return self._small.hold(who, REQUEST)

    @asynccontextmanager
    async def body(self, scope: Scope, receive: Receive, uploader: Uploader) -> AsyncIterator[bytes]:
        """Read a whole body, and count it while this is open. Raises TooLarge, TooMany, SlowBody, Refused."""
        rule = next((rule for rule in self._rules if rule.path.fullmatch(scope["path"])), self._default)
        declared = dict(scope["headers"]).get(_LENGTH, str(rule.octets).encode())
        if not declared.isdigit() or int(declared) > rule.octets:
            raise _too_large(rule)
        octets = int(declared)
        waits = rule.at_once > 0 and octets > SMALL
        uploads = self._strangers if uploader.account is None else self._accounts
        coming, who = (uploads.coming, uploader.owner) if waits else (self._small, uploader.address)
        with coming.hold(who, octets), TemporaryFile(dir=self._folder) if waits else BytesIO() as file:
            try:
                async with asyncio.timeout(_seconds(octets)):
                    async for part in _parts(receive):
                        if file.tell() + len(part) > octets:
                            raise _too_large(rule)
                        file.write(part)
            except TimeoutError:
                raise SlowBody(
                    f"the body was not complete after {_seconds(octets):.0f} s",
                    field="body",
                    fix=f"send at least {SLOWEST // 1024} KiB a second",
                ) from None
            file.seek(0)
            if waits:
                async with uploads.turns[rule.path]:
                    yield await asyncio.to_thread(file.read)
            else:
                yield file.read()

    async def answer(self, app: ASGIApp, scope: Scope, receive: Receive, send: Send, who: str) -> None:
        """Have the application answer. A large answer is refused while the client has not read earlier ones."""
        over = False
        with ExitStack() as held:

            async def counted(message: Message) -> None:
                nonlocal over
                if message["type"] == "http.response.start":
                    octets = int(dict(message["headers"]).get(_LENGTH, 0))
                    try:
                        if octets > SMALL:
                            held.enter_context(self._answers.hold(who, octets))
                    except TooMany as error:
                        over = True
                        await problem_response(problem(error))(scope, receive, send)
                if over:
                    return
                if len(message.get("body", b"")) <= SMALL:
                    await send(message)
                    return
                try:
                    async with asyncio.timeout(_seconds(len(message["body"]))):
                        for piece in _pieces(message):
                            await send(piece)
                except TimeoutError:
                    over = True  # the server closes a connection whose answer is not complete

            await app(scope, receive, counted)


def _seconds(octets: int) -> float:
    return PATIENCE_S + octets / SLOWEST


def _pieces(message: Message) -> list[Message]:
    """The parts of a large message. The server waits for the client to read one before it takes the next."""
    body, more = message["body"], message.get("more_body", False)
    return [
        {**message, "body": body[at : at + SMALL], "more_body": more or at + SMALL < len(body)}
        for at in range(0, len(body), SMALL)
    ]


async def _parts(receive: Receive) -> AsyncIterator[bytes]:
    more = True
    while more:
        message = await receive()
        if message["type"] == "http.disconnect":
            raise Refused("the client left before its body was complete", field="body")
        yield message.get("body", b"")
        more = message.get("more_body", False)


def _too_large(rule: BodyRule) -> TooLarge:
    return TooLarge(
        f"the body has more than {rule.octets} octets",
        field="body",
        fix=f"send at most {rule.octets} octets to this path",
    )
