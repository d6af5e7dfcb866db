"""Fetches the data for `edgora top` and similar commands from one node at a time, and fails over to the next node.

The screen names the answering node and reports each failover. Other nodes are discovered from the list of servers, so
one --node is enough. Responses are not checked against certificates; `edgora verify` does that.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any

import httpx2
import msgspec

from edgora.cli.observe.top_model import UNDER_WAY, Picture, StatusProbe
from edgora.cli.options import TIMEOUT_S, nodes_or_local
from edgora.client.tools import node_urls
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.outbound.clients import async_http_client, failure_name
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NotANode, Refused, Unavailable
from edgora.wire.problems import error_from_response, is_from_stranger
from edgora.wire.urls import NOT_A_NODE_FIX, redact

TASKS_PER_STATE = 50
"""The maximum number of tasks to fetch for each state in UNDER_WAY, the states before a task ends."""
RECENT_ROUNDS = 12
"""The number of recent allocation rounds to fetch."""
RECENT_TASKS = 20
"""The number of recent tasks to fetch, in any state."""
RECENT_BATCHES = 3
"""The number of recent batches to fetch. A batch is a set of finished tasks that are paid together."""
MAX_NODES = 64
"""Discovery stops once this many nodes are known."""
MAX_MESSAGES = 5
"""The number of failover messages to keep."""


class NodePoller:
    """Polls a platform through repeated calls of `poll`. It keeps using the same node until that node fails."""

    def __init__(self, http: httpx2.AsyncClient, nodes: Sequence[str], timeout_s: float = TIMEOUT_S) -> None:
        """`nodes` lists base URLs in the order to try them. Raises Refused for a URL that is not http(s)."""
        self._http = http
        self._timeout_s = timeout_s
        self._nodes: list[str] = list(dict.fromkeys(node_urls(nodes)))
        self._server_ids: dict[str, int] = {}
        """The server number behind each URL, where it is known."""
        self._current: str | None = None
        """The URL of the node that answered last."""
        self.says: deque[str] = deque(maxlen=MAX_MESSAGES)
        """The messages about the latest failovers, oldest first."""

    @property
    def nodes(self) -> Sequence[str]:
        """The URLs of all known nodes: first the given ones, then the discovered ones."""
        return tuple(self._nodes)

    async def poll(self) -> Picture:
        """Fetch all data for one screen. Raises Unavailable if no node answers."""
        picture = await self._with_failover(self._fetch_picture)
        return msgspec.structs.replace(picture, says=tuple(self.says))  # includes a failover during this poll

    async def get[T](self, path: str, kind: type[T]) -> T:
        """Fetch a resource from the first node that answers. Raises that node's error on HTTP 400, 404 or 422."""

        async def request(url: str) -> T:
            return await self._fetch(url, path, kind)

        return await self._with_failover(request)

    # ---- failover

    async def _with_failover[T](self, request: Callable[[str], Coroutine[Any, Any, T]]) -> T:
        """Call `request` with the current node, then with the others until one answers. Record a failover in `says`."""
        first = self._current or self._nodes[0]
        start = self._nodes.index(first)
        failures: list[str] = []
        for url in [*self._nodes[start:], *self._nodes[:start]]:
            try:
                answer = await request(url)
            except Unavailable as error:
                failures.append(f"{redact(url)} {error.detail}")
                continue
            if url != self._current:
                if failures:
                    self.says.append(f"{'; '.join(failures)}: asking {redact(url)} now")
                self._current = url
            return answer
        raise Unavailable(
            f"no node answers: {'; '.join(failures)}", field="node", fix="give the URL of a running node with --node"
        )

    # ---- requests

    async def _fetch[T](self, url: str, path: str, kind: type[T]) -> T:
        try:
            reply = await self._http.get(url + path, timeout=self._timeout_s)
        except (httpx2.HTTPError, httpx2.StreamError, httpx2.InvalidURL, OSError) as error:
            raise Unavailable(f"does not answer ({failure_name(error)})") from None
        if reply.status_code != 200:
            refusal = error_from_response(reply.status_code, reply.content, path)
            if is_from_stranger(reply.status_code, reply.content):
                raise NotANode(f"{redact(url)} does not answer like a node", field="node", fix=NOT_A_NODE_FIX)
            if reply.status_code in {400, 404, 422}:  # final; any other status causes a failover
                raise refusal
            cure = f"; {refusal.fix}" if refusal.fix else ""
            raise Unavailable(f"answers HTTP {reply.status_code}: {refusal.detail}{cure}")
        try:
            return msgspec.json.decode(reply.content, type=prepared(kind))
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise Unavailable(f"gives an unexpected response to {path} ({error})") from None

    async def _fetch_picture(self, url: str) -> Picture:
        page_requests = [
            asyncio.ensure_future(self._fetch(url, f"/v1/tasks?limit={TASKS_PER_STATE}&state={state}", rest.TaskPage))
            for state in UNDER_WAY
        ]
        try:
            info, servers, recent, rounds, batches = await asyncio.gather(
                self._fetch(url, "/v1/info", rest.Info),
                self._fetch(url, "/v1/servers", rest.ServerList),
                self._fetch(url, f"/v1/tasks?limit={RECENT_TASKS}", rest.TaskPage),
                self._fetch(url, f"/v1/allocations?limit={RECENT_ROUNDS}", rest.AllocationPage),
                self._fetch(url, f"/v1/batches?limit={RECENT_BATCHES}", rest.BatchPage),
            )
            pages = await asyncio.gather(*page_requests)
        finally:
            await cancel_and_wait(*page_requests)
        # A task may change its state between two requests. If it is on two pages, keep the later state.
        under_way = {task.id: task for page in pages for task in page.items}
        self._server_ids[url] = info.server
        return Picture(
            node=redact(url),
            info=info,
            servers=servers,
            lately=recent.items,
            rounds=rounds.items,
            batches=batches.items,
            under_way=sorted(under_way.values(), key=lambda task: (task.opened_ms, task.id)),
            nodes=await self.probe_nodes(servers),
            says=(),  # `poll` fills in the failover messages
        )

    async def probe_nodes(self, servers: rest.ServerList | None = None) -> list[StatusProbe]:
        """Fetch the status of every node, including nodes newly discovered in `servers`.

        Without `servers`, fetch the list of servers from the first node that answers.
        """
        probes = await asyncio.gather(*map(self._probe_node, self._nodes))
        answering = next(
            (url for url, probe in zip(self._nodes, probes, strict=False) if probe.status is not None), None
        )
        if servers is None and answering is not None:
            with suppress(Unavailable):
                servers = await self._fetch(answering, "/v1/servers", rest.ServerList)
        new_urls = [] if servers is None else self._discover(servers)
        return [*probes, *await asyncio.gather(*map(self._probe_node, new_urls))]

    async def judge_ledger(self) -> tuple[list[StatusProbe], rest.Tolerance | None]:
        """Return what `probe_nodes` does, and whether the ledger runs. That is None if no node gives a status."""
        from edgora.deploy.operate.ledger_verdict import judge_ledger

        probes = await self.probe_nodes()
        # A probe's own URL lacks the login.
        statuses = {url: probe.status for url, probe in zip(self._nodes, probes, strict=True) if probe.status}
        return probes, await judge_ledger(self._http, statuses) if statuses else None

    def _discover(self, servers: rest.ServerList) -> list[str]:
        """Add the servers' public URLs to the known nodes, and return the new ones.

        A server that is already known under another URL is skipped.
        """
        new_urls = []
        known_ids = set(self._server_ids.values())
        for server in servers.items:
            if server.keys is None or len(self._nodes) >= MAX_NODES:
                continue
            try:
                (url,) = node_urls(server.keys.public_url)
            except Refused:
                continue
            if url not in self._nodes and server.id not in known_ids:
                self._nodes.append(url)
                new_urls.append(url)
            if url in self._nodes:
                self._server_ids[url] = server.id
        return new_urls

    async def _probe_node(self, url: str) -> StatusProbe:
        try:
            status = await self._fetch(url, "/v1/status", rest.Status)
        except EdgoraError as error:
            problem = f"{error.detail}; {error.fix}" if isinstance(error, NotANode) else error.detail
            return StatusProbe(url=redact(url), server=self._server_ids.get(url), status=None, problem=problem)
        self._server_ids[url] = status.server
        return StatusProbe(url=redact(url), server=status.server, status=status, problem=None)


def query_nodes[T](nodes: list[str] | None, timeout_s: float, fetch: Callable[[NodePoller], Awaitable[T]]) -> T:
    """Run `fetch` against the given nodes, or else the local ones, and block until it has returned."""

    async def run() -> T:
        async with async_http_client() as http:
            return await fetch(NodePoller(http, nodes_or_local(nodes), timeout_s))

    return asyncio.run(run())
