"""The board's show of a lie: one server reports a false result for one verified task, and is caught.

    GET  /lie   {"server": 2, "refusal": "", "step": "", ..., "shown": [{"task": "0x..", ...}]}
    POST /lie   asks that server to lie, sends it the task, and answers with the new entry of "shown"

The task belongs to a key that exists only for it, so no user's task is touched. The ledger treats the lie like any other:
the server is fined, and comes last for an hour. So the servers take turns. The board then sends the work again, as any
client would, and adds the checked answer to the entry.

A node agrees only on a development chain whose scenario allows faults. POST is guarded like the routes of `faults`.
"""

import asyncio
import re
import struct
import time
from collections import deque
from collections.abc import Container, Sequence
from contextlib import AsyncExitStack, suppress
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
from edgora.client import AsyncClient, Delivery, Order, Ticket, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.client.keys.trust import hex0x
from edgora.client.tasks.delivery import NoResult
from edgora.client.tasks.losses import REPEATS
from edgora.crypto.seal import salted_digest
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.outbound.clients import async_http_client, describe
from edgora.wire import rest
from edgora.wire.errors import Conflict, EdgoraError, NotFound, Unavailable
from edgora.wire.market.transactions import ResultCode

_FACTORS, _FALSE_PRODUCT = (6, 7), 43
_ONE_NUMBER = struct.Struct("<IId")
"""How matmul writes a matrix with one number."""
_DEPOSIT_WEI = 10**16
_KEPT_SHOWS = 16
_VERDICT_S = 60
"""For so long a server is not asked again, because its verdict may still come."""
_REQUEST_S, _SHOW_S = 5.0, 120.0
"""A busy machine may need most of a minute for the deposit alone."""
_CAUGHT = {"LAST_LOST_AUDIT", "FINED_OUT"}
_UNTIL = re.compile(r"until (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC")
_RESET = "start `edgora demo --serve` anew, or under Compose run `docker compose down --volumes` and start again"


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The checked result that the show's user got in the end."""

    task: str
    value: float
    servers: list[int]
    """The executor, and those that confirmed it."""
    cost: str
    """In wei, without gas."""


class Shown(msgspec.Struct, kw_only=True):
    """One show. The ledger has only hashes, so the page needs this to tell the numbers."""

    task: str
    server: int
    question: str
    right: int
    false: int
    false_digest: str
    """What the server files if it has said `false`."""
    answer: Answer | None = None
    failure: str = ""
    """Why there will be no answer."""


class Turn(msgspec.Struct, frozen=True, kw_only=True):
    server: int | None = None
    """The next to lie; null if none can, or while a task is being sent."""
    step: str = ""
    """How far the sending of a task is."""
    refusal: str = ""
    """Why none can."""
    are_all_caught: bool = False
    """Whether the ledger has convicted every server. Any other refusal passes by itself."""
    returns_ms: int | None = None
    """If all are caught: when the first penalty ends."""
    shown: list[Shown] = []
    """The newest first."""


def _penalty_ends_ms(server: rest.Server) -> int | None:
    """Nodes tell this time only in their sentence."""
    until = _UNTIL.search(server.hindrance_sentence) if server.hindrance in _CAUGHT else None
    try:
        return int(datetime.fromisoformat(f"{until[1]}Z").timestamp()) * 1000 if until else None
    except ValueError:
        return None


def whose_turn(servers: Sequence[rest.Server], asked: Container[int]) -> Turn:
    """Choose the next liar. `asked` are those whose verdicts may still come. A server that is only away is not caught."""
    left = [server for server in servers if server.hindrance not in _CAUGHT]
    if able := [server for server in left if server.live and server.id not in asked]:
        # A dead server stays live until its advert expires, but the validators soon put it last.
        return Turn(server=min(able, key=lambda server: (bool(server.hindrance), server.id)).id)
    if left or not servers:
        return Turn(refusal="the servers that are not caught are late, or await a verdict")
    returns_ms = min(filter(None, map(_penalty_ends_ms, servers)), default=None)
    return Turn(refusal="every server has been caught", are_all_caught=True, returns_ms=returns_ms)


async def _deliver_or_repeat(client: AsyncClient, ticket: Ticket, order: Order) -> Delivery:
    """Send the work again while its tasks end without a result, as a client's `run` does."""
    for _ in range(REPEATS):
        with suppress(NoResult):
            return await client.deliver(ticket)
        ticket = await client.submit(order)
    return await client.deliver(ticket)


async def _await_answer(shown: Shown, client: AsyncClient, ticket: Ticket, order: Order) -> None:
    """Put the result that the user gets into `shown`, and close the client."""
    try:
        async with client:
            delivery = await _deliver_or_repeat(client, ticket, order)
        *_, value = _ONE_NUMBER.unpack(delivery.output)
    except EdgoraError as error:
        shown.failure = error.detail
    except struct.error:
        shown.failure = "the run gave no number"
    else:
        servers = [delivery.executor, *delivery.confirmed_by]
        shown.answer = Answer(task=hex0x(delivery.task), value=value, servers=servers, cost=str(delivery.cost))


class LieShow:
    """Serves the show's routes. `close` ends the shows that still wait for their answers."""

    def __init__(self, settings: BoardSettings, nodes: BoardNodes) -> None:
        self._settings, self._nodes = settings, nodes
        self._shown = deque[Shown](maxlen=_KEPT_SHOWS)
        self._asked_s: dict[int, float] = {}
        self._one_at_a_time = asyncio.Lock()
        self._step = ""
        self._running: set[asyncio.Task[None]] = set()

    def routes(self) -> list[Route]:
        async def tell_turn(_: Request) -> Response:
            turn = Turn(step=self._step) if self._step else await self._turn()  # slow nodes must not hide the step
            return json_response(msgspec.structs.replace(turn, shown=list(self._shown)))

        async def begin_show(request: Request) -> Response:
            require_same_origin(request)
            return json_response(await self._begin())

        return [Route("/lie", tell_turn, methods=["GET"]), Route("/lie", begin_show, methods=["POST"])]

    async def close(self) -> None:
        await cancel_and_wait(*self._running)

    async def _turn(self) -> Turn:
        if not self._nodes.lies_on_request:
            fix = "`edgora demo --serve` and compose offer it"
            raise NotFound("only a development platform whose scenario allows faults shows a lie", fix=fix)
        try:
            servers = await self._servers()
        except Unavailable:
            return Turn(refusal="no node has answered in time")
        asked = {server for server, at_s in self._asked_s.items() if time.monotonic() - at_s < _VERDICT_S}
        return whose_turn([server for server in servers if server.id in self._nodes.relayed and server.audits], asked)

    async def _begin(self) -> Shown:
        async with self._one_at_a_time:
            turn = await self._turn()
            if turn.are_all_caught:
                raise Conflict(turn.refusal, fix=f"wait until a penalty ends, or reset the demo: {_RESET}")
            if turn.server is None:
                raise Unavailable(turn.refusal, fix="wait a moment")
            try:
                shown = await asyncio.wait_for(self._send_task(turn.server), _SHOW_S)
            except TimeoutError:
                raise Unavailable(f"the platform took no task within {_SHOW_S:.0f} s", fix="try again") from None
            finally:
                self._step = ""
            self._asked_s[shown.server] = time.monotonic()
            self._shown.appendleft(shown)
            return shown

    async def _send_task(self, server: int) -> Shown:
        self._step = "1 of 4: making a key for a new user"
        wallet = await asyncio.to_thread(Wallet.generate)
        self._step = f"2 of 4: asking server {server} to lie to that user"
        a, b = _FACTORS
        false_output = _ONE_NUMBER.pack(1, 1, _FALSE_PRODUCT)
        wish = rest.LieOrder(ue=hex0x(wallet.address), output=hex0x(false_output))
        await self._ask("PUT", f"{self._nodes.relayed[server]}/v1/dev/lie", msgspec.json.encode(wish))
        order = order_for_kernel("matmul", msgspec.json.encode({"a": [[a]], "b": [[b]]}), {})
        urls = list(self._nodes.relayed.values())
        async with AsyncExitStack() as stack:
            client = await stack.enter_async_context(AsyncClient(urls, wallet, inside=self._settings.inside))
            self._step = "3 of 4: depositing play money on the chain"
            await client.fund(_DEPOSIT_WEI)
            self._step = "4 of 4: sending the task to the ledger"
            ticket = await client.submit(replace(order, source=server, at_source=True))
            shown = Shown(
                task=hex0x(ticket.task),
                server=server,
                question=f"{a}\N{NO-BREAK SPACE}\N{MULTIPLICATION SIGN}\N{NO-BREAK SPACE}{b}",
                right=a * b,
                false=_FALSE_PRODUCT,
                false_digest=hex0x(salted_digest(ticket.salt, ResultCode.OK, false_output)),
            )
            stack.pop_all()  # `_await_answer` closes the client
        waiting = asyncio.create_task(_await_answer(shown, client, ticket, order))
        self._running.add(waiting)
        waiting.add_done_callback(self._running.discard)
        return shown

    async def _servers(self) -> list[rest.Server]:
        """Ask any node. A client would ask for a certified list, for which an idle ledger must make a block."""
        failure = Unavailable("the board knows no node yet")
        for url in list(self._nodes.relayed.values()):
            try:
                answer = await self._ask("GET", f"{url}/v1/servers")
                return msgspec.json.decode(answer, type=prepared(rest.ServerList)).items
            except Unavailable as error:
                failure = error
            except msgspec.DecodeError, UnicodeDecodeError:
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
