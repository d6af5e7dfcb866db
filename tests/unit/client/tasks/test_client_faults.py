"""A fault that is none of a node is raised where the client was called, at once."""

import asyncio

import httpx2
import pytest

from edgora.client import AsyncClient, Client
from unit.client.account.test_quote import WALLET


class Broken(RuntimeError):
    """What a transport of the user's own may raise."""


def broken(_: httpx2.Request) -> httpx2.Response:
    raise Broken


def test_of_the_blocking_client() -> None:
    with httpx2.Client(transport=httpx2.MockTransport(broken)) as http, pytest.raises(Broken):
        Client("http://nowhere.test", WALLET, http=http).connect()


def test_of_the_asynchronous_client() -> None:
    async def run() -> None:
        async with httpx2.AsyncClient(transport=httpx2.MockTransport(broken)) as http:
            await AsyncClient("http://nowhere.test", WALLET, http=http).connect()

    with pytest.raises(Broken):
        asyncio.run(run())
