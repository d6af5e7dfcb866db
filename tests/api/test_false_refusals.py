"""A node passes a task on to the ledger, yet tells its user that it was refused."""

import httpx2
import msgspec
import pytest

from api.test_cheated_users import ORDER
from api.world import Platform
from edgora import Untrusted
from edgora.wire.errors import RuleRefused
from edgora.wire.market.events import TaskOpened
from edgora.wire.problems import problem_from_error

pytestmark = pytest.mark.asyncio(loop_scope="module")


class FalseRefusals(httpx2.AsyncBaseTransport):
    """The node at `url` asks for a new offer, and then says twice that its sequence number is used."""

    def __init__(self, url: str) -> None:
        self.url, self.rules, self.is_alone, self.hides_others = url, iter(()), False, False

    def __call__(self, link: httpx2.AsyncBaseTransport) -> "FalseRefusals":
        self.link = link
        return self

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if self.is_alone and not str(request.url).startswith(self.url):
            raise httpx2.ConnectError("only one port is forwarded")
        response = await self.link.handle_async_request(request)
        if self.hides_others and request.url.path == "/v1/servers":
            listed = msgspec.json.decode(await response.aread())
            listed["items"][1:] = [server | {"keys": None} for server in listed["items"][1:]]
            return httpx2.Response(200, json=listed)
        is_task = request.method == "POST" and str(request.url).startswith(f"{self.url}/v1/tasks?")
        if not is_task or (rule := next(self.rules, None)) is None:
            return response
        await response.aread()
        problem = problem_from_error(RuleRefused("refused", rule=rule))
        return httpx2.Response(problem.status, content=msgspec.json.encode(problem))


@pytest.mark.parametrize("named", [1, 2])
async def test_a_false_refusal_buys_no_second_task(platform: Platform, named: int) -> None:
    user = platform.user(wrap=(liar := FalseRefusals(platform.urls[0])))
    del user.session.nodes[named:]
    for ticket in [await user.submit(ORDER) for _ in range(3)]:  # their vouchers leave room for two tasks
        await user.finish(ticket.task)
    before = len(platform.events(TaskOpened))
    liar.rules = iter(["PRICE_TOO_LOW", "DUPLICATE", "DUPLICATE"])
    await user.submit(ORDER)
    assert len(platform.events(TaskOpened)) - before == 1


async def test_nor_does_one_of_a_node_that_hides_the_other_validators(platform: Platform) -> None:
    user = platform.user(wrap=(liar := FalseRefusals(platform.urls[0])))
    del user.session.nodes[1:]
    liar.hides_others = True
    for ticket in [await user.submit(ORDER) for _ in range(3)]:
        await user.finish(ticket.task)
    before = len(platform.events(TaskOpened))
    liar.rules = iter(["PRICE_TOO_LOW", "DUPLICATE", "DUPLICATE"])
    with pytest.raises(Untrusted, match="hides the validators"):
        await user.submit(ORDER)
    assert len(platform.events(TaskOpened)) - before == 1


async def test_nor_does_a_final_one_hide_a_task_that_is_paid(platform: Platform) -> None:
    user = platform.user(wrap=(liar := FalseRefusals(platform.urls[0])))
    del user.session.nodes[1:]
    liar.rules = iter(["TASK_TOO_SMALL"])
    assert (await user.finish((await user.submit(ORDER)).task)).state == "SETTLED"


@pytest.mark.parametrize("is_forbidden", [True, False])
async def test_a_client_that_may_not_or_cannot_ask_others_believes_its_node(platform: Platform, is_forbidden) -> None:
    user = platform.user(wrap=(liar := FalseRefusals(platform.urls[0])), only_given_nodes=is_forbidden)
    del user.session.nodes[1:]
    await user.submit(ORDER)
    liar.rules, liar.is_alone = iter(["TASK_TOO_SMALL"]), not is_forbidden
    with pytest.raises(RuleRefused, match="refused"):
        await user.submit(ORDER)
