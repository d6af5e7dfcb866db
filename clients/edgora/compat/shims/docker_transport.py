"""Serves `DockerFaults(..., transport=)`: the docker SDK's requests go to an httpx2 transport instead of a socket."""

import asyncio
import io
import re
from typing import Any

import docker
import httpx2
import requests

from edgora.outbound.clients import async_http_client

__all__ = ["EngineOverTransport"]


class EngineOverTransport(docker.APIClient):
    """Use it from another thread than that of `loop`, in which the transport runs."""

    def __init__(self, transport: httpx2.AsyncBaseTransport, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__("http://engine:80", version="1.44")
        self._http, self._loop = async_http_client(transport=transport), loop

    def send(self, request: requests.PreparedRequest, **_options: Any) -> requests.Response:
        url = re.sub(r"/v[0-9.]+/", "/", request.url or "", count=1)  # the release named no version
        content = request.body.encode() if isinstance(request.body, str) else b""
        call = self._http.request(request.method or "GET", url, content=content, headers=dict(request.headers))
        try:
            reply = asyncio.run_coroutine_threadsafe(call, self._loop).result()
        except httpx2.HTTPError as error:
            raise requests.ConnectionError(error) from None
        response = requests.Response()
        response.status_code, response.raw = reply.status_code, io.BytesIO(reply.content)
        return response

    def _read_from_socket(self, response: requests.Response, *_arguments: Any, **_options: Any) -> bytes:
        return response.content
