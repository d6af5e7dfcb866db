"""The released module `edgora.client.connections`, on httpx2."""

from urllib.request import getproxies

import httpx2

from edgora.client.network.steps import Http, Reply, Unreachable
from edgora.client.shell import KEEPALIVE_S, MAX_CONNECTIONS, MAX_IDLE, request_arguments
from edgora.outbound.clients import async_http_client, describe

__all__ = ["KEEPALIVE_S", "MAX_CONNECTIONS", "MAX_IDLE", "ConnectionPool"]


class ConnectionPool:
    """Connections for plain HTTP without a proxy, for one event loop."""

    def __init__(
        self, max_connections: int = MAX_CONNECTIONS, max_idle: int = MAX_IDLE, keepalive_s: float = KEEPALIVE_S
    ) -> None:
        limits = httpx2.Limits(
            max_connections=max_connections, max_keepalive_connections=max_idle, keepalive_expiry=keepalive_s
        )
        self._http = async_http_client(limits=limits)
        self._no_proxy = not getproxies()

    def can_send(self, step: Http) -> bool:
        return self._no_proxy and step.url.startswith("http://") and "@" not in step.url

    async def send(self, step: Http) -> Reply | Unreachable:
        """Send a request. There is no timeout here: the caller enforces it by cancelling."""
        try:
            response = await self._http.request(**request_arguments(step) | {"timeout": None})
        except httpx2.HTTPError as error:
            return Unreachable(describe(error))
        return Reply(response.status_code, response.content)

    async def aclose(self) -> None:
        await self._http.aclose()
