"""The board's show of a lie: one server reports a false result for one verified task, and is caught.

    GET  /lie   {"server": 2, "refusal": "", "returns_ms": null, "shown": [{"task": "0x..", ...}]}
    POST /lie   asks that server to lie, sends it the task, and answers with the new entry of "shown"

The task belongs to a key that exists only for it, so no user's task is touched. The ledger treats the lie like any other:
the server is fined, and comes last for an hour. So the servers take turns.

A node agrees only on a development chain whose scenario allows faults. POST is guarded like the routes of `faults`.
"""

import asyncio
import re
import struct
import time
from collections import deque
from dataclasses import replace
from datetime import datetime

import httpx2
import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from edgora.board.faults import json_response, require_same_origin
from edgora.board.nodes import BoardNodes
from edgora.board.settings import BoardSettings
from edgora.client import AsyncClient, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.client.keys.trust import hex0x
from edgora.crypto.seal import salted_digest
from edgora.foundation.decoding import prepared
from edgora.foundation.timeouts import within
from edgora.outbound.clients import async_http_client, describe
from edgora.wire import rest
from edgora.wire.errors import Conflict, NotFound, Unavailable
from edgora.wire.market.transactions import ResultCode

__all__ = ["lie_routes"]

_FACTORS, _FALSE_PRODUCT = (6, 7), 43
_DEPOSIT_WEI = 10**16
_KEPT_SHOWS = 16
_VERDICT_S = 60
"""For so long a server counts as caught although the ledger may not say so yet."""
_REQUEST_S, _SHOW_S = 5.0, 120.0
"""A busy machine may need most of a minute for the deposit alone."""
_CAUGHT = {"LAST_LOST_AUDIT", "FINED_OUT"}
_UNTIL = re.compile(r"until (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC")
_RESET = "start `edgora demo --serve` anew, or under Compose run `docker compose down --volumes` and start again"


class Shown(msgspec.Struct, frozen=True, kw_only=True):
    """One show. The ledger has only hashes, so the page needs this to tell the numbers."""

    task: str
    server: int
    question: str
    right: int
    false: int
    false_digest: str
    """What the server files if it has said `false`."""


class Turn(msgspec.Struct, frozen=True, kw_only=True):
    server: int | None
    """The next to lie; null if none can."""
    refusal: str
    """Why none can."""
    returns_ms: int | None
    """If none can: when the first penalty of a caught server ends. Null while the ledger has none."""
    shown: list[Shown]
    """The newest first."""


def _penalty_ends_ms(server: rest.Server) -> int | None:
    """Nodes tell this time only in their sentence."""
    until = _UNTIL.search(server.hindrance_sentence) if server.hindrance in _CAUGHT else None
    try:
        return int(datetime.fromisoformat(f"{until[1]}Z").timestamp()) * 1000 if until else None
    except ValueError:
        return None


class _LieShow:
    def __init__(self, settings: BoardSettings, nodes: BoardNodes) -> None:
        self._settings, self._nodes = settings, nodes
        self._shown = deque[Shown](maxlen=_KEPT_SHOWS)
        self._asked_s: dict[int, float] = {}
        self._one_at_a_time = asyncio.Lock()

    async def turn(self) -> Turn:
        if not self._nodes.lies_on_request:
            fix = "`edgora demo --serve` and compose offer it"
            raise NotFound("only a development platform whose scenario allows faults shows a lie", fix=fix)
        ours = [server for server in await self._servers() if server.id in self._nodes.relayed and server.audits]
        recent = {server for server, at_s in self._asked_s.items() if time.monotonic() - at_s < _VERDICT_S}
        caught = [s for s in ours if s.id in recent or s.hindrance in _CAUGHT]
        able = [server for server in ours if server.live and server not in caught]
        if able:
            # A dead server stays live until its advert expires, but the validators soon put it last.
            first = min(able, key=lambda server: (bool(server.hindrance), server.id))
            return Turn(server=first.id, refusal="", returns_ms=None, shown=list(self._shown))
        refusal = "no server is left that sells and has not been caught"
        if len(caught) == len(ours):
            refusal = "every server has been caught"
        returns_ms = min(filter(None, map(_penalty_ends_ms, caught)), default=None)
        return Turn(server=None, refusal=refusal, returns_ms=returns_ms, shown=list(self._shown))

    async def begin(self) -> Shown:
        async with self._one_at_a_time:
            turn = await self.turn()
            if turn.server is None:
                raise Conflict(turn.refusal, fix=f"wait until a penalty ends, or reset the demo: {_RESET}")
            try:
                shown = await within(self._send_task(turn.server), _SHOW_S)
            except TimeoutError:
                raise Unavailable(f"the platform took no task within {_SHOW_S:.0f} s", fix="try again") from None
            self._asked_s[shown.server] = time.monotonic()
            self._shown.appendleft(shown)
            return shown

    async def _send_task(self, server: int) -> Shown:
        wallet = await asyncio.to_thread(Wallet.generate)
        a, b = _FACTORS
        false_output = struct.pack("<IId", 1, 1, _FALSE_PRODUCT)  # as matmul writes a matrix with one number
        wish = rest.LieOrder(ue=hex0x(wallet.address), output=hex0x(false_output))
        await self._ask("PUT", f"{self._nodes.relayed[server]}/v1/dev/lie", msgspec.json.encode(wish))
        order = order_for_kernel("matmul", msgspec.json.encode({"a": [[a]], "b": [[b]]}), {})
        urls = list(self._nodes.relayed.values())
        async with AsyncClient(urls, wallet, inside=self._settings.inside) as client:
            await client.fund(_DEPOSIT_WEI)
            ticket = await client.submit(replace(order, source=server, at_source=True))
            client.detach()  # closing would cancel the task
        digest = hex0x(salted_digest(ticket.salt, ResultCode.OK, false_output))
        return Shown(
            task=hex0x(ticket.task),
            server=server,
            question=f"{a}\N{NO-BREAK SPACE}\N{MULTIPLICATION SIGN}\N{NO-BREAK SPACE}{b}",
            right=a * b,
            false=_FALSE_PRODUCT,
            false_digest=digest,
        )

    async def _servers(self) -> list[rest.Server]:
        """Ask any node. A client would ask for a certified list, for which an idle ledger must make a block."""
        failure = Unavailable("the board knows no node yet")
        for url in list(self._nodes.relayed.values()):
            try:
                answer = await self._ask("GET", f"{url}/v1/servers")
                return msgspec.json.decode(answer, type=prepared(rest.ServerList)).items
            except Unavailable as error:
                failure = error
            except (msgspec.DecodeError, UnicodeDecodeError):
                failure = Unavailable(f"{url} does not answer as a node does")
        raise failure

    async def _ask(self, method: str, url: str, body: bytes | None = None) -> bytes:
        try:
            async with async_http_client(timeout=_REQUEST_S if method == "GET" else _SHOW_S) as http:
                reply = await http.request(method, url, content=body, headers={"Content-Type": "application/json"})
        except httpx2.HTTPError as error:
            raise Unavailable(f"{url} does not answer: {describe(error)}", fix="try again") from None
        if not reply.is_success:
            raise Unavailable(f"{url} answers with HTTP {reply.status_code}")
        return reply.content


def lie_routes(settings: BoardSettings, nodes: BoardNodes) -> list[Route]:
    """Return the show's routes."""
    show = _LieShow(settings, nodes)

    async def tell_turn(_: Request) -> Response:
        return json_response(await show.turn())

    async def begin_show(request: Request) -> Response:
        require_same_origin(request)
        return json_response(await show.begin())

    return [Route("/lie", tell_turn, methods=["GET"]), Route("/lie", begin_show, methods=["POST"])]
