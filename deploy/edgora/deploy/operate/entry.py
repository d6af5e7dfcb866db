"""Finds today's validators through any running node, for a node whose own files name only earlier ones.

The running node is not trusted. Each set of validators is proved by the set before it, from the genesis document on.
"""

import asyncio

import httpx2
import msgspec

from edgora.client.keys.trust import Trust
from edgora.deploy.operate.answers import decode_answer
from edgora.deploy.operate.approvals import TIMEOUT_S
from edgora.deploy.setup.addresses import check_link_address
from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client, describe
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import NotFound, Refused, TooMany, Unavailable
from edgora.wire.ledger.members import Member
from edgora.wire.urls import shown_url


async def current_validators(
    url: str, genesis: Genesis, *, with_moves: bool, within_s: float = TIMEOUT_S
) -> list[Member]:
    """Return the newest validators that the node at `url` proves.

    `with_moves` takes their addresses on that node's word, since the ledger does not record moves. Nobody can answer
    at a false address without the proved link key, but a liar can keep us from the validators.
    Raises Unavailable if the node has not answered within `within_s`,
    and Refused if it is of another consortium or its proof fails.
    """
    try:
        async with asyncio.timeout(within_s), async_http_client(timeout=within_s) as http:
            answer = decode_answer(await http.get(page := f"{url}/v1/joining"), page, rest.Joining)
            if answer.genesis != f"0x{encode(genesis).hex()}":
                raise Refused("it has another genesis document than this node")
            members = await _proved_validators(http, url, genesis)
        moves = {listed.server: listed.endpoint for listed in answer.members} if with_moves else {}
        return [_moved(member, moves[member.server]) if member.server in moves else member for member in members]
    except TimeoutError:
        raise Unavailable(f"{shown_url(url)} has not named the validators in {within_s:g} s", field="join") from None
    except (httpx2.HTTPError, httpx2.InvalidURL) as error:
        raise Unavailable(f"{shown_url(url)}: {describe(error)}", field="join") from None
    except TooMany as error:
        raise Unavailable(f"{shown_url(url)} is busy: {error.detail}", field="join") from None
    except (Refused, msgspec.ValidationError) as error:
        cause = error.detail if isinstance(error, Refused) else error
        fix = "give --join the URL of another running node of this consortium"
        raise Refused(f"{shown_url(url)} cannot name the validators: {cause}", field="join", fix=fix) from None


async def _proved_validators(http: httpx2.AsyncClient, url: str, genesis: Genesis) -> list[Member]:
    trust = Trust(genesis)
    members = [Member(founder.address, server, founder.link_key) for server, founder in enumerate(genesis.validators)]
    while True:
        try:
            told = decode_answer(await http.get(page := f"{url}/v1/epochs/{trust.epoch + 1}"), page, rest.EpochInfo)
        except NotFound:
            return members
        trust.add_handover(told.handover or "")
        members = list(trust.handovers[-1].members)


def _moved(member: Member, endpoint: str) -> Member:
    check_link_address(endpoint)
    return msgspec.convert((member.address, member.server, member.link_key, endpoint), prepared(Member))
