"""What members on several hosts say of their addresses, where their nodes then listen, and what is wrong if nobody answers."""

import asyncio

import pytest

from edgora.adapters.net.dial import connect
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.addresses import (
    check_link_address,
    check_reachable,
    default_link_address,
    default_listen_addresses,
)
from edgora.wire.consortium.member_document import MemberDocument
from edgora.wire.errors import Refused


@pytest.mark.parametrize(
    ("url", "links", "where"),
    [
        ("http://north.example:8100", "north.example:7000", (":8100", ":7000")),
        ("http://10.0.0.1", "10.0.0.1:7000", (":80", ":7000")),
        ("http://[fd00::1]:8100", "[fd00::1]:7000", (":8100", ":7000")),
        ("https://north.example", "north.example:7000", ("127.0.0.1:8100", ":7000")),
        ("http://127.0.0.1:9000", "127.0.0.1:7000", ("127.0.0.1:9000", "127.0.0.1:7000")),
    ],
)
def test_a_node_listens_where_its_document_says(url: str, links: str, where: tuple[str, str]) -> None:
    assert default_link_address(url) == links
    check_link_address(links)
    assert default_listen_addresses(url, links) == where


def member(links: str) -> MemberDocument:
    return MemberDocument(SigningKey.derived(links).address, b"", b"", links, "http://n:8100", "http://n:8100")


def test_an_address_that_others_cannot_use_is_refused_with_a_fix() -> None:
    check_reachable([member(f"127.0.0.1:{port}") for port in range(7000, 7004)])
    for refused, says in (
        (lambda: default_link_address("north.example:8100"), "is not a URL of a host"),
        (lambda: default_link_address("http://north.example:many"), "is not a URL of a host"),
        (lambda: check_link_address("fd00::1:7000"), "is ambiguous"),
        (
            lambda: check_reachable([member("north.example:7000"), member("localhost:7000")]),
            "other hosts cannot reach localhost",
        ),
    ):
        with pytest.raises(Refused, match=says) as error:
            refused()
        assert error.value.fix


async def told(host: str, port: int, turn: int = 0) -> str:
    """Why there is no connection; nothing if there is one."""
    try:
        (await connect(host, port, turn)).close()
    except ConnectionError as error:
        return str(error)
    return ""


async def test_each_address_of_a_name_gets_its_turn_and_a_failure_says_what_is_wrong() -> None:
    server = await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    # `localhost` may be ::1 as well, where nobody listens.
    assert {await told("localhost", port, turn) for turn in range(3)} <= {"", f"nothing listens at localhost:{port}"}
    assert "" in [await told("localhost", port, turn) for turn in range(3)]
    server.close()
    await server.wait_closed()
    assert await told("127.0.0.1", port) == f"nothing listens at 127.0.0.1:{port}"
    assert "the name north..example has no address here" in await told("north..example", port)
