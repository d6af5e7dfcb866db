"""`ports.faults.Faults` over HTTP. The server is a board, or the sidecar that injects faults for a board."""

import httpx2
import msgspec

from edgora.adapters.net.dial import url_origin
from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client, describe
from edgora.ports.faults import FaultList, FaultOrder, NodeFault
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.problems import error_from_problem
from edgora.wire.rest import Problem
from edgora.wire.urls import shown_url

_TIMEOUT_S = 30.0
"""The request timeout. Killing or starting a container takes seconds on a busy machine."""
_HOW_TO_BREAK = (
    "under Compose, add `--env-file deploy/faults.env`; under `edgora up`, use `kill` or `edgora node lie`; "
    "or start `edgora demo --serve`. Each needs faults.allowed = true in its scenario"
)


class HttpFaults:
    """A client for the `/faults` route of a board or a sidecar."""

    def __init__(self, url: str, transport: httpx2.AsyncBaseTransport | None = None) -> None:
        """`url` is the server's base URL; Refused is raised if it is invalid. A `transport` of None means TCP."""
        if not url_origin(url):
            raise Refused(
                f"board {shown_url(url)!r} is not a URL", field="board", fix="give it as http://127.0.0.1:8080"
            )
        self._url = f"{url.rstrip('/')}/faults"
        self._transport = transport

    async def nodes(self) -> tuple[NodeFault, ...]:
        return tuple((await self._request("GET", None, FaultList)).nodes)

    async def act(self, order: FaultOrder) -> NodeFault:
        return await self._request("POST", msgspec.json.encode(order), NodeFault)

    async def _request[T](self, method: str, body: bytes | None, kind: type[T]) -> T:
        # Use a new connection for each call: calls are rare, and a restart of the sidecar would break a pooled one.
        # The server requires the header X-Edgora-Board, as a guard against requests from other web sites.
        async with async_http_client(transport=self._transport, timeout=_TIMEOUT_S) as http:
            try:
                reply = await http.request(method, self._url, content=body, headers={"X-Edgora-Board": "1"})
            except httpx2.HTTPError as error:
                raise Unavailable(
                    f"{self._url} does not answer: {describe(error)}",
                    fix="in containers, start the platform with the profile `faults`",
                ) from None
        try:
            if reply.status_code == 200:
                return msgspec.json.decode(reply.content, type=prepared(kind))
            problem = msgspec.json.decode(reply.content, type=prepared(Problem))
        except msgspec.DecodeError, UnicodeDecodeError:
            raise Unavailable(f"{self._url} answers with HTTP {reply.status_code}, and not as a board does") from None
        if problem.code == "http_404":  # no such route: this board cannot cause faults
            raise Refused(
                f"the board at {shown_url(self._url.removesuffix('/faults'))} cannot inject faults",
                field="board",
                fix=_HOW_TO_BREAK,
            )
        raise error_from_problem(problem)
