"""A member that moves is found at its new address, by its own word alone."""

from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from edgora.adapters.links.address_book import AddressBook
from edgora.adapters.links.tls_links import tls_links
from edgora.adapters.links.transport import Links
from edgora.adapters.net.loopback import free_port
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.errors import Refused
from edgora.wire.ledger.members import Member
from support.platforms.consortium import Consortium, Wires
from support.platforms.waiting import eventually
from unit.adapters.links.test_links_conformance import Ear


def is_linked(links: Links, peer: int) -> bool:
    return any(view.peer == peer and view.connected for view in links.links())


@pytest.mark.slow
async def test_all_find_a_member_that_moved_even_if_it_cannot_dial_them(tmp_path: Path) -> None:
    wires = Wires(consortium := Consortium(4), "tls")
    await wires.reserve()
    async with AsyncExitStack() as stack:

        async def start(index: int, port: int = 0, moved_ms: int = 0) -> Links:
            identity = consortium.identity(index)
            book = AddressBook(identity, tmp_path / str(index))
            if moved_ms:
                book.announce(f"127.0.0.1:{port}", moved_ms)
            bind = LinkEndpoint("127.0.0.1", port) if port else None
            links = tls_links(identity, wires.endpoints, wires.clock, bind, book=book)
            stack.push_async_callback(links.stop)
            await links.start(Ear(), 1)
            return links

        stayed, moved = await start(1), await start(0, port := free_port(), moved_ms=1)
        await eventually(lambda: is_linked(stayed, 0))
        hidden = await start(2, free_port())  # like a seller, it only dials
        await eventually(lambda: is_linked(hidden, 0))

        await stayed.stop()
        await hidden.stop()
        hidden = await start(2, free_port())  # now it has nobody to ask
        founder = consortium.genesis.validators[0]
        hidden.add_peer(Member(founder.address, 0, founder.link_key, f"127.0.0.1:{wires.endpoints[0].port}"))
        await eventually(lambda: is_linked(hidden, 0))
        assert hidden.endpoints()[0] == moved.endpoints()[0] == f"127.0.0.1:{port}", "the ledger's address is older"


async def test_only_the_latest_word_of_a_member_itself_counts(tmp_path: Path) -> None:
    consortium = Consortium(4)
    members = consortium.genesis.addresses

    def told(links: str, time_ms: int) -> bytes:
        own = AddressBook(consortium.identity(0))
        own.announce(links, time_ms)
        return own.to_bytes()

    (tmp_path / "book").write_bytes(b"damaged")
    book = AddressBook(consortium.identity(1), tmp_path / "book")
    await book.merge(told("new.example:7000", 2), members)
    await book.merge(told("old.example:7000", 1), members)
    await book.merge(told("stranger.example:7000", 3), members[1:])
    for false in (told("new.example:7000", 3).replace(b"new.", b"bad."), b"\xc1"):
        with pytest.raises(Refused):
            await book.merge(false, members)
    assert AddressBook(consortium.identity(1), tmp_path / "book").address_of(members[0]) == "new.example:7000"
